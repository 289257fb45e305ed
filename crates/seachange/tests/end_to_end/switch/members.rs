//! Long migrations: the journal is trimmed, and the members of both clusters are replaced.

use client::Admin;
use environment::Environment;
use seachange::demo::local_cluster::LocalCluster;
use tempfile::TempDir;

use super::conclusion::admin;
use super::{BALANCE, TRANSFER, balance, ledgers};
use crate::binary::CommandLine;
use crate::served::NodeProcess;
use crate::wait::wait_until;

/// Starts to follow `blue`, and waits until a transfer is trimmed from its journal. The clusters have then exchanged
/// reports, and know each other's members.
async fn follow(blue: &LocalCluster, green: &LocalCluster, environment: &Environment) {
    let from = blue.addresses().join(",");
    CommandLine::of(green).ok(&["migrate", "start", "--from", &from, "--app", "ledger", "--follow"]);
    CommandLine::of(blue).ok(&["send", "ledger", "transfer", TRANSFER]);
    let source = admin(blue, environment);
    let is_trimmed = async || {
        let streams = source.streams().await.unwrap().streams;
        let journal = streams.iter().find(|it| it.name == "ledger._journal.changes");
        journal.is_some_and(|it| it.end > 0 && it.start == it.end)
    };
    wait_until(environment, is_trimmed).await;
}

/// Replaces the only member of `cluster`, and waits until `other` has recorded only the new member's address.
async fn replace_member(
    cluster: &mut LocalCluster,
    other: &Admin,
    environment: &Environment,
) -> (NodeProcess, TempDir) {
    let (line, data) = (CommandLine::of(cluster), tempfile::tempdir().unwrap());
    let mut add = line.follow(&["members", "add", "b", "--allow-degraded", "--json"]);
    add.until_error("--join");
    let node = NodeProcess::start(data.path(), "b", Some(cluster.nodes()[0].peer()));
    assert_eq!(add.ended().code, 0);
    CommandLine::at(node.http().to_owned()).ok(&["members", "remove", "a", "--allow-degraded"]);
    cluster.ended(0).await.unwrap();
    let is_recorded = async || other.peer_clusters().await.unwrap().peers[0].addresses == [node.http()];
    wait_until(environment, is_recorded).await;
    (node, data)
}

#[tokio::test(flavor = "multi_thread")]
async fn migration_follows_replaced_source() {
    let (mut blue, green, environment) = ledgers(1, 1).await;
    follow(&blue, &green, &environment).await;
    let (node, _data) = replace_member(&mut blue, &admin(&green, &environment), &environment).await;
    CommandLine::at(node.http().to_owned()).ok(&["send", "ledger", "transfer", TRANSFER]);
    let at_green = CommandLine::of(&green);
    at_green.ok(&["migrate", "switch", "--from", node.http()]);
    assert_eq!(balance(&at_green, "alan"), BALANCE + 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_reaches_replaced_source() {
    let (mut blue, green, environment) = ledgers(1, 1).await;
    follow(&blue, &green, &environment).await;
    let at_green = CommandLine::of(&green);
    at_green.ok(&["migrate", "switch", "--from", &blue.addresses()[0]]);
    let (node, _data) = replace_member(&mut blue, &admin(&green, &environment), &environment).await;
    at_green.ok(&["send", "ledger", "transfer", TRANSFER]);
    at_green.ok(&["migrate", "revert"]);
    assert_eq!(balance(&CommandLine::at(node.http().to_owned()), "alan"), BALANCE + 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarding_reaches_replaced_successor() {
    let (blue, mut green, environment) = ledgers(1, 1).await;
    follow(&blue, &green, &environment).await;
    let at_green = CommandLine::of(&green);
    at_green.ok(&["migrate", "switch", "--from", &blue.addresses()[0]]);
    at_green.ok(&["migrate", "finalize"]);
    let (_node, _data) = replace_member(&mut green, &admin(&blue, &environment), &environment).await;
    assert_eq!(balance(&CommandLine::of(&blue), "alan"), BALANCE + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_start_changes_source_addresses() {
    let (blue, green, _environment) = ledgers(2, 1).await;
    let at_green = CommandLine::of(&green);
    let start = |from: &str| at_green.json(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    let addresses = blue.addresses();
    let (first, second) = (start(&addresses[0]), start(&addresses[1]));
    assert_eq!(first["id"], second["id"]);
    assert_eq!(second["from"][0], addresses[1]);
}
