//! Moved rows that change their keys or tables, lack a part, or conflict with another row.

use super::moves::{blocking, layout, merged, part, pick, rekeyed, shop, split};
use super::*;

fn routed() -> Layout {
    let moves = ["eu", "us"].map(|to| table_move("users", to, programs(to, ""), programs("id", "")));
    layout(&["eu", "us"], &moves)
}

/// Gives every table shape 2, whose conversions in both directions set `price` to zero.
fn reshaped(shop: &mut Shop, mut layout: Layout) -> Layout {
    shop.code.migrate = Rc::new(|_, _, mut row| {
        row["price"] = json!(0);
        Some(row)
    });
    layout.tables = layout.tables.iter().map(|it| table(&it.name, 2, &[1])).collect();
    layout
}

/// Returns a split in which the field `code` is also the key of its part.
fn split_by_code() -> Layout {
    let mut layout = split();
    let codes = &mut layout.contract.moves[1];
    (codes.forward.key, codes.back.key) = (programs("code", "").key, programs("id", "").key);
    layout
}

/// Returns a reverted shop in which the row `1` has the displaced value `{"secret":1}`.
fn with_displaced_value() -> Shop {
    let mut shop = shop(&["users"]);
    shop.upgrade(&rekeyed());
    shop.put("users", "u1", json!({"secret": 1}));
    shop.revert();
    shop.write(json!([["users", "1", {"uuid": "u1", "id": "1"}], ["users", "2", {"uuid": "u2", "id": "2"}]]));
    shop.plan(&rekeyed());
    shop.settle();
    shop
}

#[test]
fn row_survives_a_change_of_route() {
    let mut shop = shop(&["users"]);
    shop.put("users", "1", json!({"id": "1", "us": "a"}));
    shop.upgrade(&routed());
    shop.write(json!([["us", "a", null], ["eu", "a", {"id": "1", "eu": "a"}]]));
    shop.revert();
    assert_eq!(shop.rows("users"), json!({"1": {"id": "1", "eu": "a"}}));
}

#[test]
fn row_that_loses_its_route_blocks() {
    let mut shop = shop(&["users"]);
    shop.upgrade(&routed());
    shop.put("us", "a", json!({"id": "1", "eu": "a", "us": "a"}));
    shop.revert();
    shop.put("users", "1", json!({"id": "1", "eu": "a"}));
    shop.plan(&routed());
    assert_eq!(blocking(&mut shop), (1, "1".into()));
}

