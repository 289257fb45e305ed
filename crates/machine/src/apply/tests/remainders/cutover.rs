//! Cutovers between two layouts. Version 2 drops `price` and the status `held`, and adds `currency`.

use super::clusters::Clusters;
use super::*;

fn convert(to: u16, row: &Value) -> Value {
    let status = if row["status"] == "sold" { "sold" } else { "open" };
    match to {
        1 => json!({"status": status, "n": row["n"], "price": 0}),
        _ => json!({"status": status, "n": row["n"], "currency": "USD"}),
    }
}

pub(super) fn clusters_at(levels: [Level; 2], layouts: [&Layout; 2]) -> Clusters {
    let migrate = Rc::new(|_, (_, to), row: Value| Some(convert(to, &row)));
    let program = Rc::new(|name: &str, input: Value| convert(name[1..].parse().unwrap(), &input["document"]));
    Clusters::new(levels, layouts, migrate, program)
}

pub(super) fn first() -> Layout {
    Layout::new(&[table("orders", 1, &[])], &[])
}

pub(super) fn reshaped() -> Layout {
    Layout::new(&[table("orders", 2, &[1])], &[])
}

pub(super) fn moved() -> Layout {
    let one = table_move("orders", "orders", programs("", "v2"), programs("", "v1"));
    Layout::new(&[table("orders", 1, &[])], &[one])
}

pub(super) fn old(status: &str, n: u64, price: u64) -> Value {
    json!({"status": status, "n": n, "price": price})
}

pub(super) fn new(status: &str, n: u64, currency: &str) -> Value {
    json!({"status": status, "n": n, "currency": currency})
}

