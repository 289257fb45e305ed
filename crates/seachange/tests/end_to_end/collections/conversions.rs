//! Conversions of documents, and dry runs of rules.

use super::*;
use crate::binary::assert_mentions;

const UP: &str = "{writer: (.author | ascii_downcase), id}";
const DOWN: &str = "{author: .writer, id}";
const OLD_RULES: &str = r#"{"indexes": [{"name": "author", "fields": ["author"]}], "versions": 5}"#;
const NEW_RULES: &str =
    r#"{"indexes": [{"name": "writer", "fields": ["writer"]}], "schema": {"required": ["writer"]}, "versions": 5}"#;

#[tokio::test(flavor = "multi_thread")]
async fn conversion_reverts_independently() {
    let (cluster, environment) = cluster(1).await;
    let (node, line) = (Node::first(&cluster, &environment), CommandLine::of(&cluster));
    let original = json!({"author": "Ada", "id": u64::MAX, "shelf": 7});
    node.ok("PUT", "/books", OLD_RULES).await;
    node.ok("PUT", "/books/documents/a", &original.to_string()).await;
    node.ok("PUT", "/books/documents/bad", r#"{"author": 1}"#).await;
    node.request(
        "PUT",
        "/books/documents/file",
        &[("content-type", "image/png")],
        "image",
    )
    .await;
    let etag = async |id: &str| {
        node.request("GET", &format!("/books/documents/{id}"), &[], "")
            .await
            .headers["etag"]
            .clone()
    };
    let etags = [etag("a").await, etag("file").await];

    let convert = |up| ["collection", "convert", "books", NEW_RULES, "--up", up, "--down", DOWN];
    assert_mentions(&line.error(1, "document_invalid", &convert(".")), &["writer"]);
    assert_mentions(&line.error(1, "document_invalid", &convert(UP)), &["\"bad\""]);
    node.ok("DELETE", "/books/documents/bad", "").await;
    assert_eq!(line.json(&convert(UP))["removes"], json!(["index author"]));
    assert_eq!(
        node.ok("GET", "/books/documents/a", "").await,
        json!({"writer": "ada", "id": u64::MAX})
    );
    assert!(etag("a").await != etags[0] && etag("file").await == etags[1]);
    assert_mentions(&line.ok(&["collection", "convert", "books"]), &["/shelf"]);
    for method in ["PUT", "DELETE"] {
        assert_eq!(node.json(method, "/books", "{}").await.1["reason"], "conversion_open");
    }

    let added = json!({"writer": "bob", "id": 2, "rating": 5});
    node.ok("PUT", "/books/documents/b", &added.to_string()).await;
    node.ok("PUT", "/films/documents/f", r#"{"author": "Eve"}"#).await;
    line.ok(&["collection", "convert", "films", "--up", UP, "--down", DOWN]);
    line.ok(&["collection", "convert", "books", "--revert"]);
    assert_eq!(
        (node.ok("GET", "/books/documents/a", "").await, &etag("a").await),
        (original, &etags[0])
    );
    let found = node.ok("GET", "/books/documents?by=author&equals=bob", "").await;
    assert_eq!(found["documents"][0]["document"], json!({"author": "bob", "id": 2}));
    assert_eq!(node.ok("GET", "/films/documents/f", "").await["writer"], "eve");

    // Another conversion does not restore the values of the reverted one.
    line.ok(&["collection", "convert", "books", "--up", ".", "--down", "."]);
    assert_eq!(
        node.ok("GET", "/books/documents/b", "").await,
        json!({"author": "bob", "id": 2})
    );
    line.ok(&["collection", "convert", "books", "--revert"]);

    line.ok(&convert(UP));
    line.ok(&["collection", "convert", "books", "--finalize", "--yes"]);
    assert_eq!(node.ok("GET", "/books/documents/b", "").await, added);
    assert_eq!(
        node.request("GET", "/books/documents/file", &[], "").await.body,
        "image"
    );
    assert_mentions(
        &line.ok(&["change", "list"]),
        &["create collection films", "revert the conversion of collection books"],
    );

    let rules = node.ok("GET", "/books", "").await;
    assert_eq!(
        node.ok("POST", "/books/dry-run", "{}").await["removes"],
        json!(["index writer", "schema", "versions"])
    );
    line.error(
        1,
        "document_invalid",
        &[
            "collection",
            "rules",
            "books",
            r#"{"schema": {"required": ["x"]}}"#,
            "--dry-run",
        ],
    );
    assert_eq!(node.ok("GET", "/books", "").await, rules);
}
