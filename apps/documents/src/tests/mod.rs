use sdk::testing::MemoryHost;
use serde_json::{Value, json};

use crate::Documents;

mod dropped;
mod expiry;
mod limits;
mod numbering;

/// A plausible time in milliseconds.
const NOW: u64 = 1_800_000_000_000;

fn host(rules: &Value) -> MemoryHost {
    MemoryHost::new(&["books", "history", "pieces"], &[]).with_config("books", rules)
}

fn write(host: &mut MemoryHost, how: &str, id: &str, more: &Value) -> Result<Value, Value> {
    let mut write = json!({"collection": "books", "id": id, "how": how});
    write.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let written = host.apply(&Documents, "write", &json!({"writes": [write]}));
    written.map(|written| written[0].clone())
}

fn code(refused: Result<Value, Value>) -> String {
    refused.unwrap_err()["code"].as_str().unwrap().to_owned()
}

#[test]
fn conditional_writes_check_current_state() {
    let mut host = host(&json!({}));
    let dune = json!({"document": {"title": "Dune"}});
    let first = write(&mut host, "create", "dune", &dune).unwrap();
    assert_eq!((&first["created"], &first["version"]), (&json!(true), &json!(1)));
    assert_eq!(code(write(&mut host, "create", "dune", &dune)), "exists");
    let merge = |etag: &Value| json!({"document": {"year": 1965}, "if_match": [etag]});
    let second = write(&mut host, "merge", "dune", &merge(&first["etag"])).unwrap();
    assert_eq!(second["version"], 2);
    assert_eq!(
        code(write(&mut host, "merge", "dune", &merge(&first["etag"]))),
        "changed"
    );
    let stored: Value = host.document("books", "dune").unwrap();
    assert_eq!(stored["document"], json!({"title": "Dune", "year": 1965}));
    assert_eq!(
        code(write(&mut host, "delete", "other", &json!({}))),
        "unknown_document"
    );
    assert_eq!(
        code(write(
            &mut host,
            "replace",
            "other",
            &json!({"document": 1, "if_match": ["*"]})
        )),
        "changed"
    );
    write(&mut host, "delete", "dune", &json!({"if_match": ["*"]})).unwrap();
    assert_eq!(host.rows("books").len(), 0);
    assert_eq!(host.rows("history").len(), 0);
}

#[test]
fn batched_writes_are_atomic() {
    let mut host = host(&json!({"schema": {"type": "object"}}));
    let one = |document: Value| json!({"collection": "books", "how": "create", "document": document});
    let both = host.apply(&Documents, "write", &json!({"writes": [one(json!({})), one(json!(5))]}));
    assert_eq!(both.unwrap_err()["code"], "invalid_document");
    assert_eq!(host.rows("books").len(), 0);
    let both = host
        .apply(
            &Documents,
            "write",
            &json!({"writes": [one(json!({})), one(json!({}))]}),
        )
        .unwrap();
    assert_ne!(both[0]["id"], both[1]["id"]);
}

