//! Steps: owners get generated keys, the tags of orders become rows and their sizes are shared, and the lines of carts become
//! an array.

mod detached;
pub(super) mod functions;
mod property;
mod retention;

use super::*;
use crate::limits::{STEP_DEPENDENTS_MAX, STEP_GROUP_BYTES_MAX, STEP_GROUP_ROWS_MAX, STEP_LOOKUPS_MAX, STEPS_MAX};
use crate::{StepStatus, TableStep};

const OLD_TABLES: [&str; 4] = ["owners", "orders", "carts", "lines"];
const NEW_TABLES: [&str; 5] = ["owners", "orders", "tags", "sets", "carts"];

fn step(name: &str, from: &[(&str, &str)], to: &[(&str, &str)]) -> TableStep {
    let [from, to] = [from, to].map(|it| {
        it.iter()
            .map(|(table, rule)| ((*table).to_owned(), rule.parse().unwrap()))
            .collect()
    });
    TableStep {
        name: name.into(),
        from,
        to,
        ..TableStep::default()
    }
}

/// Returns the new layout. `children` is the grouping of tags and lines.
fn layout_with(children: &str) -> Layout {
    let mut layout = Layout::new(&NEW_TABLES.map(|name| table(name, 1, &[])), &[]);
    layout.contract.steps = vec![
        step(
            "orders",
            &[("orders", "key")],
            &[("orders", "key"), ("tags", children), ("sets", "shared")],
        ),
        step("owners", &[("owners", "key")], &[("owners", "key")]),
        step("carts", &[("carts", "key"), ("lines", children)], &[("carts", "key")]),
    ];
    layout.contract.steps[0]
        .reads
        .insert("owners".into(), Some(vec!["/name".into()]));
    layout
}

fn layout() -> Layout {
    layout_with("field:parent")
}

fn empty_shop(level: Level) -> Shop {
    Shop::new(
        level,
        &OLD_TABLES.map(|name| table(name, 1, &[])),
        Rc::new(|_, _, it| Some(it)),
        Rc::new(|_, it| it),
    )
}

fn order(owner: &str, size: impl Into<Value>) -> Value {
    json!({"owner": owner, "size": size.into(), "tags": ["x"], "note": 7})
}

fn child(parent: &str, tag: &str, weight: u64) -> Value {
    json!({"parent": parent, "tag": tag, "weight": weight})
}

/// Returns a shop with the owner `ada` and her order `a`.
fn shop() -> Shop {
    let mut shop = empty_shop(LEVEL_MAX);
    shop.write(json!([["owners", "ada", {"name": "Ada"}], ["orders", "a", order("ada", 1)]]));
    shop
}

impl Shop {
    #[track_caller]
    fn step_status(&mut self) -> StepStatus {
        match &self.blockers()[..] {
            [BlockerKind::Step { pending }] => pending.status.clone(),
            other => panic!("{other:?}"),
        }
    }

    fn add_orders(&mut self, count: usize) {
        self.write(
            (0..count)
                .map(|it| json!(["orders", format!("n{it}"), order("ada", 1)]))
                .collect(),
        );
    }

    fn repeat_upgrade(&mut self) {
        self.revert();
        self.upgrade(&layout());
    }
}

#[test]
fn dangling_reference_is_removed_after_approval() {
    let mut shop = shop();
    shop.put("orders", "b", order("absent", 2));
    shop.plan(&layout());
    let status = shop.step_status();
    assert!(
        status.removing == 1 && status.samples[0].contains("\"b\""),
        "{status:?}"
    );
    shop.step(Step::Approve);
    shop.step(Step::Switch);
    assert_eq!(
        (&shop.rows("orders")["b"], shop.rows("sets")),
        (&Value::Null, json!({"1": {"size": 1}}))
    );
    assert_eq!(
        shop.dropped("orders"),
        ["a/note=7".to_owned(), format!("b={}", order("absent", 2))]
    );
    shop.revert();
    assert_eq!(shop.rows("orders")["b"], order("absent", 2));

    shop.plan(&layout());
    assert_eq!(shop.step_status().removing, 1);
    shop.put("owners", "absent", json!({"name": "Bob"}));
    shop.step(Step::Switch);
    assert_eq!(shop.rows("orders")["b"]["name"], "Bob");
}

