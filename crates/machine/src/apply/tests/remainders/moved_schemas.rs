//! Tests of row schemas in moved tables, and of the reports on reverted values.

use super::moves::{layout, shop, split};
use super::*;
use crate::RowSchema;

/// Gives the first table a schema of integer fields.
pub(super) fn declaring(mut layout: Layout, fields: &[&str], required: &[&str]) -> Layout {
    let properties: Value = fields.iter().map(|it| (*it, json!({"type": "integer"}))).collect();
    let schema = json!({"type": "object", "properties": properties, "required": required});
    layout.contract.row_schemas = [(layout.tables[0].name.clone(), RowSchema::new(schema.to_string()))].into();
    layout
}

fn deployed(fields: &[&str], required: &[&str]) -> Shop {
    let mut shop = shop(&["users"]);
    shop.deploy(&declaring(layout(&["users"], &[]), fields, required));
    shop
}

fn renamed(forward: &str, back: &str) -> Layout {
    layout(
        &["people"],
        &[table_move("users", "people", programs("", forward), programs("", back))],
    )
}

#[track_caller]
fn assert_unrevertible(shop: &mut Shop, writes: Value) {
    let outcome = format!("{:?}", shop.send(writes));
    // The change reverts automatically if the old version can apply the command.
    assert!(
        !outcome.starts_with("Applied") || shop.catalog().moving("notes").is_none(),
        "{outcome}"
    );
}

#[test]
fn rename_cannot_drop_required_field() {
    let mut shop = deployed(&["a", "b"], &["b"]);
    let narrow = declaring(renamed("", ""), &["a"], &[]);
    assert_rejected(&shop.try_plan(&narrow), "shape_not_converted", "/b");
    shop.upgrade(&declaring(renamed("", ""), &["a", "b"], &["b"]));
    assert_rejected(&shop.try_plan(&narrow.replacing()), "shape_not_converted", "/b");
}

#[test]
fn moves_preserve_undeclared_fields() {
    for (moved, target) in [(renamed("", ""), "people"), (split(), "users")] {
        let mut shop = deployed(&["a", "b", "code"], &[]);
        let new = declaring(moved, &["a", "c"], &[]);
        shop.put("users", "old", json!({"a": 1, "b": 1}));
        shop.upgrade(&new);
        shop.write(json!([[target, "old", {"a": 2}], [target, "new", {"a": 2, "c": 2}]]));
        shop.revert();
        assert_eq!(shop.rows("users")["old"], json!({"a": 2, "b": 1}));
        shop.put("users", "new", json!({"a": 3}));
        shop.upgrade(&new);
        assert_eq!(shop.rows(target)["new"], json!({"a": 3, "c": 2}));
        assert_eq!(shop.dropped("users"), ["old/b=1"]);
        shop.step(Step::Finalize);
        shop.put(target, "old", json!({"a": 4}));
        assert_eq!(shop.rows(target)["old"], json!({"a": 4}));
        assert!(!shop.catalog().stores("notes").iter().any(|it| it.is_marker()));
        assert!(shop.retained(Purpose::Displaced).is_empty());
    }
}

#[test]
fn rename_preserves_reverted_fields() {
    let mut shop = deployed(&["a"], &[]);
    shop.upgrade(&declaring(layout(&["users"], &[]), &["a", "b"], &[]));
    shop.put("users", "k", json!({"a": 1, "b": 1}));
    shop.revert();
    shop.deploy(&declaring(renamed("", ""), &["a"], &[]));
    shop.put("people", "k", json!({"a": 2}));
    assert_eq!(shop.rows("people")["k"], json!({"a": 2, "b": 1}));
}

#[test]
fn unreadable_reverse_result_fails() {
    let mut shop = deployed(&["a"], &["a"]);
    shop.upgrade(&renamed("up", "down"));
    shop.put("people", "k", json!({"down": {"a": 1}}));
    assert_unrevertible(&mut shop, json!([["people", "k", {"down": {"a": "x"}}]]));
}

#[test]
fn required_part_can_arrive_later() {
    let mut shop = deployed(&["a", "code"], &["a", "code"]);
    shop.upgrade(&split());
    shop.write(json!([["users", "k", {"a": 1}], ["codes", "l", {"code": 1}]]));
    shop.write(json!([["users", "l", {"a": 1}], ["codes", "k", {"code": 1}]]));
    shop.put("codes", "k", Value::Null);
    shop.put("codes", "k", json!({"code": 2}));
    assert_unrevertible(
        &mut shop,
        json!([["users", "m", {"b": 1}], ["codes", "m", {"code": 1}]]),
    );
}

#[test]
fn reverted_values_are_reported() {
    let mut shop = shop(&["users"]);
    shop.upgrade(&renamed("up", "down"));
    shop.put("people", "k", json!({"down": {"a": 1}}));
    assert_eq!(shop.catalog().displaced_by_moves("notes").count(), 0);
    shop.revert();
    let checks = schemas::preview(&shop, &layout(&["users"], &[])).checks;
    assert!(
        checks
            .iter()
            .any(|it| it.name == "remainders" && it.what.contains("default"))
    );
    shop.upgrade(&split());
    let displaced = shop.catalog().displaced_by_moves("notes");
    assert_eq!(displaced.map(|it| it.version).collect::<Vec<_>>(), [Version(2)]);
}

#[test]
fn reverted_tables_differ_from_dropped_tables() {
    let mut shop = shop(&["users", "dropped"]);
    shop.put("dropped", "k", json!(1));
    shop.deploy(&layout(&["users"], &[]));
    shop.upgrade(&layout(&["users", "added", "empty"], &[]));
    shop.put("added", "k", json!(1));
    shop.revert();
    for _ in 0..2 {
        let tables = shop.page(crate::remainders::Request::RetainedTables).retained_tables;
        assert_eq!(tables, [("added".into(), Some(Version(3))), ("dropped".into(), None)]);
        shop.deploy(&layout(&["users"], &[]));
        shop.settle();
    }
}
