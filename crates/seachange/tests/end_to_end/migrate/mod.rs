//! Migrating rows from another running cluster.

mod releases;
mod reruns;

use client::{Http, HttpRequest, Options};
use serde_json::{Value, json};

use crate::binary::{CommandLine, assert_mentions, cluster};

fn import(line: &CommandLine, ids: impl Iterator<Item = u32>) {
    let all: Vec<Value> = ids
        .map(|id| json!({"id": format!("r{id:04}"), "kind": "server", "properties": {"size": "small"}}))
        .collect();
    for some in all.chunks(500) {
        line.ok(&["send", "resources", "import", &json!(some).to_string()]);
    }
}

/// Returns a cluster's migrations as reported by the API.
fn migrations(line: &CommandLine) -> Vec<Value> {
    let shown = line.ok(&["migrate", "show", "--json"]);
    shown.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn migration_copies_then_follows_across_leader_change() {
    let (blue, _environment) = cluster(1).await;
    let (mut green, _environment) = cluster(3).await;
    let (source, target) = (CommandLine::of(&blue), CommandLine::of(&green));
    let from = blue.addresses()[0].clone();
    source.install("resources-1");
    target.install("resources-1");
    import(&source, 0..2500);

    let start = ["migrate", "start", "--from", &from, "--app", "resources"];
    let with = |more: &[&'static str]| [&start[..], more].concat();
    let estimate = target.json(&with(&["--estimate", "--rows-per-second", "100"]));
    assert_eq!([&estimate["rows"], &estimate["seconds"]], [2500, 25]);
    assert!(migrations(&target).is_empty());
    let late = target.run_json(&with(&["--rows-per-second", "100", "--time-limit", "1s"]));
    late.error(1, "failed");
    assert_eq!(late.json()["stage"], "aborted", "{late:?}");
    let done = target.ok(&start);
    assert!(done.contains("done") && done.contains("2,500 read"), "{done}");
    let again = &target.json(&start)["tables"][0];
    assert_eq!([&again["read"], &again["written"], &again["deleted"]], [2500, 0, 0]);

    let follows = target.ok(&[&start[..], &["--follow"]].concat());
    assert!(follows.contains("following changes"), "{follows}");
    let twice = target.fails(1, &start);
    assert!(
        twice.contains("(migration_invalid)") && twice.contains("already copying"),
        "{twice}"
    );
    let id = migrations(&target).last().unwrap()["id"].to_string();
    let compare = ["migrate", "compare", &id];
    source.ok(&["send", "resources", "remove", r#"{"id":"r0007"}"#]);
    // The comparison may be made before or after the removal, and must match either way.
    assert_eq!(target.ok(&[&compare[..], &["--json"]].concat()), "", "no row differs");

    let leader = green.leader().await.unwrap();
    green.kill(leader).unwrap();
    import(&source, 2500..2600);
    source.ok(&[
        "send",
        "resources",
        "set",
        r#"{"id":"r0008","name":"zone","value":"east"}"#,
    ]);
    assert_mentions(&target.ok(&compare), &["2,599 rows"]);
    let row = target.ok(&["get", "resources", "resources", "r0008"]);
    assert!(row.contains("east"), "{row}");

    let stopped = target.ok(&["migrate", "stop", &id]);
    assert!(
        stopped.contains("stopped") && stopped.contains("1 deleted"),
        "{stopped}"
    );
    target.ok(&["send", "resources", "remove", r#"{"id":"r0008"}"#]);
    let differs = target.run(&compare);
    assert_eq!(
        (differs.code, differs.out.as_str()),
        (1, "resources\tr0008\n"),
        "{differs:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn transform_failure_blocks_later_rows() {
    let (blue, _environment) = cluster(1).await;
    let (green, _environment) = cluster(1).await;
    let (source, target) = (CommandLine::of(&blue), CommandLine::of(&green));
    let from = blue.addresses()[0].clone();
    source.install("resources-1");
    target.install("resources-1");
    import(&source, 0..5);
    let start = |more: &[&'static str]| [&["migrate", "start", "--from", &from, "--app", "resources"], more].concat();

    const PROGRAM: &str = r#"if .key == "r0001" then null elif .key == "r0003" then error("no room") else .document | .kind |= ascii_upcase end"#;
    let stuck = target.fails(1, &start(&["--table", "resources", "--transform", PROGRAM]));
    assert_mentions(&stuck, &["seachange migrate resume", "--skip"]);
    let migration = migrations(&target).pop().unwrap();
    let table = &migration["tables"][0];
    let reason = table["stuck"].as_str().unwrap();
    assert!(reason.contains("r0003") && reason.contains("no room"), "{reason}");
    let id = migration["id"].to_string();
    // The retry fails in the same way, and the command waits for that result.
    let retried = target.run_json(&["migrate", "resume", &id]);
    retried.error(1, "failed");
    assert_eq!(retried.json()["tables"][0]["stuck"], table["stuck"]);
    target.ok(&["migrate", "resume", &id, "--skip"]);
    // The change ends once all rows have been copied.
    while migrations(&target)[0]["stage"] != "finalized" {
        assert_eq!(migrations(&target)[0]["tables"][0]["stuck"], Value::Null);
    }
    let counts = &migrations(&target)[0]["sources"][0];
    assert_eq!([&counts["filtered"], &counts["skipped"]], [1, 1], "{counts}");
    let rows = target.ok(&["scan", "resources", "resources"]);
    let keys: Vec<&str> = rows.lines().filter_map(|row| row.split('\t').next()).collect();
    assert_eq!(keys, ["r0000", "r0002", "r0004"]);
    assert!(rows.contains("SERVER") && !rows.contains("server"), "{rows}");

    let by_command = start(&["--table", "resources", "--as-command", "import"]);
    let program = "[.document + {id: .key, kind: \"taken\"}]";
    target.ok(&[&by_command[..], &["--transform", program]].concat());
    let taken = target.ok(&["scan", "resources", "resources"]);
    assert_eq!(taken.matches(r#""kind":"taken""#).count(), 5, "{taken}");

    let itself = [
        "migrate",
        "start",
        "--from",
        &green.addresses()[0],
        "--app",
        "resources",
    ];
    let itself = target.fails(1, &itself);
    assert!(
        itself.contains("(migration_invalid)") && itself.contains("itself"),
        "{itself}"
    );
    let unknown = target.error(1, "unknown_table", &start(&["--table", "accounts"]));
    assert_mentions(&unknown, &["\"accounts\"", "resources"]);
    let missing = target.fails(1, &start(&["--table", "resources=accounts"]));
    assert!(
        missing.contains("(migration_invalid)") && missing.contains("no table \"accounts\""),
        "{missing}"
    );
    // The application exists only in the target.
    target.install("ledger-1");
    let absent = target.error(
        1,
        "unknown_application",
        &["migrate", "start", "--from", &from, "--app", "ledger"],
    );
    assert_mentions(&absent, &["ledger"]);
    blue.stop().await;
    assert_mentions(&target.error(1, "change_refused", &start(&[])), &[&from]);
}

#[tokio::test(flavor = "multi_thread")]
async fn migration_creates_collections_in_target() {
    let (blue, environment) = cluster(1).await;
    let (green, _environment) = cluster(1).await;
    let http = client::Http::new(environment, client::Options::new(blue.addresses())).unwrap();
    let rules = json!({"indexes": [{"name": "title", "fields": ["title"], "unique": true}]});
    for (path, body) in [
        ("", rules.to_string()),
        ("/documents/dune", r#"{"title":"Dune"}"#.to_owned()),
    ] {
        let request = client::HttpRequest::put(format!("/v1/collections/books{path}"), body);
        http.send(&request.header("content-type", "application/json"))
            .await
            .unwrap();
    }
    let ends = client::HttpRequest::put("/v1/collections/books/documents/soon?expires_at_ms=4102444800000", "{}");
    http.send(&ends.header("content-type", "application/json"))
        .await
        .unwrap();
    let file = client::HttpRequest::put("/v1/collections/covers/documents/dune", &b"\x00cover"[..]);
    http.send(&file.header("content-type", "image/png")).await.unwrap();
    let target = CommandLine::of(&green);
    let from = &blue.addresses()[0];
    target.ok(&["migrate", "start", "--from", from, "--app", "documents", "--follow"]);
    let id = migrations(&target)[0]["id"].to_string();
    // The tables are migrated independently of each other.
    let covers = client::HttpRequest::put("/v1/collections/covers/documents/emma", r#"{"of":"Emma"}"#);
    http.send(&covers.header("content-type", "application/json"))
        .await
        .unwrap();
    assert_eq!(target.ok(&["migrate", "compare", &id, "--json"]), "", "no row differs");
    assert_eq!(target.ok(&["scan", "documents", "pieces"]).lines().count(), 1);

    // Expiry times are copied to the target.
    let watched = target.ok(&["watch", "documents", "books", "--once", "--json"]);
    assert_eq!(
        watched.matches("\"expires_at_ms\":4102444800000").count(),
        1,
        "{watched}"
    );

    target.ok(&["migrate", "stop", &id]);
    let start = [
        "migrate",
        "start",
        "--from",
        from,
        "--app",
        "documents",
        "--table",
        "books",
    ];
    let broken = [&start[..], &["--transform", ".document | .since ="]].concat();
    assert_mentions(&target.error(1, "change_refused", &broken), &["line 1, column"]);
    target.ok(&[&start[..], &["--transform", ".document | .title += \" II\" # more"]].concat());
    let found = target.ok(&["scan", "documents", "books", "--index", "title", "--equals", "Dune II"]);
    assert!(found.starts_with("dune\t"), "{found}");
    assert_eq!(migrations(&target).last().unwrap()["verdict"]["state"], "equal");
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_exported_and_imported_as_files() {
    let (blue, _environment) = cluster(1).await;
    let (green, environment) = cluster(1).await;
    let (source, target) = (CommandLine::of(&blue), CommandLine::of(&green));
    source.install("resources-1");
    target.install("resources-1");
    import(&source, 0..2100);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("rows.ndjson").display().to_string();
    source.ok(&["migrate", "export", "--app", "resources", "--out", &file]);
    let start = ["migrate", "start", "--from", &file, "--app", "resources"];
    let done = target.ok(&start);
    assert!(done.contains("2,100 written"), "{done}");
    let again = target.ok(&start);
    assert!(again.contains("2,100 read") && !again.contains("written"), "{again}");
    let all = ["scan", "resources", "resources", "--limit", "3000"];
    assert!(target.ok(&all) == source.ok(&all), "the rows differ after the import");

    // A CSV file as a spreadsheet saves it.
    let table = directory.path().join("rows.csv").display().to_string();
    std::fs::write(&table, "\u{feff}id;kind\r\nx1;box\r\nx2;bag\r\n").unwrap();
    let start = [
        "migrate",
        "start",
        "--from",
        &table,
        "--app",
        "resources",
        "--table",
        "resources",
    ];
    let unnamed = target.fails(1, &start);
    assert!(unnamed.contains("--key"), "{unnamed}");
    target.ok(&[&start[..], &["--key", "id"]].concat());
    let row = target.ok(&["get", "resources", "resources", "x2"]);
    assert!(row.contains("bag"), "{row}");

    // Imported rows become documents of a collection, and are rewritten only if they differ.
    let http = Http::new(environment, Options::new(green.addresses())).unwrap();
    let rules = HttpRequest::put("/v1/collections/books", "{}").header("content-type", "application/json");
    http.send(&rules).await.unwrap();
    let start = [
        "migrate",
        "start",
        "--from",
        &table,
        "--app",
        "documents",
        "--table",
        "books",
        "--key",
        "id",
    ];
    assert!(target.ok(&start).contains("2 written"));
    let again = target.ok(&start);
    assert!(again.contains("2 read") && !again.contains("written"), "{again}");
    let list: Value = http.get_json("/v1/collections/books/documents").await.unwrap();
    assert_eq!(list["documents"][1]["document"]["kind"], "bag", "{list}");
}

#[tokio::test(flavor = "multi_thread")]
async fn import_keeps_explicit_expiry_times() {
    let (cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let http = Http::new(environment, Options::new(cluster.addresses())).unwrap();
    for path in ["a/documents/x?expires_at_ms=4102444800000", "b"] {
        let request = HttpRequest::put(format!("/v1/collections/{path}"), "{}");
        http.send(&request.header("content-type", "application/json"))
            .await
            .unwrap();
    }
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("rows.ndjson").display().to_string();
    line.ok(&[
        "migrate",
        "export",
        "--app",
        "documents",
        "--table",
        "a",
        "--out",
        &file,
    ]);
    line.ok(&[
        "migrate",
        "start",
        "--from",
        &file,
        "--app",
        "documents",
        "--table",
        "b",
    ]);
    let list: Value = http.get_json("/v1/collections/b/documents").await.unwrap();
    assert_eq!(list["documents"][0]["expires_at_ms"], 4_102_444_800_000_u64, "{list}");
}
