//! Reads of a document's earlier versions.

use machine::limits::KEY_BYTES_MAX;

use super::*;

/// Returns the version numbers in a list.
pub fn numbers(list: &Value) -> Vec<u64> {
    let documents = list["documents"].as_array().unwrap().iter();
    documents
        .map(|document| document["version"].as_u64().unwrap())
        .collect()
}

/// The module computes the keys of the history table when it writes them, and the HTTP server when it reads them.
#[tokio::test(flavor = "multi_thread")]
async fn history_keys_match_the_module() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    node.ok("PUT", "/books", r#"{"versions":20}"#).await;
    // A key also has the collection, two separators and 16 digits. Longer ids are hashed.
    let plain_max = KEY_BYTES_MAX - "books".len() - 18;
    let lengths = [1].into_iter().chain(plain_max - 1..=KEY_BYTES_MAX);
    let multibyte = [plain_max / 2, plain_max / 2 + 1].map(|count| "ü".repeat(count));
    let ids: Vec<String> = lengths.map(|length| "x".repeat(length)).chain(multibyte).collect();
    for version in 1..=11 {
        let write = |id| json!({"how": "replace", "id": id, "document": [id, version]});
        let writes = json!({"writes": ids.iter().map(write).collect::<Vec<_>>()});
        node.ok("POST", "/books/bulk", &writes.to_string()).await;
    }
    for id in &ids {
        let path = format!("/books/documents/{}", client::escape(id));
        assert_eq!(node.ok("GET", &format!("{path}?version=10"), "").await, json!([id, 10]));
        let all = node.ok("GET", &format!("{path}/versions"), "").await;
        assert_eq!(numbers(&all), Vec::from_iter((1..=11).rev()), "{} bytes", id.len());
    }

    let first = node.ok("GET", "/books/documents/x/versions?limit=2", "").await;
    assert_eq!((numbers(&first), &first["more"]), (vec![11, 10, 9], &json!(true)));
    let next = format!(
        "/books/documents/x/versions?limit=2&cursor={}",
        first["next"].as_str().unwrap()
    );
    assert_eq!(numbers(&node.ok("GET", &next, "").await), [8, 7]);
    assert_eq!(node.json("GET", "/books/documents/x/versions?limit=0", "").await.0, 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn permanent_deletion_leaves_no_rows() {
    let (cluster, environment) = cluster(3).await;
    let mut node = Node::first(&cluster, &environment);
    node.address = cluster.addresses().remove((cluster.leader().await.unwrap() + 1) % 3);
    node.ok("PUT", "/books", r#"{"versions":1000}"#).await;
    let long = "x".repeat(KEY_BYTES_MAX);
    for id in ["a", &long] {
        let path = format!("/books/documents/{id}");
        let file = node
            .request("PUT", &path, &[("content-type", "image/png")], "bytes")
            .await;
        assert_eq!(file.status, 201);
    }
    // The history of `a` takes several commands.
    let ids = std::iter::repeat_n("a", 600).chain([&*long, "b", "b"]);
    let writes = Vec::from_iter(ids.map(|id| json!({"how": "replace", "id": id, "document": {}})));
    node.ok("POST", "/books/bulk", &json!({"writes": writes}).to_string())
        .await;
    let erase = async |id: &str, headers: &[(&str, &str)]| {
        let path = format!("/books/documents/{id}?for_good=true");
        node.request("DELETE", &path, headers, "").await.status
    };
    assert_eq!(erase("a", &[("if-match", "\"other\"")]).await, 412);
    assert_eq!(node.json("DELETE", "/films/documents/a?for_good=true", "").await.0, 404);
    for _ in 0..2 {
        assert_eq!(erase("a", &[("idempotency-key", "k"), ("if-match", "*")]).await, 204);
    }
    assert_eq!(erase("a", &[]).await, 404);
    node.ok("DELETE", &format!("/books/documents/{long}"), "").await;
    CommandLine::of(&cluster).ok(&["collection", "delete", "books", &long, "--permanent"]);

    for (table, count) in [("books", 1), ("history", 1), ("pieces", 0)] {
        let path = format!("/v1/apps/documents/tables/{table}/rows");
        let page: Value = node.http.get_json(&path).await.unwrap();
        assert_eq!(page["rows"].as_array().unwrap().len(), count, "{table}");
    }
    assert_eq!(
        numbers(&node.ok("GET", "/books/documents/b/versions", "").await),
        [2, 1]
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn only_erasing_versions_requires_level_5() {
    let environment = environment::real::environment();
    let puts = [
        ("/books", r#"{"versions": 2}"#),
        ("/books/documents/a", "{}"),
        ("/films/documents/a", "{}"),
    ];
    let cluster = upgraded_from_0_2_0(&environment, &puts).await;
    let node = Node::first(&cluster, &environment);
    for value in ["true", "1"] {
        let path = format!("/books/documents/a?for_good={value}");
        assert_eq!(node.json("DELETE", &path, "").await.1["code"], "change_refused");
    }
    for path in ["/books/documents/a?for_good=no", "/films/documents/a?for_good=true"] {
        assert_eq!(node.request("DELETE", path, &[], "").await.status, 204, "{path}");
    }
}
