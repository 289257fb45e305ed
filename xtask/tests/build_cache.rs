//! Tests `.ci/cache` with a small workspace that depends on one crate of the registry.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const MANIFEST: &str = "[workspace]\n[package]\nname = 'xtask'\nedition = '2024'\n[dependencies]\nitoa = '1'\n";

/// Runs a shell command in a checkout, whose cache is beside it.
fn run(checkout: &Path, script: &str) -> Output {
    let mut shell = Command::new("bash");
    shell.args(["-c", script]).current_dir(checkout);
    shell.env_remove("CARGO_TARGET_DIR").env_remove("CARGO_BUILD_BUILD_DIR");
    shell
        .env("SEACHANGE_BUILD_CACHE", "../cache")
        .env("CARGO_NET_OFFLINE", "true");
    shell.output().unwrap()
}

fn succeed(checkout: &Path, script: &str) -> String {
    let output = run(checkout, script);
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{script}: {errors}");
    errors
}

fn check_out(directory: PathBuf) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    fs::create_dir_all(directory.join("src")).unwrap();
    fs::create_dir_all(directory.join(".ci")).unwrap();
    fs::copy(root.join(".ci/cache"), directory.join(".ci/cache")).unwrap();
    // The lock file selects a version that has been downloaded.
    fs::copy(root.join("Cargo.lock"), directory.join("Cargo.lock")).unwrap();
    fs::write(directory.join("Cargo.toml"), MANIFEST).unwrap();
    fs::write(directory.join("src/main.rs"), "fn main() {}\n").unwrap();
    directory
}

#[test]
#[ignore = "slow"]
fn cache_holds_only_intact_dependencies() {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("build-cache-{}", std::process::id()));
    let first = check_out(directory.join("first"));
    succeed(&first, "bash .ci/cache restore && bash .ci/cache save");

    let second = check_out(directory.join("second"));
    let progress = succeed(&second, "bash .ci/cache restore && cargo build --color=never");
    assert!(
        progress.contains("Compiling xtask") && !progress.contains("Compiling itoa"),
        "{progress}"
    );

    let archives = || {
        fs::read_dir(directory.join("cache"))
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };
    let archive = archives().next().unwrap();
    let mut bytes = fs::read(&archive).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&archive, bytes).unwrap();
    let third = check_out(directory.join("third"));
    assert!(!run(&third, "bash .ci/cache restore").status.success());
    assert_eq!(fs::read_dir(third.join("target")).unwrap().count(), 0);
    assert_eq!(archives().count(), 0);
    fs::remove_dir_all(&directory).unwrap();
}
