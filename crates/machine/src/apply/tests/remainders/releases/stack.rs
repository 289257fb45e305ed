//! Deploying, reverting and finalizing releases on top of each other.

use super::*;

#[test]
fn level_4_allows_one_open_change() {
    let mut shop = shop_at(Level(4));
    shop.release(&old());
    shop.assert_waits(&old());
    assert_eq!(shop.dry_run(&new(Engine::Shape, 3)).finalize_first, None);
}

#[test]
fn raise_records_the_open_migration() {
    for engine in ENGINES {
        for is_switched in [false, true] {
            let mut shop = shop_at(Level(4));
            shop.plan(&new(engine, 2));
            let migration = shop.change;
            if is_switched {
                shop.step(Step::Switch);
            }
            layouts::raise(&mut shop);
            assert_eq!(shop.catalog().migration_changes["notes"], migration);
        }
    }
    let mut shop = shop_at(Level(4));
    shop.release(&old());
    layouts::raise(&mut shop);
    shop.release(&new(Engine::Shape, 3));
    assert_eq!(shop.targets(), [1, 2]);
}

#[test]
fn one_entry_reverts_several_releases() {
    for engine in ENGINES {
        let mut shop = shop();
        let first = shop.release(&old());
        shop.release(&new(engine, 3));
        let last = shop.release(&new(engine, 3));
        shop.put("t", "a", json!({"new": 5, "y": 6}));
        shop.settle();
        shop.take(first, Step::Revert);
        assert_eq!((shop.active(), shop.stage(last)), (1, Stage::Reverted));
        let history = &shop.catalog().applications["notes"].history;
        assert_eq!(Vec::from_iter(history.iter().map(|(_, it)| it.0)), [1, 2, 3, 4, 1]);
        shop.settle();
        assert_eq!(shop.rows("t")["a"], json!({"old": 5}));
        shop.release(&new(engine, 5));
        assert_eq!(shop.rows("t")["a"], json!({"new": 5, "y": 6}));
    }
}

#[test]
fn automatic_revert_goes_back_one_release() {
    for engine in ENGINES {
        let mut shop = shop();
        shop.release(&new(engine, 2));
        shop.release(&new(engine, 2));
        shop.code.broken = Some(Version(3));
        shop.put("t", "a", json!({"new": 5}));
        assert_eq!((shop.active(), shop.targets()), (2, vec![1]));
        shop.settle();
        shop.revert_to(1);
        assert_eq!(shop.rows("t")["a"], json!({"old": 5}));
    }
}

#[test]
fn failure_of_both_versions_reverts_nothing() {
    let mut shop = shop();
    shop.release(&old().with_table(table("extra", 1, &[])));
    shop.release(&old());
    shop.release(&old());
    // Only version 2, which is two releases back, could apply this command.
    assert!(matches!(shop.send(json!([["extra", "k", {}]])), Outcome::Failed(_)));
    assert_eq!(shop.active(), 4);
}

#[test]
fn second_migration_waits_for_the_first() {
    for engine in ENGINES {
        let mut shop = shop();
        let migration = shop.release(&new(engine, 2));
        let later = shop.release(&new(engine, 2));
        let second = new(engine, 2).with_table(table("u", 2, &[1]));
        shop.assert_waits(&second);
        shop.assert_waits(&new(engine, 2).finalizing());
        assert_eq!(shop.dry_run(&second).finalize_first, Some(migration));
        shop.take(migration, Step::Finalize);
        assert_eq!(shop.stage(later), Stage::Switched);
        shop.release(&second);
        assert_eq!(shop.targets(), [2, 3]);
    }
}

#[test]
fn release_must_declare_the_open_migration() {
    for engine in ENGINES {
        let mut shop = shop();
        shop.release(&new(engine, 2));
        shop.assert_waits(&old());
        if engine == Engine::Shape {
            shop.assert_waits(&old().without_table("t"));
        }
    }
}

#[test]
fn vacated_name_is_not_reused() {
    let moves = [TableMove {
        since: Version(2),
        ..table_move("t", "v", programs("", ""), programs("", ""))
    }];
    let renamed = Layout::new(&[table("v", 1, &[]), table("u", 1, &[])], &moves);
    let mut shop = shop();
    shop.release(&renamed);
    shop.assert_waits(&renamed.clone().with_table(table("t", 1, &[])));
    shop.release(&renamed);
    shop.put("v", "a", json!({"old": 5}));
    shop.revert_to(1);
    assert_eq!(shop.rows("t")["a"], json!({"old": 5}));
}

#[test]
fn unconfirmed_release_blocks_the_next() {
    let mut shop = shop();
    let change = shop.release(&old());
    let states = &mut shop.run.machine.catalog_mut().safeguard_states;
    states.get_mut(&change).unwrap().deadline = Some(TimeMs(u64::MAX));
    shop.assert_waits(&old());
    shop.take(change, Step::Confirm);
    shop.release(&old());
}

#[test]
fn replacement_replaces_the_newest_release() {
    for engine in ENGINES {
        let mut shop = shop();
        shop.release(&new(engine, 2));
        shop.release(&new(engine, 2));
        let replacement = shop.plan_replacement(&new(engine, 2));
        while shop.prepare() {}
        shop.take(replacement, Step::Switch);
        assert_eq!((shop.active(), shop.targets()), (4, vec![1, 2]));
        shop.put("t", "a", json!({"new": 5}));
        shop.revert_to(1);
        assert_eq!(shop.rows("t")["a"], json!({"old": 5}));
    }
}

