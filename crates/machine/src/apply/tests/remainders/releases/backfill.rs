//! Hotfixes during a backfill, and the releases that take it over.

use super::*;

/// Returns a shop with the active hotfix 3, and the change to version 2 that it has passed after one batch.
fn passed(layout: &Layout) -> (Shop, ChangeId) {
    let mut shop = shop();
    shop.plan(layout);
    let passed = shop.change;
    assert!(shop.prepare());
    shop.plan(&old());
    shop.take(shop.change, Step::Switch);
    (shop, passed)
}

fn assert_passed(shop: &mut Shop, change: ChangeId, by: u32) {
    while shop.prepare() {}
    let by = Version(by);
    assert_eq!(shop.run.blocked_by(change), [BlockerKind::Passed { change, by }]);
    assert_eq!(shop.run.step(change, Step::Switch), "change_blocked");
}

#[test]
fn later_version_takes_over_the_backfill() {
    for engine in ENGINES {
        let (mut shop, passed) = passed(&new(engine, 2));
        shop.put("t", "a", json!({"old": 5}));
        assert_passed(&mut shop, passed, 3);
        let checks = shop.dry_run(&new(engine, 2)).checks;
        assert!(checks.iter().any(|check| check.name == "backfill") || engine == Engine::Move);
        shop.plan(&new(engine, 2));
        assert_eq!(shop.stage(passed), Stage::Aborted);
        assert_eq!(next_move(shop.catalog(), "notes", 1), None);
        shop.put("t", "c", json!({"old": 6}));
        shop.step(Step::Switch);
        assert_eq!(
            shop.rows("t"),
            json!({"a": {"new": 5}, "b": {"new": 2}, "c": {"new": 6}})
        );
        shop.put("t", "b", json!({"new": 7}));
        shop.settle();
        shop.revert_to(1);
        assert_eq!(shop.rows("t")["b"], json!({"old": 7}));
    }
}

#[test]
fn hotfix_cannot_approve_a_passed_move() {
    let mut shop = shop();
    // A result that repeats the input fails the move.
    shop.code.program = Rc::new(|_, input| input);
    shop.plan(&new(Engine::Move, 2));
    let passed = shop.change;
    while shop.prepare() {}
    shop.plan(&old());
    assert_eq!(shop.run.step(shop.change, Step::Approve), "step_refused");
    shop.take(passed, Step::Approve);
}

#[test]
fn takeover_waits_for_every_voter() {
    let (mut shop, passed) = passed(&new(Engine::Step, 2));
    let Decision::Planned(later) = shop.try_plan(&new(Engine::Step, 2)) else {
        panic!("refused")
    };
    shop.run.ready(1, later);
    shop.put("t", "a", json!({"old": 5}));
    shop.assert_waits(&old());
    shop.take(later, Step::Abort);
    assert_passed(&mut shop, passed, 3);
}

#[test]
fn successor_restarts_an_aborted_backfill() {
    let (mut shop, passed) = passed(&new(Engine::Step, 2));
    let Decision::Planned(later) = shop.try_plan(&new(Engine::Step, 2)) else {
        panic!("refused")
    };
    shop.take(passed, Step::Abort);
    shop.change = later;
    shop.run.ready(1, later);
    shop.run.ready(2, later);
    shop.step(Step::Switch);
    assert_eq!(shop.rows("t")["b"], json!({"new": 2}));
}

#[test]
fn reverted_hotfix_unblocks_the_backfill() {
    for engine in ENGINES {
        let (mut shop, passed) = passed(&new(engine, 2));
        shop.put("t", "a", json!({"old": 5}));
        shop.revert();
        shop.change = passed;
        shop.step(Step::Switch);
        assert_eq!(shop.rows("t")["a"], json!({"new": 5}));
    }
}

#[test]
fn hotfix_rows_are_checked_after_its_revert() {
    let (mut shop, passed) = passed(&new(Engine::Shape, 2).with_schema("u", json!({"a": {"type": "integer"}})));
    while shop.prepare() {}
    shop.put("u", "a", json!({"a": "text"}));
    shop.revert();
    shop.change = passed;
    assert!(matches!(&shop.blockers()[..], [BlockerKind::Check { pending }] if pending.failed == 1));
}

#[test]
fn hotfix_does_not_wait_for_an_index() {
    let indexed = old().with_index("u", "a", false);
    let mut shop = shop();
    shop.write((0..20).map(|key| json!(["u", key.to_string(), {}])).collect());
    shop.plan(&indexed);
    let passed = shop.change;
    shop.plan(&old().with_index("t", "old", false).with_schema("t", json!({})));
    for _ in 0..6 {
        shop.prepare();
    }
    assert!(matches!(
        shop.run.blocked_by(passed)[..],
        [BlockerKind::Passed { .. }, BlockerKind::Index { .. }]
    ));
    shop.take(shop.change, Step::Switch);
    assert_passed(&mut shop, passed, 3);
    shop.assert_waits(&new(Engine::Shape, 4));
    shop.plan(&indexed);
    assert_eq!(
        (shop.stage(passed), shop.run.blocked_by(shop.change)),
        (Stage::Aborted, vec![])
    );
}

#[test]
fn takeover_rescans_indexes_of_reshaped_tables() {
    let indexed = new(Engine::Shape, 2).with_index("t", "new", false);
    let (mut shop, _) = passed(&indexed);
    while shop.prepare() {}
    shop.plan(&indexed);
    assert!(matches!(
        shop.run.blocked_by(shop.change)[..],
        [BlockerKind::Index { .. }, ..]
    ));
}

#[test]
fn conflicting_releases_are_refused() {
    for engine in ENGINES {
        let (mut shop, _) = passed(&new(engine, 2).with_table(table("v", 1, &[])));
        for other in ENGINES.into_iter().filter(|other| *other != engine) {
            shop.assert_waits(&new(other, 4));
        }
        shop.assert_waits(&new(engine, 2).with_table(table("u", 2, &[1])));
        shop.assert_waits(&new(engine, 2).finalizing());
        shop.assert_waits(&old().finalizing());
        shop.assert_waits(&old().without_table("t"));
        shop.assert_waits(&old().with_table(table("v", 2, &[])));
    }
}

#[test]
fn hotfix_needs_its_own_number() {
    let mut shop = shop();
    shop.plan(&new(Engine::Step, 2));
    shop.version = 1;
    shop.assert_waits(&old());
}

#[test]
fn finalized_hotfix_leaves_the_backfill_running() {
    for engine in ENGINES {
        let (mut shop, passed) = passed(&new(engine, 2));
        shop.step(Step::Finalize);
        shop.release(&old());
        shop.revert();
        assert_passed(&mut shop, passed, 3);
        shop.release(&new(engine, 2));
        assert_eq!(shop.rows("t")["b"], json!({"new": 2}));
    }
}

#[test]
fn revert_below_a_backfill_aborts_it() {
    let mut shop = shop();
    shop.release(&old());
    shop.plan(&new(Engine::Step, 3));
    let passed = shop.change;
    shop.release(&old());
    shop.revert_to(1);
    assert_eq!(
        (shop.stage(passed), shop.catalog().stepping("notes")),
        (Stage::Aborted, None)
    );
}

#[test]
fn takeover_requires_the_same_schema() {
    let (mut shop, _) = passed(&new(Engine::Step, 2).with_schema("t", json!({"new": {}})));
    shop.assert_waits(&new(Engine::Step, 2).with_schema("t", json!({"new": {}, "note": {}})));
}
