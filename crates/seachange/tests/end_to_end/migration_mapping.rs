//! Migrations that run moves, filters, maps and lookups on arriving rows.

use client::{Http, HttpRequest, Options};
use seachange::demo::local_cluster::LocalCluster;
use serde_json::{Value, json};

use crate::binary::{CommandLine, assert_mentions, cluster};

/// A cluster of one node, with its clients.
struct Side {
    cluster: LocalCluster,
    line: CommandLine,
    http: Http,
}

impl Side {
    async fn start() -> Side {
        let (cluster, environment) = cluster(1).await;
        let http = Http::new(environment, Options::new(cluster.addresses())).unwrap();
        let line = CommandLine::of(&cluster);
        Side { cluster, line, http }
    }

    /// Runs a `migrate` subcommand with `source` as the other cluster.
    fn migrate(&self, subcommand: &str, source: &Side, flags: &[&str]) -> Value {
        let from = &source.cluster.addresses()[0];
        self.line
            .json(&[&["migrate", subcommand, "--from", from], flags].concat())
    }

    fn resources(&self, command: &str, payload: &Value) {
        self.line.ok(&["send", "resources", command, &payload.to_string()]);
    }

    fn row(&self, table: &str, key: &str) -> Value {
        let row = self.line.run_json(&["get", "resources", table, key, "--here"]);
        if row.code == 0 {
            row.json()["document"].clone()
        } else {
            Value::Null
        }
    }

    async fn put(&self, path: &str, document: Value) {
        let request = HttpRequest::put(format!("/v1/collections/{path}"), document.to_string());
        self.http
            .send(&request.header("content-type", "application/json"))
            .await
            .unwrap();
    }

    /// Returns the response to a read, or null if it fails.
    async fn get(&self, path: &str) -> Value {
        let path = format!("/v1/collections/{path}");
        self.http.get_json(&path).await.unwrap_or(Value::Null)
    }