#[test]
fn immediate_finalization_counts_discarded_values() {
    let mut shop = shop();
    shop.add_orders(4);
    shop.upgrade(&Layout {
        finalize: true,
        ..layout()
    });
    let tables = &shop.catalog().discards["notes"].tables;
    let counts = Vec::from_iter(tables.values().map(|it| (it.examined, it.values, it.is_complete)));
    assert_eq!(counts, [(0, 0, true), (0, 0, true), (5, 5, true), (1, 0, true)]);
    assert_eq!(tables["orders"].fields, [("/note".into(), 5)].into());
}

#[test]
fn exceeded_limit_blocks_only_the_switch() {
    let lines = |count: usize, padding: usize| -> Value {
        let line = |it: usize| json!(["lines", format!("c/{it}"), {"parent": "c", "tag": it.to_string(), "padding": "p".repeat(padding)}]);
        (0..count).map(line).collect()
    };
    let cases = [
        (lines(STEP_GROUP_ROWS_MAX, 0), json!([["lines", "c/0", null]])),
        (lines(3, STEP_GROUP_BYTES_MAX / 3), json!([["lines", "c/0", null]])),
        (
            json!([["carts", "c", {"lookups": STEP_LOOKUPS_MAX + 1}]]),
            json!([["carts", "c", {"lookups": STEP_LOOKUPS_MAX}]]),
        ),
    ];
    for (excess, repair) in cases {
        let mut shop = shop();
        shop.put("carts", "c", json!({}));
        shop.plan(&layout());
        assert_eq!(shop.blockers(), []);
        shop.write(excess);
        let status = shop.step_status();
        assert!(status.failed == 1 && status.samples[0].contains("\"c\""), "{status:?}");
        assert_eq!(shop.run.step(shop.change, Step::Approve), "step_refused");
        shop.write(repair);
        if !shop.blockers().is_empty() {
            assert_eq!(shop.step_status().popular, 1);
            shop.step(Step::Approve);
        }
        shop.step(Step::Switch);
    }
}

#[test]
fn popular_row_is_queued_before_the_switch() {
    let mut shop = shop();
    shop.add_orders(90);
    shop.plan(&layout());
    assert_eq!(shop.blockers(), []);
    shop.put("owners", "ada", json!({"name": "Ada", "unread": 1}));
    assert_eq!(shop.run.blocked_by(shop.change), []);
    shop.put("owners", "ada", json!({"name": "Eve"}));
    assert_eq!(shop.run.step(shop.change, Step::Switch), "change_blocked");
    shop.step(Step::Switch);
    assert!(
        shop.rows("orders")
            .as_object()
            .unwrap()
            .values()
            .all(|it| it["name"] == "Eve")
    );
}

#[test]
fn changed_shared_row_reaches_its_readers() {
    let mut shop = shop();
    shop.add_orders(2);
    shop.upgrade(&layout());
    shop.write(json!([["sets", "1", {"size": 5}], ["sets", "unused", {"size": 6}]]));
    let written = NEW_TABLES.map(|it| shop.rows(it));
    shop.revert();
    assert_eq!(
        shop.rows("orders"),
        json!({"a": order("ada", 5), "n0": order("ada", 5), "n1": order("ada", 5)})
    );
    shop.upgrade(&layout());
    assert_eq!(NEW_TABLES.map(|it| shop.rows(it)), written);
}

