//! Tests the Azure backend against Azurite, Microsoft's emulator of Blob Storage.

use std::path::Path;
use std::process::Command;

use crate::clients::npm_install;
use crate::peers::run_checked;
use crate::prerequisites::skip;
use crate::python;

const SUITE: &str = "testing/azure";

/// Installs Azurite and runs the suite. `arguments` are passed to unittest.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    if Command::new("kcat").arg("-V").output().is_err() {
        return skip("azure", "kcat was not found. Install Debian's package kcat.");
    }
    if let Err(reason) = npm_install(&root.join(SUITE)) {
        return skip("azure", format!("npm cannot install Azurite: {reason:#}"));
    }
    // The storage suite provides a node whose clock a test can advance.
    let mut tests = python::interpreter(root, SUITE, &[root.join("testing/storage")])?;
    run_checked(tests.args(["-m", "harness"]).args(arguments), "the Azure tests")
}