#[test]
fn values_survive_a_rescan() {
    for layout in [reshaped(), moved()] {
        let mut clusters = clusters_at([LEVEL_MAX; 2], [&first(), &layout]);
        for key in ["a", "b"] {
            clusters.serving.put("orders", key, old("held", 1, 7));
        }
        clusters.switch();
        clusters.serving.put("orders", "a", new("sold", 2, "JPY"));
        clusters.trim_journal();
        clusters.switch();
        let rows = json!({"a": old("sold", 2, 7), "b": old("held", 1, 7)});
        assert_eq!(clusters.serving.rows("orders"), rows);
        assert_eq!(clusters.serving.retained(Purpose::Displaced), [r#"a/status="held""#]);
        clusters.serving.put("orders", "a", old("sold", 3, 7));
        clusters.trim_journal();
        clusters.switch();
        let rows = json!({"a": new("sold", 3, "JPY"), "b": new("open", 1, "USD")});
        assert_eq!(clusters.serving.rows("orders"), rows);
    }
}

#[test]
fn finalizing_discards_the_old_values() {
    let mut clusters = clusters_at([LEVEL_MAX; 2], [&first(), &reshaped()]);
    clusters.serving.put("orders", "a", old("held", 1, 6));
    clusters.catch_up();
    clusters.serving.put("orders", "a", old("sold", 1, 7));
    clusters.switch();
    assert!(matches!(clusters.serving.purge(), Decision::Done { .. }));
    assert_eq!(clusters.serving.retained(Purpose::Previous), ["a/price=7"]);
    assert_eq!(clusters.serving.retained(Purpose::Displaced), [""; 0]);
    clusters.finalize();
    assert_eq!(clusters.serving.catalog().stores("notes"), []);
    assert!(!clusters.serving.stores_text("price"));
}

#[test]
fn upgrade_of_the_target_retains_the_old_values() {
    let mut clusters = clusters_at([LEVEL_MAX; 2], [&first(), &first()]);
    clusters.serving.put("orders", "a", old("held", 1, 7));
    clusters.catch_up();
    clusters.following.upgrade(&reshaped());
    clusters.catch_up();
    clusters.following.step(Step::Finalize);
    clusters.following.settle();
    clusters.switch();
    clusters.serving.put("orders", "a", new("open", 2, "JPY"));
    clusters.switch();
    assert_eq!(clusters.serving.rows("orders")["a"], old("held", 2, 7));
}

#[test]
fn source_of_level_3_regains_its_values() {
    let mut clusters = clusters_at([Level(3), LEVEL_MAX], [&first(), &reshaped()]);
    for key in ["a", "b"] {
        clusters.serving.put("orders", key, old("held", 1, 7));
    }
    clusters.switch();
    let row = new("open", 2, "JPY");
    (clusters.serving).write(json!([
        ["orders", "a", row],
        ["orders", "b", null],
        ["orders", "b", row]
    ]));
    clusters.catch_up();
    let rows = json!({"a": old("held", 2, 7), "b": old("open", 2, 0)});
    assert_eq!(clusters.following.rows("orders"), rows);
}

#[test]
fn raised_level_copies_the_rows_again() {
    let mut clusters = clusters_at([Level(3); 2], [&first(), &reshaped()]);
    clusters.serving.put("orders", "a", old("open", 1, 7));
    clusters.catch_up();
    assert_eq!(clusters.following.catalog().stores("notes"), []);
    clusters.following.run.machine.catalog_mut().cluster.level = LEVEL_MAX;
    clusters.catch_up();
    assert_eq!(clusters.following.retained(Purpose::Previous), ["a/price=7"]);
}

#[test]
fn recreated_row_loses_the_followers_remainder() {
    let mut clusters = clusters_at([LEVEL_MAX; 2], [&first(), &first()]);
    clusters.serving.upgrade(&reshaped());
    clusters.serving.put("orders", "a", new("open", 1, "JPY"));
    clusters.serving.revert();
    clusters.switch();
    assert!(clusters.following.stores_text("JPY"));
    (clusters.serving).write(json!([["orders", "a", null], ["orders", "a", old("open", 1, 0)]]));
    clusters.catch_up();
    assert!(!clusters.following.stores_text("JPY"));
}

#[test]
fn undeclared_fields_survive_the_other_cluster() {
    for name in ["orders", "renamed"] {
        let declaring = |name: &str, field: &str| {
            let mut layout = Layout::new(&[table(name, 1, &[])], &[]);
            let schema = json!({"type": "object", "properties": {"n": {}, field: {"title": field}}});
            layout.contract.row_schemas = [(name.into(), RowSchema::new(schema.to_string()))].into();
            layout
        };
        let mut second = declaring(name, "note");
        if name != "orders" {
            second.contract.moves = vec![table_move("orders", name, programs("", ""), programs("", ""))];
        }
        let mut clusters = clusters_at([LEVEL_MAX; 2], [&declaring("orders", "price"), &second]);
        clusters.serving.put("orders", "a", json!({"n": 1, "price": 7}));
        clusters.switch();
        clusters.serving.put(name, "a", json!({"n": 2}));
        clusters.serving.put(name, "a", json!({"n": 2, "note": "x"}));
        clusters.switch();
        assert_eq!(clusters.serving.rows("orders")["a"]["price"], 7);
        clusters.serving.put("orders", "a", json!({"n": 3, "price": 8}));
        clusters.switch();
        assert_eq!(clusters.serving.rows(name)["a"]["note"], "x");
        clusters.finalize();
        clusters.serving.put(name, "a", json!({"n": 4}));
        assert_eq!(clusters.serving.rows(name)["a"], json!({"n": 4}));
    }
}

#[test]
fn variant_fields_survive_the_other_cluster() {
    let [union, flat] = [true, false].map(|is_union| schemas::tagged("t", is_union));
    // The union is in the target of a cutover, or in the source after a revert.
    for (layouts, is_reverted) in [([&flat, &union], false), ([&union, &flat], true)] {
        for level in [Level(4), LEVEL_MAX] {
            let mut clusters = clusters_at([level; 2], layouts);
            if is_reverted {
                clusters.switch();
            }
            clusters.serving.put("t", "k", json!({"tag": 2, "note": "x"}));
            clusters.switch();
            layouts::raise(&mut clusters.serving);
            clusters.serving.put("t", "k", json!({"tag": 2}));
            assert_eq!(clusters.serving.rows("t")["k"]["note"], "x", "{level}, {is_reverted}");
            clusters.finalize();
            clusters.serving.put("t", "k", json!({"tag": 2}));
            assert_eq!(clusters.serving.rows("t")["k"]["note"] == "x", is_reverted);
        }
    }
}

#[test]
fn parts_retain_their_expiry_times() {
    let old = moves::layout(&["users"], &[]);
    let mut clusters = clusters_at([LEVEL_MAX; 2], [&old, &moves::split()]);
    clusters.serving.put("users", "a", json!({"n": 1, "code": 5}));
    clusters.switch();
    clusters.serving.write(json!([["/until/codes", "a", 10_000]]));
    clusters.switch();
    clusters.serving.put("users", "a", json!({"n": 2, "code": 5}));
    clusters.switch();
    clusters.serving.run_timers(10_000);
    let rows = [clusters.serving.rows("users"), clusters.serving.rows("codes")];
    assert_eq!(rows, [json!({"a": {"n": 2}}), json!({})]);
}

#[test]
fn values_survive_a_late_extension() {
    for layout in [reshaped(), moved()] {
        let mut clusters = clusters_at([LEVEL_MAX; 2], [&first(), &layout]);
        clusters.switch();
        let row = new("open", 1, "JPY");
        (clusters.serving).write(json!([["orders", "a", row], ["/until/orders", "a", 10_000]]));
        clusters.switch();
        clusters.serving.put("orders", "a", old("open", 2, 0));
        clusters.serving.run_timers(20_000);
        clusters.switch();
        assert_eq!(clusters.serving.rows("orders")["a"], new("open", 2, "JPY"));
    }
}

#[test]
fn local_change_and_cutover_end_separately() {
    for is_change_final in [false, true] {
        let declaring = |properties: Value| {
            let mut layout = first();
            let schema = json!({"type": "object", "properties": properties}).to_string();
            layout.contract.row_schemas = [("orders".into(), RowSchema::new(schema))].into();
            layout
        };
        let wide = declaring(json!({"n": {}, "price": {}}));
        let mut clusters = clusters_at([LEVEL_MAX; 2], [&wide, &wide]);
        clusters.serving.put("orders", "a", json!({"n": 1, "price": 7}));
        clusters.following.upgrade(&declaring(json!({"n": {}})));
        clusters.switch();
        if is_change_final {
            clusters.serving.step(Step::Finalize);
        } else {
            clusters.finalize();
        }
        clusters.serving.put("orders", "a", json!({"n": 2}));
        assert_eq!(clusters.serving.rows("orders")["a"], json!({"n": 2, "price": 7}));
    }
}

fn merging() -> Clusters {
    let old = moves::layout(&["users", "codes"], &[]);
    clusters_at([LEVEL_MAX; 2], [&old, &moves::merged()])
}

#[test]
fn expiry_of_a_merged_row_reaches_its_parts() {
    let mut clusters = merging();
    for key in ["kept", "ended"] {
        (clusters.serving).write(json!([["users", key, {"name": 1}], ["codes", key, {"code": 1}]]));
    }
    (clusters.serving).write(json!([
        ["/until/users", "kept", 10_000],
        ["/until/codes", "kept", 10_000]
    ]));
    clusters.switch();
    (clusters.serving).write(json!([
        ["/until/users", "kept", null],
        ["/until/users", "ended", 10_000]
    ]));
    clusters.switch();
    clusters.serving.run_timers(10_000);
    let rows = [clusters.serving.rows("users"), clusters.serving.rows("codes")];
    assert_eq!(rows, [json!({"kept": {"name": 1}}), json!({"kept": {"code": 1}})]);
}

#[test]
fn merged_row_gets_the_latest_expiry_time() {
    let mut clusters = merging();
    for key in ["one", "both"] {
        (clusters.serving).write(json!([["users", key, {"name": 1}], ["codes", key, {"code": 1}]]));
    }
    clusters.catch_up();
    (clusters.serving).write(json!([["/until/codes", "one", 10_000]]));
    (clusters.serving).write(json!([
        ["/until/users", "both", 10_000],
        ["/until/codes", "both", 9000]
    ]));
    clusters.switch();
    clusters.serving.run_timers(10_000);
    assert_eq!(clusters.serving.rows("users"), json!({"one": {"name": 1, "code": 1}}));
}

#[test]
fn recreated_parts_end_a_merged_row() {
    let mut clusters = merging();
    clusters.switch();
    clusters.serving.put("users", "a", json!({"name": 1, "own": 1}));
    clusters.switch();
    (clusters.serving).write(json!([["users", "a", null], ["users", "a", {"name": 2}]]));
    clusters.switch();
    assert_eq!(clusters.serving.rows("users"), json!({"a": {"name": 2}}));
}

#[test]
fn permanent_part_outlives_its_main_part() {
    let mut clusters = clusters_at([LEVEL_MAX; 2], [&moves::layout(&["users"], &[]), &moves::split()]);
    clusters.switch();
    for (key, at) in [("expired", 10_000), ("reused", 10_000), ("deleted", 90_000)] {
        let rows = json!([["users", key, {"n": 1}], ["/until/users", key, at], ["codes", key, {"code": 5}]]);
        clusters.serving.write(rows);
    }
    clusters.switch();
    clusters.serving.run_timers(10_000);
    (clusters.serving).write(json!([["users", "deleted", null], ["users", "reused", {"code": 6}]]));
    clusters.switch();
    assert_eq!(
        clusters.serving.rows("codes"),
        json!({"expired": {"code": 5}, "reused": {"code": 6}})
    );
    assert_eq!(clusters.serving.retained(Purpose::Displaced), [r#"reused={"code":5}"#]);
}

#[test]
fn upgrade_of_the_source_overwrites_no_value() {
    let mut clusters = clusters_at([LEVEL_MAX; 2], [&first(), &reshaped()]);
    clusters.switch();
    clusters.serving.put("orders", "a", new("open", 1, "JPY"));
    clusters.switch();
    clusters.serving.upgrade(&reshaped());
    clusters.serving.settle();
    assert_eq!(clusters.serving.rows("orders")["a"], new("open", 1, "JPY"));
    clusters.switch();
    assert_eq!(clusters.serving.rows("orders")["a"], new("open", 1, "JPY"));
}

fn set_fence(shop: &mut Shop, is_fenced: bool) {
    let (to, change, addresses, hold_ms) = (ClusterId(99), ChangeId(1), vec!["target:1".to_owned()], 5000);
    let step = if is_fenced {
        HandoverStep::Fence { addresses, hold_ms }
    } else {
        HandoverStep::Lift { fence: None }
    };
    let decision = shop.run.control(Body::HandOver(HandOver { to, change, step }));
    assert!(matches!(decision, Decision::Done { .. }), "{decision:?}");
}

#[test]
fn fence_defers_switch_and_revert() {
    for (level, is_deferred) in [(Level(4), false), (LEVEL_MAX, true)] {
        let migrate = Rc::new(|_, (_, to), row: Value| Some(convert(to, &row)));
        let mut shop = Shop::new(level, &first().tables, migrate, Rc::new(|_: &str, input: Value| input));
        shop.plan(&reshaped());
        assert_eq!(shop.blockers(), []);
        for step in [Step::Switch, Step::Revert] {
            set_fence(&mut shop, true);
            let due = crate::apps::report(shop.catalog(), shop.change, TimeMs(shop.run.time)).due;
            assert_eq!(due.is_some(), step == Step::Switch && !is_deferred);
            let expected = if is_deferred { "not_serving" } else { "done" };
            assert_eq!(shop.run.step(shop.change, step), expected);
            set_fence(&mut shop, false);
            if is_deferred {
                shop.step(step);
            }
        }
    }
}