    /// Returns the ETag of a document in this cluster.
    fn etag(&self, collection: &str, id: &str) -> String {
        let row = self.line.json(&["get", "documents", collection, id, "--here"]);
        row["document"]["etag"].as_str().unwrap().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn moves_run_in_both_directions() {
    let (blue, green) = tokio::join!(Side::start(), Side::start());
    blue.line.install("resources-1");
    green.line.install("resources-2");
    let resource = |id: &str| json!({"id": id, "kind": "server", "properties": {"zone": "east"}});
    let set_zone = |id: &str, zone: &str| json!({"id": id, "name": "zone", "value": zone});
    blue.resources("import", &json!([resource("db"), resource("web"), resource("old")]));
    green.migrate("start", &blue, &["--app", "resources", "--follow"]);
    blue.resources("set", &set_zone("web", "west"));
    green.migrate("switch", &blue, &[]);
    assert_eq!(green.row("resources", "db"), json!({"kind": "server", "revision": 0}));
    assert_eq!(green.row("properties", "web"), json!({"properties": {"zone": "west"}}));

    green.resources("set", &set_zone("db", "north"));
    green.resources("remove", &json!({"id": "old"}));
    green.resources("import", &json!([resource("new")]));
    green.line.ok(&["migrate", "revert"]);
    for (id, zone, revision) in [("db", "north", 1), ("web", "west", 1), ("new", "east", 0)] {
        let row = blue.row("resources", id);
        assert_eq!(
            (&row["properties"]["zone"], &row["revision"]),
            (&json!(zone), &json!(revision)),
            "{id}"
        );
    }
    assert_eq!(blue.row("resources", "old"), Value::Null);

    blue.resources("set", &set_zone("new", "south"));
    green.migrate("switch", &blue, &[]);
    assert_eq!(green.row("properties", "new"), json!({"properties": {"zone": "south"}}));
}

#[tokio::test(flavor = "multi_thread")]
async fn map_splits_rows_and_follows_lookups() {
    const MAP: &str = r#"orders={document: {buyer: .document.buyer, name: .lookup.buyer.name}},
        {table: "lines", key: ("of-" + .key), document: {items: .document.items}}"#;
    const BACK: &str = r#"orders=if .source_table == "lines" then {key: .key[3:], document, fields: ["items"]}
        else {document: {buyer: .document.buyer}, except: ["items"]} end"#;
    let (blue, green) = tokio::join!(Side::start(), Side::start());
    blue.put("customers/documents/ada", json!({"name": "Ada"})).await;
    for (id, items) in [("1", 2), ("2", 3), ("empty", 0)] {
        blue.put(
            &format!("orders/documents/{id}"),
            json!({"buyer": "ada", "items": items}),
        )
        .await;
    }
    green.put("lines", json!({})).await;
    let flags = [
        ["--app", "documents"],
        ["--filter", "orders=select(.document.items > 0)"],
        ["--filter", r#".key != "secret""#],
        ["--map", MAP],
        ["--reverse-map", BACK],
        ["--map-target", "orders=lines"],
        ["--lookup", "orders.buyer=customers:.document.buyer"],
    ];
    green.migrate("start", &blue, &[flags.as_flattened(), &["--follow"]].concat());
    let (original, mapped) = (blue.etag("orders", "1"), green.etag("orders", "1"));
    blue.put("customers/documents/ada", json!({"name": "Lovelace"})).await;
    let delete = HttpRequest::delete("/v1/collections/orders/documents/2");
    blue.http.send(&delete).await.unwrap();
    for id in ["open", "secret"] {
        blue.put(&format!("later/documents/{id}"), json!({})).await;
    }
    let accepted = ["documents.orders:filtered", "documents.later:filtered"].map(|name| ["--exclude", name]);
    green.migrate("switch", &blue, accepted.as_flattened());
    assert_eq!(green.get("later/documents/open").await, json!({}));
    assert_eq!(green.get("later/documents/secret").await, Value::Null);
    assert_eq!(
        green.get("orders/documents/1").await,
        json!({"buyer": "ada", "name": "Lovelace"})
    );
    assert_ne!(green.etag("orders", "1"), mapped);
    assert_eq!(green.get("lines/documents/of-1").await, json!({"items": 2}));
    for absent in ["orders/documents/2", "lines/documents/of-2", "orders/documents/empty"] {
        assert_eq!(green.get(absent).await, Value::Null, "{absent}");
    }

    green.put("lines/documents/of-1", json!({"items": 7})).await;
    green.put("lines/documents/of-9", json!({"items": 9})).await;
    green.line.ok(&["migrate", "revert"]);
    assert_eq!(
        blue.get("orders/documents/1").await,
        json!({"buyer": "ada", "items": 7})
    );
    assert_ne!(blue.etag("orders", "1"), original);
    assert_eq!(blue.get("orders/documents/9").await, json!({"items": 9}));
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_and_wrong_inverses_are_named() {
    let (blue, green) = tokio::join!(Side::start(), Side::start());
    blue.put("orders/documents/1", json!({"items": 1})).await;
    blue.put("users/documents/Ada", json!({})).await;
    let flags = [
        ["--app", "documents"],
        ["--map", "orders={document}"],
        ["--map", "users={key: (.key | ascii_downcase), document}"],
        ["--reverse-map", "users={document}"],
    ];
    let id = green.migrate("start", &blue, &[flags.as_flattened(), &["--follow"]].concat())["id"].to_string();
    let switch = ["migrate", "switch", "--from", &blue.cluster.addresses()[0]];
    let loss = "documents.users:irreversible";
    assert_mentions(&green.line.fails(1, &switch), &[loss]);
    let switch = [&switch[..], &["--exclude", loss]].concat();
    green.line.ok(&["migrate", "pause", &id]);
    assert_mentions(&green.line.fails(1, &switch), &["migrate resume"]);
    green.line.ok(&["migrate", "resume", &id]);
    green.line.ok(&switch);
    assert!(!green.line.fails(1, &switch).contains("--exclude"));

    let refusal = green.line.fails(1, &["migrate", "revert"]);
    assert_mentions(&refusal, &["--reverse-map", "--exclude documents.orders"]);
    let compared = green.line.run(&["migrate", "compare", &id]);
    assert_mentions(&compared.err, &["unverified: table orders"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn selected_collection_retains_files_and_history() {
    let (blue, green) = tokio::join!(Side::start(), Side::start());
    for collection in ["books", "notes"] {
        blue.put(collection, json!({"versions": 5})).await;
        for (id, edition) in [("a", 1), ("a", 2), ("secret", 1), ("secret", 2)] {
            blue.put(&format!("{collection}/documents/{id}"), json!({"edition": edition}))
                .await;
        }
    }
    let file = HttpRequest::put("/v1/collections/books/documents/cover", "[1]");
    blue.http.send(&file.header("content-type", "image/png")).await.unwrap();
    let flags = [
        ["--app", "documents"],
        ["--table", "books=titles"],
        ["--filter", r#".key != "secret""#],
        ["--transform", ".document | .edition += 10"],
    ];
    green.migrate("start", &blue, &[flags.as_flattened(), &["--history"]].concat());
    assert_eq!(green.get("titles/documents/cover").await, json!([1]));
    assert_eq!(green.get("titles/documents/a").await, json!({"edition": 12}));
    assert_eq!(green.get("titles/documents/a?version=1").await, json!({"edition": 11}));
    let history: Value = green
        .http
        .get_json("/v1/apps/documents/tables/history/rows")
        .await
        .unwrap();
    assert_eq!(history["rows"].as_array().map(Vec::len), Some(1), "{history}");

    let second = green.migrate("start", &blue, &["--app", "documents", "--table", "notes", "--history"]);
    assert_eq!(green.get("notes/documents/a?version=1").await, json!({"edition": 1}));
    assert_eq!(green.get("titles/documents/a?version=1").await, json!({"edition": 11}));
    let mut targets = second["targets"].as_array().unwrap().iter();
    assert!(targets.all(|target| target["target_only"] == 0), "{second}");
}
