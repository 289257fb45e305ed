//! Tests of applied moves, replacements and chained conversions.

use super::*;

/// Returns a shop with the row `k` in table `a`. A conversion appends its version and shapes to the document, and the
/// programs `up` and `down` append and remove a plus sign.
fn shop_at(level: Level) -> Shop {
    let migrate: Migrate =
        Rc::new(|version, (from, to), row| Some(json!(format!("{} v{version}:{from}{to}", row.as_str()?))));
    let program: Program = Rc::new(|name, input| {
        let row = input["document"].as_str();
        match name {
            "down" => json!(row.and_then(|it| it.strip_suffix('+'))),
            _ => json!(row.map(|it| format!("{it}+"))),
        }
    });
    let mut shop = Shop::new(level, &[table("a", 1, &[])], migrate, program);
    shop.put("a", "k", json!("x"));
    shop
}

fn layout(tables: &[&str], moves: &[(&str, &str, u32)]) -> Layout {
    let tables: Vec<_> = tables.iter().map(|name| table(name, 1, &[])).collect();
    let moves = moves.iter().map(|(from, to, since)| TableMove {
        since: Version(*since),
        ..table_move(from, to, programs("", "up"), programs("", "down"))
    });
    Layout::new(&tables, &moves.collect::<Vec<_>>())
}

fn moved(to: &str, since: u32) -> Layout {
    layout(&[to], &[("a", to, since)])
}

fn chained(name: &str, shape: u16, chain: &[u16]) -> Layout {
    let mut layout = Layout::new(&[table(name, shape, &[])], &[]);
    layout.contract.chains = [(name.into(), chain.iter().copied().map(Shape).collect())].into();
    layout
}

pub(super) fn raise(shop: &mut Shop) {
    if shop.catalog().cluster.level < LEVEL_MAX {
        shop.run.control(Body::RegisterNode(RegisterNode {
            level_max: LEVEL_MAX,
            ..register(11, "a")
        }));
    }
    for level in shop.catalog().cluster.level.0 + 1..=LEVEL_MAX.0 {
        shop.run.control(Body::RaiseLevel(Level(level)));
    }
    assert_eq!(shop.catalog().cluster.level, LEVEL_MAX);
}

#[test]
fn move_runs_once_after_hotfix() {
    for (level, to) in [(Level(3), "a"), (Level(3), "b"), (LEVEL_MAX, "a"), (LEVEL_MAX, "b")] {
        for was_deployed in [true, false] {
            let mut shop = shop_at(level);
            if was_deployed {
                shop.upgrade(&moved(to, 2));
                shop.revert();
            }
            shop.version = 2;
            shop.deploy(&layout(&["a"], &[]));
            raise(&mut shop);
            for next in [
                moved(to, 2),
                layout(&[to], &[]),
                moved(to, 2),
                moved(to, 4),
                moved(to, 1),
            ] {
                shop.deploy(&next);
                assert_eq!(shop.rows(to), json!({"k": "x+"}));
            }
        }
    }
}

#[test]
fn second_attempt_supersedes_reverted_move() {
    for level in [Level(3), LEVEL_MAX] {
        let mut shop = shop_at(level);
        shop.upgrade(&moved("a", 2));
        shop.revert();
        shop.deploy(&moved("a", 3));
        shop.upgrade(&moved("a", 4));
        raise(&mut shop);
        shop.revert();
        shop.deploy(&moved("a", 2));
        assert_eq!(shop.rows("a"), json!({"k": "x+"}));
        shop.deploy(&moved("a", 4));
        assert_eq!(shop.rows("a"), json!({"k": "x++"}));
    }
}

#[test]
fn ambiguous_history_is_rejected() {
    let mut shop = shop_at(LEVEL_MAX);
    shop.deploy(&moved("a", 2));
    shop.version = 3;
    shop.deploy(&moved("a", 2));
    assert_rejected(&shop.try_plan(&moved("a", 3)), "rows_unmoved", "does not show");
}

#[test]
fn skipped_move_is_rejected() {
    let mut shop = shop_at(LEVEL_MAX);
    shop.version = 3;
    let last = ("b", "c", 3);
    for skipping in [layout(&["c"], &[last]), layout(&["b", "c"], &[("a", "b", 2), last])] {
        assert_rejected(&shop.try_plan(&skipping), "rows_unmoved", "to version 2 first");
    }
    // A skipped version may also have added the source table.
    shop.plan(&layout(&["a", "c"], &[last]));
    shop.step(Step::Abort);
    shop.deploy(&layout(&["c"], &[("a", "c", 2), last]));
    assert_eq!(shop.rows("c"), json!({"k": "x+"}));
}

