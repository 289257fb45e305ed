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
fn reference_to_a_deleted_row_keeps_its_key() {
    let mut migration = groups(1, "rekey", &[("accounts", "key"), ("posts", "key")]);
    migration.groups[0].changes_keys = true;
    let (mut shop, rekeyed) = (shop(), layout(&[migration]));
    shop.upgrade(&rekeyed);
    shop.write(json!([["accounts", "new", {"login": "eve"}], ["posts", "p", {"account": "new"}]]));
    shop.write(json!([["accounts", "new", null]]));
    shop.revert();
    assert_eq!(shop.rows("posts"), json!({"p": {"account": "eve"}}));
    shop.deploy(&rekeyed);
    assert_eq!(shop.rows("posts"), json!({"p": {"account": "new"}}));
}