#[test]
fn finalization_includes_the_earlier_releases() {
    let mut shop = shop();
    shop.deploy(&old().with_fields("abc"));
    shop.put("u", "a", json!({"a": 1, "b": 2, "c": 3}));
    let first = shop.release(&old().with_fields("ab"));
    let second = shop.release(&old().with_fields("a"));
    let (id, table) = (shop.catalog().applications["notes"].tables["u"], "u".to_owned());
    let discarded = |change| {
        let (table, after, limit) = (table.clone(), Bytes::new(), 10);
        describe(shop.page(crate::remainders::Request::Finalization {
            change,
            id,
            table,
            after,
            limit,
        }))
    };
    assert_eq!(discarded(first), ["a/c=3"]);
    assert_eq!(discarded(second), ["a/c=3", "a/b=2"]);

    shop.take(first, Step::Finalize);
    shop.put("u", "a", json!({"a": 4}));
    assert_eq!(shop.rows("u")["a"]["b"], 2);
    let third = shop.release(&old().with_fields("a"));
    shop.take(third, Step::Finalize);
    assert_eq!((shop.stage(second), shop.targets()), (Stage::Finalized, vec![]));
}

#[test]
fn only_a_migration_pauses_conversions() {
    let mut shop = shop();
    let migration = shop.release(&new(Engine::Shape, 2));
    shop.release(&new(Engine::Shape, 2));
    assert_eq!(next_batch(shop.catalog(), "notes", 1), None);
    assert!(matches!(shop.purge(), Decision::Refused { .. }));
    shop.take(migration, Step::Finalize);
    shop.settle();
    assert!(!shop.stores_text("old"));
    assert_eq!(shop.catalog().stores("notes"), []);
    assert!(matches!(shop.purge(), Decision::Done { .. }));
    shop.revert_to(2);
}

#[test]
fn purge_spares_the_fields_of_targets() {
    let mut shop = shop();
    shop.deploy(&old().with_fields("ab"));
    shop.put("u", "a", json!({"a": 1, "b": 2}));
    shop.release(&old().with_fields("a"));
    shop.release(&old().with_fields("a"));
    assert!(matches!(shop.purge(), Decision::Done { .. }));
    shop.put("u", "a", json!({"a": 3}));
    shop.revert_to(2);
    assert_eq!(shop.rows("u")["a"], json!({"a": 3, "b": 2}));
}

#[test]
fn table_of_a_target_is_not_purged() {
    let purge = |shop: &mut Shop| {
        let (application, table) = ("notes".into(), "u".into());
        shop.run
            .control(Body::PurgeTable(crate::PurgeTable { application, table }))
    };
    let mut shop = shop();
    let dropping = shop.release(&old().without_table("u"));
    shop.release(&old().without_table("u"));
    assert!(matches!(
        purge(&mut shop),
        Decision::Refused {
            code: "change_running",
            ..
        }
    ));
    shop.take(dropping, Step::Finalize);
    assert!(matches!(purge(&mut shop), Decision::Done { .. }));
}

#[test]
fn revert_aborts_the_next_release() {
    let mut shop = shop();
    let first = shop.release(&old());
    shop.plan(&old());
    shop.take(first, Step::Revert);
    assert_eq!(shop.stage(shop.change), Stage::Aborted);
}

#[test]
fn faulty_conversion_of_a_release_is_reverted() {
    let mut shop = shop();
    shop.release(&new(Engine::Shape, 2));
    shop.release(&new(Engine::Shape, 2));
    shop.code.migrate = Rc::new(|version, (from, to), row| (version != 3).then(|| converted(&row, from < to)));
    shop.put("t", "a", json!({"new": 5}));
    assert_eq!(shop.active(), 2);
    shop.put("t", "b", json!({"new": 6}));
    shop.revert_to(1);
    assert_eq!(shop.rows("t"), json!({"a": {"old": 5}, "b": {"old": 6}}));
}

#[test]
fn faulty_move_program_of_a_release_is_reverted() {
    let (mut shop, mut faulty) = (shop(), new(Engine::Move, 2));
    shop.code.program = Rc::new(|name, input| match name {
        // A result that repeats the input fails the move.
        "faulty" => input,
        _ => converted(&input["document"], name == "up"),
    });
    shop.release(&faulty);
    faulty.contract.moves[0].back = programs("", "faulty");
    shop.release(&faulty);
    shop.put("t", "a", json!({"new": 5}));
    assert_eq!(shop.active(), 2);
    shop.revert_to(1);
    assert_eq!(shop.rows("t")["a"], json!({"old": 5}));
}

#[test]
fn open_releases_displace_no_ended_change() {
    for (level, exempt) in [(Level(4), 0), (LEVEL_MAX, 1)] {
        let mut shop = shop_at(level);
        let ended = shop.catalog().changes[&shop.change].clone();
        let earlier =
            (0..crate::limits::CHANGES_RETAINED_MAX).map(|it| (ChangeId((1 << 32) + it as u64), ended.clone()));
        shop.release(&old());
        shop.run.machine.catalog_mut().changes.extend(earlier);
        shop.run.control(Body::PlanApplication(PlanApplication {
            manifest: Manifest {
                application: "other".into(),
                streams: Vec::new(),
                ..Run::manifest(1, 1, &[])
            },
            code: Code::Native,
            finalize: true,
        }));
        assert_eq!(
            shop.catalog().changes.len(),
            crate::limits::CHANGES_RETAINED_MAX + exempt
        );
    }
}
