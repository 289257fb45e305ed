//! Nodes of the first release and of this one in one cluster: replaced in every order and put back, while commands come.
//!
//! `cargo xtask releases` makes the binary of the first release; without it these tests only say so.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use environment::Environment;
use seachange::local_cluster::LocalCluster;
use serde_json::Value;

use crate::binary::{CommandLine, app, program, run};
use crate::load::Load;
use crate::signed::{Certificates, Signed};

const ORDERS: [[usize; 3]; 6] = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
/// How often the file of 2,000 flights is sent for each order.
const ROUNDS: usize = 15;
const SETTLE_MAX: Duration = Duration::from_secs(60);

/// The binary of the first release, if it was made.
fn first_release() -> Option<PathBuf> {
    let target = program().ancestors().nth(2).expect("a target directory");
    let path = target.join("releases/8014557/seachange");
    if !path.exists() {
        println!("skipped: there is no {}: cargo xtask releases makes it", path.display());
        return None;
    }
    Some(path)
}

/// Runs a command of that binary, which must succeed.
fn ok(binary: &Path, cluster: &LocalCluster, arguments: &[&str]) -> String {
    let at = cluster.addresses().join(",");
    let given = run(Command::new(binary).args(arguments).env("SEACHANGE_AT", at));
    assert_eq!(given.code, 0, "{arguments:?}: {given:?}");
    given.out
}

/// Stops a node as its operator would, and starts it as another binary.
async fn replace(cluster: &mut LocalCluster, node: usize, binary: &Path) {
    assert!(cluster.stop_node(node).await.unwrap().success());
    cluster.set_program(node, binary);
    cluster.restart(node).await.unwrap();
}

/// Whether that is so before long.
async fn comes(environment: &Environment, is_so: impl Fn() -> bool) -> bool {
    let waited = environment::timeout(environment, SETTLE_MAX, async {
        while !is_so() {
            environment.sleep(Duration::from_millis(20)).await;
        }
    });
    waited.await.is_ok()
}

