//! `seachange collection`

use super::*;
use crate::binary::assert_mentions;

/// Returns the ids, documents and expiry times of a collection.
async fn contents(node: &Node, collection: &str) -> Vec<String> {
    let response = node.request("GET", &format!("/{collection}/documents"), &[], "").await;
    let exact: client::wire::DocumentList = response.json().unwrap();
    let listed: Value = response.json().unwrap();
    let describe = |(exact, listed): (&client::wire::Document, &Value)| {
        // A CSV file determines the order of the top-level fields.
        let fields = serde_json::from_str::<std::collections::BTreeMap<String, &serde_json::value::RawValue>>(
            exact.document.get(),
        );
        let document = fields.map_or_else(|_| exact.document.to_string(), |fields| format!("{fields:?}"));
        format!("{:?} {document} {}", exact.id, listed["expires_at_ms"])
    };
    exact
        .documents
        .iter()
        .zip(listed["documents"].as_array().unwrap())
        .map(describe)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_are_imported_unchanged() {
    let (cluster, environment) = cluster(1).await;
    let (node, line) = (Node::first(&cluster, &environment), CommandLine::of(&cluster));
    let rules = r#"{"schema":{"properties":{"id":{"type":"string"},"note":{"type":"string"},"first_name":{}}}}"#;
    line.ok(&["collection", "rules", "source", rules]);
    for (id, document) in [
        (
            "007",
            r#"{"title":"a, \"b\"\nc","zip":"10115","n":-1.50,"note":"x","First Name":"Ada"}"#,
        ),
        (
            "b",
            r#"{"title":"é","zip":"true","n":2,"mixed":"1","big":123456789012345678901234567890}"#,
        ),
        (
            "c",
            r#"{"mixed":1.0,"tags":[{"a":null}],"none":null,"empty":"","formula":"=1+1","crlf":"a\r\nb"}"#,
        ),
        ("d", "{}"),
        ("e", "null"),
        ("f", "[1, 2]"),
        ("g", r#"{"_id":"inner"}"#),
        (" h", r#"{"":1,"a:json":2}"#),
    ] {
        line.ok(&["collection", "put", "source", id, document]);
    }
    line.ok(&[
        "collection",
        "put",
        "source",
        "i",
        "{\n}",
        "--expires-at-ms",
        "4102444800000",
    ]);
    let expected = contents(&node, "source").await;
    let directory = tempfile::tempdir().unwrap();
    for (format, rules) in [("ndjson", "{}"), ("csv", "{}"), ("csv", rules)] {
        let path = directory.path().join(format!("export.{format}")).display().to_string();
        let target = format!("{format}-{}", rules.len());
        line.ok(&["collection", "export", "source", "--output", &path]);
        line.ok(&["collection", "rules", &target, rules]);
        assert_eq!(
            line.json(&["collection", "import", &target, &path])["created"],
            expected.len()
        );
        assert_eq!(contents(&node, &target).await, expected, "{target}");
    }
    let table = line.ok(&["collection", "export", "source", "--format", "csv", "--prefix", "c"]);
    assert!(table.contains(r#""""=1+1""""#), "{table}");

    let file = directory.path().join("export.csv").display().to_string();
    line.ok(&[
        "collection",
        "put",
        "source",
        "file",
        "--file",
        &file,
        "--content-type",
        "text/csv",
    ]);
    assert_eq!(
        line.ok(&["collection", "get", "source", "file"]),
        std::fs::read_to_string(&file).unwrap().trim_end()
    );
    assert_mentions(&line.fails(1, &["collection", "export", "source"]), &["--skip-files"]);
    let lines = line.ok(&["collection", "export", "source", "--skip-files"]);
    assert_eq!(lines.lines().count(), expected.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn export_omits_expiry_by_rule() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    line.ok(&["collection", "rules", "logs", r#"{"expire_after_ms":3600000}"#]);
    line.ok(&["collection", "put", "logs", "a", "{}"]);
    line.ok(&[
        "collection",
        "put",
        "logs",
        "b",
        "{}",
        "--expires-at-ms",
        "4102444800000",
    ]);
    let exported = line.ok(&["collection", "export", "logs"]);
    assert_eq!(
        exported.lines().collect::<Vec<_>>(),
        [r#"{"_id":"a"}"#, r#"{"_id":"b","_expires_at_ms":4102444800000}"#]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn import_isolates_rejected_rows() {
    let (cluster, _environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let rules = json!({
        "schema": {"properties": {"isbn": {"type": "string", "pattern": "^\\d+$"}, "year": {"type": "integer"}}},
        "indexes": [{"name": "year", "fields": ["year"], "unique": true}],
    });
    line.ok(&["collection", "rules", "books", &rules.to_string()]);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        file.path(),
        "Stock\n\nISBN;Year\n01;1965\nx;1966\n03;1.200\n04;1965\n05;1815\n",
    )
    .unwrap();
    let imported = line.run(&[
        "collection",
        "import",
        "books",
        file.path().to_str().unwrap(),
        "--id",
        "isbn",
    ]);
    assert_eq!(imported.code, 1, "{imported:?}");
    assert_mentions(&imported.err, &["line 5: /isbn", "line 6: column", "line 7: "]);
    assert_eq!(line.ok(&["collection", "count", "books"]), "2");

    line.ok(&["collection", "patch", "books", "05", r#"{"tags":[]}"#]);
    line.ok(&[
        "collection",
        "patch",
        "books",
        "05",
        r#"[{"op":"add","path":"/tags/-","value":"old"}]"#,
    ]);
    let found = line.ok(&["collection", "find", "books", r#"{"tags/*":"old"}"#]);
    assert_eq!(found, "05\t{\"isbn\":\"05\",\"year\":1815,\"tags\":[\"old\"]}");
    let etag = line.json(&["collection", "get", "books", "05"])["etag"].take();
    line.error(
        1,
        "precondition_failed",
        &[
            "collection",
            "delete",
            "books",
            "01",
            "--if-match",
            etag.as_str().unwrap(),
        ],
    );
    line.ok(&[
        "collection",
        "delete",
        "books",
        "05",
        "--if-match",
        etag.as_str().unwrap(),
    ]);
    assert_eq!(json::parse(line.ok(&["collection", "show", "books"])).unwrap(), rules);
    assert_mentions(&line.ok(&["collection", "list"]), &["books", "year"]);
    std::fs::write(file.path(), "_ID,year\n01,1966\n").unwrap();
    assert_eq!(
        line.json(&["collection", "import", "books", file.path().to_str().unwrap()])["replaced"],
        1
    );
    line.ok(&["collection", "drop", "books", "--permanent"]);
    line.error(1, "unknown_table", &["collection", "count", "books"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn export_to_standard_output_has_no_summary() {
    let ((cluster, _), directory) = (cluster(1).await, tempfile::tempdir().unwrap());
    let (line, link) = (CommandLine::of(&cluster), directory.path().join("stdout"));
    line.ok(&["collection", "put", "c", "a", "{}"]);
    std::os::unix::fs::symlink("/dev/stdout", &link).unwrap();
    let exported = line.ok(&["collection", "export", "c", "--output", link.to_str().unwrap()]);
    assert_eq!(exported, r#"{"_id":"a"}"#);
}
