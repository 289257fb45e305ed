//! The kinds of data that release 0.3.0 added, compared with the values that it returned itself.

use std::path::Path;

use kafka::messages::{Fetch, FetchPartition, FetchedPartition, READ_COMMITTED};
use machine::Digest;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::recorded::{assert_all_data, assert_responses, get, released_fields};
use super::{Fixtures, ok, raise, replay};
use crate::binary::{CommandLine, app, assert_mentions, program};
use crate::releases::V0_3_0;
use crate::served::{NodeProcess, json_of};
use crate::tables::package;
use crate::wait::until;

#[tokio::test]
async fn raise_warns_about_open_move() {
    let fixtures = Fixtures::of_level(3);
    let node = fixtures.serve("data");
    let line = CommandLine::at(node.http().to_owned());
    let dry_run = || line.run(&["level", "raise", "--dry-run"]);
    until(&environment::real::environment(), "the registration", || {
        dry_run().code == 0
    })
    .await;
    // The fixture has a finalized move, and an open upgrade without moves.
    assert_eq!(dry_run().err, "");

    let savings = |version: u32, table: &str| {
        package("ledger-1", "ledger.wasm", |manifest| {
            manifest
                .replace("\"ledger\"", "\"savings\"")
                .replace("ledger.transfers", "savings.transfers")
                .replace("version = 1", &format!("version = {version}"))
                .replace("name = \"accounts\"", table)
        })
    };
    let first = savings(1, "name = 'accounts'");
    let renamed = savings(2, "name = 'wallets'\n[[moves]]\nfrom = 'accounts'\nto = 'wallets'");
    line.ok(&["app", "install", first.path().to_str().unwrap()]);
    let change = line.json(&["app", "upgrade", "savings", renamed.path().to_str().unwrap()]);
    let remedy = format!("`seachange change revert {} --dry-run`", change["id"]);
    let (checked, raised) = (dry_run(), line.run_json(&["level", "raise"]));
    for result in [&checked, &raised] {
        assert_eq!(result.code, 0, "{result:?}");
        assert_mentions(&result.err, &["warning: ", "savings: accounts", "level 3", &remedy]);
    }
    assert_eq!(raised.json()["level"], 4);
    assert_mentions(raised.json()["warnings"][0].as_str().unwrap(), &[&remedy]);
    node.stop();
}