async fn all_hold_the_same(cluster: &LocalCluster) {
    let statuses = cluster.wait_until_equal(1, SETTLE_MAX).await.unwrap();
    assert!(
        statuses.iter().all(|status| status.digest == statuses[0].digest),
        "{statuses:?}"
    );
    assert!(statuses.iter().all(|status| status.parked.is_none()), "{statuses:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_the_first_release_is_replaced_node_by_node_in_any_order_and_put_back() {
    let Some(old) = first_release() else {
        return;
    };
    let environment = environment::real::environment();
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("flights.ndjson");
    let flights = include_str!("../data/flights-2k.ndjson");
    std::fs::write(&file, flights.repeat(ROUNDS)).unwrap();
    for (number, order) in ORDERS.into_iter().enumerate() {
        let mut cluster = LocalCluster::start(&old, 3, environment.clone()).await.unwrap();
        ok(
            &old,
            &cluster,
            &["app", "install", &app("flights-1").display().to_string()],
        );
        // Clients of both releases, in turn.
        let client = [&*old, program()][number % 2];
        let sender = Command::new(client)
            .args(["send", "flights", "flight", "--json", "--timeout", "60", "--file"])
            .arg(&file)
            .env("SEACHANGE_AT", cluster.addresses().join(","))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        replace(&mut cluster, order[0], program()).await;
        // Half-way an application is installed, by the other release's command line.
        let installs = [program(), &*old][number % 2];
        ok(
            installs,
            &cluster,
            &["app", "install", &app("ledger-1").display().to_string()],
        );
        replace(&mut cluster, order[1], program()).await;
        let leader = cluster.leader().await.unwrap();
        cluster.kill(leader).unwrap();
        cluster.restart(leader).await.unwrap();
        replace(&mut cluster, order[0], &old).await;
        replace(&mut cluster, order[0], program()).await;
        replace(&mut cluster, order[2], program()).await;
        let sent = sender.wait_with_output().unwrap();
        assert!(
            sent.status.success(),
            "{order:?}: {}",
            String::from_utf8_lossy(&sent.stdout)
        );
        let sent: Value = serde_json::from_slice(&sent.stdout).unwrap();
        assert_eq!(sent["applied"], 2000 * ROUNDS as u64, "{order:?}: {sent}");
        all_hold_the_same(&cluster).await;
        let rows = ok(&old, &cluster, &["scan", "flights", "airports", "--all"]);
        let counted: u64 = rows
            .lines()
            .filter_map(|row| serde_json::from_str::<Value>(row.split('\t').nth(1)?).ok()?["flights"].as_u64())
            .sum();
        assert_eq!(counted, 2000 * ROUNDS as u64, "{order:?}");
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_level_was_raised_the_first_release_refuses_to_start() {
    let Some(old) = first_release() else {
        return;
    };
    let environment = environment::real::environment();
    let mut cluster = LocalCluster::start(&old, 3, environment.clone()).await.unwrap();
    ok(
        &old,
        &cluster,
        &["app", "install", &app("ledger-1").display().to_string()],
    );
    let line = CommandLine::of(&cluster);
    for node in 0..3 {
        if node > 0 {
            // It registers once it is there.
            let first = CommandLine::at(cluster.nodes()[0].http().to_owned());
            let says = || first.fails(1, &["level", "raise"]).contains("knows levels up to 1");
            assert!(comes(&environment, says).await, "{}", first.ok(&["level", "show"]));
        }
        replace(&mut cluster, node, program()).await;
    }
    all_hold_the_same(&cluster).await;
    line.ok(&[
        "send",
        "ledger",
        "open",
        r#"{"id":"ada","owner":"Ada Lovelace","balance":5}"#,
    ]);
    line.ok(&["level", "hold"]);
    // Whichever node goes back to the old binary and comes again, it is held.
    let leader = cluster.leader().await.unwrap();
    replace(&mut cluster, leader, &old).await;
    replace(&mut cluster, leader, program()).await;
    assert!(line.ok(&["level", "show", "--json"]).contains(r#""held":true"#));
    line.fails(1, &["level", "raise"]);
    line.ok(&["level", "release"]);
    let can = || line.run(&["level", "raise", "--dry-run"]).code == 0;
    assert!(
        comes(&environment, can).await,
        "{:?}",
        line.run(&["level", "raise", "--dry-run"])
    );
    assert!(line.ok(&["level", "raise"]).contains("level 2 is switched on"));
    // It is a change as others are.
    assert!(line.ok(&["change", "list"]).contains("the cluster's level from 1 to 2"));
    let all = line.ok(&["change", "list", "--json", "--all"]);
    let mut changes = all.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let raise = changes.rfind(|change| change["kind"] == "level").unwrap();
    let shown = line.ok(&["change", "show", &raise["id"].to_string()]);
    assert!(shown.contains("level from 1 to 2, finalized"), "{shown}");
    assert!(
        !line.ok(&["change", "list", "--json"]).contains("level"),
        "of applications alone"
    );
    // What only level 2 has, in the catalog that a checkpoint writes.
    line.ok(&["app", "upgrade", "ledger", &app("ledger-2").display().to_string()]);
    all_hold_the_same(&cluster).await;
    // A replay applies each entry as the level of then had it.
    let proof = line.ok(&["replay", "--from", &format!("http://{}", cluster.nodes()[0].http())]);
    assert!(proof.contains("digest") && proof.contains("equal"), "{proof}");
    // Its command line still understands the cluster, and its binary cannot come in any more.
    for arguments in [
        &["status"][..],
        &["change", "list"],
        &["get", "ledger", "accounts", "ada"],
    ] {
        ok(&old, &cluster, arguments);
    }
    let place = tempfile::tempdir().unwrap();
    let mut newcomer = Command::new(&old);
    newcomer.args([
        "serve",
        "--name",
        "d",
        "--http",
        "127.0.0.1:0",
        "--peer",
        "127.0.0.1:0",
        "--data",
    ]);
    newcomer.arg(place.path()).args(["--join", cluster.nodes()[0].peer()]);
    let refused = run(&mut newcomer);
    assert!(
        refused.code != 0 && refused.err.contains("knows levels up to 1"),
        "{refused:?}"
    );
    assert!(cluster.stop_node(1).await.unwrap().success());
    cluster.set_program(1, &old);
    let why = format!("{:#}", cluster.restart(1).await.unwrap_err());
    assert!(why.contains("start the newer binary that wrote it"), "{why}");
    cluster.set_program(1, program());
    cluster.restart(1).await.unwrap();
    all_hold_the_same(&cluster).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_lines_of_both_releases_work_with_nodes_of_the_other() {
    let Some(old) = first_release() else {
        return;
    };
    let (ledger_1, ledger_2) = (
        app("ledger-1").display().to_string(),
        app("ledger-2").display().to_string(),
    );
    for (node, client) in [(program(), &*old), (&*old, program())] {
        let environment = environment::real::environment();
        let cluster = LocalCluster::start(node, 1, environment).await.unwrap();
        let gives = |arguments: &[&str]| ok(client, &cluster, arguments);
        gives(&["app", "install", &ledger_1]);
        gives(&[
            "send",
            "ledger",
            "open",
            r#"{"id":"ada","owner":"Ada Lovelace","balance":10}"#,
        ]);
        gives(&["send", "ledger", "open", r#"{"id":"bob","owner":"Bob","balance":0}"#]);
        gives(&["send", "ledger", "transfer", r#"{"from":"ada","to":"bob","amount":3}"#]);
        let event = gives(&["tail", "ledger.transfers", "--limit", "1", "--consumer", "audit"]);
        assert!(event.contains(r#""amount":3"#), "{event}");
        gives(&["app", "upgrade", "ledger", &ledger_2, "--dry-run"]);
        gives(&["app", "upgrade", "ledger", &ledger_2, "--verify-data"]);
        let changes = gives(&["change", "list", "--json"]);
        let changes: Vec<Value> = changes
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        let stages: Vec<&str> = changes.iter().filter_map(|change| change["stage"].as_str()).collect();
        assert_eq!(stages, ["finalized", "switched"]);
        let row = gives(&["get", "ledger", "accounts", "ada"]);
        assert!(row.contains(r#""last":"Lovelace""#), "{row}");
        gives(&["change", "revert", &changes[1]["id"].to_string()]);
        let rows = gives(&["scan", "ledger", "accounts"]);
        assert_eq!(
            rows,
            "ada\t{\"owner\":\"Ada Lovelace\",\"balance\":7}\nbob\t{\"owner\":\"Bob\",\"balance\":3}\n"
        );
        gives(&["status", "--check"]);
        gives(&["verify"]);
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_the_first_release_is_upgraded_and_secured_and_no_request_fails() {
    let Some(old) = first_release() else {
        return;
    };
    let environment = environment::real::environment();
    let mut cluster = LocalCluster::start(&old, 3, environment.clone()).await.unwrap();
    ok(
        &old,
        &cluster,
        &["app", "install", &app("ledger-1").display().to_string()],
    );
    let certificates = Certificates::new();
    let plain = Load::start(&cluster, environment.clone(), "plain");
    plain.goes_on().await;
    // One restart of each node brings the binary and the certificate.
    for node in 0..3 {
        cluster.add_flags(node, certificates.flags());
        replace(&mut cluster, node, program()).await;
        plain.goes_on().await;
    }
    let secure = Load::start(&cluster, certificates.environment(Some("ada")), "secure");
    secure.goes_on().await;
    let mut sent = plain.end().await;
    let nobody = Signed::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
    assert!(comes(&environment, || nobody.run(&["level", "raise"]).code == 0).await);
    secure.goes_on().await;
    let admin = certificates.administrator(&cluster, 0, "admin");
    admin.ok(&["role", "give", "client", "ada"]);
    admin.ok(&["access", "require"]);
    secure.goes_on().await;
    admin.ok(&["tls", "require", "--finalize"]);
    secure.goes_on().await;
    sent += secure.end().await;
    assert_eq!(
        admin.ok(&["scan", "ledger", "accounts", "--all"]).lines().count() as u64,
        sent
    );
    nobody.fails(&["status"], "unauthenticated");
    assert!(CommandLine::of(&cluster).run(&["status"]).err.contains("TLS"));
    cluster.stop().await;
}
