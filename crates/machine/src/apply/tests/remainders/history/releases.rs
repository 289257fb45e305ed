//! Releases on top of the migrations of a history, and during their backfills.

use super::*;

#[test]
fn release_continues_an_open_rename() {
    let renamed = derived(&["users", "posts", "log"], history(&[rename(1, "accounts", "users")]));
    let mut shop = shop();
    shop.upgrade(&renamed);
    let migration = shop.change;
    shop.upgrade(&renamed);
    shop.upgrade(&renamed);
    shop.put("users", "a", json!({}));
    assert_eq!(shop.run.step(migration, Step::Revert), "done");
    assert_eq!(shop.rows("accounts"), json!({"a": {}}));
}

#[test]
fn release_above_a_rename_checks_no_rows() {
    let mut renamed = derived(&["users", "posts", "log"], history(&[rename(1, "accounts", "users")]));
    let schema = || crate::RowSchema::new(r#"{"type":"object"}"#.into());
    let (mut shop, mut first) = (shop(), layout(&[]));
    first.contract.row_schemas.insert("accounts".into(), schema());
    renamed.contract.row_schemas.insert("users".into(), schema());
    shop.put("accounts", "a", json!({}));
    shop.deploy(&first);
    shop.upgrade(&renamed);
    assert_eq!(shop.catalog().renames_of("notes").len(), 1);
    let Decision::Planned(change) = shop.try_plan(&renamed) else {
        panic!("not planned")
    };
    shop.run.ready(1, change);
    shop.run.ready(2, change);
    assert_eq!(shop.run.step(change, Step::Switch), "done");
}

#[test]
fn conversion_of_timers_is_a_migration() {
    let timers = DataMigration {
        timers: ["put".to_owned()].into(),
        ..named(1, "timers")
    };
    let all = [timers, rows(2, "x", "accounts")];
    let mut shop = shop();
    shop.upgrade(&layout(&all[..1]));
    shop.rejects(&layout(&all), "change_running", "another migration");
    shop.rejects(&shortened(&all[..1], 1), "change_running", &all[0].name);
    shop.upgrade(&layout(&all[..1]));
}

#[test]
fn hotfix_passes_the_backfill_of_an_aggregate() {
    let counted = layout(&[counter(&[])]);
    let mut shop = shop();
    shop.write(json!([["accounts", "a", {}], ["posts", "p", {"account": "a", "amount": 1}]]));
    shop.plan(&counted);
    shop.upgrade(&layout(&[]));
    shop.put("posts", "q", json!({"account": "a", "amount": 2}));
    shop.upgrade(&counted);
    assert_eq!(shop.rows("accounts")["a"]["totals"][0], 2);
}
