//! Write grants per collection, and the isolation of files.

use client::wire::Code;
use client::{Client, HttpRequest, Options};
use credentials::{Plaintext, SecureNetwork};
use serde_json::{Value, json};

use super::{ADMIN, LIBRARIAN, Secured, request, text};

const CONTRACT: &str = "/v1/collections/pay/documents/contract";
const WRITE: &str = "/v1/apps/documents/commands/write";
const PIECES: &str = "/v1/apps/documents/tables/pieces/rows";

async fn start() -> Secured {
    let mut node = Secured::start(&[], &[]).await;
    for collection in ["books", "pay"] {
        node.admin("PUT", &format!("/v1/collections/{collection}"), &Value::Null)
            .await;
    }
    node.add("librarian", &LIBRARIAN).await;
    let grants = ["read documents books", "send documents"];
    node.add("writer", &grants).await;
    node
}

fn write_payload(write: &Value) -> String {
    json!({"writes": [write]}).to_string()
}

/// Sends a raw `write` command over HTTP, in a batch and in a frame. Returns whether each was permitted.
async fn raw_writes(node: &Secured, principal: &str, write: &Value) -> [bool; 3] {
    let payload = write_payload(write);
    let single = node.send(principal, request("POST", WRITE, payload.clone())).await;
    let line = format!(r#"{{"command":"write","payload":{payload}}}"#);
    let batch = request("POST", "/v1/apps/documents/commands", line).header("content-type", "application/x-ndjson");
    let batch = node.send(principal, batch).await;
    let [single, batch] = [single, batch].map(|response| {
        let body = text(&response);
        assert!(body.contains("applied") != body.contains("permission_denied"), "{body}");
        body.contains("applied")
    });
    let token = Some(node.tokens[principal].as_str().into());
    let environment = SecureNetwork::around(environment::real::environment(), None, Plaintext::Refused, token);
    let client = Client::connect(environment, Options::new(node.cluster.addresses())).unwrap();
    let framed = client.submit("documents", "write", 1, payload).await;
    assert!(
        framed
            .as_ref()
            .err()
            .is_none_or(|error| error.code() == Code::PermissionDenied),
        "{framed:?}"
    );
    [single, batch, framed.is_ok()]
}

fn upload(path: &str, session: &Value, content: &'static str) -> HttpRequest {
    request("PUT", path, content)
        .header("content-type", "application/pdf")
        .header("seachange-session", session.to_string())
        .header("seachange-sequence", "1")
}

async fn open_session(node: &Secured) -> Value {
    node.admin("POST", "/v1/sessions", &Value::Null).await["session"].take()
}

async fn download(node: &Secured, principal: &str, path: &str) -> String {
    text(&node.send(principal, request("GET", path, "")).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_commands_respect_collection_grants() {
    let node = start().await;
    for (collection, is_permitted) in [("books", true), ("pay", false)] {
        let write = json!({"collection": collection, "id": "a", "how": "replace", "document": {}});
        assert_eq!(raw_writes(&node, "librarian", &write).await, [is_permitted; 3]);
    }
    assert_eq!(node.get("/v1/collections/pay/documents").await["documents"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_references_reveal_no_file() {
    let node = start().await;
    let session = open_session(&node).await;
    assert_eq!(
        node.send(ADMIN, upload(CONTRACT, &session, "classified")).await.status,
        201
    );
    let row = "/v1/apps/documents/tables/pay/rows/contract";
    assert_eq!(
        download(&node, ADMIN, &format!("{row}/blobs/value")).await,
        "classified"
    );
    let reference = node.get(row).await["document"]["value"].take();
    assert!(reference["upload"].is_string(), "{reference}");

    let note = request(
        "PUT",
        "/v1/collections/books/documents/note",
        json!({"f": reference}).to_string(),
    );
    assert_eq!(node.send("librarian", note).await.status, 201);
    let field = "/v1/apps/documents/tables/books/rows/note/blobs/%2Fdocument%2Ff";
    assert_eq!(node.send("librarian", request("GET", field, "")).await.status, 404);
    let write = json!({"collection": "books", "id": "copy", "how": "replace", "value": reference});
    for principal in ["librarian", "writer"] {
        assert_eq!(raw_writes(&node, principal, &write).await, [false; 3], "{principal}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_upload_keeps_the_stored_file() {
    let node = start().await;
    let session = open_session(&node).await;
    // The chunks of a file can be replaced only if it expires within an hour.
    let expiry = environment::real::environment().clock.wall_ms() + 1_800_000;
    let path = format!("{CONTRACT}?expires_at_ms={expiry}");
    assert_eq!(node.send(ADMIN, upload(&path, &session, "original")).await.status, 201);
    let chunks = node.get(PIECES).await["rows"].take();
    assert_eq!(
        node.send("writer", upload(&path, &session, "tampered")).await.status,
        403
    );
    assert_eq!(node.get(PIECES).await["rows"], chunks);
    let reused = text(&node.send(ADMIN, upload(&path, &session, "tampered")).await);
    assert!(reused.contains("sequence_reused"), "{reused}");
    assert_eq!(download(&node, ADMIN, CONTRACT).await, "original");
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicate_error_names_documents_only_to_readers() {
    let node = start().await;
    let rules = json!({"indexes": [{"name": "phone", "fields": ["phone"], "unique": true}]});
    let document = json!({"phone": "555-0100"});
    for (collection, is_readable) in [("books", true), ("pay", false)] {
        let path = format!("/v1/collections/{collection}");
        node.admin("PUT", &path, &rules).await;
        node.admin("PUT", &format!("{path}/documents/classified"), &document)
            .await;
        let write = json!({"collection": collection, "id": "mine", "how": "replace", "document": document});
        for request in [
            request("PUT", &format!("{path}/documents/mine"), document.to_string()),
            request("POST", WRITE, write_payload(&write)),
        ] {
            let response = text(&node.send("writer", request).await);
            assert!(response.contains("duplicate"), "{response}");
            assert_eq!(response.contains("classified"), is_readable, "{response}");
        }
    }
}
