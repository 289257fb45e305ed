//! Runs the tests in `testing/kafka`, which use real Kafka clients against the server binary.

use std::path::Path;
use std::process::Command;

use crate::clients::pip_install;
use crate::peers::run_checked;
use crate::prerequisites::skip;

const KAFKAJS: &str = "kafkajs@2.2.4";

/// Installs the available clients and runs the tests, or runs the named script from `testing/kafka`.
pub fn run(root: &Path, script: &[String]) -> anyhow::Result<()> {
    let (tests, work_dir) = (root.join("testing/kafka"), root.join("target/kafka"));
    if let Err(reason) = pip_install(&tests.join("requirements.txt"), &work_dir, &work_dir.join("python")) {
        return skip("kafka", format!("pip cannot install the Python clients: {reason:#}"));
    }
    let mut npm = Command::new("npm");
    if let Err(reason) = run_checked(
        npm.args(["install", "--silent", "--no-audit", KAFKAJS, "--prefix"])
            .arg(&work_dir),
        "npm",
    ) {
        skip("kafka with kafkajs", format!("npm cannot install it: {reason:#}"))?;
    }
    if Command::new("kcat").arg("-V").output().is_err() {
        skip("kafka with kcat", "kcat was not found. Install Debian's package kcat.")?;
    }
    if std::env::var_os("KAFKA_CLASSPATH").is_none() {
        println!("kafka: the Java client is a manual check. Set KAFKA_CLASSPATH to include it.");
    }
    let binary = std::env::var_os("SEACHANGE").unwrap_or_else(|| "target/debug/seachange".into());
    let mut python = Command::new("python3");
    python.arg("-B").current_dir(tests).env("SEACHANGE", root.join(binary));
    python
        .env("PYTHONPATH", work_dir.join("python"))
        .env("NODE_PATH", work_dir.join("node_modules"));
    match script {
        [] => python.args(["-m", "unittest", "--verbose"]),
        script => python.args(script),
    };
    run_checked(&mut python, "Kafka's clients")
}
