//! The shell command that restarts a node.

use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::Context;
use client::wire::Member;

/// Replaces the placeholders in `template` with the member's values.
pub(super) fn fill(template: &str, member: &Member) -> anyhow::Result<String> {
    let http = member.http_address.as_str();
    let host = http.rsplit_once(':').map_or(http, |(host, _)| host);
    let values = [("{host}", host), ("{name}", &member.name), ("{http}", http)];
    let used = values.into_iter().filter(|(name, _)| template.contains(name));
    let mut filled = template.to_owned();
    for (placeholder, value) in used {
        anyhow::ensure!(
            is_shell_safe(value),
            "node {} reports {value:?} for {placeholder}, which is not safe to use in a shell command",
            member.node
        );
        filled = filled.replace(placeholder, value);
    }
    Ok(filled)
}

/// Returns whether a value that came over the network can be part of a shell command without quoting.
pub(super) fn is_shell_safe(value: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._:-[]".contains(letter);
    !value.starts_with('-') && value.chars().all(is_plain)
}

/// Runs the command that restarts the member `name`, and waits for it to finish.
pub(super) fn run(command: &str, name: &str) -> anyhow::Result<()> {
    // A separate process group keeps Ctrl-C from reaching the restart command. This program exits after the command
    // finishes.
    let status = Command::new("sh").args(["-c", command]).process_group(0).status();
    let status = status.context("cannot run the shell (sh)")?;
    anyhow::ensure!(
        status.success(),
        "the restart command for {name} failed ({status}): {command}"
    );
    Ok(())
}