#[test]
fn replacement_keeps_revert_target() {
    let mut shop = shop_at(LEVEL_MAX);
    shop.upgrade(&chained("a", 2, &[1]));
    shop.put("a", "new", json!("y"));
    let mut indexed = chained("a", 2, &[1]);
    indexed.contract.indexes = vec![TableIndex {
        name: "i".into(),
        table: "a".into(),
        fields: vec!["/i".into()],
        unique: false,
    }];
    let fix = shop.plan_replacement(&indexed);
    assert_eq!(shop.run.step(fix, Step::Switch), "change_blocked");
    shop.settle();
    assert_eq!(shop.run.step(fix, Step::Switch), "done");
    shop.settle();
    assert!(shop.catalog().is_retired("notes", Version(2)));
    assert_eq!(shop.rows("a"), json!({"k": "x v3:12", "new": "y"}));
    assert_eq!(shop.run.step(fix, Step::Revert), "step_refused");
    shop.revert();
    assert_eq!(shop.rows("a"), json!({"k": "x", "new": "y v3:21"}));
}

#[test]
fn aborted_replacement_changes_nothing() {
    let mut shop = shop_at(LEVEL_MAX);
    shop.upgrade(&moved("b", 2));
    let before = shop.catalog().clone();
    let fix = shop.plan_replacement(&moved("b", 2));
    assert_rejected(&shop.try_plan(&moved("b", 2).replacing()), "change_running", "abort");
    assert_eq!(shop.run.step(shop.change, Step::Finalize), "step_refused");
    assert_eq!(shop.run.step(fix, Step::Abort), "done");
    let mut after = shop.catalog().clone();
    after.changes.remove(&fix);
    after.safeguard_states.remove(&fix);
    assert_eq!(after, before);
}

#[test]
fn revert_aborts_pending_replacement() {
    for is_automatic in [false, true] {
        let mut shop = shop_at(LEVEL_MAX);
        shop.upgrade(&moved("a", 2));
        let fix = shop.plan_replacement(&moved("a", 3));
        shop.code.broken = Some(Version(2));
        if !is_automatic {
            shop.revert();
        }
        shop.put("a", "new", json!("y"));
        assert_eq!(shop.catalog().changes[&fix].stage, Stage::Aborted);
        assert_eq!(shop.rows("a"), json!({"k": "x", "new": "y"}));
    }
}

#[test]
fn replacement_requires_same_layout() {
    let mut shop = shop_at(LEVEL_MAX);
    assert_rejected(
        &shop.try_plan(&moved("b", 2).replacing()),
        "plan_contradicts_itself",
        "no open change",
    );
    shop.upgrade(&moved("b", 2));
    let mut reprogrammed = moved("b", 2);
    reprogrammed.contract.moves[0].forward = programs("", "other");
    for (other, difference) in [
        (chained("b", 2, &[1]), "another shape"),
        (layout(&["b", "c"], &[("a", "b", 2)]), "has table c"),
        (layout(&["b"], &[]), "from table a"),
        (reprogrammed, "from table a"),
        (layout(&["b"], &[("a", "b", 2), ("b", "b", 0)]), "from table b"),
    ] {
        assert_rejected(&shop.try_plan(&other.replacing()), "change_running", difference);
    }
}

#[test]
fn chain_converts_link_by_link() {
    let mut renamed = chained("b", 4, &[1, 2, 3]);
    renamed.contract.moves = vec![table_move("a", "b", programs("", ""), programs("", ""))];
    for next in [chained("a", 4, &[1, 2, 3]), renamed] {
        let (mut shop, name) = (shop_at(LEVEL_MAX), &next.tables[0].name);
        shop.upgrade(&next);
        assert_eq!(shop.rows(name), json!({"k": "x v2:12 v2:23 v2:34"}));
        shop.put(name, "new", json!("y"));
        shop.revert();
        assert_eq!(shop.rows("a"), json!({"k": "x", "new": "y v2:43 v2:32 v2:21"}));
    }
}

#[test]
fn direct_conversion_overrides_chain() {
    let (mut shop, mut both) = (shop_at(LEVEL_MAX), chained("a", 3, &[1, 2]));
    both.tables[0].converts = vec![Shape(1)];
    shop.upgrade(&both);
    assert_eq!(shop.rows("a"), json!({"k": "x v2:13"}));
}

#[test]
fn invalid_chain_is_rejected() {
    let mut shop = shop_at(LEVEL_MAX);
    for chain in [[0, 1], [1, 1], [1, 3]] {
        assert_rejected(&shop.try_plan(&chained("a", 3, &chain)), "manifest_invalid", "`chain`");
    }
    shop.deploy(&chained("a", 2, &[1]));
    assert_rejected(&shop.try_plan(&chained("a", 3, &[2])), "shape_not_converted", "shape 1");
}

#[test]
fn layouts_require_level_4() {
    let mut shop = shop_at(Level(3));
    assert_rejected(&shop.try_plan(&chained("a", 2, &[1])), "level_too_low", "");
    shop.upgrade(&moved("b", 2));
    assert_rejected(&shop.try_plan(&moved("b", 2).replacing()), "level_too_low", "");
    shop.step(Step::Finalize);
    assert!(shop.catalog().recorded_moves.is_empty());
}
