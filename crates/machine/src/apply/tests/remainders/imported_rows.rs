//! Tests of the checks on the rows that imports and migrations write.

use super::clusters::Clusters;
use super::*;
use crate::RowSchema;
use crate::apply::tests::migration_fixtures as fixtures;

fn plain() -> Layout {
    Layout::new(&[table("items", 1, &[])], &[])
}

fn numbered() -> Layout {
    let schema = r#"{"type":"object","properties":{"n":{"type":"integer"}},"required":["n"]}"#;
    let mut layout = plain();
    layout.contract.row_schemas = [("items".into(), RowSchema::new(schema.into()))].into();
    layout
}

/// Shape 2 adds the field `u`, which is derived from `n`.
fn migrate() -> Migrate {
    Rc::new(|_, (_, to), row| match to {
        1 => Some(json!({"n": row["n"]})),
        _ => Some(json!({"n": row["n"], "u": row["n"]})),
    })
}

fn clusters(level: Level, layouts: [&Layout; 2]) -> Clusters {
    Clusters::new([level; 2], layouts, migrate(), Rc::new(|_, _| json!({"n": "text"})))
}

fn unreadable(shop: &Shop) -> u64 {
    shop.catalog().unreadable_tables("notes").map(|it| it.failed).sum()
}

/// Imports rows in one entry. Returns the shop, and the key of the failed row.
fn import(level: Level, is_file: bool, rows: &[(&'static str, &'static str)]) -> (Shop, Option<Bytes>) {
    let mut shop = Shop::new(level, &numbered().tables, migrate(), Rc::new(|_, input| input));
    shop.deploy(&numbered());
    shop.settle();
    let mut plan = fixtures::plan(vec![fixtures::table("items", "items")]);
    if is_file {
        (plan.from, plan.cluster, plan.follow) = (Vec::new(), ClusterId(0), false);
    }
    let change = fixtures::planned(shop.run.control(Body::PlanMigration(plan)));
    let rows = rows.iter().map(|&(key, document)| ImportedRow {
        cursor: key.into(),
        key: key.into(),
        shape: Shape(1),
        document: Some(document.into()),
        until: None,
    });
    shop.apply(Body::ImportRows(ImportRows {
        change,
        table: 0,
        after: String::new(),
        rows: rows.collect(),
        next: "end".into(),
        reached: None,
    }));
    let stuck = shop.catalog().migrations().next().unwrap().2.tables[0].stuck.clone();
    (shop, stuck.map(|row| row.key))
}

#[test]
fn level_5_import_rejects_unreadable_rows() {
    let rows = [("a", r#"{"n":1}"#), ("b", r#"{"n":"2"}"#)];
    let (shop, stuck) = import(LEVEL_MAX, true, &rows);
    assert_eq!((shop.rows("items"), stuck), (json!({"a": {"n": 1}}), Some("b".into())));
    let (shop, stuck) = import(Level(4), true, &rows);
    assert_eq!((shop.rows("items")["b"].clone(), stuck), (json!({"n": "2"}), None));
}

#[test]
fn feed_migration_reports_unreadable_rows() {
    let rows = [("a", "{}"), ("b", "{}"), ("a", r#"{"n":1}"#), ("b", r#"{"m":1}"#)];
    let (shop, stuck) = import(LEVEL_MAX, false, &rows);
    assert_eq!((unreadable(&shop), stuck), (1, None));
    assert_eq!(shop.run.machine.digest().rows, shop.run.summed());
}

#[test]
fn unreadable_copies_are_reported_until_repaired() {
    for (level, expected) in [(Level(4), 0), (LEVEL_MAX, 1)] {
        let mut clusters = clusters(level, [&plain(), &numbered()]);
        clusters.serving.upgrade(&plain());
        clusters.serving.put("items", "scanned", json!({}));
        clusters.catch_up();
        assert_eq!(unreadable(&clusters.following), expected);
        clusters.serving.put("items", "followed", json!({}));
        clusters.catch_up();
        assert_eq!(unreadable(&clusters.following), 2 * expected);
        clusters.serving.put("items", "scanned", json!({"n": 1}));
        clusters.serving.put("items", "followed", Value::Null);
        clusters.catch_up();
        assert!(clusters.following.catalog().background_checks.is_empty());
    }
}

#[test]
fn unreadable_row_of_an_earlier_version_fails() {
    let mut clusters = clusters(LEVEL_MAX, [&plain(), &numbered()]);
    for key in ["scanned", "followed"] {
        clusters.serving.put("items", key, json!({}));
        assert_eq!(clusters.skip_stuck_row(), key);
        clusters.catch_up();
    }
    assert_eq!(clusters.following.rows("items"), json!({}));
}

#[test]
fn unreadable_transformed_row_fails() {
    let mut clusters = clusters(LEVEL_MAX, [&plain(), &numbered()]);
    clusters.transform_with("stringify");
    clusters.serving.put("items", "a", json!({"n": 1}));
    assert_eq!(clusters.skip_stuck_row(), "a");
    assert_eq!(clusters.following.rows("items"), json!({}));
}

#[test]
fn reverse_migration_reports_unreadable_rows() {
    let mut clusters = clusters(LEVEL_MAX, [&numbered(), &plain()]);
    clusters.switch();
    clusters.serving.put("items", "a", json!({}));
    clusters.catch_up();
    assert_eq!(unreadable(&clusters.following), 1);
}

#[test]
fn level_5_copy_displaces_restored_duplicates() {
    for (level, is_blocked) in [(Level(4), true), (LEVEL_MAX, false)] {
        let mut clusters = clusters(level, [&plain(), &plain()]);
        let mut unique = Layout::new(&[table("items", 2, &[1])], &[]);
        unique.contract.indexes = vec![TableIndex {
            name: "u".into(),
            table: "items".into(),
            fields: vec!["/u".into()],
            unique: true,
        }];
        let target = &mut clusters.following;
        target.upgrade(&unique);
        target.put("items", "a", json!({"n": 1, "u": 2}));
        target.revert();
        target.plan(&unique);
        target.settle();
        clusters.serving.put("items", "b", json!({"n": 2}));
        clusters.catch_up();
        assert_eq!(!clusters.following.blockers().is_empty(), is_blocked);
    }
}

#[test]
fn failed_conversion_names_the_source() {
    let later = Layout::new(&[table("items", 2, &[1])], &[]);
    let (migrate, program) = (Rc::new(|_, _, _| None), Rc::new(|_: &str, input| input));
    let mut clusters = Clusters::new([LEVEL_MAX; 2], [&plain(), &later], migrate, program);
    clusters.switch();
    clusters.serving.put("items", "a", json!({}));
    while clusters.apply_page(usize::MAX) {}
    let (.., migration) = clusters.following.catalog().migrations().next().unwrap();
    let reason = &migration.tables[0].stuck.as_ref().unwrap().reason;
    assert!(reason.contains("the source cannot convert"), "{reason}");
}
