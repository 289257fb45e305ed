//! Readers of event versions, through the replacement of a producer, upgrades, reverts and a cutover.

use client::wire::Verdict;
use machine::kafka::Code;
use tempfile::TempDir;

use super::*;
use crate::binary::{app, assert_check, assert_mentions};
use crate::served::NodeProcess;
use crate::wait::until;

const STREAM: &str = "ledger.transfers";

/// Returns a package of the ledger that emits event version 2 with the given downcast.
fn package(version: u32, program: &str) -> TempDir {
    let package = tempfile::tempdir().unwrap();
    std::fs::copy(app("ledger-1/ledger.wasm"), package.path().join("ledger.wasm")).unwrap();
    let manifest = std::fs::read_to_string(app("ledger-1/manifest.toml")).unwrap();
    let manifest = manifest.replace("version = 1", &format!("version = {version}"));
    let downcast = format!("event_version = 2\n[[streams.downcasts]]\nfrom = 2\nto = 1\nprogram = '{program}'\n");
    std::fs::write(package.path().join("manifest.toml"), manifest + &downcast).unwrap();
    package
}

fn upgrade(line: &CommandLine, version: u32, program: &str, flags: &[&str]) {
    let package = package(version, program);
    line.ok(&[&["app", "upgrade", "ledger", package.path().to_str().unwrap()], flags].concat());
}

