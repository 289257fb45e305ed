//! Values that a revert must retain although neither function returns them, and values that it must not restore.

use super::super::moved_schemas::declaring;
use super::*;

/// Returns a layout whose step copies the rows of `owners`, except for new ones that have the field `hidden`.
fn copied() -> Layout {
    let mut layout = Layout::new(&OLD_TABLES.map(|name| table(name, 1, &[])), &[]);
    layout.contract.steps = vec![step("copy", &[("owners", "key")], &[("owners", "key")])];
    layout
}

#[test]
fn reverting_command_ends_remainders() {
    let mut shop = shop();
    shop.upgrade(&layout());
    shop.put("carts", "c", json!({"tags": [], "note": "secret"}));
    shop.code.broken = Some(Version(shop.version));
    shop.put("carts", "c", Value::Null);
    shop.settle();
    assert!(shop.catalog().stepping("notes").is_none() && !shop.stores_text("secret"));
}

#[test]
fn shrunken_group_is_converted_completely() {
    let mut shop = shop();
    shop.put("carts", "c", json!({}));
    for tag in 10..60 {
        shop.put(
            "lines",
            &format!("c/{tag}"),
            json!({"tag": tag.to_string(), "padding": "p".repeat(100 << 10)}),
        );
    }
    shop.plan(&layout_with("prefix:/"));
    assert_eq!(shop.step_status().failed, 1);
    shop.write((10..45).map(|tag| json!(["lines", format!("c/{tag}"), null])).collect());
    shop.step(Step::Approve);
    shop.step(Step::Switch);
    assert_eq!(shop.rows("carts")["c"]["tags"].as_array().unwrap().len(), 15);
}

#[test]
fn undeclared_fields_are_preserved() {
    let mut shop = empty_shop(LEVEL_MAX);
    shop.deploy(&declaring(Layout::new(&copied().tables, &[]), &["a", "b"], &[]));
    shop.put("owners", "old", json!({"a": 1, "b": 1}));
    let new = declaring(copied(), &["a", "c"], &[]);
    shop.upgrade(&new);
    shop.write(json!([["owners", "old", {"a": 2}], ["owners", "new", {"a": 2, "c": 2}]]));
    shop.revert();
    assert_eq!(shop.rows("owners")["old"], json!({"a": 2, "b": 1}));
    shop.put("owners", "new", json!({"a": 3}));
    shop.upgrade(&new);
    assert_eq!(shop.rows("owners")["new"], json!({"a": 3, "c": 2}));
}

#[test]
fn written_shared_row_outlives_its_group() {
    let mut shop = shop();
    shop.upgrade(&layout());
    let mut order = shop.rows("orders")["a"].clone();
    order["set"] = "2".into();
    shop.write(json!([["sets", "2", {"size": 2}], ["orders", "b", order]]));
    shop.revert();
    shop.put("orders", "b", Value::Null);
    shop.upgrade(&layout());
    assert_eq!(shop.rows("sets")["2"], json!({"size": 2}));
}

#[test]
fn shared_row_stays_derived_across_steps() {
    let mut layout = Layout::new(
        &["owners", "orders", "carts", "lines", "sets"].map(|name| table(name, 1, &[])),
        &[],
    );
    let sharing = |name, table| step(name, &[(table, "key")], &[(table, "key"), ("sets", "shared")]);
    layout.contract.steps = vec![sharing("first", "owners"), sharing("second", "orders")];
    let mut shop = empty_shop(LEVEL_MAX);
    shop.put("owners", "a", json!({"size": 1}));
    shop.upgrade(&layout);
    shop.write(json!([["owners", "a", null], ["orders", "a", {"size": 1}]]));
    shop.revert();
    shop.put("orders", "a", Value::Null);
    shop.upgrade(&layout);
    assert_eq!(shop.rows("sets"), json!({}));
}

#[test]
fn hidden_group_keeps_displaced_values() {
    let mut shop = empty_shop(LEVEL_MAX);
    shop.put("owners", "a", json!({"legacy": "secret"}));
    shop.upgrade(&copied());
    shop.put("owners", "a", json!({"hidden": true}));
    shop.revert();
    shop.deploy(&copied());
    shop.settle();
    assert_eq!(shop.retained(Purpose::Displaced), [r#"a/legacy="secret""#]);
    shop.put("owners", "a", Value::Null);
    assert!(!shop.stores_text("secret"));
}

#[test]
fn conflicting_values_are_displaced() {
    let mut unique = copied();
    unique.contract.indexes = vec![crate::TableIndex {
        table: "owners".into(),
        name: "legacy".into(),
        fields: vec!["/legacy".into()],
        unique: true,
    }];
    let mut renamed = copied();
    renamed.contract.steps[0].name = "other".into();
    for (layout, displaced) in [(unique, 1), (declaring(copied(), &["legacy"], &[]), 2), (renamed, 2)] {
        let mut shop = empty_shop(LEVEL_MAX);
        shop.upgrade(&copied());
        shop.write(json!([["owners", "a", {"legacy": "secret"}], ["owners", "b", {"legacy": "secret"}]]));
        shop.revert();
        shop.deploy(&layout);
        shop.settle();
        assert_eq!(shop.retained(Purpose::Displaced).len(), displaced);
        shop.write(json!([["owners", "a", null], ["owners", "b", null]]));
        assert!(!shop.stores_text("secret"));
    }
}

#[test]
fn invalid_way_back_blocks_the_switch() {
    let mut shop = empty_shop(LEVEL_MAX);
    shop.deploy(&declaring(Layout::new(&copied().tables, &[]), &["legacy"], &["legacy"]));
    shop.put("owners", "a", json!({"legacy": 1}));
    shop.plan(&copied());
    assert_eq!(shop.step_status().failed, 1);
}

#[test]
fn array_write_keeps_other_children() {
    let mut shop = shop();
    let [x, y] = [child("c", "x", 3), child("c", "y", 4)];
    shop.write(json!([
        ["carts", "c", {}],
        ["lines", "17", x],
        ["lines", "18", y],
        ["lines", "19", child("c", "z", 5)]
    ]));
    shop.upgrade(&layout());
    shop.put("carts", "c", json!({"tags": ["x", "y", "z", "a"]}));
    shop.put("carts", "c", json!({"tags": ["y", "x", "a"]}));
    shop.revert();
    assert_eq!(shop.rows("lines"), json!({"17": x, "18": y, "c/a": child("c", "a", 0)}));
    shop.upgrade(&layout());
    assert_eq!(shop.rows("carts")["c"], json!({"tags": ["y", "x", "a"]}));
}
