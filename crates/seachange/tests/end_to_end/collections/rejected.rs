//! A rejected write creates no collection and stores no file chunks.

use machine::limits::DOCUMENT_BYTES_MAX;

use super::*;

const PNG: (&str, &str) = ("content-type", "image/png");
const IF_PRESENT: (&str, &str) = ("if-match", "*");
const IF_ABSENT: (&str, &str) = ("if-none-match", "*");

impl Node {
    async fn root(&self, method: &str, path: &str) -> Value {
        let mut request = HttpRequest::post(path, "");
        request.method = method.parse().unwrap();
        let response = self.http.send_to(&self.address, &request).await.unwrap();
        response.json().unwrap()
    }

    async fn chunks(&self) -> usize {
        let page = self.root("GET", "/v1/apps/documents/tables/pieces/rows").await;
        page["rows"].as_array().unwrap().len()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_writes_create_no_collection() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    node.ok("PUT", "/o", "").await;
    let bulk = |writes: &[&Value]| json!({"writes": writes}).to_string();
    let write = |how: &str| json!({"how": how, "id": "a", "document": {}});
    let (create, merge, delete) = (write("create"), write("merge"), write("delete"));
    let string = |bytes: usize| format!("\"{}\"", "x".repeat(bytes - 2));
    // The metadata of a row has 78 bytes.
    let largest = DOCUMENT_BYTES_MAX - 78;
    for (method, path, headers, body, status) in [
        ("PUT", "documents/a", &[IF_PRESENT][..], "{}", 412),
        ("PUT", "documents/a", &[PNG, IF_PRESENT], "x", 412),
        ("POST", "documents", &[PNG, IF_PRESENT], "x", 412),
        ("PATCH", "documents/a", &[], "{}", 404),
        (
            "PATCH",
            "documents/a",
            &[("content-type", "application/json-patch+json")],
            "[]",
            404,
        ),
        ("PUT", "documents/a%00", &[PNG], "x", 422),
        ("PUT", "documents/a", &[], &string(largest + 1), 413),
        ("PUT", "documents/a", &[], &string(DOCUMENT_BYTES_MAX), 413),
        ("PUT", "documents/a", &[("content-type", "multipart/mixed")], "x", 415),
        ("PUT", "documents/a", &[("idempotency-key", "")], "{}", 400),
        ("POST", "bulk", &[], &bulk(&[&create, &create]), 412),
        ("POST", "bulk", &[], &bulk(&[&create, &delete, &merge]), 404),
        ("POST", "bulk", &[], &bulk(&[&json!({"how": "create"})]), 422),
    ] {
        // The module rejects the write to the empty collection `o` with the same code.
        let new = node.request(method, &format!("/n/{path}"), headers, body).await;
        let empty = node.request(method, &format!("/o/{path}"), headers, body).await;
        let code = |response: &HttpResponse| response.json::<Value>().unwrap()["code"].take();
        assert_eq!(
            (new.status, code(&new)),
            (status, code(&empty)),
            "{method} {path}: {new:?}"
        );
        assert_eq!(node.json("GET", "/n", "").await.0, 404, "{method} {path}");
    }
    node.ok("POST", "/m/bulk", &bulk(&[&create, &merge, &delete, &create]))
        .await;
    // The command's envelope has 80 bytes.
    node.ok("PUT", "/n/documents/a", &string(largest - 2)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_uploads_store_no_chunks() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    let put = async |id: &str, precondition: (&str, &str)| {
        let path = format!("/files/documents/{id}");
        node.request("PUT", &path, &[PNG, precondition], "bytes").await
    };
    let created = put("a", IF_ABSENT).await;
    for (id, precondition) in [("a", IF_ABSENT), ("a", ("if-match", "\"stale\"")), ("b", IF_PRESENT)] {
        assert_eq!((put(id, precondition).await.status, node.chunks().await), (412, 1));
    }
    let etag = created.headers["etag"].to_str().unwrap();
    assert_eq!(put("a", ("if-match", etag)).await.status, 200);
    assert_eq!(put("a", IF_PRESENT).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_get_the_original_response() {
    let (cluster, environment) = cluster(1).await;
    let node = Node::first(&cluster, &environment);
    let session = node.root("POST", "/v1/sessions").await["session"].to_string();
    let put = async |sequence: &str, collection: &str, precondition: (&str, &str)| {
        let (session, sequence) = (("seachange-session", &*session), ("seachange-sequence", sequence));
        let path = format!("/{collection}/documents/a");
        let response = node
            .request("PUT", &path, &[PNG, precondition, session, sequence], "bytes")
            .await;
        (response.status, response.body)
    };
    let uninstalled = put("1", "files", IF_PRESENT).await;
    let created = put("2", "files", IF_ABSENT).await;
    let missing = put("3", "other", IF_PRESENT).await;
    let existing = put("4", "files", IF_ABSENT).await;
    assert_eq!([uninstalled.0, created.0, missing.0, existing.0], [412, 201, 412, 412]);
    assert_eq!((node.json("GET", "/other", "").await.0, node.chunks().await), (404, 1));

    // Each precondition now has the opposite result.
    node.ok("PUT", "/other/documents/a", "{}").await;
    assert_eq!(put("1", "files", IF_PRESENT).await, uninstalled);
    assert_eq!(put("2", "files", IF_ABSENT).await, created);
    assert_eq!(put("3", "other", IF_PRESENT).await, missing);
    let replaced = put("5", "other", IF_PRESENT).await;
    node.ok("DELETE", "/files/documents/a", "").await;
    assert_eq!(put("4", "files", IF_ABSENT).await, existing);

    node.ok("DELETE", "/other", "").await;
    assert_eq!((replaced.0, put("5", "other", IF_PRESENT).await), (200, replaced));
    assert_eq!(node.json("GET", "/other", "").await.0, 404);
}
