//! The one way to skip a check, shared by the tests and `cargo xtask`.

use std::fmt::Display;
use std::io::Write;

/// Reports that `check` cannot run because a prerequisite is missing. `reason` says which, and how to get it.
///
/// # Errors
/// The environment has `CI=true`, which turns every skip into a failure.
pub fn skip(check: &str, reason: impl Display) -> anyhow::Result<()> {
    let is_ci = std::env::var_os("CI").is_some_and(|value| value == "true");
    // The test harness hides `eprintln!` in a test that passes, but not direct writes.
    report(is_ci, check, reason, &mut std::io::stderr())
}

pub(crate) fn report(is_ci: bool, check: &str, reason: impl Display, out: &mut impl Write) -> anyhow::Result<()> {
    anyhow::ensure!(!is_ci, "{check} cannot run, and CI=true forbids skipping it: {reason}");
    Ok(out.write_all(format!("SKIPPED {check}: {reason}\n").as_bytes())?)
}
