//! The one way for a task to skip a check. Rust tests use `#[ignore]` instead.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};

static HAS_SKIPPED: AtomicBool = AtomicBool::new(false);

/// Reports that `check` cannot run because a prerequisite is missing. `reason` says which, and how to get it.
///
/// # Errors
/// The environment has `CI=true`, which turns every skip into a failure.
pub fn skip(check: &str, reason: impl Display) -> anyhow::Result<()> {
    eprintln!("{}", notice(is_ci(), check, reason)?);
    HAS_SKIPPED.store(true, Ordering::Relaxed);
    Ok(())
}

pub fn has_skipped() -> bool {
    HAS_SKIPPED.load(Ordering::Relaxed)
}

pub fn is_ci() -> bool {
    std::env::var_os("CI").is_some_and(|value| value == "true")
}

fn notice(is_ci: bool, check: &str, reason: impl Display) -> anyhow::Result<String> {
    anyhow::ensure!(!is_ci, "{check} cannot run, and CI=true forbids skipping it: {reason}");
    Ok(format!("SKIPPED {check}: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skip_is_printed_and_fails_in_ci() {
        assert_eq!(
            notice(false, "alerts", "no promtool").unwrap(),
            "SKIPPED alerts: no promtool"
        );
        assert!(notice(true, "alerts", "no promtool").is_err());
    }
}