fn open_accounts(line: &CommandLine) {
    for id in ["a", "b"] {
        line.ok(&[
            "send",
            "ledger",
            "open",
            &format!(r#"{{"id":"{id}","owner":"A","balance":99999}}"#),
        ]);
    }
}

fn transfer(line: &CommandLine, amount: u32) -> String {
    let payload = format!(r#"{{"from":"a","to":"b","amount":{amount}}}"#);
    line.ok(&["send", "ledger", "transfer", &payload]);
    payload
}

fn findings(line: &CommandLine) -> String {
    line.run(&["status"]).out
}

/// Installs an application whose stream continues a topic, and protects a reader of it.
pub async fn continue_topic(cluster: &LocalCluster) {
    let (line, package) = (CommandLine::of(cluster), tempfile::tempdir().unwrap());
    line.ok(&["topic", "create", "legacy", "--config", "retention.ms=-1"]);
    backfill(cluster, "legacy").await;
    std::fs::copy(app("ledger-1/ledger.wasm"), package.path().join("ledger.wasm")).unwrap();
    let manifest = "application = 'heir'\nversion = 1\nmodule = 'ledger.wasm'\nstreams = [{ name = 'heir.events' }]";
    std::fs::write(package.path().join("manifest.toml"), manifest).unwrap();
    line.ok(&[
        "app",
        "install",
        package.path().to_str().unwrap(),
        "--continue-topic",
        "heir.events=legacy",
    ]);
    assert_eq!(Connection::to_leader(cluster).await.consume("legacy").await, ["0 old"]);
}

impl Connection {
    /// Reads the topic from its group's offset to its end, and commits.
    async fn consume(&mut self, topic: &str) -> Vec<String> {
        let request = OffsetFetch {
            group: "billing".into(),
            topics: Some(vec![(topic.into(), vec![0])]),
            ..Default::default()
        };
        let (mut offset, mut read) = (self.call(&request).await.topics[0].1[0].offset.max(0), Vec::new());
        loop {
            let fetched = self.fetch(&fetch(topic, offset)).await;
            assert_eq!(fetched.code, Code::NONE);
            let Some((next, _)) = batch::truncate(&mut fetched.batches.clone(), Offset(u64::MAX)) else {
                break;
            };
            let mut batches = fetched.batches;
            while !batches.is_empty() {
                let batch = Batch::take(&mut batches).unwrap();
                let records = if batch.is_control() {
                    Vec::new()
                } else {
                    batch.records().unwrap()
                };
                let new = records.into_iter().filter(|(at, _)| at.0 as i64 >= offset);
                read.extend(
                    new.map(|(at, record)| format!("{at} {}", String::from_utf8_lossy(&record.value.unwrap()))),
                );
            }
            offset = next.0 as i64;
        }
        let request = OffsetCommit {
            group: "billing".into(),
            generation: -1,
            topics: vec![(
                topic.into(),
                vec![Commit {
                    offset,
                    ..Default::default()
                }],
            )],
            ..Default::default()
        };
        assert_eq!(self.call(&request).await.topics[0].1[0].1, Code::NONE);
        read
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn application_replaces_producer_of_unchanged_consumer() {
    let (blue, line, mut client) = start(1).await;
    let (ledger, topic) = (app("ledger-1").display().to_string(), "payments");
    line.ok(&["topic", "create", topic, "--config", "retention.ms=-1"]);
    client.produce(topic, batch_of(&[("k", "10")], 5, None)).await;
    assert_eq!(client.consume(topic).await, ["0 10"]);
    let producer = client.init().await;
    client.write(&producer, topic, ("k", "aborted")).await;
    client.produce(topic, batch_of(&[("k", "11")], 5, None)).await;
    let install = [
        "app",
        "install",
        &ledger,
        "--continue-topic",
        "ledger.transfers=payments",
    ];
    assert_mentions(&line.fails(6, &install), &["open transaction"]);
    client.end(producer, false).await;
    assert_check(&line.dry_run(5, &install), "formats", Verdict::Warning, &[topic]);
    line.ok(&install);
    let late = client.produce(topic, batch_of(&[("k", "late")], 5, None)).await;
    assert_eq!(late.code, Code::INVALID_TOPIC_EXCEPTION);

    open_accounts(&line);
    let first = transfer(&line, 1);
    upgrade(&line, 2, ".amount", &[]);
    transfer(&line, 2);
    assert_eq!(client.consume(topic).await, ["2 11", &format!("4 {first}"), "5 2"]);
    line.ok(&["change", "revert", "ledger"]);
    let third = transfer(&line, 3);
    upgrade(&line, 3, "[.amount]", &["--finalize"]);
    transfer(&line, 4);
    assert_eq!(client.consume(topic).await, [&format!("6 {third}"), "7 [4]"]);
    let tail = ["tail", STREAM, "--event-version", "1", "--json"];
    let events = line.ok(&tail);
    assert_eq!(
        (events.lines().count(), events.contains("aborted")),
        (6, false),
        "{events}"
    );

    let records = line.ok(&["tail", topic, "--partition", "0", "--json"]);
    assert_eq!(
        (records.lines().count(), records.contains("[4]")),
        (6, true),
        "{records}"
    );
    line.ok(&["consumer", "reset", STREAM, "audit", "--to", "start"]);
    assert_eq!(line.ok(&["tail", STREAM, "--consumer", "audit"]).lines().count(), 6);
    let listed = client.call(&Metadata::default()).await.topics;
    assert!(listed.iter().all(|it| it.name.as_deref() != Some(STREAM)));
    assert_eq!(restored(&line, &tail).trim_end(), events);

    let green = start_cluster(program(), 1, &PORT, &environment::real::environment()).await;
    let (target, from) = (CommandLine::of(&green), blue.addresses()[0].clone());
    target.ok(&["app", "install", package(4, "{amount}").path().to_str().unwrap()]);
    target.ok(&["migrate", "start", "--from", &from, "--app", "ledger", "--follow"]);
    target.ok(&["migrate", "start", "--from", &from, "--topics", "--follow"]);
    target.ok(&["migrate", "switch", "--from", &from]);
    assert_eq!(target.ok(&tail), events);
    transfer(&target, 5);
    assert_eq!(
        Connection::to_leader(&green).await.consume(topic).await,
        [r#"8 {"amount":5}"#]
    );
    assert_eq!(target.json(&["stream", "formats", STREAM])["readers"]["billing"], 1);
    let events = target.ok(&tail);
    target.ok(&["migrate", "revert"]);
    assert_eq!(line.ok(&tail), events);
}

/// Runs a command on a node that was restored from a new backup.
fn restored(line: &CommandLine, command: &[&str]) -> String {
    let directory = tempfile::tempdir().unwrap();
    let [backup, data] = ["backup", "data"].map(|name| directory.path().join(name).display().to_string());
    line.ok(&["backup", "--to", &backup]);
    line.ok(&["restore", "--from", &backup, "--data", &data]);
    NodeProcess::start(data.as_ref(), "restored", None).run(command)
}

/// Stores an event of a reverted version at `source`, and compares it in both versions after a cutover.
pub fn cut_over_after_revert(source: &LocalCluster, destination: &LocalCluster) {
    let (line, target, from) = (
        CommandLine::of(source),
        CommandLine::of(destination),
        &source.addresses()[0],
    );
    line.install("ledger-1");
    target.install("ledger-1");
    open_accounts(&line);
    upgrade(&line, 2, ".amount", &[]);
    transfer(&line, 1);
    line.ok(&["change", "revert", "ledger"]);
    transfer(&line, 2);
    let read = |line: &CommandLine| ["1", "2"].map(|it| line.ok(&["tail", STREAM, "--event-version", it]));
    let events = read(&line);
    target.ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    let correction = package(3, ".to");
    let correct = [
        "app",
        "upgrade",
        "ledger",
        correction.path().to_str().unwrap(),
        "--replace-downcasts",
        STREAM,
    ];
    assert_mentions(&target.fails(6, &correct), &["another cluster"]);
    target.ok(&["migrate", "switch", "--from", from]);
    assert_eq!(read(&target), events);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn revert_names_stranded_reader() {
    let (_cluster, line, mut client) = start(1).await;
    let first = package(1, ".");
    let path = first.path().join("manifest.toml");
    let manifest = std::fs::read_to_string(&path).unwrap();
    std::fs::write(path, manifest.split_once("[[streams.downcasts]]").unwrap().0).unwrap();
    line.ok(&["app", "install", first.path().to_str().unwrap()]);
    upgrade(&line, 2, ".amount", &[]);
    let revert = ["change", "revert", "ledger", "--dry-run"];
    line.ok(&revert);
    client.consume("ledger.transfers.v1").await;
    let output = line.run(&revert);
    assert_eq!(output.code, 5, "{output:?}");
    assert_mentions(&output.out, &["billing"]);
    let output = line.run(&revert[..3]);
    assert_eq!(output.code, 0, "{output:?}");
    assert_mentions(&output.err, &["billing"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn failing_downcast_differs_in_rehearsal() {
    let (_cluster, line, mut client) = start(3).await;
    line.ok(&["app", "install", package(1, ".amount").path().to_str().unwrap()]);
    open_accounts(&line);
    client.consume("ledger.transfers.v1").await;
    let package = package(2, r#"error("no fee")"#);
    let path = package.path().to_str().unwrap();
    let rehearsal = line.follow(&["app", "upgrade", "ledger", path, "--rehearse", "2", "--only-rehearse"]);
    until(&environment::real::environment(), "the end of the rehearsal", || {
        transfer(&line, 1);
        line.last_change().stage == client::wire::Stage::Aborted
    })
    .await;
    let output = rehearsal.ended();
    assert_eq!(output.code, 5, "{output:?}");
    assert_mentions(&(output.out + &output.err), &["no fee"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_read_is_reported_until_corrected() {
    let (_cluster, line, mut client) = start(1).await;
    line.ok(&["app", "install", package(1, "error").path().to_str().unwrap()]);
    open_accounts(&line);
    transfer(&line, 1);
    let versioned = fetch("ledger.transfers.v1", 0);
    assert_eq!(
        client.fetch(&versioned).await.code,
        Code::UNSUPPORTED_FOR_MESSAGE_FORMAT
    );
    assert_mentions(&findings(&line), &["ledger.transfers@0"]);
    upgrade(&line, 2, ".amount", &[]);
    assert_eq!(
        client.fetch(&versioned).await.code,
        Code::UNSUPPORTED_FOR_MESSAGE_FORMAT
    );
    let third = package(3, ".amount");
    let past_end = ["--replace-downcasts", "ledger.transfers@1"];
    let mistaken = [
        &["app", "upgrade", "ledger", third.path().to_str().unwrap()][..],
        &past_end,
    ]
    .concat();
    assert_mentions(&line.fails(6, &mistaken), &["offset 1"]);
    upgrade(&line, 3, ".amount", &["--replace-downcasts", "ledger.transfers@0"]);
    assert!(!findings(&line).contains("ledger.transfers@0"));
    assert_eq!(client.consume("ledger.transfers.v1").await, ["0 1"]);

    let fourth = package(4, "error");
    let guarded = ["app", "upgrade", "ledger", fourth.path().to_str().unwrap()];
    line.ok(&guarded);
    transfer(&line, 2);
    assert_eq!(line.json(&["app", "show", "ledger"])["in_force"], 3);
    assert_eq!(client.consume("ledger.transfers.v1").await, ["1 2"]);

    let lists_versions = async |client: &mut Connection| {
        let topics = client.call(&Metadata::default()).await.topics;
        topics
            .iter()
            .any(|topic| topic.name.as_deref() == Some("ledger.transfers.v1"))
    };
    assert!(!lists_versions(&mut client).await);
    line.ok(&["settings", "set", "topic-list-versions", "1"]);
    assert!(lists_versions(&mut client).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn other_cluster_cannot_take_continued_name() {
    let ((blue, line, _), (green, other, _)) = tokio::join!(start(1), start(1));
    let (ledger, topic) = (app("ledger-1").display().to_string(), "payments");
    other.ok(&["topic", "create", topic, "--config", "retention.ms=-1"]);
    backfill(&green, topic).await;
    let (blue_address, green_address) = (&blue.addresses()[0], &green.addresses()[0]);
    let copy = [
        "migrate",
        "start",
        "--from",
        green_address,
        "--topics",
        "--exclude-topic",
        "t",
    ];
    line.ok(&copy);
    line.ok(&[
        "app",
        "install",
        &ledger,
        "--continue-topic",
        "ledger.transfers=payments",
    ]);
    assert_mentions(&line.error(1, "change_refused", &copy), &[topic]);
    backfill(&green, topic).await;
    line.ok(&["topic", "delete", topic]);
    assert_mentions(&line.error(1, "change_refused", &copy), &[STREAM]);

    other.install("ledger-1");
    other.ok(&[
        "migrate",
        "start",
        "--from",
        blue_address,
        "--app",
        "ledger",
        "--follow",
    ]);
    let switch = other.run(&[
        "migrate",
        "switch",
        "--from",
        blue_address,
        "--exclude",
        "t",
        "--dry-run",
    ]);
    assert_mentions(&(switch.out + &switch.err), &["ledger.transfers:events"]);
    backfill(&green, topic).await;
}
