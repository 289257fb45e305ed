use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

/// Builds the server binary with the same profile and target directory as this test, and returns its path. Cargo
/// provides a binary's path only to the tests of its own package.
pub fn build() -> anyhow::Result<PathBuf> {
    let test_path = std::env::current_exe()?;
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent();
    let target = target.context("the temporary directory has no parent")?;
    let profile = test_path.ancestors().find(|it| it.parent() == Some(target));
    let profile = profile.context("the test executable is not in the target directory")?;
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        // Build a test that needs the binary, exactly as `cargo test --workspace` does. Building the package alone
        // would enable fewer features in some dependencies, and would therefore rebuild all of them.
        .args([
            "test",
            "--workspace",
            "--no-run",
            "--quiet",
            "--test",
            "end_to_end",
            "--target-dir",
        ])
        .arg(target)
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
    if profile.ends_with("release") {
        cargo.arg("--release");
    }
    let status = cargo.status().context("cannot run cargo")?;
    ensure!(status.success(), "cannot build the binary ({status})");
    Ok(profile.join("seachange"))
}

/// Returns the directory of an example application's version in the repository.
pub fn application(directory: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../apps").join(directory)
}
