//! Shape 2 adds `currency` and the status `screening`, and drops `price`. Shape 3 adds `note` to shape 1.

use super::*;

fn migrate(_: u32, shapes: (u16, u16), mut row: Value) -> Option<Value> {
    let (removed, (added, value)) = match shapes {
        _ if row["status"] == "invalid" => return None,
        (1, 2) => ("price", ("currency", row.get("home").cloned().unwrap_or(json!("USD")))),
        (2, 1) => ("currency", ("price", json!(0))),
        (1, 3) => ("", ("note", json!(""))),
        (3, 1) => ("note", ("price", row["price"].clone())),
        _ => return None,
    };
    if row["status"] == "screening" {
        row["status"] = json!("paying");
    }
    row.as_object_mut()?.remove(removed);
    row[added] = value;
    Some(row)
}

fn shape(shape: u16, converts: &[u16]) -> Layout {
    Layout::new(&[table("orders", shape, converts)], &[])
}

fn old(status: &str) -> Value {
    json!({"status": status, "price": 777})
}

fn new(status: &str, currency: &str) -> Value {
    json!({"status": status, "currency": currency})
}

/// Returns a shop in which versions 1 and 2 have both written the row `a`.
fn switched() -> Shop {
    let mut shop = Shop::new(
        LEVEL_MAX,
        &shape(1, &[]).tables,
        Rc::new(migrate),
        Rc::new(|_, input| input),
    );
    shop.put("orders", "a", old("new"));
    shop.upgrade(&shape(2, &[1]));
    shop.put("orders", "a", new("screening", "JPY"));
    shop
}

fn reverted() -> Shop {
    let mut shop = switched();
    shop.revert();
    assert_eq!(shop.rows("orders")["a"], old("paying"));
    shop
}

