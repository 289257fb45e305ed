//! The return of a node whose history a promotion has replaced.

use std::path::{Path, PathBuf};

use environment::real::{self, RealDisk};
use machine::standby::{Era, Supersession};
use machine::{Index, NodeId, Term};
use seachange::cli::connection::{client_at, status_of};
use serde_json::{Value, json};
use store::format::supersession::{self, STANDBY_JOIN_FILE, SUPERSEDED_FILE};

use crate::binary::{CommandLine, assert_mentions, program};
use crate::calls::{Receiver, call};
use crate::founding::Node;
use crate::served::{failed_start, json_of};

fn account(id: &str) -> String {
    json!({"id": id, "owner": id, "balance": 5}).to_string()
}

/// Returns the contents of every file in a directory.
fn files(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let contents = |path: PathBuf| match std::fs::read(&path) {
        Ok(bytes) => vec![(path, bytes)],
        Err(_) => files(&path),
    };
    paths.flat_map(contents).collect()
}

/// Starts a standby in the zone `west`, and waits until it can be promoted.
async fn add_standby(voter: &Node, standby: &mut Node, flags: &[&str]) {
    let role = ["--join", &voter.peer, "--standby", "--zone", "west"];
    standby.start(program(), &[flags, &role[..]].concat());
    standby.until_ready().await;
    voter
        .until(async || voter.log().contains("counting the standby").then_some(()))
        .await;
    CommandLine::at(standby.http.clone()).read_index();
}

async fn promote(standby: &mut Node, destroyed: &str, flags: &[&str]) {
    standby.start(program(), flags);
    let line = CommandLine::at(standby.http.clone());
    let promote = async || (line.run(&["standby", "promote", "--destroyed", destroyed]).code == 0).then_some(());
    standby.until(promote).await;
}

/// Waits until the node serves as a learner of epoch 2.
async fn until_rejoined(node: &Node) {
    node.until(async || {
        let status = status_of(&node.http, &real::environment()).await?;
        let own = status.members.iter().find(|member| member.node == status.node)?;
        (status.epoch == 2 && !own.voter).then_some(())
    })
    .await;
}

fn assert_lost_commands(export: &str) {
    let records: Vec<Value> = export.lines().map(json_of).collect();
    let select = |kind: &str, fields: &[&str]| {
        let of_kind = records.iter().filter(|record| record["type"] == kind);
        Value::from_iter(of_kind.map(|record| Value::from_iter(fields.iter().map(|field| record[field].clone()))))
    };
    let commands = json!([["open", "applied", 2], ["open", "refused", 3], ["call", "applied", 1]]);
    assert_eq!(
        select("command", &["command", "outcome", "sequence"]),
        commands,
        "{export}"
    );
    assert_eq!(select("command", &["payload"])[0][0], json_of(&account("lost")));
    assert!(!select("command", &["reply"])[1][0].is_null(), "{export}");
    assert_eq!(select("call", &["key", "path"]), json!([["charge", "/charge"]]));
    assert_eq!(
        select("administration", &["entry"]),
        json!([["ChangeTopic"]]),
        "{export}"
    );
    assert_eq!(select("summary", &["complete", "commands"]), json!([[true, 3]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn superseded_node_exports_and_rejoins() {
    let [mut a, mut b] = ["a", "b"].map(Node::new);
    let receiver = Receiver::start(|_, _| None).await;
    let (endpoints, data) = (receiver.endpoints_file("caller"), a.data().display().to_string());
    let calls = ["--endpoints-file", &endpoints];
    let flags = [&calls[..], &["--zone", "east", "--keep-removed-hours", "0"]].concat();
    a.start(program(), &flags);
    a.until_ready().await;
    let line = CommandLine::at(a.http.clone());
    line.install("ledger-1");
    line.install("caller-wat");
    let client = client_at(&[a.http.clone(), b.http.clone()], &real::environment()).unwrap();
    let open = async |id| client.submit("ledger", "open", 1, account(id)).await.unwrap().outcome;
    let applied = open("kept").await;
    add_standby(&a, &mut b, &calls).await;
    b.kill();
    assert_eq!(open("lost").await, applied);
    assert_ne!(open("lost").await, applied);
    call(&line, "charge", json!({}));
    line.ok(&["topic", "create", "orders"]);
    a.kill();
    line.error(1, "not_superseded", &["standby", "lost", "--data", &data]);
    promote(&mut b, "east", &calls).await;
    assert_eq!(open("lost").await, applied, "the client continues in the new epoch");

    a.start(program(), &flags);
    assert!(a.until_exit().await.success());
    b.kill();
    a.start(program(), &flags);
    assert!(a.until_exit().await.success());
    assert_mentions(&a.log(), &["seachange standby lost", "--rejoin"]);
    assert_mentions(&line.fails(1, &["rebuild", "--data", &data]), &["--rejoin"]);
    let before = files(&a.data());
    let export = line.ok(&["standby", "lost", "--data", &data]);
    assert_lost_commands(&export);
    assert!(before == files(&a.data()), "the export modified the directory");

    // A rejoin that is interrupted continues without the flag, instead of founding a cluster.
    a.start(program(), &[&flags[..], &["--rejoin"]].concat());
    let is_waiting = async || a.log().contains("waiting to join").then_some(());
    a.until(is_waiting).await;
    a.kill();
    b.start(program(), &[&calls[..], &["--rejoin"]].concat());
    a.start(program(), &flags);
    until_rejoined(&a).await;
    let old_data = server::standby::rejoin::old_data(&RealDisk, &a.data())
        .unwrap()
        .unwrap();
    let written = std::fs::read_to_string(old_data.join("lost.ndjson")).unwrap();
    assert_eq!(written.trim_end(), export);
    assert_eq!(line.ok(&["standby", "lost", "--data", &data]), export);
}

#[tokio::test(flavor = "multi_thread")]
async fn running_node_without_zone_rejoins() {
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(Node::new);
    assert_mentions(&failed_start(a.data(), &["--rejoin"]).err, &["contains no node"]);
    a.start(program(), &[]);
    add_standby(&a, &mut b, &[]).await;

    // This node knows of the promotion, so it must not join through the old leader.
    let notice = Supersession {
        node: NodeId(9),
        epoch: 2,
        era: Era { number: 1 },
        held: Index(1),
        held_term: Term(1),
        voters: vec![b.peer.clone()],
    };
    std::fs::create_dir(c.data()).unwrap();
    supersession::write(&RealDisk, &c.data(), &notice).unwrap();
    std::fs::rename(c.data().join(SUPERSEDED_FILE), c.data().join(STANDBY_JOIN_FILE)).unwrap();
    c.start(program(), &["--join", &a.peer]);
    let is_waiting = async || c.log().contains("no leader of the promoted standbys").then_some(());
    c.until(is_waiting).await;

    a.kill();
    b.kill();
    promote(&mut b, "a", &[]).await;
    until_rejoined(&c).await;
    b.kill();
    a.start(program(), &["--rejoin"]);
    a.until_ready().await;
    b.start(program(), &[]);
    until_rejoined(&a).await;
}
