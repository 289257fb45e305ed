//! Steps that outlast their changes.

use super::*;
use crate::StepAction::{self, Finalize, Prepare, Revert, Switch};

fn acting(tables: &[&str], name: &str, action: StepAction) -> Layout {
    let mut layout = Layout::new(&Vec::from_iter(tables.iter().map(|it| table(it, 1, &[]))), &[]);
    layout.finalize = true;
    layout.contract.steps = vec![TableStep {
        action: Some(action),
        ..step(name, &[(name, "key")], &[(name, "key")])
    }];
    layout
}

fn converted_shop() -> Shop {
    let mut shop = Shop::new(
        LEVEL_MAX,
        &["left", "right"].map(|it| table(it, 1, &[])),
        Rc::new(|_, _, it| Some(it)),
        Rc::new(|_, it| it),
    );
    shop.write(json!([["left", "a", {"old": 1, "note": "l"}], ["right", "a", {"old": 1, "note": "r"}]]));
    for (name, action) in [
        ("left", Prepare),
        ("right", Prepare),
        ("right", Switch),
        ("left", Switch),
    ] {
        shop.upgrade(&acting(&["left", "right"], name, action));
    }
    shop.settle();
    shop
}

#[test]
fn conversions_end_independently() {
    let (mut shop, tables) = (converted_shop(), ["left", "right", "added"]);
    assert_eq!(
        (shop.rows("left"), shop.dropped("left")),
        (json!({"a": {"new": 1}}), vec![r#"a/note="l""#.to_owned()])
    );
    shop.write(json!([["left", "a", {"new": 2, "own": 1}], ["right", "a", {"new": 2}]]));
    shop.upgrade(&acting(&tables, "left", Revert));
    shop.put("right", "a", json!({"new": 3}));
    assert_eq!(shop.rows("left")["a"], json!({"old": 2, "note": "l"}));
    for (name, action) in [
        ("left", Prepare),
        ("left", Prepare),
        ("left", Switch),
        ("left", Finalize),
        ("right", Revert),
    ] {
        shop.upgrade(&acting(&tables, name, action));
        shop.settle();
    }
    assert_eq!(shop.rows("left")["a"], json!({"new": 2, "own": 1}));
    assert_eq!(shop.rows("right")["a"], json!({"old": 3, "note": "r"}));
    assert!(shop.catalog().steps.is_empty() && !shop.stores_text(r#""l""#));
}

#[test]
fn conflicting_plans_are_rejected() {
    let (mut shop, tables) = (converted_shop(), ["left", "right"]);
    let open = Layout {
        finalize: false,
        ..acting(&tables, "left", Revert)
    };
    for layout in [
        open,
        acting(&["left"], "left", Revert),
        acting(&tables, "left", Prepare),
    ] {
        assert_rejected(&shop.try_plan(&layout), "rows_unmoved", "conversion");
    }
}

#[test]
fn revert_retains_pending_expiries() {
    let mut shop = converted_shop();
    let rows = (0..2 * crate::limits::TIMERS_OF_ENTRY_MAX).map(|it| it.to_string());
    shop.write(
        rows.flat_map(|key| [json!(["left", key, {"new": 1}]), json!(["/until/left", key, 9000])])
            .collect(),
    );
    shop.run.time = 9000;
    shop.apply(Body::RunTimers(RunTimers { due: TimeMs(9000) }));
    shop.upgrade(&acting(&["left", "right"], "left", Revert));
    shop.run_timers(900_000);
    assert_eq!(shop.rows("left"), json!({"a": {"old": 1, "note": "l"}}));
}

#[test]
fn old_unique_index_still_applies() {
    let (mut shop, tables) = (converted_shop(), ["left", "right"]);
    let mut indexed = acting(&tables, "left", Prepare);
    indexed.contract.indexes = vec![crate::TableIndex {
        table: "left".into(),
        name: "old".into(),
        fields: vec!["/old".into()],
        unique: true,
    }];
    for layout in [
        acting(&tables, "left", Revert),
        indexed,
        acting(&tables, "left", Switch),
    ] {
        shop.upgrade(&layout);
    }
    assert!(matches!(
        shop.send(json!([["left", "b", {"new": 1}]])),
        Outcome::Refused(_)
    ));
}
