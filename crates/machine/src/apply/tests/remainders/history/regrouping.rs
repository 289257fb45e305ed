//! Retained values and old keys stay with their row.

use super::*;

fn post(account: &str, name: &str, old: u64) -> Value {
    json!({"account": account, "name": name, "old": old})
}

/// Returns a shop in which posts with surrogate keys have been given the keys `ACCOUNT/NAME`.
fn with_composite_keys() -> Shop {
    let mut shop = shop();
    shop.write(json!([
        ["posts", "17", post("a", "x", 1)],
        ["posts", "18", post("a", "y", 2)]
    ]));
    shop.upgrade(&layout(&[groups(1, "composite", &[("posts", "field:account")])]));
    shop
}

#[test]
fn edited_row_keeps_its_old_key() {
    let mut shop = with_composite_keys();
    shop.put("posts", "a/x", json!({"account": "a", "name": "x", "text": 1}));
    shop.put("posts", "a/x", json!({"account": "a", "name": "x", "text": 2}));
    shop.revert();
    let edited = json!({"account": "a", "name": "x", "old": 1, "text": 2});
    assert_eq!(shop.rows("posts"), json!({"17": edited, "18": post("a", "y", 2)}));
    assert_eq!(shop.retained(Purpose::Displaced), [""; 0]);
}

#[test]
fn regrouped_row_keeps_its_old_key() {
    let mut shop = with_composite_keys();
    shop.put("posts", "a/x", json!({"account": "b", "name": "x"}));
    shop.revert();
    assert_eq!(
        shop.rows("posts"),
        json!({"17": post("b", "x", 1), "18": post("a", "y", 2)})
    );
}

#[test]
fn values_follow_a_derived_key() {
    let (mut shop, new) = (shop(), layout(&[groups(1, "composite", &[("posts", "field:account")])]));
    shop.write(json!([
        ["posts", "17", post("a", "x", 1)],
        ["posts", "18", post("a", "y", 2)]
    ]));
    shop.upgrade(&new);
    shop.put("posts", "a/x", json!({"account": "a", "name": "x", "old": 1}));
    shop.revert();
    shop.put("posts", "17", post("b", "x", 1));
    shop.upgrade(&new);
    assert_eq!(shop.rows("posts")["b/x"], post("b", "x", 1));
}

#[test]
fn computed_key_has_an_old_key() {
    let (mut shop, mut keyed) = (shop(), groups(1, "keyed", &[("posts", "key")]));
    shop.put("posts", "17", post("a", "x", 1));
    shop.plan(&layout(std::slice::from_ref(&keyed)));
    assert!(shop.blockers()[0].to_string().contains("changes keys"));
    shop.step(Step::Abort);
    keyed.groups[0].changes_keys = true;
    shop.plan(&layout(std::slice::from_ref(&keyed)));
    assert!(shop.blockers()[0].to_string().contains("computes keys"));
    shop.step(Step::Abort);
    keyed.groups[0].computes_keys = true;
    shop.upgrade(&layout(&[keyed]));
    shop.write(json!([
        ["posts", "x", post("b", "x", 2)],
        ["posts", "y", post("a", "y", 3)]
    ]));
    shop.revert();
    assert_eq!(
        shop.rows("posts"),
        json!({"17": post("b", "x", 2), "y": post("a", "y", 3)})
    );
}

#[test]
fn uncomputed_key_needs_approval() {
    for (key, blockers) in [("x", 0), ("chosen", 1)] {
        let (mut shop, mut keyed) = (shop(), groups(1, "keyed", &[("posts", "key")]));
        (keyed.groups[0].changes_keys, keyed.groups[0].computes_keys) = (true, true);
        let keyed = layout(&[keyed]);
        shop.upgrade(&keyed);
        shop.put("posts", key, post("a", "x", 1));
        shop.revert();
        shop.plan(&keyed);
        assert_eq!(shop.blockers().len(), blockers);
        for blocker in shop.blockers() {
            assert!(blocker.to_string().contains("references"), "{blocker}");
            shop.step(Step::Approve);
        }
        shop.step(Step::Switch);
        assert_eq!(shop.rows("posts"), json!({key: post("a", "x", 1)}));
    }
}

#[test]
fn recreated_row_inherits_nothing() {
    let mut shop = shop();
    shop.put("posts", "p", post("a", "x", 7));
    shop.upgrade(&layout(&[groups(1, "regroup", &[("posts", "field:account")])]));
    shop.write(json!([["posts", "p", null], ["posts", "p", {"account": "b", "name": "x"}]]));
    shop.revert();
    assert_eq!(shop.rows("posts")["p"], post("b", "x", 0));
}