#[test]
fn popular_row_needs_separate_approval() {
    let mut shop = shop();
    shop.add_orders(STEP_DEPENDENTS_MAX);
    shop.plan(&layout());
    let status = shop.step_status();
    assert!(status.samples[0].contains("sets"), "{status:?}");
    shop.put("orders", "a", Value::Null);
    assert_eq!(shop.blockers(), []);
    shop.put("orders", "a", order("ada", 1));
    shop.step(Step::Approve);
    assert_eq!(shop.blockers(), []);
    shop.put("orders", "b", order("absent", 2));
    assert_eq!(shop.step_status().removing, 1);
}

#[test]
fn irreversible_write_has_no_effect() {
    use crate::FailureCode::{MigrationFailed, TooLarge};
    for (orders, write, code) in [
        (STEP_DEPENDENTS_MAX, json!({"size": 5}), TooLarge),
        (0, Value::Null, MigrationFailed),
    ] {
        let mut shop = shop();
        shop.add_orders(orders);
        shop.plan(&layout());
        if !shop.blockers().is_empty() {
            shop.step(Step::Approve);
        }
        shop.step(Step::Switch);
        let outcome = shop.send(json!([["sets", "1", write]]));
        assert!(
            matches!(&outcome, Outcome::Failed(it) if it.code() == code),
            "{outcome:?}"
        );
        assert_eq!(shop.rows("sets"), json!({"1": {"size": 1}}));
    }
}

#[test]
fn colliding_shared_rows_block_the_switch() {
    let mut shop = shop();
    shop.write(json!([
        ["orders", "a", order("ada", "XL")],
        ["orders", "b", order("ada", "xl")]
    ]));
    shop.plan(&layout());
    assert_eq!(shop.step_status().failed, 1);
    shop.put("orders", "a", Value::Null);
    shop.step(Step::Switch);
    assert_eq!(shop.rows("sets"), json!({"\"xl\"": {"size": "xl"}}));
}

#[test]
fn references_follow_a_changed_old_key() {
    let mut shop = shop();
    shop.upgrade(&layout());
    let key = shop.rows("orders")["a"]["owner"].as_str().unwrap().to_owned();
    shop.put("owners", &key, json!({"name": "Ada", "login": "lovelace"}));
    shop.revert();
    assert_eq!(shop.rows("orders")["a"], order("lovelace", 1));
    shop.put("orders", "b", order("lovelace", 1));
    shop.upgrade(&layout());
    assert_eq!(shop.rows("owners"), json!({&key: {"name": "Ada", "login": "lovelace"}}));
    assert_eq!(shop.rows("orders")["b"]["owner"], key);
}

#[test]
fn rows_without_old_layout_are_retained() {
    let mut shop = shop();
    shop.upgrade(&layout());
    shop.put("tags", "b/y", child("b", "y", 3));
    shop.repeat_upgrade();
    assert_eq!(shop.rows("tags")["b/y"], child("b", "y", 3));
    shop.revert();
    shop.put("orders", "b", order("ada", 1));
    shop.deploy(&layout());
    assert_eq!(
        shop.rows("tags"),
        json!({"a/x": child("a", "x", 0), "b/x": child("b", "x", 0)})
    );
    assert_eq!(
        shop.retained(Purpose::Displaced),
        [format!("b/b~1y={}", child("b", "y", 3))]
    );
}

#[test]
fn row_may_precede_its_reference() {
    let mut shop = shop();
    shop.upgrade(&layout());
    shop.put("orders", "b", json!({"owner": "bob", "name": "Robert", "set": "1"}));
    shop.put("owners", "bob", json!({"name": "Bob"}));
    shop.revert();
    shop.put("orders", "b", order("bob", 2));
    shop.upgrade(&layout());
    assert_eq!(
        shop.rows("orders")["b"],
        json!({"owner": "bob", "name": "Robert", "set": "2"})
    );
}

