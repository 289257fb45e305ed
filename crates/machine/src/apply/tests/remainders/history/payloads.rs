//! Timers and calls that carry the key of an account. The timer's command stores that key in the table `log`.

use super::*;

fn rekey() -> DataMigration {
    let mut migration = groups(1, "rekey", &[("accounts", "key")]);
    migration.groups[0].changes_keys = true;
    (migration.timers, migration.calls) = (["put".to_owned()].into(), ["trap".to_owned()].into());
    migration
}

fn calling(mut layout: Layout) -> Layout {
    (layout.contract.internal, layout.contract.endpoints) = (["trap".to_owned()].into(), ["bank".to_owned()].into());
    layout
}

fn timer(account: &str) -> Value {
    json!(["/timers", "t", {"at_ms": 90_000, "command": "put", "payload": [["log", "timer", account]]}])
}

fn with_account() -> Shop {
    let mut shop = shop();
    shop.put("accounts", "ada", json!({}));
    shop
}

impl Shop {
    fn first_account(&self) -> String {
        self.rows("accounts")
            .as_object()
            .unwrap()
            .keys()
            .next()
            .unwrap()
            .clone()
    }

    fn delivered_key(&mut self) -> Value {
        self.run_timers(90_000);
        self.rows("log")["timer"].clone()
    }
}

#[test]
fn timer_is_converted_after_finalization() {
    let mut shop = with_account();
    shop.write(json!([timer("ada")]));
    shop.deploy(&layout(&[rekey()]));
    shop.settle();
    let key = shop.first_account();
    assert_eq!(shop.rows("/timers")["t"], timer(&key)[2]);
    assert_eq!((key.len(), shop.delivered_key()), (36, key.into()));
}

#[test]
fn timer_follows_revert_and_second_upgrade() {
    for upgrades_again in [false, true] {
        let mut shop = with_account();
        shop.upgrade(&layout(&[rekey()]));
        shop.write(json!([timer(&shop.first_account())]));
        shop.revert();
        assert_eq!(shop.rows("/timers")["t"], timer("ada")[2]);
        if upgrades_again {
            shop.deploy(&layout(&[rekey()]));
        }
        assert_eq!(shop.delivered_key(), shop.first_account());
    }
}

#[test]
fn timer_knows_keys_of_its_own_command() {
    let mut shop = shop();
    shop.upgrade(&layout(&[rekey()]));
    shop.write(json!([timer("new"), ["accounts", "new", {"login": "eve"}]]));
    shop.revert();
    assert_eq!(shop.rows("/timers")["t"], timer("eve")[2]);
    shop.write(json!([timer("eve")]));
    shop.deploy(&layout(&[rekey()]));
    shop.settle();
    assert_eq!(shop.delivered_key(), "new");
}

#[test]
fn automatic_revert_delivers_the_old_payload() {
    let mut shop = with_account();
    shop.upgrade(&layout(&[rekey()]));
    shop.write(json!([timer(&shop.first_account())]));
    shop.code.broken = Some(Version(shop.version));
    assert_eq!(shop.delivered_key(), "ada");
}

#[test]
fn baseline_does_not_deliver_an_old_payload() {
    let mut shop = with_account();
    shop.write(json!([timer("ada")]));
    shop.deploy(&layout(&[rekey()]));
    shop.deploy(&shortened(&[rekey()], 1));
    assert_eq!(shop.delivered_key(), Value::Null);
    shop.deploy(&layout(&[rekey()]));
    shop.run_timers(1_000_000);
    assert_eq!(shop.rows("log")["timer"], shop.first_account());
}

#[test]
fn call_keeps_its_id_and_request() {
    let mut shop = Shop::new(LEVEL_MAX, &[], Rc::new(|_, _, it| Some(it)), Rc::new(|_, it| it));
    let mut first = calling(layout(&[]));
    first.allow_breaking = true;
    shop.deploy(&first);
    shop.put("accounts", "ada", json!({}));
    let call =
        |key, context| json!(["/calls", key, {"endpoint": "bank", "then": "trap", "json": "ada", "context": context}]);
    shop.write(json!([call("old", "ada".to_owned())]));
    let stored = shop.run.stored_call("old");
    shop.upgrade(&calling(layout(&[rekey()])));
    let key = shop.first_account();
    shop.write(json!([call("new", key.clone())]));
    assert_eq!(shop.run.stored_call("old"), stored);
    assert_eq!(shop.run.stored_call("new").unwrap().request().unwrap().body, "\"ada\"");
    let deliver = |shop: &mut Shop, name| {
        let (call, step) = (shop.run.call_ref(name), super::super::super::calls::response(200, b""));
        shop.apply(Body::UpdateCalls(vec![crate::calls::Update { call, step }]));
        shop.rows("log")["call"].clone()
    };
    assert_eq!(deliver(&mut shop, "old"), key);
    shop.revert();
    assert_eq!(deliver(&mut shop, "new"), "ada");
    assert_eq!(shop.run.call_counts(), (0, 0));
}

