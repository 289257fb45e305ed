//! Remainders and the dry runs of a change's steps, and the data that they reveal.

use serde_json::{Value, json};

use super::{Secured, request, text};
use crate::binary::{CommandLine, assert_mentions, cluster};
use crate::tables::package;

/// Version 1 alone has the property `old`, and version 2 alone has `new`.
const LOSSY_MOVE: &str = r#"
[[moves]]
from = "resources"
to = "resources"
document = '.document | if . then del(.properties.old) else null end'
back = '.document | if . then del(.properties.new) else null end'
"#;

/// Upgrades `resources` with two rows, and returns the output.
fn upgrade(line: &CommandLine, flags: &[&str]) -> String {
    line.install("resources-1");
    let rows = ["db", "web"].map(|id| json!({"id": id, "kind": "server", "properties": {"old": "1", "size": "2"}}));
    line.ok(&["send", "resources", "import", &json!(rows).to_string()]);
    let next = package("resources-1", "resources.wasm", |manifest| {
        manifest.replace("version = 1\n", "version = 2\n") + LOSSY_MOVE
    });
    line.ok(&[
        &["app", "upgrade", "resources", &next.path().display().to_string()],
        flags,
    ]
    .concat())
}

/// Upgrades `resources`, and writes `new` to both rows. Returns the change's id.
fn upgrade_and_write(line: &CommandLine) -> String {
    upgrade(line, &[]);
    for id in ["db", "web"] {
        let set = json!({"id": id, "name": "new", "value": "classified"});
        line.ok(&["send", "resources", "set", &set.to_string()]);
    }
    line.json(&["app", "show", "resources"])["reversible"].to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn finalize_reports_dropped_fields() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let change = upgrade_and_write(&line);
    assert_eq!(line.json(&["change", "revert", &change, "--dry-run"])["version"], 1);
    let preview = line.run_json(&["change", "finalize", &change, "--dry-run"]);
    preview.error(5, "warnings");
    assert_eq!(preview.json()["tables"][0]["fields"], json!({"/properties/old": 2}));
    assert_mentions(&line.ok(&["change", "finalize", &change]), &["/properties/old: 2"]);
    assert_mentions(
        &line.fails(1, &["change", "revert", &change, "--dry-run"]),
        &["finalized"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn final_upgrade_reports_dropped_fields() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    assert_mentions(&upgrade(&line, &["--finalize"]), &["/properties/old: 2"]);
    let changes = line.ok(&["change", "list", "--json"]);
    let change: Value = serde_json::from_str(changes.lines().last().unwrap()).unwrap();
    for command in ["show", "watch"] {
        assert_mentions(
            &line.ok(&["change", command, &change["id"].to_string()]),
            &["/properties/old: 2"],
        );
    }
    let mut node = Secured::secure(cluster).await;
    node.add("deployer", &["change resources"]).await;
    let response = node
        .send("deployer", request("GET", "/v1/apps/resources/remainders", ""))
        .await;
    let table = &response.json::<Value>().unwrap()["discarded"]["tables"][0];
    assert_eq!((&table["dropped"], &table["fields"]), (&json!(2), &json!({})));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_readers_see_remainders_until_purged() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let change = upgrade_and_write(&line);
    let mut node = Secured::secure(cluster).await;
    node.add("deployer", &["change resources"]).await;

    let path = format!("/v1/changes/{change}/finalize/dry-run");
    let first = node.admin("POST", &path, &json!({"limit": 1})).await;
    let second = node.admin("POST", &path, &json!({"cursor": first["next"]})).await;
    assert_eq!(second["findings"]["fields"], json!({"/properties/old": 1}));
    let response = node.send("deployer", request("POST", &path, r#"{"limit":1}"#)).await;
    let redacted: Value = response.json().unwrap();
    assert_eq!(redacted["findings"]["dropped"], 1, "{redacted}");
    assert_eq!(redacted["findings"]["is_complete"], false);
    assert!(redacted["next"].is_null() && !text(&response).contains("/properties"));

    node.admin("POST", &format!("/v1/changes/{change}/revert"), &Value::Null)
        .await;
    let path = "/v1/apps/resources/tables/resources/remainders";
    assert_eq!(node.send("deployer", request("GET", path, "")).await.status, 403);
    let first = node.get(&format!("{path}?limit=1")).await;
    let second = node
        .get(&format!("{path}?cursor={}", first["next"].as_str().unwrap()))
        .await;
    assert_eq!(second["values"][0]["value"], "classified");
    assert_ne!(first["values"][0]["key"], second["values"][0]["key"]);

    node.add("reader", &[]).await;
    let purge = request("POST", "/v1/apps/resources/remainders/purge", r#"{"reverted":true}"#);
    assert_eq!(node.send("reader", purge).await.status, 403);
    assert_eq!(node.audit("reader").await[0]["entry"], "PurgeRemainders");

    node.admin("PUT", "/v1/access", &json!({"required": false})).await;
    assert_mentions(&line.ok(&["app", "show", "resources"]), &["remainders: 2"]);
    assert_mentions(
        &line.ok(&["app", "remainders", "resources", "resources"]),
        &["/properties/new", "classified"],
    );
    line.fails(2, &["app", "remainders", "resources", "--purge", "all"]);
    assert_eq!(line.json(&["app", "remainders", "resources"])["purpose"], "reverted");
    line.ok(&["app", "remainders", "resources", "--purge", "all", "--permanent"]);
    assert_eq!(line.ok(&["app", "remainders", "resources", "--json"]), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn next_upgrade_lists_rewritten_rows() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let change = upgrade_and_write(&line);
    line.ok(&["change", "revert", &change]);
    line.ok(&["send", "resources", "set", r#"{"id":"web","name":"size","value":"3"}"#]);
    let next = package("resources-1", "resources.wasm", |manifest| {
        manifest.replace("version = 1\n", "version = 3\n")
    });
    let report = line.ok(&[
        "app",
        "upgrade",
        "resources",
        &next.path().display().to_string(),
        "--dry-run",
    ]);
    assert_mentions(&report, &[r#"1 (for example "web")"#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_revert_shows_keys_only_to_readers() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.install("resources-1");
    let rows = json!([{"id": "classified", "kind": "server", "properties": {"size": "2"}}]);
    line.ok(&["send", "resources", "import", &rows.to_string()]);
    // The module does not know the second table, so it deletes only the main part.
    let split =
        "[[tables]]\nname = 'sizes'\n[[moves]]\nfrom = 'resources'\nto = 'sizes'\nfields = ['/properties/size']";
    let next = package("resources-1", "resources.wasm", |manifest| {
        manifest.replace("version = 1\n", "version = 2\n") + split
    });
    let upgrade = ["app", "upgrade", "resources", &next.path().display().to_string()];
    let report = line.run(&[&upgrade[..], &["--finalize", "--dry-run"]].concat());
    assert_mentions(&report.out, &["drops from table resources"]);
    line.ok(&upgrade);
    for option in ["--verify-data", "--rehearse=5"] {
        line.fails(6, &[&upgrade[..], &[option]].concat());
    }
    line.ok(&["send", "resources", "remove", r#"{"id":"classified"}"#]);
    let change = line.json(&["app", "show", "resources"])["reversible"].to_string();
    let mut node = Secured::secure(cluster).await;
    node.add("deployer", &["change resources"]).await;
    node.add("maintainer", &["change resources", "read resources"]).await;
    for (name, may_read) in [("deployer", false), ("maintainer", true)] {
        let response = node
            .send(name, request("POST", &format!("/v1/changes/{change}/revert"), ""))
            .await;
        assert_mentions(&text(&response), &["partial documents"]);
        assert_eq!(text(&response).contains("classified"), may_read);
    }
}
