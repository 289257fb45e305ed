//! Data that release 0.2.0 accepted, and that later releases would reject or store differently.

use client::{Http, HttpRequest, Options};
use environment::Environment;
use machine::limits::RECENT_VERSIONS_RETAINED;
use seachange::demo::local_cluster::LocalCluster;
use serde_json::json;

use super::{V0_2_0, install, ok, replace};
use crate::binary::{CommandLine, program, start_cluster};
use crate::served::json_of;
use crate::wait::until;

/// Sends a PUT below `/v1/collections` to the first node, and returns the status.
async fn put(cluster: &LocalCluster, environment: &Environment, path: &str, body: &str) -> u16 {
    let address = cluster.addresses().remove(0);
    let http = Http::new(environment.clone(), Options::new([address.clone()])).unwrap();
    let request = HttpRequest::put(format!("/v1/collections/{path}"), body.to_owned());
    http.send_to(&address, &request).await.unwrap().status
}

/// Creates a unique index over an array, and then changes the collection until a cluster of level 3 archives its first version.
pub(super) async fn create_links(cluster: &LocalCluster, environment: &Environment) {
    for versions in 1..=RECENT_VERSIONS_RETAINED + 1 {
        let rules = json!({"indexes": [{"name": "url", "fields": ["url"], "unique": true}], "versions": versions});
        assert_eq!(put(cluster, environment, "links", &rules.to_string()).await, 200);
    }
    assert_eq!(
        put(cluster, environment, "links/documents/a", r#"{"url":[1]}"#).await,
        201
    );
}

/// Upgrades `resources` to a version that splits its table, and deletes a row from one half. Returns the change's id.
fn split_with_partial_row(line: &CommandLine, version: u32) -> String {
    line.ok(&["send", "resources", "import", r#"[{"id":"db","kind":"server"}]"#]);
    // Version 1 knows only the main half, so its `remove` leaves the other one behind.
    let next = crate::tables::package("resources-1", "resources.wasm", |manifest| {
        let split =
            "[[tables]]\nname = \"kinds\"\n[[moves]]\nfrom = \"resources\"\nto = \"kinds\"\nfields = [\"kind\"]\n";
        format!(
            "{}\n{split}",
            manifest.replace("version = 1\n", &format!("version = {version}\n"))
        )
    });
    line.ok(&["app", "upgrade", "resources", &next.path().display().to_string()]);
    line.ok(&["send", "resources", "remove", r#"{"id":"db"}"#]);
    json_of(&line.ok(&["app", "show", "resources", "--json"]))["reversible"].to_string()
}

/// Splits a table, deletes a row from one half, and reverts the split.
pub(super) fn revert_partial_row(cluster: &LocalCluster) {
    let line = CommandLine::of(cluster);
    line.install("resources-1");
    let change = split_with_partial_row(&line, 2);
    assert_eq!(line.run(&["change", "show", &change]).err, "");
    assert!(line.ok(&["app", "show", "resources"]).contains("partial documents"));
    assert!(line.fails(1, &["change", "revert", &change]).contains(r#""db""#));
    line.ok(&["change", "approve", &change]);
    line.ok(&["change", "revert", &change]);
    assert!(line.ok(&["change", "show", &change]).contains("warning"));
}

/// Checks that `change show` and `change revert` succeed, and warn about partial documents for the given reason.
fn assert_revert_warns(line: &CommandLine, change: &str, reason: &str) {
    let shown = line.run(&["change", "show", change]);
    let reverted = line.run(&["change", "revert", change, "--json"]);
    assert_eq!(json_of(&reverted.out)["change"].to_string(), change);
    for result in [shown, reverted] {
        assert_eq!(result.code, 0, "{result:?}");
        for part in ["partial documents", "`seachange scan resources resources`", reason] {
            assert!(result.err.contains(part), "{result:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn revert_of_unchecked_split_warns() {
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let mut cluster = start_cluster(&old, 1, &[], &environment).await;
    let line = CommandLine::of(&cluster);
    line.install("resources-1");
    assert_revert_warns(&line, &split_with_partial_row(&line, 2), "at level 2");

    line.ok(&["send", "resources", "remove", r#"{"id":"db"}"#]);
    let change = split_with_partial_row(&line, 3);
    replace(&mut cluster, 0, program()).await;
    let line = CommandLine::of(&cluster);
    until(&environment, "the level to rise", || {
        line.run(&["level", "raise"]).code == 0
    })
    .await;
    let is_found = || line.ok(&["app", "show", "resources"]).contains("partial documents");
    until(&environment, "the search for partial rows", is_found).await;
    line.ok(&["change", "approve", &change]);
    assert_revert_warns(&line, &change, "before level 3");

    let change = split_with_partial_row(&line, 4);
    line.ok(&["change", "approve", &change]);
    let tracked = line.run(&["change", "revert", &change]);
    let warnings = ["partial documents", "below level 4"].map(|it| tracked.err.contains(it));
    assert_eq!((tracked.code, warnings), (0, [false, true]), "{tracked:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn node_reports_revert_of_unchecked_split() {
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let mut cluster = start_cluster(&old, 1, &[], &environment).await;
    let line = CommandLine::of(&cluster);
    line.install("resources-1");
    let change = split_with_partial_row(&line, 2);
    replace(&mut cluster, 0, program()).await;
    // The warnings are derived from the node's catalog, so the node must have replayed its log.
    cluster.settled().await.unwrap();

    let address = cluster.addresses().remove(0);
    let http = Http::new(environment.clone(), Options::new([address.clone()])).unwrap();
    let request = HttpRequest::post(format!("/v1/changes/{change}/revert"), "{}".to_owned());
    let response = http.send_to(&address, &request).await.unwrap();
    let body: serde_json::Value = serde_json::from_slice(&response.body).unwrap();
    let remedy = "`seachange scan resources resources`";
    assert!(
        body["warnings"][0]
            .as_str()
            .is_some_and(|warning| warning.contains(remedy)),
        "{body}"
    );
    // The log does not depend on who requested the revert, so this also covers automatic reverts.
    until(&environment, "the warning", || cluster.log_ends().contains(remedy)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn deep_schemas_duplicates_and_versions_survive_the_upgrade() {
    let old = V0_2_0.program();
    let environment = environment::real::environment();
    let mut cluster = start_cluster(&old, 1, &[], &environment).await;
    create_links(&cluster, &environment).await;
    let duplicate = r#"{"url":[1]}"#;
    assert_eq!(put(&cluster, &environment, "links/documents/b", duplicate).await, 201);
    let deep = format!(r#"{{"schema":{}true{}}}"#, r#"{"not":"#.repeat(123), "}".repeat(123));
    assert_eq!(put(&cluster, &environment, "deep", &deep).await, 200);

    // The current command line must work before the nodes are upgraded, because `roll` upgrades them.
    install(program(), &cluster, "ledger-1");
    for arguments in [&["status"][..], &["app", "list"], &["app", "show", "documents"]] {
        assert!(ok(program(), &cluster, arguments).contains("documents"));
    }
    let show_first = ["app", "show", "documents", "--version", "1", "--json"];
    let first = json_of(&ok(program(), &cluster, &show_first));

    replace(&mut cluster, 0, program()).await;
    let line = CommandLine::of(&cluster);
    until(&environment, "the level to rise", || {
        line.run(&["level", "raise"]).code == 0
    })
    .await;
    let show = || line.ok(&["app", "show", "documents"]);
    until(&environment, "the conflict", || {
        show().contains(r#""b" conflicts with "a""#)
    })
    .await;
    until(&environment, "a status response", || line.run(&["status"]).code == 0).await;
    assert!(line.run(&["status"]).out.contains("unique index url"));
    assert_eq!(put(&cluster, &environment, "links/documents/c", duplicate).await, 409);
    assert_eq!(put(&cluster, &environment, "links/documents/b", duplicate).await, 200);
    assert_eq!(put(&cluster, &environment, "other", "").await, 200);
    assert!(
        line.ok(&["app", "show", "documents", "--json"])
            .contains(&r#"{"not":"#.repeat(123))
    );

    assert!(!show().contains("version 1,"));
    let archived = json_of(&line.ok(&show_first));
    for field in [
        "/history",
        "/versions/0/manifest",
        "/versions/0/config",
        "/versions/0/indexes",
    ] {
        assert!(first.pointer(field).is_some(), "{field}");
        assert_eq!(archived.pointer(field), first.pointer(field));
    }
    line.fails(1, &["app", "show", "documents", "--version", "999"]);
    cluster.stop().await;
}