#[test]
fn versions_are_retained_by_count_and_age() {
    let mut host = host(&json!({"versions": 2, "versions_for_ms": 1000}));
    host.set_time_ms(5000);
    for number in 1..=4 {
        write(&mut host, "replace", "a", &json!({"document": number})).unwrap();
    }
    let versions = |host: &mut MemoryHost| {
        let all = host
            .query(&Documents, "versions", &json!({"collection": "books", "id": "a"}))
            .unwrap();
        let all = all
            .as_array()
            .unwrap()
            .iter()
            .map(|stored| stored["document"].to_string());
        all.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(versions(&mut host), "4 3 2");
    write(&mut host, "delete", "a", &json!({})).unwrap();
    assert_eq!(versions(&mut host), "4 3");
    let again = write(&mut host, "create", "a", &json!({"document": 5})).unwrap();
    assert_eq!(again["version"], 5);
    host.set_time_ms(6000);
    host.run_timers(&Documents);
    assert_eq!(versions(&mut host), "5");
}

#[test]
fn documents_expire_by_rule_or_explicit_time() {
    let mut host = host(&json!({"expire_after_ms": 1000}));
    host.set_time_ms(NOW + 5000);
    write(&mut host, "create", "a", &json!({"document": 1})).unwrap();
    write(
        &mut host,
        "create",
        "b",
        &json!({"document": 1, "expires_at_ms": NOW + 9000}),
    )
    .unwrap();
    write(
        &mut host,
        "create",
        "c",
        &json!({"document": {}, "expires_at_ms": NOW + 5500}),
    )
    .unwrap();
    host.set_time_ms(NOW + 6000);
    host.run_timers(&Documents);
    assert_eq!(host.rows("books").len(), 1);
    host.set_time_ms(NOW + 9000);
    host.run_timers(&Documents);
    assert_eq!(host.rows("books").len(), 0);
}

#[test]
fn misfits_query_lists_schema_violations() {
    let mut host = host(&json!({}));
    for number in 0..600 {
        let document = if number % 100 == 0 { json!("x") } else { json!(number) };
        write(
            &mut host,
            "create",
            &format!("{number:04}"),
            &json!({"document": document}),
        )
        .unwrap();
    }
    let mut ask = |after: Value| {
        let asked = json!({"collection": "books", "schema": {"type": "number"}, "after": after});
        host.query(&Documents, "misfits", &asked).unwrap()
    };
    let first = ask(Value::Null);
    assert_eq!(
        (first["misfits"].as_array().unwrap().len(), &first["next"]),
        (5, &json!("0499"))
    );
    let second = ask(first["next"].clone());
    assert_eq!(
        second["misfits"],
        json!([{"id": "0500", "why": "the document must be of type \"number\""}])
    );
    assert_eq!(second["next"], Value::Null);
}

#[test]
fn file_chunks_are_deleted_with_their_document() {
    let mut host = host(&json!({"versions": 1}));
    host.set_time_ms(5000);
    let piece = |host: &mut MemoryHost, upload: &str, place: u32| {
        let header = [
            &[u8::try_from(upload.len()).unwrap()],
            upload.as_bytes(),
            &place.to_le_bytes(),
        ]
        .concat();
        let payload = [&header[..], b"\x00bytes\xff"].concat();
        let command = sdk::Command {
            name: "piece",
            version: 1,
            payload: &payload,
        };
        host.apply_command(&Documents, command).unwrap();
    };
    let value = |upload: &str| json!({"value": {"media": "image/png", "bytes": 14, "upload": upload, "pieces": 2}});
    piece(&mut host, "a", 0);
    assert_eq!(code(write(&mut host, "replace", "dune", &value("a"))), "incomplete");
    piece(&mut host, "a", 1);
    write(&mut host, "replace", "dune", &value("a")).unwrap();
    piece(&mut host, "lost", 0);
    host.set_time_ms(5000 + 3_600_000);
    host.run_timers(&Documents);
    let pieces = |host: &MemoryHost| host.rows("pieces").len();
    assert_eq!(pieces(&host), 2, "those that nobody named are gone");
    assert_eq!(
        code(write(&mut host, "merge", "dune", &json!({"document": {}}))),
        "invalid_document"
    );
    // One earlier version is retained, with its chunks.
    write(&mut host, "replace", "dune", &json!({"document": 1})).unwrap();
    assert_eq!(pieces(&host), 2);
    write(&mut host, "replace", "dune", &json!({"document": 2})).unwrap();
    assert_eq!(pieces(&host), 0);
}

#[test]
fn patch_preserves_explicit_expiry() {
    let mut host = host(&json!({}));
    host.set_time_ms(NOW + 5000);
    for id in ["a", "b"] {
        write(
            &mut host,
            "create",
            id,
            &json!({"document": {}, "expires_at_ms": NOW + 6000}),
        )
        .unwrap();
    }
    write(&mut host, "merge", "a", &json!({"document": {"seen": 1}})).unwrap();
    write(&mut host, "replace", "b", &json!({"document": {}})).unwrap();
    host.set_time_ms(NOW + 6000);
    host.run_timers(&Documents);
    assert_eq!(host.rows("books").len(), 1);
}

#[test]
fn clear_deletes_documents_and_history() {
    let mut host = host(&json!({"versions": 5}));
    for id in 0..20 {
        for version in 0..2 {
            let write =
                json!({"collection": "books", "id": format!("b{id}"), "how": "replace", "document": {"n": version}});
            host.apply(&Documents, "write", &json!({"writes": [write]}))
                .expect("written");
        }
    }
    assert_eq!((host.rows("books").len(), host.rows("history").len()), (20, 20));
    let mut clear = || host.apply(&Documents, "clear", &json!({"collection": "books"}));
    assert_eq!(
        [clear(), clear(), clear()],
        [Ok(json!(true)), Ok(json!(true)), Ok(json!(false))]
    );
    assert_eq!((host.rows("books").len(), host.rows("history").len()), (0, 0));
}

#[test]
fn json_patch_is_validated_and_keeps_expiry() {
    let mut host = host(&json!({"schema": {"maxItems": 1}}));
    host.set_time_ms(NOW);
    let append = json!({"document": [{"op": "add", "path": "/-", "value": 1}]});
    assert_eq!(code(write(&mut host, "patch", "a", &append)), "unknown_document");
    write(
        &mut host,
        "create",
        "a",
        &json!({"document": [], "expires_at_ms": NOW + 1}),
    )
    .unwrap();
    write(&mut host, "patch", "a", &append).unwrap();
    assert_eq!(code(write(&mut host, "patch", "a", &append)), "invalid_document");
    let stored: Value = host.document("books", "a").unwrap();
    assert_eq!(
        (&stored["document"], &stored["explicit_expiry_ms"]),
        (&json!([1]), &json!(NOW + 1))
    );
}