#[test]
fn unwritten_part_makes_a_partial_row() {
    let part = |to, fields| {
        let direction = Direction {
            key: None,
            document: Some(fields),
        };
        table_move("accounts", to, direction.clone(), direction)
    };
    let fields = vec!["/count".to_owned()];
    let moves = [
        part("accounts", MoveProgram::Keep { fields }),
        part("stats", moves::pick("/count")),
    ];
    let split = Layout::new(
        &["accounts", "posts", "log", "stats"].map(|name| table(name, 1, &[])),
        &moves,
    );
    for required in [&["count"][..], &[]] {
        let mut shop = shop();
        shop.deploy(&moved_schemas::declaring(layout(&[]), &["name", "count"], required));
        shop.upgrade(&split);
        shop.write(
            json!([["accounts", "a", {"name": 1}], ["accounts", "b", {"name": 1}], ["accounts", "c", {"name": 1}]]),
        );
        shop.write(json!([["stats", "b", {"count": 1}], ["accounts", "c", null]]));
        let partial = shop.catalog().moving("notes").unwrap().moves.iter().map(|it| it.failed);
        assert_eq!(partial.sum::<u64>(), required.len() as u64);
        assert_eq!(shop.run.step(shop.change, Step::Revert) == "done", required.is_empty());
    }
}

#[test]
fn shape_cannot_leave_an_unreadable_row() {
    let mut shop = shop();
    shop.deploy(&moved_schemas::declaring(layout(&[]), &["x"], &["x"]));
    shop.put("accounts", "a", json!({"x": 1}));
    shop.upgrade(&layout(&[rows(1, "x", "accounts")]));
    shop.put("accounts", "a", json!({"x": 0, "name": 1}));
    assert_eq!(shop.catalog().applications["notes"].reversible, Some(shop.change));
    shop.put("accounts", "b", json!({"x": 2}));
    assert_eq!(shop.catalog().changes[&shop.change].stage, Stage::Reverted);
    assert_eq!(shop.rows("accounts"), json!({"a": {"x": 1, "name": 1}, "b": {"x": 2}}));
}

#[test]
fn values_follow_a_row_to_another_prefix() {
    let (mut shop, mut migration) = (shop(), groups(1, "prefixed", &[("posts", "field:account")]));
    migration.groups[0]
        .step
        .to
        .insert("posts".into(), "prefix:/".parse().unwrap());
    shop.put("posts", "x", post("a", "x", 7));
    shop.upgrade(&layout(&[migration]));
    shop.write(json!([["posts", "a/x", null], ["posts", "b/x", {"account": "b", "name": "x"}]]));
    shop.revert();
    assert_eq!(shop.rows("posts"), json!({"x": post("b", "x", 7)}));
}

/// Returns a shop in which a migration has turned the field `role` of the accounts `a` and `b` into a post.
fn with_roles() -> (Shop, Layout) {
    let mut migration = groups(1, "roles", &[("accounts", "key")]);
    migration.groups[0]
        .step
        .to
        .insert("roles".into(), "field:account".parse().unwrap());
    let (mut shop, split) = (
        shop(),
        derived(&["accounts", "posts", "log", "roles"], history(&[migration])),
    );
    shop.write(json!([["accounts", "a", {"role": "dev"}], ["accounts", "b", {}]]));
    shop.upgrade(&split);
    (shop, split)
}

fn role(account: &str, role: &str) -> Value {
    json!({"account": account, "role": role})
}

#[test]
fn edit_keeps_the_children_that_it_cannot_see() {
    let (mut shop, split) = with_roles();
    shop.write(json!([
        ["roles", "a/dev", null],
        ["roles", "1", role("a", "x")],
        ["roles", "2", role("a", "y")]
    ]));
    shop.revert();
    shop.put("accounts", "a", json!({"role": "x", "other": 1}));
    shop.put("accounts", "a", json!({"role": "z"}));
    shop.upgrade(&split);
    assert_eq!(shop.rows("roles"), json!({"a/z": role("a", "z"), "2": role("a", "y")}));
}

#[test]
fn restored_row_yields_its_key() {
    // The backfill reaches the restored row after the derived one, and then before it.
    for (derived, restored) in [("a", "b"), ("b", "a")] {
        let (mut shop, split) = with_roles();
        let key = format!("{derived}/dev");
        shop.write(json!([["roles", "a/dev", null]]));
        shop.put("roles", &key, role(restored, "dev"));
        shop.revert();
        shop.put("accounts", derived, json!({"role": "dev"}));
        shop.upgrade(&split);
        assert_eq!(
            shop.rows("roles"),
            json!({"a/dev": role("a", "dev"), "b/dev": role("b", "dev")})
        );
        assert_ne!(shop.retained(Purpose::Displaced), [""; 0]);
    }
}
