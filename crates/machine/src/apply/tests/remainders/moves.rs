//! Changes of keys, splits and merges.

use super::*;

/// Returns a shop in which each program returns the field that has the program's name.
pub(super) fn shop(tables: &[&str]) -> Shop {
    let program = Rc::new(|name: &str, input: Value| input["document"][name].clone());
    Shop::new(LEVEL_MAX, &layout(tables, &[]).tables, Rc::new(|_, _, _| None), program)
}

pub(super) fn layout(tables: &[&str], moves: &[TableMove]) -> Layout {
    Layout::new(
        &tables.iter().map(|name| table(name, 1, &[])).collect::<Vec<_>>(),
        moves,
    )
}

pub(super) fn rekeyed() -> Layout {
    layout(
        &["users"],
        &[table_move("users", "users", programs("uuid", ""), programs("id", ""))],
    )
}

pub(super) fn part(from: &str, to: &str, program: MoveProgram) -> TableMove {
    let direction = Direction {
        key: None,
        document: Some(program),
    };
    table_move(from, to, direction.clone(), direction)
}

pub(super) fn pick(field: &str) -> MoveProgram {
    MoveProgram::Pick {
        fields: vec![field.into()],
    }
}

pub(super) fn merged() -> Layout {
    layout(
        &["users"],
        &[
            part("users", "users", pick("/name")),
            part("codes", "users", pick("/code")),
        ],
    )
}

pub(super) fn split() -> Layout {
    let rest = MoveProgram::Keep {
        fields: vec!["/code".into()],
    };
    layout(
        &["users", "codes"],
        &[part("users", "users", rest), part("users", "codes", pick("/code"))],
    )
}

/// Returns the number of rows that block the switch, and the key of the first.
pub(super) fn blocking(shop: &mut Shop) -> (u64, Bytes) {
    match &shop.blockers()[..] {
        [BlockerKind::Moved { pending }] => (pending.failed, pending.first.clone().unwrap().key),
        other => panic!("{other:?}"),
    }
}

#[test]
fn rows_without_a_key_block_until_approved() {
    let mut shop = shop(&["users"]);
    shop.write(json!([["users", "1", {"uuid": "u1"}], ["users", "2", {}]]));
    shop.plan(&rekeyed());
    assert_eq!(blocking(&mut shop), (1, "2".into()));
    shop.write(json!([["users", "2", {"uuid": "u2"}], ["users", "3", {}]]));
    assert_eq!(blocking(&mut shop), (1, "3".into()));
    shop.step(Step::Approve);
    shop.step(Step::Switch);
    assert_eq!(shop.dropped("users"), ["3={}"]);
}

#[test]
fn null_key_routes_rows_between_moves() {
    let mut shop = shop(&["users"]);
    shop.write(json!([["users", "1", {"eu": "a"}], ["users", "2", {"us": "b"}]]));
    let moves = ["eu", "us"].map(|to| table_move("users", to, programs(to, ""), programs("id", "")));
    let routed = layout(&["eu", "us"], &moves);
    shop.upgrade(&routed);
    shop.put("us", "c", json!({"id": "3", "eu": "c"}));
    let rows = [shop.rows("eu"), shop.rows("us")];
    shop.revert();
    shop.upgrade(&routed);
    assert_eq!([shop.rows("eu"), shop.rows("us")], rows);
}

#[test]
fn rows_retain_their_keys_in_both_layouts() {
    let mut shop = shop(&["users"]);
    shop.put("users", "1", json!({"uuid": "u1"}));
    shop.upgrade(&rekeyed());
    shop.write(
        json!([["users", "u1", {"uuid": "u1", "n": 1}], ["users", "u2", {"n": 2}], ["users", "u3", {"id": "3"}]]),
    );
    let mut rows = shop.rows("users");
    shop.revert();
    assert_eq!(
        shop.rows("users"),
        json!({"1": {"uuid": "u1", "n": 1}, "3": {"id": "3"}})
    );
    rows["u3"]["n"] = json!(3);
    shop.put("users", "3", rows["u3"].clone());
    shop.upgrade(&rekeyed());
    assert_eq!(shop.rows("users"), rows);
    shop.put("users", "u2", Value::Null);
    shop.revert();
    shop.upgrade(&rekeyed());
    assert_eq!(shop.rows("users").get("u2"), None);
}

