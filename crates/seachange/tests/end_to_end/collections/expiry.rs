//! Changes of expiry rules, and the upgrade of collections that 0.2.0 created.

use machine::Digest;

use super::*;
use crate::binary::{app, program, start_cluster};
use crate::releases::V0_2_0;
use crate::served::json_of;
use crate::wait::wait_until;

const DAY_MS: u64 = 24 * 3600 * 1000;
const YEAR_2100_MS: u64 = 4_102_444_800_000;

fn rule(days: u64) -> String {
    json!({"expire_after_ms": days * DAY_MS}).to_string()
}

impl Node {
    /// Describes when each document of a collection expires.
    async fn lifetimes(&self, collection: &str) -> String {
        let list = self.ok("GET", &format!("/{collection}/documents"), "").await;
        let describe = |document: &Value| {
            let lifetime = match document["expires_at_ms"].as_u64() {
                None => "never".to_owned(),
                Some(YEAR_2100_MS) => "2100".to_owned(),
                Some(at_ms) => format!("{}d", (at_ms - document["changed_ms"].as_u64().unwrap()) / DAY_MS),
            };
            format!("{}={lifetime}", document["id"].as_str().unwrap())
        };
        let documents = list["documents"].as_array().unwrap();
        documents.iter().map(describe).collect::<Vec<_>>().join(" ")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_changes_reach_existing_documents() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    node.ok("PUT", "/logs/documents/a", "{}").await;
    let explicit = format!("/logs/documents/b?expires_at_ms={YEAR_2100_MS}");
    node.ok("PUT", &explicit, "{}").await;
    let file = [("content-type", "image/png")];
    assert_eq!(
        node.request("PUT", "/logs/documents/file", &file, "png").await.status,
        201
    );
    let line = CommandLine::of(&cluster);
    let file_expires = || {
        line.ok(&["watch", "documents", "pieces", "--once", "--json"])
            .contains("expires_at_ms")
    };

    let (status, problem) = node.json("PUT", "/logs", &rule(1)).await;
    assert_eq!((status, &problem["code"]), (409, &json!("change_refused")));
    assert_eq!(node.ok("GET", "/logs", "").await["rules"], json!({}));
    let changed = node.ok("PUT", "/logs?shorten_expiry=true", &rule(1)).await;
    let impact = json!({"shortened": 2, "expired": 0, "extended": 0, "left_alone": 1});
    assert_eq!(changed["expiry"], impact);
    assert_eq!(node.lifetimes("logs").await, "a=1d b=2100 file=1d");
    assert!(file_expires());

    assert_eq!(node.ok("PUT", "/logs", &rule(2)).await["expiry"]["extended"], 2);
    node.ok("PATCH", "/logs/documents/b", r#"{"n":1}"#).await;
    assert_eq!(node.lifetimes("logs").await, "a=2d b=2100 file=2d");
    let read = node.request("GET", "/logs/documents/b", &[], "").await;
    assert_eq!(read.headers["seachange-expires-at-ms"], YEAR_2100_MS.to_string());

    // The documents of a dropped collection are not shortened without confirmation either.
    node.ok("DELETE", "/logs", "").await;
    assert_eq!(node.ok("PUT", "/logs", &rule(1)).await["expiry"]["left_alone"], 3);
    assert_eq!(node.lifetimes("logs").await, "a=2d b=2100 file=2d");

    node.ok("PUT", "/logs", "{}").await;
    assert_eq!(node.lifetimes("logs").await, "a=never b=2100 file=never");
    assert!(!file_expires());
}

#[tokio::test(flavor = "multi_thread")]
async fn longer_retention_reaches_existing_versions() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    node.ok("PUT", "/logs", r#"{"versions":3,"versions_for_ms":86400000}"#)
        .await;
    for _ in 0..2 {
        node.ok("PUT", "/logs/documents/a", "{}").await;
    }
    let line = CommandLine::of(&cluster);
    let history = || line.ok(&["watch", "documents", "history", "--once", "--json"]);
    assert!(history().contains("expires_at_ms"));
    node.ok("PUT", "/logs", r#"{"versions":3}"#).await;
    wait_until(&environment, async || !history().contains("expires_at_ms")).await;
    node.ok("GET", "/logs/documents/a?version=1", "").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn module_is_upgraded_at_level_3() {
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let mut cluster = start_cluster(&old, 1, &[], &environment).await;
    let node = Node::first(&cluster, &environment);
    let long_id = format!("/long/documents/{}", "x".repeat(1020));
    let deep_schema = format!(r#"{{"schema":{}true{}}}"#, r#"{"not":"#.repeat(100), "}".repeat(100));
    for (path, body) in [
        ("/logs/documents/before", "{}"),
        ("/logs", &rule(1)),
        ("/logs/documents/by-rule", "{}"),
        (&format!("/logs/documents/explicit?expires_at_ms={YEAR_2100_MS}"), "{}"),
        ("/long", r#"{"versions":3}"#),
        (&long_id, "1"),
        ("/deep", &deep_schema),
    ] {
        node.ok("PUT", path, body).await;
    }
    assert!(cluster.stop_node(0).await.unwrap().success());
    cluster.set_program(0, program());
    cluster.restart(0).await.unwrap();

    let (node, line) = (Node::first(&cluster, &environment), CommandLine::of(&cluster));
    let runs = |module: &str| {
        let shown = json_of(&line.ok(&["app", "show", "documents", "--json"]));
        let mut versions = shown["versions"].as_array().unwrap().iter();
        let active = versions.find(|version| version["manifest"]["version"] == shown["in_force"]);
        let digest = Digest::of(&std::fs::read(app("documents").join(module)).unwrap());
        active.unwrap()["code"]["module"] == digest.to_string()
    };
    assert!(runs("level-2/documents.wasm"), "the frozen module is not that of 0.2.0");
    assert!(node.ok("PUT", "/logs", &rule(5)).await["warnings"][0].is_string());
    // The upgrade must find the former rule even if many changes have followed it.
    for versions in 1..=11 {
        node.ok("PUT", "/long", &json!({"versions": versions}).to_string())
            .await;
    }
    assert!(runs("level-2/documents.wasm"));
    assert_eq!(node.lifetimes("logs").await, "before=never by-rule=1d explicit=2100");

    wait_until(&environment, async || line.run(&["level", "raise"]).code == 0).await;
    // The upgrade extends lifetimes to the current rule, and shortens none.
    let upgraded = "before=never by-rule=5d explicit=2100";
    wait_until(&environment, async || node.lifetimes("logs").await == upgraded).await;
    wait_until(&environment, async || runs("documents.wasm")).await;
    node.ok("PUT", &long_id, "2").await;
    assert_eq!(node.ok("GET", &format!("{long_id}?version=1"), "").await, 1);
    node.ok("DELETE", &long_id, "").await;
    node.ok("PUT", "/logs?shorten_expiry=true", &rule(5)).await;
    assert_eq!(node.lifetimes("logs").await, "before=5d by-rule=5d explicit=2100");
}
