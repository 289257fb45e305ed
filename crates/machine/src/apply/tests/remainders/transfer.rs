//! Remainders in a takeover. Shape 2 adds `currency` and the status `screening`.

use super::*;
use crate::apply::tests::migration_fixtures as fixtures;
use crate::remainders::CLIENT_STATE_PREFIX;

const YEN: &str = r#"a/currency="JPY""#;
const SCREENING: &str = r#"a/status="screening""#;

fn migrate(_: u32, (_, to): (u16, u16), mut row: Value) -> Option<Value> {
    if row["status"] == "screening" {
        row["status"] = json!("paying");
    }
    row.as_object_mut()?.remove("currency");
    if to == 2 {
        row["currency"] = json!("USD");
    }
    Some(row)
}

fn second() -> Layout {
    Layout::new(&[table("orders", 2, &[1])], &[])
}

fn cluster(id: u64, level: Level) -> Shop {
    let tables = [table("orders", 1, &[])];
    let mut shop = Shop::new(level, &tables, Rc::new(migrate), Rc::new(|_, input| input));
    (shop.run, shop.version) = (Run::of(ClusterId(id), level), 0);
    shop.upgrade(&Layout::new(&tables, &[]));
    shop
}

/// Returns a source that has reverted version 2 and converted no rows yet, and a target that has never run it.
fn clusters(keys: &[&str], currency: &str) -> (Shop, Shop) {
    let (mut source, mut target) = (cluster(7, LEVEL_MAX), cluster(9, LEVEL_MAX));
    source.upgrade(&second());
    for key in keys {
        source.put("orders", key, json!({"status": "screening", "currency": currency}));
        target.put("orders", key, json!({"status": "paying"}));
    }
    source.step(Step::Revert);
    (source, target)
}

impl Shop {
    /// Starts a migration that has caught up. The tests write the rows to both clusters.
    fn follow(&mut self, source: &Shop) {
        let tables = self.catalog().active_version("notes").unwrap().manifest.tables.iter();
        let mut plan = fixtures::plan(tables.map(|it| fixtures::table(&it.name, &it.name)).collect());
        (plan.cluster, plan.since) = (source.catalog().cluster.id, Some(Index(1)));
        fixtures::planned(self.run.control(Body::PlanMigration(plan)));
    }

    fn decide(&mut self, body: Body) -> Result<Index, &'static str> {
        match self.apply(body) {
            Output::Decision(Decision::Done { index }) => Ok(index),
            Output::Decision(Decision::Refused { code, .. }) => Err(code),
            other => panic!("{other:?}"),
        }
    }

    /// Runs a takeover, and returns the number of pages.
    pub(super) fn take_over(&mut self, source: &mut Shop, excluded: &[&str]) -> Result<usize, &'static str> {
        let (addresses, hold_ms, to) = (vec!["other:1".to_owned()], 5000, self.catalog().cluster.id);
        let change = fixtures::planned(self.run.control(Body::PlanTakeover(PlanTakeover {
            from: addresses.clone(),
            cluster: source.catalog().cluster.id,
            hold_ms,
            excluded: excluded.iter().map(|name| (*name).to_owned()).collect(),
        })));
        let handover = |step| Body::HandOver(HandOver { to, change, step });
        let step = |step| Body::StepTakeover(StepTakeover { change, step });
        let fence = source.decide(handover(HandoverStep::Fence { addresses, hold_ms }))?;
        self.decide(step(TakeoverStep::Fenced { fence }))?;
        let mut pages = 0;
        while let Some((_, takeover)) = self.catalog().takeover().filter(|(_, it)| !it.has_client_state) {
            let after = takeover.last.clone();
            let start = std::cmp::max(&after[..], &[CLIENT_STATE_PREFIX][..]);
            let (rows, more) = source.run.machine.export_client_state(start, &source.run.rows).unwrap();
            let (time, predecessors, all) = (TimeMs(0), BTreeSet::new(), !more);
            self.decide(step(TakeoverStep::Carry {
                time,
                predecessors,
                after,
                rows,
                all,
            }))?;
            pages += 1;
        }
        source.decide(handover(HandoverStep::Commit { fence }))?;
        while self.catalog().takeover().is_some() {
            self.decide(step(TakeoverStep::Open { fence, forced: false }))?;
            self.settle();
        }
        assert_eq!(self.run.machine.digest().rows, self.run.summed());
        Ok(pages)
    }

    fn cut_over(&mut self, source: &mut Shop) -> usize {
        source.settle();
        self.follow(source);
        self.take_over(source, &[]).unwrap()
    }
}

