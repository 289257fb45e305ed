//! Tests the Prometheus alert rules against synthetic metrics.

use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::prerequisites::skip;
use crate::repository;

const RULES: &str = "docs/alerts.yml";
const TESTS: &str = "testing/alerts.yml";

/// Checks that every rule has a test, and runs the tests if promtool is installed.
pub fn run(root: &Path) -> anyhow::Result<()> {
    let untested = untested(&repository::read(root, RULES)?, &repository::read(root, TESTS)?);
    ensure!(untested.is_empty(), "{TESTS} has no test for {}", untested.join(", "));
    let result = Command::new("promtool")
        .args(["test", "rules", TESTS])
        .current_dir(root)
        .status();
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            skip("alerts", "promtool was not found. Debian's package prometheus has it.")
        }
        result => {
            let status = result.context("cannot run promtool")?;
            ensure!(
                status.success(),
                "the alert rules failed the tests in {TESTS} ({status})"
            );
            Ok(())
        }
    }
}

/// Returns the rules that no test expects to fire.
fn untested(rules: &str, tests: &str) -> Vec<String> {
    let names = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    let fires = |name: &&str| tests.contains(&format!("alertname: {name}\n        exp_alerts:\n"));
    names.filter(|name| !fires(name)).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_that_never_fires_counts_as_untested() {
        let rules = "rules:\n  - alert: One\n    expr: a\n  - alert: Other\n";
        let tests = "- eval_time: 1m\n        alertname: One\n        exp_alerts:\n          - {}\n\
                     - {eval_time: 1m, alertname: Other, exp_alerts: []}";
        assert_eq!(untested(rules, tests), ["Other"]);
    }
}
