//! The revert targets that a release ends.

use super::*;
use crate::limits::REVERT_TARGETS_MAX;

fn ended(shop: &Shop, layout: &Layout) -> usize {
    let checks = shop.dry_run(layout).checks;
    checks.iter().filter(|check| check.name == "revert_targets").count()
}

/// Returns a layout whose field `a` of table `u` has these values.
fn allowing(layout: Layout, values: &[u8]) -> Layout {
    layout.with_schema("u", json!({"a": {"enum": values}}))
}

#[test]
fn eleventh_release_ends_the_oldest_target() {
    let mut shop = shop();
    let first = shop.release(&old());
    for _ in 1..REVERT_TARGETS_MAX {
        assert_eq!(ended(&shop, &old()), 0);
        shop.release(&old());
    }
    assert_eq!((shop.targets(), ended(&shop, &old())), (Vec::from_iter(1..=10), 1));
    shop.release(&old());
    assert_eq!(
        (shop.targets(), shop.stage(first)),
        (Vec::from_iter(2..=11), Stage::Finalized)
    );
    shop.settle();
    shop.revert_to(2);
    shop.put("t", "a", json!({"old": 5}));
}

#[test]
fn limit_never_finalizes_a_migration() {
    for engine in ENGINES {
        let mut shop = shop();
        shop.release(&old());
        for _ in 0..3 * REVERT_TARGETS_MAX {
            shop.release(&new(engine, 3));
            shop.settle();
        }
        assert_eq!(shop.targets(), Vec::from_iter([2].into_iter().chain(23..=31)));
        shop.put("t", "a", json!({"new": 5}));
        shop.revert_to(2);
        assert_eq!(shop.rows("t")["a"], json!({"old": 5}));
    }
}

#[test]
fn ended_target_keeps_its_dropped_fields() {
    let mut shop = shop();
    shop.deploy(&old().with_fields("ab"));
    shop.put("u", "a", json!({"a": 1, "b": 2}));
    for _ in 0..=REVERT_TARGETS_MAX {
        shop.release(&old().with_fields("a"));
    }
    shop.put("u", "a", json!({"a": 3}));
    assert_eq!(shop.rows("u")["a"], json!({"a": 3, "b": 2}));
}

#[test]
fn added_field_is_unmarked_with_its_target() {
    let mut shop = shop();
    shop.deploy(&old().with_fields("a"));
    for _ in 0..=REVERT_TARGETS_MAX {
        shop.release(&old().with_fields("ab"));
    }
    assert_eq!(shop.catalog().stores("notes"), []);
}

#[test]
fn unmaintained_index_ends_its_target() {
    let mut shop = shop();
    shop.release(&old().with_index("u", "a", true));
    shop.release(&old());
    assert!(matches!(shop.send(json!([["u", "c", {"a": 1}]])), Outcome::Refused(_)));
    assert_eq!(ended(&shop, &old().with_index("u", "a", true)), 0);
    assert_eq!(ended(&shop, &old()), 1);
    shop.release(&old());
    assert_eq!(shop.targets(), [1, 3]);
    shop.put("u", "c", json!({"a": 1}));
    shop.revert_to(1);
}

#[test]
fn migration_keeps_the_indexes_of_its_base() {
    for engine in ENGINES {
        let mut shop = shop();
        shop.release(&old().with_index("t", "old", true));
        shop.release(&old().with_index("t", "old", true));
        for _ in 0..3 {
            shop.release(&new(engine, 4));
        }
        assert_eq!(shop.targets(), [1, 2, 3, 4, 5]);
        assert!(matches!(
            shop.send(json!([["t", "c", {"new": 1}]])),
            Outcome::Refused(_)
        ));
    }
}

#[test]
fn unreadable_rows_end_a_target() {
    let mut shop = shop();
    shop.deploy(&allowing(old(), &[1, 2]));
    shop.release(&old());
    assert_eq!(ended(&shop, &allowing(old(), &[1, 2, 3])), 1);
    shop.release(&allowing(old(), &[1, 2, 3]));
    assert_eq!(shop.targets(), [3]);
}

#[test]
fn migration_base_must_read_later_rows() {
    let mut shop = shop();
    shop.deploy(&allowing(old(), &[1, 2]));
    shop.release(&new(Engine::Shape, 3));
    shop.assert_waits(&allowing(new(Engine::Shape, 3), &[1, 2, 3]));
    shop.release(&allowing(new(Engine::Shape, 3), &[1, 2]));
}

#[test]
fn redeclared_shape_ends_its_target() {
    let mut shop = shop();
    shop.release(&old().without_table("t"));
    let migration = shop.release(&new(Engine::Shape, 3));
    assert_eq!(
        (shop.targets(), shop.catalog().migration_changes["notes"]),
        (vec![2], migration)
    );
}

#[test]
fn final_upgrade_ends_every_target() {
    let mut shop = shop();
    shop.release(&old());
    shop.release(&old());
    assert_eq!(ended(&shop, &old().finalizing()), 2);
    shop.release(&old().finalizing());
    assert_eq!(shop.targets(), [0; 0]);
}
