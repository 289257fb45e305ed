//! Runs the tests in `testing/kafka`, which use real Kafka clients against the server binary.

use std::path::Path;
use std::process::Command;

use crate::clients::pip_install;
use crate::peers::run_checked;
use crate::prerequisites::skip;

const KAFKAJS: &str = "kafkajs@2.2.4";

/// Installs the available clients and runs the tests, or runs the named script from `testing/kafka`.
pub fn run(root: &Path, script: &[String]) -> anyhow::Result<()> {
    if script.first().is_some_and(|first| first == "frameworks") {
        return frameworks(root, &script[1..]);
    }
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
    let mut python = interpreter(root, &work_dir);
    python.env("NODE_PATH", work_dir.join("node_modules"));
    match script {
        [] => python.args(["-m", "unittest", "--verbose"]),
        script => python.args(script),
    };
    run_checked(&mut python, "Kafka's clients")
}

/// Tests the stream processors and the clients that CI omits. `flags` are passed to unittest.
fn frameworks(root: &Path, flags: &[String]) -> anyhow::Result<()> {
    // Quix Streams requires its own release of confluent-kafka, so these packages have a separate directory.
    let work_dir = root.join("target/kafka/frameworks");
    let requirements = root.join("testing/kafka/frameworks/requirements.txt");
    if let Err(reason) = pip_install(&requirements, &work_dir, &work_dir.join("python")) {
        return skip("kafka frameworks", format!("pip cannot install them: {reason:#}"));
    }
    let clients = if std::env::var_os("KAFKA_CLASSPATH").is_some() {
        "aiokafka,java"
    } else {
        skip(
            "kafka frameworks with Java",
            "KAFKA_CLASSPATH is not set. See testing/kafka/README.md.",
        )?;
        "aiokafka"
    };
    let mut python = interpreter(root, &work_dir);
    python.env("KAFKA_CLIENTS", clients);
    python.args(["-m", "unittest", "--verbose"]).args(flags);
    python.args(["frameworks.test_frameworks", "test_changes", "test_migration"]);
    run_checked(&mut python, "Kafka's frameworks")
}

/// Returns the command that runs Python in `testing/kafka`, with the packages that are installed in `work_dir`.
fn interpreter(root: &Path, work_dir: &Path) -> Command {
    let binary = std::env::var_os("SEACHANGE").unwrap_or_else(|| "target/debug/seachange".into());
    let mut python = Command::new("python3");
    python.arg("-B").current_dir(root.join("testing/kafka"));
    python.env("SEACHANGE", root.join(binary));
    python.env("PYTHONPATH", work_dir.join("python"));
    python
}