#[test]
fn application_cannot_forge_a_layout() {
    let forged = json!({"/layouts": {"own": "", "others": {}}, "at_ms": 1, "command": "put"});
    assert!(matches!(
        shop().send(json!([["/timers", "t", forged]])),
        Outcome::Failed(_)
    ));
}

#[test]
fn references_to_a_deleted_row_keep_its_key() {
    for count in [1, crate::limits::STEP_DEPENDENTS_MAX + 1] {
        let mut migration = groups(1, "rekey", &[("accounts", "key"), ("posts", "key")]);
        migration.groups[0].changes_keys = true;
        let (mut shop, rekeyed) = (shop(), layout(&[migration]));
        let refers_to = |shop: &Shop, account| {
            assert_eq!(shop.rows("accounts"), json!({}));
            assert_eq!(shop.rows("posts")["0"], json!({"account": account}));
        };
        shop.upgrade(&rekeyed);
        shop.put("accounts", "new", json!({"login": "eve"}));
        for key in 0..count {
            shop.put("posts", &key.to_string(), json!({"account": "new"}));
        }
        shop.write(json!([["accounts", "new", null]]));
        for _ in 0..2 {
            shop.revert();
            refers_to(&shop, "eve");
            shop.upgrade(&rekeyed);
            refers_to(&shop, "new");
        }
        shop.step(Step::Finalize);
        shop.settle();
        assert!(!shop.stores_text("eve"));
    }
}

#[test]
fn old_key_is_reserved() {
    let mut shop = with_account();
    shop.upgrade(&layout(&[rekey()]));
    shop.assert_reserved("ada");
}

#[test]
fn timer_cannot_request_a_computed_key() {
    let (mut shop, mut migration) = (shop(), rekey());
    migration.groups[0].computes_keys = true;
    shop.write(json!([timer("ada")]));
    shop.deploy(&layout(&[migration]));
    assert_eq!(shop.delivered_key(), Value::Null);
    assert_ne!(shop.rows(crate::FAILED_TIMERS), json!({}));
}

/// Records the timers and calls of the last trial.
struct Recorder(Scripted, Scripted, (Schedule, Schedule));

impl Rehearser for Recorder {
    fn open(&mut self, _: ChangeId, _: Index, _: &BTreeSet<NodeId>, _: &RehearsalPlan) {}

    fn wants(&mut self, _: ChangeId, _: Index, _: Index, _: usize) -> bool {
        true
    }

    fn hosts(&mut self) -> (&mut dyn Applications, &mut dyn Applications) {
        (&mut self.0, &mut self.1)
    }

    fn tried(&mut self, trial: Trial<'_>) {
        self.2 = (trial.real.schedule, trial.new.schedule);
    }

    fn failed(&mut self, _: ChangeId, stop: &Stop) {
        panic!("{stop:?}");
    }

    fn end_entry(&mut self) {}
}

#[test]
fn rehearsal_compares_in_the_new_layout() {
    let mut shop = Shop::new(LEVEL_MAX, &[], Rc::new(|_, _, it| Some(it)), Rc::new(|_, it| it));
    let mut first = calling(layout(&[]));
    first.allow_breaking = true;
    shop.deploy(&first);
    shop.put("accounts", "ada", json!({}));
    let mut rehearsed = calling(layout(&[rekey()]));
    rehearsed.rehearse = true;
    shop.plan(&rehearsed);
    shop.settle();
    let (change, ..) = shop.catalog().upcoming_change("notes").unwrap();
    let (after, nodes) = (Index(0), [NodeId(1)].into());
    shop.apply(Body::OpenWindow(OpenWindow { change, after, nodes }));
    let mut recorder = Recorder(shop.code(), shop.code(), Default::default());
    let call = json!(["/calls", "c", {"endpoint": "bank", "then": "trap", "context": "ada"}]);
    shop.apply_beside(requests(&[json!([timer("ada"), call])]), Some(&mut recorder));
    // Both versions write the same text, so only the active version's is an old key.
    let (old, new) = recorder.2;
    let has_old_key = |it: &Schedule| {
        [&it.timers[&b"t"[..]], &it.calls[&b"c"[..]]].map(|it| parse(it.as_ref().unwrap()).to_string().contains("ada"))
    };
    assert_eq!([has_old_key(&old), has_old_key(&new)], [[false; 2], [true; 2]]);
}
