//! Runs the tests in `testing/kafka`, which use real Kafka clients against the server binary.

use std::path::Path;
use std::process::Command;

use crate::clients::pip_install;
use crate::peers::run_checked;
use crate::prerequisites::skip;
use crate::{python, releases};

const KAFKAJS: &str = "kafkajs@2.2.4";
/// Releases of confluent-kafka since 2023. Each contains the same release of librdkafka.
const CLIENT_RELEASES: [&str; 7] = ["2.1.1", "2.3.0", "2.4.0", "2.5.3", "2.6.1", "2.8.0", "2.10.1"];
/// A release that follows a new leader only if the leader epoch rises.
const STRICT_RELEASE: &str = "2.6.1";
const RELEASES_DIR: &str = "target/kafka/releases";
const RUNNER: [&str; 2] = ["-m", "harness"];

/// Runs the tests, a named group of tests, or Python with the given arguments in `testing/kafka`.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    match arguments {
        [] => suite(root),
        [group] if group == "smoke" => smoke(root),
        [group] if group == "releases" => client_releases(root),
        [group, flags @ ..] if group == "frameworks" => frameworks(root, flags),
        script => with_clients(root, &Vec::from_iter(script.iter().map(String::as_str))),
    }
}

/// Tests every client through a killed leader, an older client through leader changes, SASL, and a transaction.
pub fn smoke(root: &Path) -> anyhow::Result<()> {
    let tests = [
        "test_changes.Changes.test_clients_survive_a_killed_leader",
        "test_features.Features.test_every_way_to_sign_in_has_the_same_grants",
        "test_transactions.Transactions.test_aborted_records_are_hidden",
    ];
    with_clients(root, &[&RUNNER[..], &tests].concat())?;
    with_releases(
        root,
        &[STRICT_RELEASE],
        &["releases.test_releases", "-k", "leader_changes"],
    )
}

/// Runs all tests of the current clients.
pub fn suite(root: &Path) -> anyhow::Result<()> {
    with_clients(root, &RUNNER)
}

/// Tests older clients through every event that changes the leader, including upgrades from released binaries.
pub fn client_releases(root: &Path) -> anyhow::Result<()> {
    releases::run(root)?;
    let tests = [
        "releases.test_releases",
        "test_changes",
        "test_exactly_once",
        "test_migration",
    ];
    with_releases(root, &CLIENT_RELEASES, &tests)
}

/// Installs `versions` for the tests in `releases`. Other tests use [`STRICT_RELEASE`] as their only client.
fn with_releases(root: &Path, versions: &[&str], tests: &[&str]) -> anyhow::Result<()> {
    let mut directories = Vec::new();
    for version in versions {
        let work_dir = root.join(RELEASES_DIR).join(version);
        let requirements = work_dir.join("wanted.txt");
        std::fs::create_dir_all(&work_dir)?;
        std::fs::write(
            &requirements,
            format!("--only-binary :all:\nconfluent-kafka=={version}\n"),
        )?;
        if let Err(reason) = pip_install(&requirements, &work_dir, &work_dir.join("python")) {
            return skip(
                "kafka releases",
                format!("pip cannot install confluent-kafka {version}: {reason:#}"),
            );
        }
        directories.push(work_dir);
    }
    let mut python = interpreter(root, &root.join(RELEASES_DIR).join(STRICT_RELEASE))?;
    python.env("KAFKA_RELEASES", std::env::join_paths(directories)?);
    python.env("KAFKA_CLIENTS", "confluent-kafka");
    for release in releases::ALL {
        python.env(
            format!("RELEASE_{}", release.version.replace('.', "_")),
            release.binary(root),
        );
    }
    run_checked(python.args(RUNNER).args(tests), "older Kafka clients")
}

/// Installs the available clients, and runs Python with `arguments`.
fn with_clients(root: &Path, arguments: &[&str]) -> anyhow::Result<()> {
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
    let mut python = interpreter(root, &work_dir)?;
    python.env("NODE_PATH", work_dir.join("node_modules"));
    run_checked(python.args(arguments), "Kafka's clients")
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
    let mut python = interpreter(root, &work_dir)?;
    python.env("KAFKA_CLIENTS", clients);
    python.args(RUNNER).args(flags);
    python.args(["frameworks.test_frameworks", "test_changes", "test_migration"]);
    run_checked(&mut python, "Kafka's frameworks")
}

/// Returns the command that runs Python in `testing/kafka`, with the packages that are installed in `work_dir`.
fn interpreter(root: &Path, work_dir: &Path) -> anyhow::Result<Command> {
    python::interpreter(root, "testing/kafka", &[work_dir.join("python")])
}