#[test]
fn target_restores_transferred_values() {
    let (mut source, mut target) = clusters(&["a", "b"], "JPY");
    target.cut_over(&mut source);
    assert_eq!(target.retained(Purpose::Reverted), source.retained(Purpose::Reverted));
    target.put("orders", "a", json!({"status": "sold"}));
    target.upgrade(&second());
    let rows = json!({"a": {"status": "sold", "currency": "JPY"}, "b": {"status": "screening", "currency": "JPY"}});
    assert_eq!(target.rows("orders"), rows);
    target.step(Step::Finalize);
    target.settle();
    assert_eq!(target.rows("orders"), rows);
    assert_eq!(target.retained(Purpose::Displaced), [SCREENING]);
}

#[test]
fn transferred_values_can_be_deleted() {
    for is_purged in [false, true] {
        let (mut source, mut target) = clusters(&["a", "skipped"], "JPY");
        target.put("orders", "skipped", Value::Null);
        for shop in [&mut source, &mut target] {
            shop.put("orders", "a", json!({"status": "sold"}));
        }
        target.cut_over(&mut source);
        assert_eq!(target.retained(Purpose::Reverted), [YEN]);
        assert_eq!(target.retained(Purpose::Displaced), [SCREENING]);
        if is_purged {
            assert!(matches!(target.purge(), Decision::Done { .. }));
        } else {
            target.put("orders", "a", Value::Null);
        }
        target.settle();
        assert_eq!(target.catalog().stores("notes"), []);
        assert!(!target.stores_text("JPY") && !target.stores_text("screening"));
    }
}

#[test]
fn reverse_takeover_replaces_outdated_values() {
    let (mut source, mut target) = clusters(&["a", "b"], "JPY");
    target.cut_over(&mut source);
    target.upgrade(&second());
    target.put("orders", "a", json!({"status": "paying", "currency": "EUR"}));
    target.put("orders", "b", json!({"status": "paying", "currency": "USD"}));
    let rows = target.rows("orders");
    target.revert();
    source.cut_over(&mut target);
    source.upgrade(&second());
    assert_eq!(source.rows("orders"), rows);
}

#[test]
fn remainders_span_several_pages() {
    let currency = "x".repeat(crate::limits::CLIENT_STATE_PAGE_BYTES / 2);
    let (mut source, mut target) = clusters(&["a", "b", "c"], &currency);
    assert_eq!(target.cut_over(&mut source), 2);
    let stores = target.page(crate::remainders::Request::Summary).stores;
    assert_eq!(stores[0].totals.records, 3);
}

#[test]
fn other_shape_adopts_only_displaced_values() {
    let (mut source, mut target) = clusters(&["a"], "JPY");
    source.put("orders", "a", json!({"status": "sold"}));
    target.upgrade(&second());
    target.step(Step::Finalize);
    target.settle();
    target.cut_over(&mut source);
    assert_eq!(target.retained(Purpose::Displaced), [SCREENING]);
    assert!(!target.stores_text("JPY"));
    source.cut_over(&mut target);
    assert_eq!(source.retained(Purpose::Reverted), [YEN]);
}

#[test]
fn uncopied_or_changing_table_adopts_nothing() {
    for is_changing in [false, true] {
        let (mut source, mut target) = clusters(&["a"], "JPY");
        source.settle();
        if is_changing {
            target.follow(&source);
            target.plan(&second());
        }
        assert!(
            target
                .catalog()
                .shape_for_remainders(ClusterId(7), "notes", "orders")
                .is_err()
        );
        target.take_over(&mut source, &["notes.orders:remainders"]).unwrap();
        assert!(!target.stores_text("JPY"));
    }
}

#[test]
fn unconverted_rows_prevent_the_takeover() {
    for (excluded, expected) in [("other", Err("takeover_invalid")), ("notes.orders:remainders", Ok(1))] {
        let (mut source, mut target) = clusters(&["a"], "JPY");
        target.follow(&source);
        assert_eq!(target.take_over(&mut source, &[excluded]), expected);
    }
}

#[test]
fn level_3_exchanges_no_remainders() {
    let (mut source, _) = clusters(&["a"], "JPY");
    source.settle();
    let mut old = cluster(9, Level(3));
    let page = |shop: &Shop, after: u8| {
        shop.run
            .machine
            .export_client_state(&[after], &shop.run.rows)
            .unwrap()
            .0
    };
    assert_eq!(page(&old, CLIENT_STATE_PREFIX), []);
    let mut unrequested = (0..CLIENT_STATE_PREFIX).flat_map(|after| page(&source, after));
    assert!(unrequested.all(|row| row.key[0] < CLIENT_STATE_PREFIX));
    assert_eq!(old.take_over(&mut source, &[]), Err("takeover_invalid"));
}

