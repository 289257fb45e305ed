//! The kinds of data that release 0.4.0 added, compared with the values that it returned itself.

use std::sync::Arc;

use client::{Http, HttpRequest, Options};
use environment::{BoxFuture, Clock, Environment, Instant};
use seachange::Server;
use serde_json::{Value, json};

use super::recorded::{assert_all_data, assert_responses, get, released_fields};
use super::{Fixtures, level_3, ok, raise, replay, transfer_and_revert};
use crate::binary::{app, assert_mentions, program};
use crate::releases::V0_4_0;
use crate::served::{NodeProcess, json_of};

fn row(node: &NodeProcess, application: &str, table: &str, key: &str) -> Value {
    json_of(&node.run(&["get", application, table, key]))
}

/// Reverts the open changes, which must restore the values that their new versions cannot represent.
fn assert_reverts_restore_values(node: &NodeProcess) {
    transfer_and_revert(node);
    let grace = json!({"owner": "Grace Hopper", "balance": 90, "note": "admiral"});
    assert_eq!(row(node, "ledger", "accounts", "grace"), grace);

    for application in ["resources", "savings", "renamed", "moved"] {
        let change = json_of(&node.run(&["app", "show", application, "--json"]))["reversible"].to_string();
        node.run(&["change", "revert", &change]);
    }
    // The new version wrote this row.
    let properties = json!({"properties": {"cores": "2"}});
    assert_eq!(row(node, "resources", "properties", "db"), properties);
    for application in ["savings", "renamed", "moved"] {
        let ada = json!({"owner": "Ada Lovelace", "balance": 13});
        assert_eq!(row(node, application, "accounts", "ada"), ada, "{application}");
    }

    node.run(&["collection", "convert", "authors", "--revert"]);
    let austen = json!({"name": "Jane Austen", "born": 1775});
    assert_eq!(row(node, "documents", "authors", "austen")["document"], austen);
}

#[tokio::test]
async fn open_changes_survive_a_raise() {
    let fixtures = Fixtures::of_level(4);
    let node = fixtures.serve("data");
    assert_all_data(&fixtures, &node).await;
    for level in 5..=machine::LEVEL_MAX.0 {
        raise(&node, level).await;
    }
    node.stop();

    let node = fixtures.serve("data");
    assert_all_data(&fixtures, &node).await;
    let blocked = json_of(&node.run(&["app", "show", "checked", "--json"]))["change"].to_string();
    assert_mentions(&node.run(&["change", "show", &blocked]), &["accounts", "ada"]);
    assert_reverts_restore_values(&node);
    node.run(&["verify"]);
    node.stop();
}

#[tokio::test]
#[ignore = "slow"]
async fn directory_backup_is_restored() {
    let fixtures = Fixtures::of_level(4);
    let node = fixtures.restore();
    assert_all_data(&fixtures, &node).await;
    assert_eq!(get(&node, "/v1/level").await["level"], 4);
    node.stop();
}

#[tokio::test]
async fn continuous_backup_of_files_is_restored() {
    let fixtures = Fixtures::of_level(4);
    let from = fixtures.url("continuous");
    let verified = json_of(&ok(program(), &["backup", "verify", "--from", &from, "--json"]));
    assert_eq!((&verified["snapshots"], &verified["problems"]), (&json!(2), &json!([])));
    let node = fixtures.restore_from(&from, "digest");
    assert_all_data(&fixtures, &node).await;
    node.stop();
}

#[tokio::test]
async fn blob_files_are_read_from_state_snapshot_and_backup() {
    let fixtures = Fixtures::of_level(4);
    let assert_large_rows = async |directory| {
        let node = fixtures.serve(directory);
        for offset in 0..5 {
            let page = get(&node, &format!("/v1/topics/scans/partitions/0/records?from={offset}")).await;
            let expected = "0".repeat(899_999) + &offset.to_string();
            assert!(page["records"][0]["value"]["text"] == expected, "{directory}: {offset}");
        }
        node.run(&["verify"]);
        node.stop();
    };
    // The node rebuilds a missing state from its newest snapshot.
    let without_state = Fixtures::of_level(4);
    std::fs::remove_dir_all(without_state.path("large/state")).unwrap();
    std::fs::rename(without_state.path("large"), fixtures.path("rebuilt")).unwrap();
    let (from, data) = (fixtures.url("large-continuous"), fixtures.path("from-backup"));
    ok(program(), &["restore", "--from", &from, "--data", &data]);
    for directory in ["large", "rebuilt", "from-backup"] {
        assert_large_rows(directory).await;
    }
}

#[test]
fn converted_state_is_read() {
    let fixtures = Fixtures::of_level(4);
    let node = fixtures.serve("converted");
    assert_eq!(row(&node, "counter", "counters", "sheep"), 2);
    node.run(&["verify"]);
    node.stop();
}