#[test]
fn later_row_displaces_a_row_without_source() {
    let mut shop = shop(&["users"]);
    shop.upgrade(&rekeyed());
    shop.put("users", "u1", json!({"n": 1}));
    shop.revert();
    shop.put("users", "1", json!({"uuid": "u1"}));
    shop.upgrade(&rekeyed());
    shop.step(Step::Finalize);
    assert_eq!(shop.rows("users"), json!({"u1": {"uuid": "u1"}}));
    assert_eq!(shop.retained(Purpose::Displaced), [r#"u1={"n":1}"#]);
}

#[test]
fn rows_without_source_still_expire() {
    let mut shop = shop(&["users"]);
    shop.upgrade(&rekeyed());
    for (key, at) in [("early", 10_000), ("middle", 20_000), ("late", 30_000)] {
        shop.write(json!([["users", key, {"name": key}], ["/until/users", key, at]]));
    }
    shop.revert();
    shop.run_timers(10_000);
    assert!(!shop.stores_text("early"));
    shop.plan(&rekeyed());
    shop.settle();
    shop.run_timers(20_000);
    shop.step(Step::Switch);
    assert_eq!(shop.rows("users"), json!({"late": {"name": "late"}}));
    shop.run_timers(30_000);
    assert_eq!(shop.rows("users"), json!({}));
}

#[test]
fn different_expiry_times_block_a_merge() {
    let mut shop = shop(&["users", "codes"]);
    for (key, at) in [("ada", 10_000), ("bob", 20_000)] {
        shop.write(json!([["users", key, {"name": key}], ["codes", key, {"code": 1}], ["/until/codes", key, at]]));
    }
    shop.plan(&merged());
    assert_eq!(blocking(&mut shop), (2, "ada".into()));
    shop.run_timers(10_000);
    assert_eq!(blocking(&mut shop), (1, "bob".into()));
    shop.step(Step::Approve);
    shop.step(Step::Switch);
    shop.run_timers(20_000);
    assert_eq!(
        shop.rows("users"),
        json!({"ada": {"name": "ada"}, "bob": {"name": "bob", "code": 1}})
    );
}

#[test]
fn merged_expiry_applies_to_every_part() {
    let mut shop = shop(&["users", "codes"]);
    shop.write(json!([["users", "bob", {"name": "guest"}], ["/until/users", "bob", 10_000]]));
    shop.upgrade(&merged());
    shop.put("users", "bob", json!({"name": "Bob"}));
    shop.write(json!([["users", "ada", {"name": "Ada", "code": 1}], ["/until/users", "ada", 10_000]]));
    shop.revert();
    shop.run_timers(10_000);
    assert_eq!(
        [shop.rows("users"), shop.rows("codes")],
        [json!({"bob": {"name": "Bob"}}), json!({})]
    );
}

#[test]
fn unlisted_field_of_merged_row_survives() {
    let mut shop = shop(&["users", "codes"]);
    shop.upgrade(&merged());
    shop.write(json!([["users", "ada", {"name": "Ada", "age": 36}], ["users", "bob", {"age": 1}]]));
    shop.revert();
    shop.put("codes", "ada", json!({"code": 1}));
    shop.upgrade(&merged());
    assert_eq!(
        shop.rows("users"),
        json!({"ada": {"name": "Ada", "age": 36, "code": 1}, "bob": {"age": 1}})
    );
}

#[test]
fn deleted_parts_stay_deleted() {
    let mut shop = shop(&["users"]);
    for key in ["ada", "bob", "eve"] {
        shop.put("users", key, json!({"name": key, "code": 1}));
    }
    shop.upgrade(&split());
    shop.write(json!([
        ["users", "ada", null],
        ["codes", "bob", null],
        ["/until/codes", "eve", 10_000]
    ]));
    let users = shop.rows("users");
    shop.step(Step::Approve);
    shop.revert();
    shop.run_timers(10_000);
    shop.upgrade(&split());
    assert_eq!(
        [shop.rows("users"), shop.rows("codes")],
        [users, json!({"ada": {"code": 1}})]
    );
}

#[test]
fn part_outlives_its_expired_main_part() {
    for is_planned in [false, true] {
        let mut shop = shop(&["users"]);
        shop.upgrade(&split());
        for key in ["ada", "bob", "eve"] {
            shop.write(
                json!([["users", key, {"name": key}], ["/until/users", key, 10_000], ["codes", key, {"code": 1}]]),
            );
        }
        shop.put("/until/codes", "bob", json!(20_000));
        shop.revert();
        shop.put("/until/users", "eve", json!(15_000));
        if is_planned {
            shop.plan(&split());
            shop.settle();
        }
        shop.run_timers(15_000);
        assert_eq!(shop.rows("users"), json!({}));
        if !is_planned {
            shop.plan(&split());
        }
        shop.step(Step::Switch);
        assert_eq!(shop.rows("codes"), json!({"ada": {"code": 1}, "bob": {"code": 1}}));
        shop.run_timers(20_000);
        assert_eq!(shop.rows("codes"), json!({"ada": {"code": 1}}));
    }
}

#[test]
fn merge_ignores_earlier_conversions_of_its_target() {
    let tables = [table("users", 2, &[1]), table("codes", 1, &[])];
    let migrate = Rc::new(|_, _, _| Some(json!({"name": "default"})));
    let mut shop = Shop::new(LEVEL_MAX, &tables, migrate, Rc::new(|_, input| input));
    shop.write(json!([["users", "ada", {"name": "Ada"}], ["codes", "ada", {"code": 1}]]));
    let mut layout = merged();
    layout.tables = vec![tables[0].clone()];
    shop.upgrade(&layout);
    assert_eq!(shop.rows("users"), json!({"ada": {"name": "Ada", "code": 1}}));
    shop.plan_replacement(&layout);
}

/// Returns the names of the warnings that the dry run of version 3 has.
fn warnings(shop: &Shop, mut layout: Layout) -> Vec<&'static str> {
    layout.contract.moves.iter_mut().for_each(|one| one.since = Version(3));
    let checks = schemas::preview(shop, &layout).checks.into_iter();
    let warnings = checks.filter(|it| it.verdict == crate::change::Verdict::Warning);
    warnings
        .map(|it| it.name)
        .filter(|name| ["moves", "tables"].contains(name))
        .collect()
}

#[test]
fn dry_run_warns_of_another_move_only() {
    let mut shop = shop(&["users"]);
    shop.upgrade(&split());
    shop.put("codes", "ada", json!({"code": 1, "issuer": 2}));
    shop.step(Step::Approve);
    shop.revert();
    let mut other = split();
    other.contract.moves[1].to = "pins".into();
    other.tables[1].name = "pins".into();
    for (mut layout, expected) in [(split(), &[][..]), (other, &["moves"])] {
        layout.finalize = true;
        assert_eq!(warnings(&shop, layout), expected);
    }
}

#[test]
fn dry_run_warns_of_a_converted_part() {
    let mut layout = merged();
    layout.tables = vec![table("users", 2, &[1])];
    assert_eq!(warnings(&shop(&["users", "codes"]), layout), ["moves"]);
}

#[test]
fn duplicate_row_without_source_is_displaced() {
    for is_backfilled in [false, true] {
        let (mut shop, mut layout) = (shop(&["users"]), rekeyed());
        layout.contract.indexes.push(TableIndex {
            name: "mail".into(),
            table: "users".into(),
            fields: vec!["/mail".into()],
            unique: true,
        });
        shop.upgrade(&layout);
        shop.put("users", "orphan", json!({"mail": "m"}));
        shop.revert();
        shop.plan(&layout);
        if is_backfilled {
            shop.settle();
        }
        let later = json!({"id": "1", "uuid": "u1", "mail": "m"});
        shop.put("users", "1", later.clone());
        shop.step(Step::Switch);
        shop.revert();
        shop.deploy(&layout);
        assert_eq!(shop.rows("users"), json!({"u1": later}));
        assert_eq!(shop.retained(Purpose::Displaced), [r#"u1/orphan={"mail":"m"}"#]);
    }
}
