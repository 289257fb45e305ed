//! Input past a limit is rejected without effect, and input at a limit remains usable.

use edge::limits::{BULK_WRITES_ADVISED, DOCUMENT_DEPTH_MAX, SCHEMA_DEPTH_MAX};

use super::*;

fn bulk(count: usize, document: &Value) -> String {
    let writes = (0..count).map(|id| json!({"how": "replace", "id": id.to_string(), "document": document}));
    json!({"writes": writes.collect::<Vec<_>>()}).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_requests_have_no_effect() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    node.ok("PUT", "/books", r#"{"indexes":[{"name":"n","fields":["n"]}]}"#)
        .await;
    node.ok("PUT", "/books/documents/0", r#"{"n":0}"#).await;
    let state = async || {
        [
            node.ok("GET", "", "").await["collections"].take(),
            node.ok("GET", "/books/documents", "").await["documents"].take(),
        ]
    };
    let before = state().await;
    let deep = "[".repeat(DOCUMENT_DEPTH_MAX + 1) + &"]".repeat(DOCUMENT_DEPTH_MAX + 1);
    let deep_schema = format!(r#"{{"schema":{}true{}}}"#, r#"{"not":"#.repeat(121), "}".repeat(121));
    let long_id = format!("/new/documents/{}", "x".repeat(1025));
    let (stale, absent) = (Some(("if-match", "\"stale\"")), Some(("if-none-match", "*")));
    let date = Some(("if-unmodified-since", "Sat, 01 Jan 2000 00:00:00 GMT"));
    for (method, path, header, body, status) in [
        ("POST", "/books/bulk", stale, bulk(1, &json!(1)).as_str(), 400),
        (
            "POST",
            "/books/bulk?expires_at_ms=4102444800000",
            None,
            &bulk(1, &json!(1)),
            400,
        ),
        (
            "PUT",
            "/books/documents/0",
            Some(("transfer-encoding", "gzip, chunked")),
            "{}",
            400,
        ),
        ("PUT", "/books?shorten_expiry=yes", None, "{}", 400),
        ("PATCH", "/books/documents/0", absent, "{}", 400),
        ("DELETE", "/books/documents/0", absent, "", 400),
        ("PUT", "/books/documents/0", date, "{}", 400),
        ("GET", "/books/documents/0", stale, "", 412),
        ("PUT", "/books", absent, "{}", 400),
        ("DELETE", "/books", stale, "", 400),
        ("PUT", "/books/documents/0", None, r#"{"n":1,"n":2}"#, 422),
        ("PUT", "/new/documents/a?expires_at_ms=1800000000", None, "{}", 400),
        ("PUT", "/new", None, r#"{"expire_after_ms":0}"#, 400),
        ("PUT", "/new", None, &deep_schema, 422),
        ("PUT", "/new/documents/a", None, &deep, 422),
        ("PUT", &long_id, None, "{}", 422),
        (
            "POST",
            "/books/bulk",
            None,
            &bulk(3 * BULK_WRITES_ADVISED, &json!(1)),
            413,
        ),
    ] {
        let response = node.request(method, path, header.as_slice(), body).await;
        assert_eq!(response.status, status, "{method} {path}: {response:?}");
    }
    assert_eq!(state().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn harmless_requests_of_0_2_0_are_accepted() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    let deep = "[".repeat(DOCUMENT_DEPTH_MAX) + &"]".repeat(DOCUMENT_DEPTH_MAX);
    let schema = (0..SCHEMA_DEPTH_MAX).fold(json!(true), |inner, _| json!({"items": inner}));
    let media = format!("a/{}", "b".repeat(2000));
    let expiring =
        r#"{"writes":[{"how":"create","document":1,"expires_at_ms":4102444800000},{"how":"delete","id":"0"}]}"#;
    let date = Some(("if-unmodified-since", "Sat, 01 Jan 2000 00:00:00 GMT"));
    let exists = Some(("if-match", "*"));
    for (method, path, header, body) in [
        ("POST", "/many/bulk", None, bulk(7000, &json!(1)).as_str()),
        ("POST", "/many/bulk?expires_at_ms=4102444800000", None, expiring),
        (
            "PUT",
            "/many/documents/a",
            Some(("transfer-encoding", "identity, chunked")),
            "{}",
        ),
        ("GET", "/many/documents/a", date, ""),
        ("GET", "/many/documents/a/versions", exists, ""),
        ("GET", "/many/documents", exists, ""),
        ("DELETE", "/many", exists, ""),
        ("PUT", "/deep", None, &json!({"schema": schema}).to_string()),
        ("PUT", "/deep/documents/a", None, &deep),
        ("PUT", "/deep/documents/file", Some(("content-type", &media)), "x"),
    ] {
        let response = node.request(method, path, header.as_slice(), body).await;
        assert!(response.status < 300, "{method} {path}: {response:?}");
    }
    let file = node.request("GET", "/deep/documents/file", &[], "").await;
    assert_eq!(file.headers["content-type"], media);
    // The deepest values stay within the nesting limit of serde_json.
    for path in [
        "/v1/apps",
        "/v1/collections/deep/documents",
        "/v1/apps/documents/tables/deep/rows",
    ] {
        let response = node.http.get_json::<Value>(path).await;
        assert!(response.is_ok(), "{path}: {response:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn expensive_document_is_named() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    // The pattern backtracks exponentially on this string.
    let dense = json!("a".repeat(64) + "!").to_string();
    for (id, document) in [("a", "[]"), ("dense", &dense), ("z", "[]")] {
        node.ok("PUT", &format!("/old/documents/{id}"), document).await;
    }
    let schema = r#"{"schema":{"pattern":"^(a|aa?)+$"}}"#;
    node.ok("PUT", "/new", schema).await;
    for (path, body) in [("/old", schema), ("/new/documents/dense", &dense)] {
        let (status, problem) = node.json("PUT", path, body).await;
        assert_eq!((status, &problem["code"]), (422, &json!("fuel_exhausted")), "{problem}");
        assert!(problem["detail"].as_str().unwrap().contains("\"dense\""), "{problem}");
    }
    node.ok("DELETE", "/old/documents/dense", "").await;
    node.ok("PUT", "/old", schema).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_collections_remain_usable() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    node.ok("POST", "/many/bulk", &bulk(BULK_WRITES_ADVISED, &json!({"n": 1})))
        .await;

    // The reply is larger than the request.
    let writes = (0..2500).map(|id| json!({"how": "create", "id": format!("{id:0200}"), "document": 1}));
    let writes = json!({"writes": writes.collect::<Vec<_>>()}).to_string();
    assert_eq!(
        node.ok("POST", "/many/bulk", &writes).await.as_array().unwrap().len(),
        2500
    );

    // Validating all of these in one call would exhaust its fuel.
    node.ok("POST", "/dense/bulk", &bulk(400, &json!(vec![0; 1000]))).await;
    node.ok("PUT", "/dense", r#"{"schema":{"items":{"type":"integer"}}}"#)
        .await;

    // The last write parses the new document, archives the current one and deletes the oldest.
    node.ok(
        "PUT",
        "/numbers",
        r#"{"versions":1,"indexes":[{"name":"n","fields":["n"]}]}"#,
    )
    .await;
    let largest = json!(vec![0; 524_000]).to_string();
    for _ in 0..3 {
        node.ok("PUT", "/numbers/documents/a", &largest).await;
    }

    node.ok("PUT", "/pages", r#"{"versions":10}"#).await;
    for number in 1..=8 {
        let document = json!({"number": number, "text": "x".repeat(900_000)});
        node.ok("PUT", "/pages/documents/a", &document.to_string()).await;
    }
    assert_eq!(node.ok("GET", "/pages/documents/a?version=2", "").await["number"], 2);
    let all = node.ok("GET", "/pages/documents/a/versions", "").await;
    assert_eq!(versions::numbers(&all), [8, 7, 6, 5, 4, 3, 2, 1]);
    assert_eq!((&all["more"], all.get("next")), (&json!(false), None));
    let first = node.ok("GET", "/pages/documents/a/versions?limit=100", "").await;
    let next = format!("/pages/documents/a/versions?cursor={}", first["next"].as_str().unwrap());
    let second = node.ok("GET", &next, "").await;
    let documents = [&first, &second].map(|page| page["documents"].as_array().unwrap());
    let versions: Vec<&Value> = documents
        .into_iter()
        .flatten()
        .map(|document| &document["version"])
        .collect();
    assert_eq!(versions, [8, 7, 6, 5, 4, 3, 2, 1]);
    assert_eq!(second["more"], false);
    node.ok("PUT", "/pages", r#"{"versions":1}"#).await;
    node.ok("DELETE", "/pages/documents/a", "").await;
    node.ok("DELETE", "/pages?for_good=true", "").await;
}