#[test]
fn target_preserves_undeclared_fields() {
    let declaring = |properties: Value| {
        let mut layout = Layout::new(&[table("orders", 1, &[])], &[]);
        let schema = json!({"type": "object", "properties": properties}).to_string();
        layout.contract.row_schemas = [("orders".into(), RowSchema::new(schema))].into();
        layout
    };
    let (mut source, mut target) = (cluster(7, LEVEL_MAX), cluster(9, LEVEL_MAX));
    // The target's active version gets the number of the source's reverted one.
    target.version += 1;
    for shop in [&mut source, &mut target] {
        shop.deploy(&declaring(json!({"a": {}})));
        shop.put("orders", "k", json!({"a": 1, "b": 1}));
    }
    source.upgrade(&declaring(json!({"a": {}, "b": {}})));
    source.revert();
    target.cut_over(&mut source);
    target.put("orders", "k", json!({"a": 2}));
    assert_eq!(target.rows("orders")["k"], json!({"a": 2, "b": 1}));
}

/// Returns a move that also converts its rows.
fn moved() -> Layout {
    let renamed = table_move("orders", "sales", programs("", ""), programs("", ""));
    Layout::new(&[table("sales", 2, &[1])], &[renamed])
}

#[test]
fn target_restores_values_of_a_move() {
    let (mut source, mut target) = (cluster(7, LEVEL_MAX), cluster(9, LEVEL_MAX));
    source.upgrade(&moved());
    for key in ["a", "b", "deleted"] {
        source.put("sales", key, json!({"status": "screening", "currency": "JPY"}));
        target.put("orders", key, json!({"status": "paying"}));
    }
    source.revert();
    target.cut_over(&mut source);
    assert_eq!(target.retained(Purpose::Reverted), source.retained(Purpose::Reverted));
    target.write(json!([
        ["orders", "a", {"status": "sold"}],
        ["orders", "b", {"status": "paying", "n": 1}],
        ["orders", "deleted", null],
        ["orders", "deleted", {"status": "paying"}]
    ]));
    target.deploy(&moved());
    let rows = json!({
        "a": {"status": "sold", "currency": "JPY"},
        "b": {"status": "screening", "currency": "JPY", "n": 1},
        "deleted": {"status": "paying", "currency": "USD"},
    });
    assert_eq!(target.rows("sales"), rows);
    assert_eq!(target.retained(Purpose::Displaced), [SCREENING]);
}

#[test]
fn target_restores_keys_of_a_move() {
    let rekeyed = super::moves::rekeyed();
    let [mut source, mut target] = [7, 9].map(|id| {
        let mut shop = super::moves::shop(&["users"]);
        (shop.run, shop.version) = (Run::of(ClusterId(id), LEVEL_MAX), 0);
        shop.upgrade(&super::moves::layout(&["users"], &[]));
        shop
    });
    source.upgrade(&rekeyed);
    source.write(json!([
        ["users", "pinned", {"id": "1"}],
        ["users", "rekeyed", {"id": "2"}],
        ["users", "orphan", {"n": 1}],
        ["users", "expiring", {"n": 2}],
        ["/until/users", "expiring", 10_000]
    ]));
    source.revert();
    target.write(json!([["users", "1", {"id": "1"}], ["users", "2", {"id": "2"}]]));
    target.cut_over(&mut source);
    target.write(json!([["users", "1", {"id": "1", "n": 3}], ["users", "2", {"id": "2", "uuid": "u2"}]]));
    target.run_timers(10_000);
    target.deploy(&rekeyed);
    assert_eq!(
        target.rows("users"),
        json!({"pinned": {"id": "1", "n": 3}, "u2": {"id": "2", "uuid": "u2"}, "orphan": {"n": 1}})
    );
}

#[test]
fn reverse_takeover_replaces_outdated_groups() {
    let (mut source, mut target) = (cluster(7, LEVEL_MAX), cluster(9, LEVEL_MAX));
    source.upgrade(&moved());
    source.put("sales", "a", json!({"status": "paying", "currency": "JPY"}));
    target.put("orders", "a", json!({"status": "paying"}));
    source.revert();
    target.cut_over(&mut source);
    target.upgrade(&moved());
    target.put("sales", "a", json!({"status": "paying", "currency": "USD"}));
    target.revert();
    source.cut_over(&mut target);
    source.upgrade(&moved());
    assert_eq!(source.rows("sales")["a"]["currency"], "USD");
}

#[test]
fn failing_conversion_displaces_nothing() {
    let mut shop = cluster(7, LEVEL_MAX);
    shop.upgrade(&moved());
    shop.put("sales", "a", json!({"status": "screening", "currency": "JPY"}));
    shop.revert();
    shop.code.migrate = Rc::new(|version, shapes, row| migrate(version, shapes, row).filter(|_| version != 2));
    shop.put("orders", "a", json!({"status": "sold"}));
    shop.upgrade(&moved());
    assert_eq!(shop.rows("sales"), json!({"a": {"status": "sold", "currency": "JPY"}}));
}