#[test]
fn foreign_child_key_is_not_duplicated() {
    let mut shop = shop();
    shop.upgrade(&layout());
    shop.write(json!([["tags", "a/x", null], ["tags", "17", child("a", "x", 3)]]));
    shop.repeat_upgrade();
    assert_eq!(shop.rows("tags"), json!({"17": child("a", "x", 3)}));
    shop.revert();
    shop.put("orders", "a", json!({"owner": "ada", "size": 1, "tags": ["y"]}));
    shop.upgrade(&layout());
    assert_eq!(shop.rows("tags"), json!({"a/y": child("a", "y", 0)}));
}

#[test]
fn failing_reverted_code_loses_nothing() {
    let mut shop = shop();
    shop.put("carts", "c", json!({}));
    shop.upgrade(&layout());
    shop.put("carts", "c", json!({"tags": [], "note": 4}));
    shop.revert();
    shop.put("carts", "c", json!({"lookups": STEP_LOOKUPS_MAX + 1}));
    shop.put("lines", "c/x", child("c", "x", 1));
    shop.put("carts", "c", json!({}));
    shop.upgrade(&layout());
    assert_eq!(shop.rows("carts")["c"], json!({"tags": ["x"], "note": 4}));
}

#[test]
fn expiry_reaches_both_layouts_and_remainders() {
    let mut shop = shop();
    shop.write(json!([["/until/orders", "a", 9000], ["orders", "b", order("ada", 1)]]));
    shop.upgrade(&layout());
    shop.write(json!([
        ["tags", "z/secret", child("z", "secret", 1)],
        ["/until/tags", "z/secret", 20_000]
    ]));
    shop.run_timers(9000);
    assert_eq!(shop.rows("tags")["a/x"], Value::Null);
    shop.revert();
    assert_eq!(shop.rows("orders"), json!({"b": order("ada", 1)}));
    assert!(shop.stores_text("secret"));
    shop.run_timers(20_000);
    assert!(!shop.stores_text("secret"));

    shop.write(json!([
        ["carts", "c", {}],
        ["lines", "c/x", child("c", "x", 0)],
        ["/until/lines", "c/x", 90_000]
    ]));
    shop.plan(&layout());
    assert_eq!(shop.step_status().failed, 1);
}

#[test]
fn lookup_converts_an_older_shape() {
    let mut shop = shop();
    shop.deploy(&Layout::new(&OLD_TABLES.map(|name| table(name, 2, &[1])), &[]));
    shop.upgrade(&layout());
    assert_eq!(shop.rows("orders")["a"]["name"], "Ada");
}

#[test]
fn step_runs_once_despite_fixes() {
    let mut shop = shop();
    shop.upgrade(&layout());
    let replacement = shop.plan_replacement(&layout());
    assert_eq!(shop.run.step(replacement, Step::Switch), "done");
    shop.put("tags", "a/y", child("a", "y", 2));
    let written = NEW_TABLES.map(|it| shop.rows(it));
    shop.revert();
    shop.deploy(&Layout::new(&OLD_TABLES.map(|name| table(name, 1, &[])), &[]));
    for layout in [layout(), Layout::new(&layout().tables, &[]), layout()] {
        shop.deploy(&layout);
        shop.settle();
        assert_eq!(NEW_TABLES.map(|it| shop.rows(it)), written);
    }
    assert!(shop.catalog().remainders.is_empty() && !shop.stores_text("\"note\""));
}

