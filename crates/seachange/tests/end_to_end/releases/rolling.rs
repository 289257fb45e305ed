//! Rolling upgrades from each release, and rollbacks before the level rises.

use std::process::{Command, Stdio};

use serde_json::Value;

use super::{Release, V0_1_0, V0_2_0, V0_3_0, V0_4_0, assert_converged, install, ok, open_account, replace};
use crate::binary::{CommandLine, program, start_cluster};
use crate::load::Load;
use crate::signed::{AuthenticatedCli, Certificates};
use crate::wait::until;

/// Node 0 starts as the leader, and is replaced first, second or last. The two followers are interchangeable.
const ORDERS: [[usize; 3]; 3] = [[0, 1, 2], [2, 0, 1], [1, 2, 0]];
/// The number of times that the file of 2,000 flights is sent for each order.
const ROUNDS: usize = 15;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.1.0"]
async fn upgrade_from_0_1_0_loses_no_command() {
    upgrade_under_load(V0_1_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn upgrade_from_0_2_0_loses_no_command() {
    upgrade_under_load(V0_2_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.3.0"]
async fn upgrade_from_0_3_0_loses_no_command() {
    upgrade_under_load(V0_3_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, requires release 0.4.0"]
async fn upgrade_from_0_4_0_loses_no_command() {
    upgrade_under_load(V0_4_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.1.0"]
async fn rollback_to_0_1_0_keeps_all_data() {
    upgrade_and_roll_back(V0_1_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn rollback_to_0_2_0_keeps_all_data() {
    upgrade_and_roll_back(V0_2_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.3.0"]
async fn rollback_to_0_3_0_keeps_all_data() {
    upgrade_and_roll_back(V0_3_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.4.0"]
async fn rollback_to_0_4_0_keeps_all_data() {
    upgrade_and_roll_back(V0_4_0).await;
}

async fn upgrade_under_load(release: Release) {
    let old = release.program();
    let environment = environment::real::environment();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("flights.ndjson");
    let flights = include_str!("../../data/flights-2k.ndjson");
    std::fs::write(&file, flights.repeat(ROUNDS)).unwrap();
    for (number, order) in ORDERS.into_iter().enumerate() {
        let mut cluster = start_cluster(&old, 3, &[], &environment).await;
        install(&old, &cluster, "flights-1");
        // Alternate between the clients of the two releases.
        let client = [&*old, program()][number % 2];
        let sender = Command::new(client)
            .args(["send", "flights", "flight", "--json", "--timeout", "60", "--file"])
            .arg(&file)
            .env("SEACHANGE_AT", cluster.addresses().join(","))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        replace(&mut cluster, order[0], program()).await;
        // Halfway through, the other release's CLI installs an application.
        install([program(), &*old][number % 2], &cluster, "ledger-1");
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
        assert_converged(&cluster).await;
        let rows = ok(&old, &cluster, &["scan", "flights", "airports", "--all"]);
        let counted: u64 = rows
            .lines()
            .filter_map(|row| serde_json::from_str::<Value>(row.split('\t').nth(1)?).ok()?["flights"].as_u64())
            .sum();
        assert_eq!(counted, 2000 * ROUNDS as u64, "{order:?}");
        cluster.stop().await;
    }
}

/// Checks that the release can read the log, state, snapshots and backups that this version writes at the release's level.
async fn upgrade_and_roll_back(release: Release) {
    let old = release.program();
    let environment = environment::real::environment();
    let mut cluster = start_cluster(&old, 3, &[], &environment).await;
    install(&old, &cluster, "ledger-1");
    let load = Load::start(&cluster, environment.clone(), "account");
    for node in 0..3 {
        replace(&mut cluster, node, program()).await;
        load.wait_for_progress().await;
    }
    let directory = tempfile::tempdir().unwrap();
    let [backup, restored] = ["backup", "restored"].map(|name| directory.path().join(name).display().to_string());
    // This also makes a node write a snapshot.
    ok(program(), &cluster, &["backup", "--to", &backup]);
    // The old release must open directories that contain compiled modules.
    for node in cluster.nodes() {
        let cache = node.data().join(node::MODULE_CACHE_DIRECTORY);
        until(&environment, "the module cache", || cache.exists()).await;
    }
    for node in 0..3 {
        load.wait_for_progress().await;
        if node == 1 {
            cluster.kill(node).unwrap();
            cluster.set_program(node, &old);
            cluster.restart(node).await.unwrap();
        } else {
            replace(&mut cluster, node, &old).await;
        }
    }
    let opened = load.end().await;
    open_account(&old, &cluster, "last");
    assert_converged(&cluster).await;
    let accounts = ok(&old, &cluster, &["scan", "ledger", "accounts", "--all"]);
    assert_eq!(accounts.lines().count() as u64, opened + 1);
    for node in cluster.nodes() {
        ok(&old, &cluster, &["verify", "--at", node.http()]);
    }
    ok(&old, &cluster, &["restore", "--from", &backup, "--data", &restored]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.1.0"]
async fn upgrade_and_securing_of_0_1_0_fail_no_request() {
    let old = V0_1_0.program();
    let environment = environment::real::environment();
    let mut cluster = start_cluster(&old, 3, &[], &environment).await;
    install(&old, &cluster, "ledger-1");
    let certificates = Certificates::new();
    let plain = Load::start(&cluster, environment.clone(), "plain");
    plain.wait_for_progress().await;
    // A single restart of each node switches the binary and adds the certificate.
    for node in 0..3 {
        cluster.add_flags(node, certificates.flags());
        replace(&mut cluster, node, program()).await;
        plain.wait_for_progress().await;
    }
    let secure = Load::start(&cluster, certificates.environment(Some("ada")), "secure");
    secure.wait_for_progress().await;
    let mut sent = plain.end().await;
    let anonymous = AuthenticatedCli::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
    until(&environment, "the level to rise", || {
        anonymous.run(&["level", "raise"]).code == 0
    })
    .await;
    secure.wait_for_progress().await;
    let admin = certificates.administrator(&cluster, 0, "admin");
    admin.ok(&["role", "give", "client", "ada"]);
    admin.ok(&["access", "require"]);
    secure.wait_for_progress().await;
    admin.ok(&["tls", "require", "--finalize"]);
    secure.wait_for_progress().await;
    sent += secure.end().await;
    assert_eq!(
        admin.ok(&["scan", "ledger", "accounts", "--all"]).lines().count() as u64,
        sent
    );
    anonymous.fails(&["status"], "unauthenticated");
    assert!(CommandLine::of(&cluster).run(&["status"]).err.contains("TLS"));
    cluster.stop().await;
}