#[tokio::test]
async fn data_survives_restore_and_raise() {
    let fixtures = Fixtures::of_level(3);
    let restored = fixtures.restore();
    assert_all_data(&fixtures, &restored).await;
    assert_eq!(get(&restored, "/v1/level").await["level"], 3);
    restored.stop();

    let node = fixtures.serve("data");
    assert_all_data(&fixtures, &node).await;
    for level in 4..=machine::LEVEL_MAX.0 {
        raise(&node, level).await;
    }
    node.stop();
    let node = fixtures.serve("data");
    assert_all_data(&fixtures, &node).await;
    let duplicate = ["collection", "put", "tagged", "c", r#"{"tags":["green"]}"#];
    CommandLine::at(node.http().to_owned()).error(1, "document_duplicate", &duplicate);
    node.run(&["verify"]);
    node.stop();
}

#[tokio::test]
async fn continuous_backup_is_restored() {
    let fixtures = Fixtures::of_level(3);
    let from = fixtures.url("continuous");
    let verified = json_of(&ok(program(), &["backup", "verify", "--from", &from, "--json"]));
    assert_eq!((&verified["entries"], &verified["problems"]), (&json!(165), &json!([])));
    let node = fixtures.restore_from(&from, "digest");
    assert_eq!(get(&node, "/v1/status").await["paused"], true);
    assert_all_data(&fixtures, &node).await;
    node.stop();

    // Entry 92 switched the ledger's version, before the second transfer.
    let data = fixtures.path("earlier");
    ok(
        program(),
        &["restore", "--from", &from, "--data", &data, "--to-index", "91"],
    );
    let node = fixtures.serve("earlier");
    let ada = json_of(&node.run(&["get", "ledger", "accounts", "ada"]));
    assert_eq!(ada, json!({"owner": "Ada Lovelace", "balance": 1000}));
    node.stop();
}

/// Starts a node, and reads the four records of the topic `events`, three of which are offloaded.
pub(super) async fn assert_offloaded_records(data: &str, flags: &[&str]) {
    let node = NodeProcess::start_with(Path::new(data), "a", flags);
    for offset in 0..4 {
        let page = get(&node, &format!("/v1/topics/events/partitions/0/records?from={offset}")).await;
        assert_eq!(
            page["records"][0]["value"]["text"],
            format!("{offset:0>1024}"),
            "{data}"
        );
    }
    node.stop();
}

#[tokio::test]
async fn offloaded_segments_are_read_and_restored() {
    check_offloaded_segments(&Fixtures::of_level(3)).await;
}

pub(super) async fn check_offloaded_segments(fixtures: &Fixtures) {
    let key = fixtures.path("age.key");
    for (name, is_encrypted) in [("tiered", false), ("encrypted", true)] {
        let bucket = fixtures.url(&format!("{name}-bucket"));
        let directory = fixtures.path(&format!("{name}-backup"));
        let objects = fixtures.url(&format!("{name}-continuous"));
        let mut tiering = vec!["--tiering-url", &bucket];
        let mut continuous = vec!["--from", &objects];
        if is_encrypted {
            tiering.extend(["--tiering-key-file", &key]);
            continuous.extend(["--backup-key-file", &key]);
        }
        for (number, source) in [vec!["--from", &directory], continuous].iter().enumerate() {
            let data = fixtures.path(&format!("{name}-{number}"));
            ok(
                program(),
                &[&["restore", "--data", &data], &source[..], &tiering].concat(),
            );
            assert_offloaded_records(&data, &tiering).await;
        }
        assert_offloaded_records(&fixtures.path(name), &tiering).await;
    }
}

#[tokio::test]
async fn exported_collections_are_imported() {
    check_exported_collections(&Fixtures::of_level(3)).await;
}

pub(super) async fn check_exported_collections(fixtures: &Fixtures) {
    let node = fixtures.serve("empty");
    let export = fixtures.path("documents.ndjson");
    node.run(&["migrate", "start", "--from", &export, "--app", "documents"]);
    assert_responses(fixtures, &node, "/v1/collections/").await;
    assert_responses(fixtures, &node, "/v1/apps/documents/tables/history").await;
    assert!(node.run(&["get", "documents", "covers", "dune", "--blob", "value"]) == "x".repeat(600_000));

    let books = std::fs::read_to_string(fixtures.path("books.ndjson")).unwrap();
    for format in ["ndjson", "csv"] {
        node.run(&[
            "collection",
            "import",
            format,
            &fixtures.path(&format!("books.{format}")),
        ]);
        assert_eq!(node.run(&["collection", "export", format]), books, "{format}");
    }
    node.stop();
}

/// Checks that a directory of `supplement.tar.zst` replays to the digest that the release computed.
fn assert_released_digest(fixtures: &Fixtures, directory: &str) {
    let released = std::fs::read_to_string(fixtures.path(&format!("{directory}.digest"))).unwrap();
    assert_eq!(
        replay(program(), &fixtures.path(directory)),
        released.trim_end(),
        "{directory}"
    );
}

#[test]
fn transformed_migration_is_read_and_repeated() {
    let fixtures = Fixtures::of_level(3);
    assert_released_digest(&fixtures, "origin");
    assert_released_digest(&fixtures, "transformed");
    check_transformed_migration(&fixtures);
}

pub(super) fn check_transformed_migration(fixtures: &Fixtures) {
    let [source, target] = ["origin", "transformed"].map(|directory| fixtures.serve(directory));
    let mut released = json_of(&std::fs::read_to_string(fixtures.path("migration.json")).unwrap());
    // A restart advances the index of the response.
    released.as_object_mut().unwrap().remove("index");
    let shown = json_of(&target.run(&["migrate", "show", "--json"]));
    assert_eq!(released_fields(&shown, &released), released);
    let only_row = || json_of(&target.run(&["scan", "counter", "counters", "--json"]));
    assert_eq!(only_row(), json!({"key": "sheep", "document": 20}));

    source.run(&["send", "counter", "count", r#""sheep""#]);
    let transform = shown["tables"][0]["program"].as_str().unwrap();
    let start = ["migrate", "start", "--from", source.http(), "--app", "counter"];
    target.run(&[&start[..], &["--table", "counters", "--transform", transform]].concat());
    assert_eq!(only_row(), json!({"key": "sheep", "document": 30}));
    target.run(&["verify"]);
    target.stop();
    source.stop();
}

/// Fetches partition 0 of `topic` from its start, as a `read_committed` Kafka consumer does.
async fn fetch_committed(node: &NodeProcess, topic: &str) -> FetchedPartition {
    let bytes_max = i32::MAX;
    let partition = FetchPartition {
        offset: 0,
        bytes_max,
        ..Default::default()
    };
    let request = Fetch {
        isolation: READ_COMMITTED,
        bytes_max,
        topics: vec![(topic.into(), vec![partition])],
        ..Default::default()
    };
    let address = node.ready["kafka"].as_str().unwrap();
    let mut stream = environment::real::environment().network.connect(address).await.unwrap();
    stream.write_all(&kafka::frame(1, &request)).await.unwrap();
    let mut frame = vec![0_u8; stream.read_u32().await.unwrap() as usize];
    stream.read_exact(&mut frame).await.unwrap();
    let mut response = kafka::response::<Fetch>(bytes::Bytes::from(frame)).unwrap().1;
    response.topics.remove(0).1.remove(0)
}

#[tokio::test]
async fn aborted_and_expired_transactions_are_omitted() {
    let fixtures = Fixtures::of_level(3);
    assert_released_digest(&fixtures, "transactions");
    check_transactions(&fixtures).await;
}

pub(super) async fn check_transactions(fixtures: &Fixtures) {
    let node = NodeProcess::start_with(Path::new(&fixtures.path("transactions")), "a", &crate::kafka::PORT);
    // The transaction at offset 4 was open when the release stopped. It has timed out, so this node must abort it.
    // A concurrent fetch can list it as aborted before the marker at offset 6 is visible.
    let fetched = crate::wait::until_some(&environment::real::environment(), "the abort", async || {
        Some(fetch_committed(&node, "payments").await).filter(|fetched| fetched.stable_end > 6)
    })
    .await;
    let aborted: Vec<_> = fetched.aborted.iter().map(|aborted| aborted.first).collect();
    assert_eq!((fetched.stable_end, fetched.end, aborted), (7, 7, vec![0, 4]));

    let page = get(&node, "/v1/topics/payments/partitions/0/records?from=0").await;
    let visible = json!([{"offset": 2, "value": {"text": "committed"}}, {"offset": 5, "value": {"text": "later"}}]);
    assert_eq!(released_fields(&page["records"], &visible), visible);
    node.run(&["verify"]);
    node.stop();
}

/// The module replies with its caller, so a lost or misplaced caller changes a reply.
#[test]
fn recorded_callers_reach_the_module() {
    let fixtures = Fixtures::of_level(3);
    assert_released_digest(&fixtures, "callers");
    check_recorded_callers(&fixtures);
}

pub(super) fn check_recorded_callers(fixtures: &Fixtures) {
    let [package, recording] = ["whoami", "whoami.recording"].map(|name| fixtures.path(name));
    let compared = json_of(&ok(program(), &["app", "test", &package, &recording, "--json"]));
    let released = json!({"commands": 3, "answers_different": 0});
    assert_eq!(released_fields(&compared, &released), released);
}

#[test]
#[ignore = "slow"]
fn typescript_module_reproduces_its_recording() {
    let fixtures = Fixtures::of_level(3);
    let [package, recording] = ["typescript", "typescript/library.recording"].map(|name| fixtures.path(name));
    let compared = json_of(&ok(program(), &["app", "test", &package, &recording, "--json"]));
    let released = json!({
        "commands": 2, "answers_different": 0, "events_different": 0,
        "tables": [{"table": "loans", "equal": 1, "different": 0}, {"table": "pieces", "equal": 0, "different": 0}],
    });
    assert_eq!(released_fields(&compared, &released), released);
}

#[tokio::test]
#[ignore = "slow, requires release 0.3.0"]
async fn release_0_3_0_restores_its_continued_backup() {
    check_continued_backup(&Fixtures::of_level(3), &V0_3_0.program()).await;
}

pub(super) async fn check_continued_backup(fixtures: &Fixtures, old: &Path) {
    let [data, restored] = ["data", "by-release"].map(|name| fixtures.path(name));
    let url = fixtures.url("continuous");
    let node = NodeProcess::start_with(Path::new(&data), "a", &["--backup-url", &url]);
    node.run(&["collection", "rules", "notes", r#"{"versions":2}"#]);
    node.run(&["collection", "put", "notes", "a", "{}"]);
    super::transfer_and_revert(&node);
    let status = crate::wait::until_some(&environment::real::environment(), "the upload", async || {
        Some(get(&node, "/v1/status").await).filter(|status| status["backup"]["index"] == status["applied"])
    })
    .await;
    node.stop();
    assert_eq!(replay(old, &data), replay(program(), &data));
    let index = status["applied"].to_string();
    let restore = [
        "restore",
        "--from",
        &url,
        "--data",
        &restored,
        "--to-index",
        &index,
        "--json",
    ];
    assert_eq!(json_of(&ok(old, &restore))["digest"], status["digest"]);
}

/// Nodes recognize these modules by their digests. With a different build at the same level, two releases would replace
/// each other's `documents` module, and a leader would not complete the drops of collections.
#[test]
fn built_in_modules_are_frozen() {
    let documents = "keep the released files for levels 3 and 4, as apps/documents/level-2 does for level 2";
    let transform = "raise host::transform::VERSION, and then update this digest";
    for (path, released, remedy) in [
        ("documents/documents.wasm", "e3675a17", documents),
        ("documents/manifest.toml", "47ff627e", documents),
        ("transform/transform.wasm", "8a5cceb7", transform),
    ] {
        let digest = Digest::of(&std::fs::read(app(path)).unwrap());
        assert_eq!(
            digest.short(),
            released,
            "apps/{path} differs from 0.3.0 and 0.4.0: {remedy}"
        );
    }
}
