//! Starts `seachange serve` as a child process.

use std::path::Path;
use std::process::Command;

use serde::{Deserialize, Serialize};

/// The address with which a node chooses a free loopback port.
pub const ANY_PORT: &str = "127.0.0.1:0";

/// The line that `serve --json` prints once the node is serving.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ready {
    /// The node's name.
    pub name: String,
    /// Listening address for HTTP and the client protocol.
    pub http: String,
    /// Listening address for the peer protocol.
    pub peer: String,
    /// Listening address for the Kafka protocol, if enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka: Option<String>,
    /// The process id.
    pub pid: u32,
}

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
