use std::path::Path;
use std::process::Command;

/// The address with which a node chooses a free loopback port.
pub(super) const ANY_PORT: &str = "127.0.0.1:0";

/// Returns the command that starts a local node. Unless `flags` has its addresses, the node chooses free loopback ports.
#[must_use]
pub fn serve_command(program: &Path, data: &Path, flags: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(["serve", "--data"]).arg(data).args(flags);
    for flag in ["--http", "--peer"] {
        if !flags.contains(&flag) {
            command.args([flag, ANY_PORT]);
        }
    }
    // The user's `SEACHANGE_*` variables are meant for their own nodes, and must not affect this one.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("SEACHANGE_") && !matches!(&*text, "SEACHANGE_LOG" | "SEACHANGE_CODE_CACHE") {
            command.env_remove(&name);
        }
    }
    command
}