#[test]
fn displacement_is_permanent_and_listed() {
    let mut shop = reverted();
    shop.put("orders", "a", old("sold"));
    shop.put("orders", "a", old("paying"));
    assert_eq!(shop.retained(Purpose::Reverted), [r#"a/currency="JPY""#]);
    shop.upgrade(&shape(2, &[1]));
    shop.step(Step::Finalize);
    shop.settle();
    assert_eq!(shop.rows("orders")["a"], new("paying", "JPY"));
    assert_eq!(shop.retained(Purpose::Displaced), [r#"a/status="screening""#]);
}

#[test]
fn finalizing_discards_dropped_fields() {
    let mut shop = switched();
    assert_eq!(shop.retained(Purpose::Previous), ["a/price=777"]);
    assert_eq!(shop.dropped("orders"), ["a/price=777"]);
    shop.step(Step::Finalize);
    shop.settle();
    assert!(!shop.stores_text("777"));
    assert!(shop.catalog().remainders.is_empty());
    assert_eq!(shop.run.machine.digest().rows, shop.run.summed());
}

#[test]
fn exact_conversion_stores_nothing() {
    let mut shop = switched();
    shop.write(json!([["orders", "a", null], ["orders", "a", new("sold", "USD")]]));
    shop.revert();
    assert!(shop.catalog().remainders.is_empty());
    assert!(shop.catalog().is_retired("notes", Version(2)));
}

#[test]
fn values_survive_a_corrected_conversion() {
    let mut shop = reverted();
    shop.code.migrate = Rc::new(|version, shapes, row| {
        let converted = migrate(version, shapes, row)?.to_string();
        Some(parse(
            converted
                .replace("USD", if version == 3 { "EUR" } else { "USD" })
                .as_bytes(),
        ))
    });
    shop.upgrade(&shape(2, &[1]));
    shop.revert();
    shop.put("orders", "a", old("sold"));
    shop.upgrade(&shape(2, &[1]));
    assert_eq!(shop.rows("orders")["a"], new("sold", "JPY"));
}

#[test]
fn values_survive_a_trapping_conversion() {
    let mut shop = switched();
    shop.code.migrate =
        Rc::new(|version, shapes, row| migrate(version, shapes, row).filter(|_| (version, shapes) != (2, (1, 2))));
    shop.revert();
    shop.put("orders", "a", old("sold"));
    shop.upgrade(&shape(2, &[1]));
    assert_eq!(shop.rows("orders")["a"], new("sold", "JPY"));
}

#[test]
fn reverted_conversion_fails_no_command() {
    let mut shop = reverted();
    shop.put("orders", "a", old("invalid"));
    shop.put("orders", "a", old("sold"));
    shop.upgrade(&shape(2, &[1]));
    assert_eq!(shop.rows("orders")["a"], new("sold", "JPY"));
}

#[test]
fn hotfixes_need_not_know_reverted_shapes() {
    let mut shop = switched();
    shop.step(Step::Revert);
    shop.upgrade(&shape(1, &[]));
    shop.step(Step::Finalize);
    assert_rejected(&shop.try_plan(&shape(3, &[])), "shape_not_converted", "shape 1");
    shop.upgrade(&shape(3, &[1]));
    assert_eq!(
        shop.rows("orders")["a"],
        json!({"status": "paying", "price": 777, "note": ""})
    );
    shop.put("orders", "a", json!({"status": "sold", "price": 777, "note": "gift"}));
    shop.revert();
    shop.upgrade(&shape(2, &[1]));
    assert_eq!(shop.rows("orders")["a"], new("sold", "JPY"));
    assert_eq!(shop.retained(Purpose::Reverted), [r#"a/note="gift""#]);
}

#[test]
fn restored_duplicate_is_displaced() {
    let mut shop = reverted();
    shop.put("orders", "b", json!({"home": "JPY"}));
    let mut layout = shape(2, &[1]);
    layout.contract.indexes.push(TableIndex {
        name: "currency".into(),
        table: "orders".into(),
        fields: vec!["/currency".into()],
        unique: true,
    });
    shop.upgrade(&layout);
    assert_eq!(shop.rows("orders")["a"], new("screening", "USD"));
    assert_eq!(shop.retained(Purpose::Displaced), [r#"a/currency="JPY""#]);
}

#[test]
fn purge_deletes_values_and_releases_the_module() {
    let mut shop = switched();
    assert_rejected(&shop.purge(), "change_running", "is open");
    shop.step(Step::Revert);
    assert_rejected(&shop.purge(), "change_running", "converted");
    shop.settle();
    assert!(!shop.catalog().is_retired("notes", Version(2)));
    assert!(matches!(shop.purge(), Decision::Done { .. }));
    shop.settle();
    assert!(!shop.stores_text("JPY"));
    assert!(shop.catalog().is_retired("notes", Version(2)));
}

#[test]
fn reverted_values_follow_a_moved_row() {
    let mut shop = reverted();
    let renamed = table_move("orders", "sales", programs("", ""), programs("", ""));
    shop.upgrade(&Layout::new(&[table("sales", 1, &[])], &[renamed]));
    shop.step(Step::Finalize);
    shop.settle();
    assert_eq!(
        shop.retained(Purpose::Displaced),
        [r#"a/currency="JPY""#, r#"a/status="screening""#]
    );
    let store = shop.page(crate::remainders::Request::Summary).stores[0].store;
    let (after, limit) = (Bytes::new(), 1);
    let cursor = shop
        .page(crate::remainders::Request::Values { store, after, limit })
        .next;
    assert!(!String::from_utf8_lossy(&cursor.unwrap()).contains("orders"));
    shop.put("sales", "a", Value::Null);
    assert!(!shop.stores_text("JPY"));
}

#[test]
fn retained_bytes_of_a_command_are_limited() {
    let mut shop = switched();
    shop.code.migrate = Rc::new(|_, _, _| Some(json!(0)));
    // Prevents the automatic revert.
    shop.code.broken = Some(Version(1));
    let id = shop.catalog().applications["notes"].tables["orders"];
    let large = Row::new(Shape(1), json!("x".repeat(1 << 20)).to_string().into());
    let mut writes = Vec::new();
    for key in (0..130).map(|key| key.to_string()) {
        shop.run.rows.put(id, key.as_bytes(), large.clone());
        writes.push(json!(["orders", key, 0]));
    }
    let Outcome::Failed(failure) = shop.send(writes.into()) else {
        panic!("the command did not fail")
    };
    assert_eq!(failure.code().name(), "effects_too_large");
}

#[test]
fn verification_converts_through_reverted_versions() {
    let mut shop = switched();
    shop.step(Step::Revert);
    // No single version converts the row from shape 2 to shape 3.
    shop.plan(&shape(3, &[1]));
    let (rows, is_equal) = (&shop.run.rows, |one: &[u8], other: &[u8]| one == other);
    let verified = verify_rows(shop.catalog(), shop.change, rows, &mut shop.code(), &is_equal, &|| true).unwrap();
    assert_eq!((verified.rows, verified.failed), (1, 0), "{verified:?}");
}