#[test]
fn displaced_values_follow_swapped_keys() {
    let mut shop = with_displaced_value();
    shop.step(Step::Switch);
    shop.write(json!([["users", "u1", {"uuid": "u1", "id": "2"}], ["users", "u2", {"uuid": "u2", "id": "1"}]]));
    shop.revert();
    assert_eq!(shop.retained(Purpose::Displaced), [r#"2={"secret":1}"#]);
}

#[test]
fn displaced_values_follow_keys_swapped_before_the_switch() {
    let mut shop = with_displaced_value();
    for uuids in [["u2", "u1"], ["u1", "u2"]] {
        shop.write(json!([["users", "1", {"uuid": uuids[0]}], ["users", "2", {"uuid": uuids[1]}]]));
    }
    shop.write(json!([["users", "0", {"uuid": "u1"}], ["users", "1", {"uuid": "u3"}]]));
    shop.step(Step::Switch);
    assert_eq!(shop.retained(Purpose::Displaced), [r#"u3={"secret":1}"#]);
}

#[test]
fn new_row_inherits_nothing_with_a_key() {
    let mut shop = with_displaced_value();
    shop.step(Step::Switch);
    shop.write(json!([["users", "u1", null], ["users", "u0", {"uuid": "u0", "id": "1"}]]));
    shop.revert();
    assert_eq!(shop.retained(Purpose::Displaced), [""; 0]);
}

#[test]
fn recreating_a_source_deletes_displaced_copies() {
    let mut shop = with_displaced_value();
    shop.write(json!([["users", "1", null], ["users", "1", {"uuid": "u1"}]]));
    assert!(!shop.stores_text("secret"));
}

#[test]
fn displaced_part_survives_finalization() {
    let mut shop = shop(&["users"]);
    shop.upgrade(&split_by_code());
    shop.put("codes", "c", json!({"n": 1}));
    shop.revert();
    shop.put("users", "1", json!({"code": "c"}));
    shop.upgrade(&split_by_code());
    shop.step(Step::Finalize);
    assert_eq!(shop.retained(Purpose::Displaced), [r#"1={"n":1}"#]);
}

#[test]
fn reassigned_part_leaves_old_values_alone() {
    let mut shop = shop(&["users"]);
    shop.write(json!([["users", "1", {"code": "c", "price": 1}], ["users", "2", {"price": 2}]]));
    let layout = reshaped(&mut shop, split_by_code());
    shop.upgrade(&layout);
    shop.put("codes", "c", json!({"code": "c", "id": "2"}));
    shop.step(Step::Approve);
    shop.revert();
    assert_eq!(
        shop.rows("users"),
        json!({"1": {"price": 1}, "2": {"code": "c", "price": 2}})
    );
}

#[test]
fn part_deleted_during_backfill_stays_deleted() {
    let (mut shop, mut layout) = (shop(&["users", "codes"]), merged());
    let codes = &mut layout.contract.moves[1];
    (codes.forward.key, codes.back.key) = (programs("code", "").key, programs("code", "").key);
    shop.upgrade(&layout);
    shop.put("users", "1", json!({"name": "a", "code": "1", "age": 36}));
    shop.revert();
    shop.plan(&layout);
    shop.prepare();
    shop.put("codes", "1", Value::Null);
    shop.step(Step::Switch);
    assert_eq!(shop.rows("users"), json!({"1": {"name": "a", "age": 36}}));
}

/// Merges `codes` into `users`, changes only the name, and checks that a revert restores `codes` unchanged.
fn assert_codes_survive(codes: Value, back: Value) {
    for key in ["", "key"] {
        let (mut shop, back) = (shop(&["users", "codes"]), back.clone());
        shop.code.program = Rc::new(move |name, input| input.get(name).unwrap_or(&back).clone());
        shop.write(json!([["users", "1", {"name": "a"}], ["codes", "1", codes["1"]]]));
        let mut layout = merged();
        layout.contract.moves[1].forward.key = programs(key, "").key;
        layout.contract.moves[1].back = programs(key, "back");
        shop.upgrade(&layout);
        let mut row = shop.rows("users")["1"].clone();
        for name in ["b", "c"] {
            row["name"] = json!(name);
            shop.put("users", "1", row.clone());
        }
        shop.revert();
        assert_eq!(shop.rows("codes"), codes);
    }
}

#[test]
fn unrelated_write_creates_no_part() {
    assert_codes_survive(json!({}), json!({"code": null}));
}

#[test]
fn unrelated_write_deletes_no_part() {
    assert_codes_survive(json!({"1": {"code": 0}}), Value::Null);
}

#[test]
fn field_of_both_merged_parts_survives() {
    let mut shop = shop(&["users", "codes"]);
    shop.write(json!([["users", "1", {"at": 1}], ["codes", "1", {"at": 2}]]));
    shop.upgrade(&layout(
        &["users"],
        &["users", "codes"].map(|from| part(from, "users", pick("/at"))),
    ));
    shop.put("users", "1", json!({"at": 2, "age": 36}));
    shop.revert();
    assert_eq!(shop.rows("users"), json!({"1": {"at": 1}}));
}

#[test]
fn restored_duplicate_of_a_move_is_displaced() {
    for (other, is_backfilled) in [("0", false), ("2", false), ("2", true)] {
        let mut shop = shop(&["users"]);
        let mut layout = reshaped(&mut shop, rekeyed());
        shop.code.migrate = Rc::new(|_, _, row| Some(json!({"id": row["id"], "uuid": row["id"], "mail": row["id"]})));
        layout.contract.indexes.push(TableIndex {
            name: "mail".into(),
            table: "users".into(),
            fields: vec!["/mail".into()],
            unique: true,
        });
        shop.upgrade(&layout);
        shop.put("users", "1", json!({"id": "1", "mail": other, "age": 36}));
        shop.revert();
        if is_backfilled {
            shop.plan(&layout);
            shop.settle();
        }
        shop.put("users", other, json!({"id": other}));
        if !is_backfilled {
            shop.plan(&layout);
        }
        shop.step(Step::Switch);
        assert_eq!(shop.rows("users")["1"], json!({"id": "1", "mail": "1", "age": 36}));
        assert_eq!(shop.retained(Purpose::Displaced), [format!(r#"1/mail="{other}""#)]);
    }
}

#[test]
fn pointers_do_not_inflate_a_remainder() {
    let mut shop = shop(&["users"]);
    let (name, layout) = ("n".repeat(1000), reshaped(&mut shop, layout(&["users"], &[])));
    let fields: Value = (0..4000).map(|number| (number.to_string(), 1)).collect();
    shop.put("users", "1", json!({&name: fields}));
    shop.upgrade(&layout);
    let empty = json!({name: {}});
    let converted = empty.clone();
    shop.code.migrate = Rc::new(move |_, _, _| Some(converted.clone()));
    shop.put("users", "1", empty);
    let bytes = shop.page(crate::remainders::Request::Summary).stores[0].totals.bytes;
    assert!(bytes < crate::limits::DOCUMENT_BYTES_MAX as u64, "{bytes}");
}

#[test]
fn purging_an_unknown_table_is_refused() {
    let mut shop = shop(&["users"]);
    shop.upgrade(&routed());
    shop.put("eu", "a", json!({}));
    shop.revert();
    let [unknown, known @ ..] = ["typo", "eu", "eu", "users"].map(|table| {
        shop.run.control(Body::PurgeRemainders(PurgeRemainders {
            application: "notes".into(),
            table: Some(table.into()),
            reverted: true,
            displaced: true,
        }))
    });
    assert_rejected(&unknown, "unknown_table", "typo");
    assert!(known.iter().all(|it| matches!(it, Decision::Done { .. })), "{known:?}");
}

#[test]
fn reverted_values_follow_another_move() {
    let mut shop = shop(&["users", "codes"]);
    shop.upgrade(&merged());
    shop.put("users", "1", json!({"name": "a", "x": "secret"}));
    shop.revert();
    shop.upgrade(&layout(
        &["people", "codes"],
        &[table_move("users", "people", programs("", ""), programs("", ""))],
    ));
    shop.step(Step::Finalize);
    assert_eq!(shop.retained(Purpose::Displaced), [r#"1/x="secret""#]);
    shop.put("people", "1", Value::Null);
    shop.settle();
    assert!(!shop.stores_text("secret"));
}

#[test]
fn large_groups_span_several_batches() {
    let mut shop = shop(&["users", "codes"]);
    shop.upgrade(&merged());
    for key in 0..20 {
        shop.put(
            "users",
            &key.to_string(),
            json!({"name": "a", "x": "s".repeat(1_000_000)}),
        );
    }
    shop.revert();
    shop.plan(&merged());
    shop.apply(Body::FillTable(next_move(shop.catalog(), "notes", 100).unwrap()));
    assert_eq!(shop.blockers(), []);
}

#[test]
fn part_without_a_key_blocks() {
    let mut shop = shop(&["users"]);
    shop.put("users", "1", json!({"code": "c"}));
    let mut mistyped = split_by_code();
    mistyped.contract.moves[1].forward.key = programs("typo", "").key;
    shop.plan(&mistyped);
    assert_ne!(shop.blockers(), []);
}

#[test]
fn deleted_part_hides_no_row_of_another_layout() {
    let mut shop = shop(&["users"]);
    shop.put("users", "1", json!({"name": "a", "code": "c"}));
    shop.upgrade(&split());
    shop.put("users", "1", Value::Null);
    shop.step(Step::Approve);
    shop.revert();
    shop.upgrade(&layout(&["users"], &[part("users", "users", pick("/code"))]));
    assert_eq!(shop.rows("users"), json!({"1": {"code": "c"}}));
}

#[test]
fn each_write_of_a_command_displaces() {
    let mut shop = shop(&["users"]);
    shop.code.migrate = Rc::new(|_, _, mut row| {
        if row["status"] == "screening" {
            row["status"] = json!("paying");
        }
        Some(row)
    });
    shop.write(json!([["users", "1", {"status": "screening"}], ["users", "2", {"status": "screening"}]]));
    let renamed = table_move("users", "people", programs("", ""), programs("", ""));
    shop.upgrade(&Layout::new(&[table("people", 2, &[1])], &[renamed]));
    shop.write(json!([
        ["people", "1", {"status": "sold"}],
        ["people", "1", {"status": "paying"}],
        ["people", "2", {"status": "paying", "n": 1}],
        ["people", "2", {"status": "paying", "n": 2}]
    ]));
    shop.revert();
    assert_eq!(
        shop.rows("users"),
        json!({"1": {"status": "paying"}, "2": {"status": "screening", "n": 2}})
    );
    assert_eq!(shop.retained(Purpose::Displaced), [r#"1/status="screening""#]);
}

/// Returns a reverted shop in which the row `u1` has lost its source row, and with it the price of that row.
fn with_unlinked_row() -> (Shop, Layout) {
    let mut shop = shop(&["users"]);
    let layout = reshaped(&mut shop, rekeyed());
    shop.put("users", "1", json!({"uuid": "u1", "id": "1", "price": 499}));
    shop.upgrade(&layout);
    shop.write(json!([["users", "u1", {"price": 0}], ["/until/users", "u1", 10_000]]));
    assert_eq!(shop.retained(Purpose::Displaced), ["u1/price=499"]);
    shop.revert();
    (shop, layout)
}

#[test]
fn unlinked_row_keeps_its_old_values() {
    let (mut shop, layout) = with_unlinked_row();
    assert_eq!(shop.retained(Purpose::Displaced), ["u1/price=499"]);
    shop.deploy(&layout);
    shop.settle();
    assert_eq!(shop.retained(Purpose::Displaced), ["u1/price=499"]);
    shop.put("users", "u1", Value::Null);
    assert!(!shop.stores_text("499"));
}

#[test]
fn old_values_follow_a_new_source_row() {
    let (mut shop, layout) = with_unlinked_row();
    shop.put("users", "2", json!({"uuid": "u1", "id": "2", "price": 0}));
    shop.upgrade(&layout);
    shop.revert();
    assert!(shop.retained(Purpose::Displaced).contains(&"2/price=499".to_owned()));
    shop.put("users", "2", Value::Null);
    assert!(!shop.stores_text("499"));
}

#[test]
fn old_values_end_with_an_unlinked_row() {
    let (mut expired, _) = with_unlinked_row();
    expired.run_timers(10_000);
    let (mut purged, _) = with_unlinked_row();
    assert!(matches!(purged.purge(), Decision::Done { .. }));
    let (mut deleted, layout) = with_unlinked_row();
    deleted.upgrade(&layout);
    deleted.put("users", "u1", Value::Null);
    deleted.revert();
    for mut shop in [expired, purged, deleted] {
        shop.settle();
        assert!(!shop.stores_text("499"));
    }
}

#[test]
fn unlinked_part_keeps_its_old_values() {
    let mut shop = shop(&["users", "codes"]);
    let mut layout = merged();
    layout.contract.moves[1] = table_move("codes", "users", programs("user", "part"), programs("id", "back"));
    shop.code.program = Rc::new(|name, input| match name {
        "part" => json!({"name": input["target"]["name"], "id": input["key"]}),
        "back" if input["document"].is_null() => Value::Null,
        "back" => json!({"user": "ada"}),
        _ => input["document"][name].clone(),
    });
    shop.write(json!([["users", "ada", {"name": "Ada"}], ["codes", "1", {"user": "ada", "price": 499}]]));
    shop.upgrade(&layout);
    shop.put("users", "ada", json!({"name": "Ada"}));
    shop.revert();
    assert_eq!(shop.rows("codes"), json!({}));
    assert_eq!(shop.retained(Purpose::Displaced), ["ada/price=499"]);
}

#[test]
fn failing_key_program_displaces_nothing() {
    let mut shop = shop(&["users"]);
    shop.upgrade(&rekeyed());
    shop.put("users", "pinned", json!({"id": "1", "uuid": "u1"}));
    shop.revert();
    shop.put("users", "1", json!({"id": "1", "uuid": 5}));
    shop.put("users", "1", json!({"id": "1", "uuid": "u1", "n": 1}));
    shop.upgrade(&rekeyed());
    assert_eq!(shop.rows("users"), json!({"pinned": {"id": "1", "uuid": "u1", "n": 1}}));
}
