//! Tests the storage engine in real processes: kills at every file operation, full disks and incremental backups.

use std::path::Path;
use std::process::Command;

use crate::peers::run_checked;
use crate::prerequisites::skip;
use crate::python;

/// One test restarts a node hundreds of times.
const DEADLINE_SECONDS: &str = "1800";

/// Runs the suite in `testing/storage`. `arguments` are passed to unittest.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    let mut unshare = Command::new("unshare");
    unshare.args(["--map-root-user", "--mount", "true"]);
    if !unshare.status().is_ok_and(|status| status.success()) {
        return skip("storage", "unshare cannot create user and mount namespaces.");
    }
    let mut tests = python::interpreter(root, "testing/storage", &[])?;
    tests.env("TEST_DEADLINE_SECONDS", DEADLINE_SECONDS);
    run_checked(tests.args(["-m", "harness"]).args(arguments), "the storage tests")
}
