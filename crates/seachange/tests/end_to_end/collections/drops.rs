//! Dropping a collection, and creating it again.

use super::*;

const BOOKS: [(&str, &str); 3] = [
    ("/books", r#"{"versions":3}"#),
    ("/books/documents/a", r#"{"n":1}"#),
    ("/books/documents/a", r#"{"n":2}"#),
];

/// Returns a node with [`BOOKS`] at the highest level.
async fn with_books() -> (LocalCluster, Environment) {
    let (current, environment) = cluster(1).await;
    for (path, body) in BOOKS {
        Node::first(&current, &environment).ok("PUT", path, body).await;
    }
    (current, environment)
}

impl Node {
    async fn application(&self) -> Value {
        self.http.get_json("/v1/apps/documents").await.unwrap()
    }

    /// Activates an edited copy of the active manifest, as an operator could.
    async fn edit_manifest(&self, edit: impl FnOnce(&mut Value)) {
        let mut application = self.application().await;
        let mut active = application["versions"].as_array_mut().unwrap().pop().unwrap();
        let mut manifest = active["manifest"].take();
        manifest["version"] = json!(manifest["version"].as_u64().unwrap() + 1);
        manifest["config"] = active.get("config").cloned().unwrap_or(json!({}));
        edit(&mut manifest);
        let internal: Value = self
            .http
            .get_json("/v1/apps/documents/internal-commands")
            .await
            .unwrap();
        for command in manifest["commands"].as_array_mut().unwrap() {
            if internal.to_string().contains(&command["name"].to_string()) {
                command["internal"] = json!(true);
            }
        }
        let plan = json!({"manifest": manifest, "code": active["code"], "finalize": true, "allow_breaking": "test"});
        let _: Value = self.http.post_json("/v1/changes", &plan).await.unwrap();
        let is_active = async || self.application().await["in_force"].as_u64() >= manifest["version"].as_u64();
        wait_until(&environment::real::environment(), is_active).await;
    }

    async fn has_table(&self, name: &str) -> bool {
        let request = HttpRequest::get(format!("/v1/apps/documents/tables/{name}/rows"));
        self.http.send_to(&self.address, &request).await.unwrap().status == 200
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_permanent_drop_deletes_nothing() {
    let (cluster, environment) = with_books().await;
    check_rejected_drop(&cluster, &environment).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn rejected_permanent_drop_deletes_nothing_at_level_2() {
    let environment = environment::real::environment();
    check_rejected_drop(&upgraded_from_0_2_0(&environment, &BOOKS).await, &environment).await;
}

async fn check_rejected_drop(cluster: &LocalCluster, environment: &Environment) {
    let node = Node::first(cluster, environment);
    // Apply rejects the manifest of the drop, because it omits this command.
    node.edit_manifest(|manifest| {
        manifest["commands"]
            .as_array_mut()
            .unwrap()
            .push(json!({"name": "extra"}))
    })
    .await;
    let (status, problem) = node.json("DELETE", "/books?for_good=true", "").await;
    assert_eq!((status, &problem["code"]), (409, &json!("change_refused")), "{problem}");
    let history = node.ok("GET", "/books/documents/a/versions", "").await;
    assert_eq!(versions::numbers(&history), [2, 1]);

    node.edit_manifest(|manifest| drop(manifest["commands"].as_array_mut().unwrap().pop()))
        .await;
    assert_eq!(node.ok("DELETE", "/books?for_good=true", "").await["done"], true);
    assert!(!node.has_table("books").await);
    node.ok("PUT", "/books", "").await;
    assert_eq!(node.json("GET", "/books/documents/a/versions", "").await.0, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_permanent_drop_is_completed() {
    let (cluster, environment) = with_books().await;
    let node = Node::first(&cluster, &environment);
    // The drop is decided, and no document has been deleted yet.
    let payload = json!({"collection": "books", "timer": "drop/books"});
    let timer = json!({"at_ms": 4_102_444_800_000_u64, "command": "clear_dropped", "payload": payload});
    node.edit_manifest(|manifest| {
        manifest["config"]["books"] = json!({"/dropped": true});
        manifest["config"]["/timers"] = json!({"drop/books": timer});
    })
    .await;
    assert_eq!(node.ok("GET", "", "").await["collections"], json!([]));
    for (method, path) in [
        ("GET", "/books"),
        ("GET", "/books/documents"),
        ("GET", "/books/documents/a"),
        ("GET", "/books/documents/a/versions"),
        ("DELETE", "/books/documents/a"),
        ("DELETE", "/books"),
    ] {
        assert_eq!(
            node.json(method, path, "").await.1["code"],
            "unknown_table",
            "{method} {path}"
        );
    }
    node.ok("PUT", "/other/documents/a", "{}").await;
    assert!(node.has_table("books").await);

    // The timer is lost. The leader sets it again and then removes the table, although no request is waiting.
    node.edit_manifest(|manifest| manifest["config"]["/timers"] = json!({"drop/books": null}))
        .await;
    wait_until(&environment, async || !node.has_table("books").await).await;
    assert_eq!(node.ok("PUT", "/books/documents/a", "{}").await["version"], 1);
    assert_eq!(CommandLine::of(&cluster).ok(&["scan", "documents", "history"]), "");
    node.ok("GET", "/other/documents/a", "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recreation_validates_retained_documents() {
    let (cluster, environment) = with_books().await;
    check_recreation(&cluster, &environment).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn recreation_validates_retained_documents_at_level_2() {
    let environment = environment::real::environment();
    check_recreation(&upgraded_from_0_2_0(&environment, &BOOKS).await, &environment).await;
}

async fn check_recreation(cluster: &LocalCluster, environment: &Environment) {
    let node = Node::first(cluster, environment);
    node.ok("DELETE", "/books", "").await;
    let version = node.application().await["in_force"].take();
    let (status, problem) = node.json("PUT", "/books", r#"{"schema":{"required":["title"]}}"#).await;
    assert_eq!(
        (status, &problem["code"]),
        (422, &json!("document_invalid")),
        "{problem}"
    );
    assert_eq!(node.application().await["in_force"], version);
    node.ok("PUT", "/books", r#"{"schema":{"required":["n"]}}"#).await;
    assert_eq!(node.ok("GET", "/books/documents/a", "").await["n"], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_names_the_collection() {
    let (cluster, environment) = with_books().await;
    Node::first(&cluster, &environment).ok("PUT", "/books", "{}").await;
    let line = crate::binary::CommandLine::of(&cluster);
    line.ok(&["collection", "drop", "books", "--permanent", "--yes"]);
    let actions = [
        "create collection books",
        "change collection books",
        "permanently drop collection books",
    ];
    crate::binary::assert_mentions(&line.ok(&["audit", "--json"]), &actions);
}