#[tokio::test]
async fn imported_topic_is_read() {
    let fixtures = Fixtures::of_level(4);
    let node = fixtures.serve("imported");
    let page = get(&node, "/v1/topics/invoices/partitions/0/records?from=0").await;
    let records = json!([{"offset": 0, "value": {"text": "one"}}, {"offset": 1, "value": {"text": "two"}}]);
    assert_eq!(released_fields(&page["records"], &records), records);
    node.stop();
}

/// A clock whose wall time starts at `start_ms`.
struct PastClock {
    inner: Arc<dyn Clock>,
    started: Instant,
    start_ms: u64,
}

impl Clock for PastClock {
    fn now(&self) -> Instant {
        self.inner.now()
    }

    fn wall_ms(&self) -> u64 {
        self.start_ms + (self.now() - self.started).as_millis() as u64
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        self.inner.sleep_until(deadline)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_key_returns_its_stored_reply() {
    let fixtures = Fixtures::of_level(4);
    let recorded = json_of(&fixtures.read("idempotency-key.json"));
    let real = environment::real::environment();
    // The key expires, so the node runs at the time of the fixture.
    let clock = Arc::new(PastClock {
        inner: real.clock.clone(),
        started: real.clock.now(),
        start_ms: recorded["time_ms"].as_u64().unwrap(),
    });
    let server = Server::builder().name("a").data(fixtures.path("data"));
    let server = server.http("127.0.0.1:0").peer("127.0.0.1:0");
    let node = server.start_in(Environment { clock, ..real.clone() }).await.unwrap();

    let http = Http::new(real, Options::new([node.http_address().to_string()])).unwrap();
    let count = |payload: &'static str| {
        let request = HttpRequest::post("/v1/apps/counter/commands/count", payload);
        request.header("idempotency-key", "first")
    };
    let reply: Value = http.send(&count(r#""keyed""#)).await.unwrap().json().unwrap();
    assert_eq!(released_fields(&reply, &recorded["reply"]), recorded["reply"]);
    let reused = http.send(&count(r#""other""#)).await;
    assert!(matches!(reused, Err(client::Error::Problem(problem)) if problem.status == 422));
    node.shutdown().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn offloaded_segments_are_read_and_restored() {
    level_3::check_offloaded_segments(&Fixtures::of_level(4)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn offloaded_segments_are_restored_from_their_copies() {
    let fixtures = Fixtures::of_level(4);
    std::fs::create_dir(fixtures.path("new-bucket")).unwrap();
    let tiering = ["--tiering-url", &fixtures.url("new-bucket")];
    let (from, data) = (fixtures.url("tiered-continuous"), fixtures.path("from-copies"));
    let restore = ["restore", "--from", &from, "--data", &data];
    ok(program(), &[&restore[..], &tiering].concat());
    level_3::assert_offloaded_records(&data, &tiering).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn exports_are_imported() {
    let fixtures = Fixtures::of_level(4);
    level_3::check_exported_collections(&fixtures).await;
    for compression in ["gz", "zst"] {
        let node = fixtures.serve(compression);
        node.run(&["app", "install", &app("ledger-2").display().to_string()]);
        let export = fixtures.path(&format!("accounts.ndjson.{compression}"));
        node.run(&["migrate", "start", "--from", &export, "--app", "ledger"]);
        assert_responses(&fixtures, &node, "/v1/apps/ledger/tables/accounts/rows").await;
        node.stop();
    }
}

#[test]
#[ignore = "slow"]
fn transformed_migration_is_read_and_repeated() {
    level_3::check_transformed_migration(&Fixtures::of_level(4));
}

#[tokio::test]
#[ignore = "slow"]
async fn aborted_and_expired_transactions_are_omitted() {
    level_3::check_transactions(&Fixtures::of_level(4)).await;
}

#[test]
#[ignore = "slow"]
fn recorded_callers_reach_the_module() {
    level_3::check_recorded_callers(&Fixtures::of_level(4));
}

#[test]
#[ignore = "slow"]
fn typescript_module_reproduces_its_recording() {
    let fixtures = Fixtures::of_level(4);
    let [package, recording] = ["typescript", "typescript/hotel.recording"].map(|name| fixtures.path(name));
    let compared = json_of(&ok(program(), &["app", "test", &package, &recording, "--json"]));
    let tables = json!([{"different": 0}, {"table": "guests", "equal": 2, "different": 0}, {"different": 0}]);
    let released = json!({"commands": 3, "answers_different": 0, "tables": tables});
    assert_eq!(released_fields(&compared, &released), released);
}

#[tokio::test]
#[ignore = "slow, requires release 0.4.0"]
async fn release_0_4_0_restores_its_continued_backup() {
    level_3::check_continued_backup(&Fixtures::of_level(4), &V0_4_0.program()).await;
}

#[test]
#[ignore = "slow, requires release 0.4.0"]
fn release_0_4_0_replays_the_reverts_of_this_version() {
    let fixtures = Fixtures::of_level(4);
    let node = fixtures.serve("data");
    assert_reverts_restore_values(&node);
    node.stop();
    let data = fixtures.path("data");
    assert_eq!(replay(&V0_4_0.program(), &data), replay(program(), &data));
}
