//! Checks the licenses, sources and known vulnerabilities of dependencies with cargo-deny.

use std::path::Path;
use std::process::Command;

use anyhow::ensure;

use crate::prerequisites::skip;

/// Checks the dependencies against `deny.toml`, if cargo-deny is installed. Advisories are checked only if their
/// database can be fetched.
pub fn run(root: &Path) -> anyhow::Result<()> {
    let deny = |arguments: &[&str]| {
        let mut command = Command::new("cargo-deny");
        command.args(["--all-features", "--log-level", "error"]);
        command.args(arguments).current_dir(root);
        command
    };
    if deny(&["--version"]).output().is_err() {
        let reason = "cargo-deny was not found. Install it from conda-forge or with `cargo install cargo-deny`.";
        return skip("dependencies", reason);
    }
    let status = deny(&["check", "bans", "licenses", "sources"]).status()?;
    ensure!(status.success(), "a dependency violates deny.toml ({status})");
    let fetched = deny(&["fetch", "db"]).output()?;
    if !fetched.status.success() {
        // The only skip that CI allows: its machines cannot reach the database.
        eprintln!("SKIPPED advisories: github.com/RustSec/advisory-db cannot be fetched.");
        return Ok(());
    }
    let status = deny(&["check", "--disable-fetch", "advisories"]).status()?;
    ensure!(status.success(), "a dependency has a security advisory ({status})");
    Ok(())
}