#[test]
fn invalid_steps_are_rejected() {
    type Edit = fn(&mut Vec<TableStep>);
    let cases: [(Edit, &str); 6] = [
        (|it| it[1].name = "orders".into(), "manifest_invalid"),
        (
            |it| it.extend((0..STEPS_MAX).map(|it| step(&format!("s{it}"), &[("a", "key")], &[("a", "key")]))),
            "manifest_invalid",
        ),
        (
            |it| it[1] = step("owners", &[("missing", "key")], &[("owners", "key")]),
            "rows_unmoved",
        ),
        (
            |it| it[1] = step("again", &[("orders", "key")], &[("orders", "key")]),
            "rows_unmoved",
        ),
        (
            |it| it[2] = step("carts", &[("lines", "key")], &[("carts", "key")]),
            "rows_unmoved",
        ),
        (|it| drop(it[2].reads.insert("missing".into(), None)), "rows_unmoved"),
    ];
    for (edit, expected) in cases {
        let mut layout = layout();
        edit(&mut layout.contract.steps);
        let decision = shop().try_plan(&layout);
        assert!(
            matches!(decision, Decision::Refused { code, .. } if code == expected),
            "{decision:?}"
        );
    }
    assert!(matches!(
        empty_shop(Level(3)).try_plan(&layout()),
        Decision::Refused { .. }
    ));
}

#[test]
fn rename_copies_nothing() {
    let mut shop = shop();
    let tables = ["people", "orders", "carts", "lines"].map(|name| table(name, 1, &[]));
    let renamed = Layout::new(
        &tables,
        &[table_move("owners", "people", programs("", ""), programs("", ""))],
    );
    shop.plan(&renamed);
    assert!(!shop.prepare());
    shop.step(Step::Switch);
    shop.put("people", "bob", json!({}));
    let expected = json!({"ada": {"name": "Ada"}, "bob": {}});
    shop.revert();
    assert_eq!(
        (shop.rows("owners"), shop.catalog().retained_tables("notes").count()),
        (expected.clone(), 0)
    );
    let stored = shop.run.rows.rows.clone();
    shop.deploy(&renamed);
    shop.settle();
    assert_eq!(
        (shop.rows("people"), shop.catalog().retained_tables("notes").count()),
        (expected, 0)
    );
    assert_eq!(shop.run.rows.rows, stored);
}

#[test]
fn both_names_of_a_rename_have_feeds() {
    for (step, expected) in [(Step::Finalize, [1, 2]), (Step::Revert, [2, 1])] {
        let mut shop = shop();
        let follow = |shop: &mut Shop, table: &str| {
            let (application, table) = ("notes".into(), table.into());
            shop.run.control(Body::SwitchFeed(crate::SwitchFeed {
                application,
                table,
                on: true,
            }));
        };
        follow(&mut shop, "owners");
        let tables = ["people", "orders", "carts", "lines"].map(|name| table(name, 1, &[]));
        let renamed = Layout::new(
            &tables,
            &[table_move("owners", "people", programs("", ""), programs("", ""))],
        );
        assert!(
            schemas::preview(&shop, &renamed)
                .checks
                .iter()
                .any(|it| it.what.contains("feed"))
        );
        shop.upgrade(&renamed);
        assert!(shop.catalog().moving("notes").is_none());
        follow(&mut shop, "people");
        shop.put("people", "bob", json!({}));
        shop.step(step);
        shop.put(if step == Step::Revert { "owners" } else { "people" }, "cy", json!({}));
        let ends = ["owners", "people"].map(|it| shop.run.machine.position.streams[&crate::feed_of("notes", it)].0);
        assert_eq!(ends, expected);
    }
}

#[test]
fn handover_prevents_a_step() {
    use crate::{ClusterId, HandOver, HandoverStep};
    let mut shop = shop();
    let (to, change, addresses) = (ClusterId(99), ChangeId(1), vec!["target:1".to_owned()]);
    let mut hand_over = |step| match shop.run.control(Body::HandOver(HandOver { to, change, step })) {
        Decision::Done { index } => index,
        other => panic!("{other:?}"),
    };
    let fence = hand_over(HandoverStep::Fence {
        addresses,
        hold_ms: 5000,
    });
    hand_over(HandoverStep::Commit { fence });
    let decision = shop.try_plan(&layout());
    assert!(matches!(decision, Decision::Refused { .. }), "{decision:?}");
}
