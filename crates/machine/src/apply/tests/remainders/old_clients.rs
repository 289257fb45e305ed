//! Reads in the layout of a named version.

use super::*;
use crate::ExpectedLayout;

/// Returns the row `a` as a client of `version` reads it, or `None` if that layout is not available.
fn get(shop: &Shop, table: &str, version: u32) -> Option<Value> {
    let read = Box::new(Read::Get {
        application: "notes".into(),
        table: table.into(),
        key: "a".into(),
    });
    let read = Read::InLayout {
        read,
        layout: ExpectedLayout {
            version: Version(version),
            caller: None,
        },
    };
    match shop
        .run
        .machine
        .read(&read, &shop.run.rows, &mut shop.code(), &mut shop.code())
    {
        Ok(ReadValue::Document(Some(document))) => Some(parse(&document)),
        Err(ReadError::LayoutUnavailable { .. }) => None,
        other => panic!("{other:?}"),
    }
}

fn shop(tables: &[TableSpec]) -> Shop {
    let migrate = |_, (_, to): (u16, u16), it: Value| Some(json!({"n": it["n"], "shape": to}));
    let mut shop = Shop::new(LEVEL_MAX, tables, Rc::new(migrate), Rc::new(|name, _| json!(name)));
    shop.write(
        tables
            .iter()
            .map(|it| json!([it.name, "a", {"n": 1, "shape": 1, "old": 1}]))
            .collect(),
    );
    shop
}

#[test]
fn old_shape_is_served_until_finalization() {
    let first = [table("items", 1, &[]), table("same", 1, &[])];
    let mut shop = shop(&first);
    for _ in 0..=crate::limits::RECENT_VERSIONS_RETAINED {
        shop.deploy(&Layout::new(&first, &[]));
        shop.settle();
    }
    assert!(!shop.catalog().applications["notes"].versions.contains_key(&Version(1)));
    shop.upgrade(&Layout::new(&[table("items", 2, &[1]), table("same", 1, &[])], &[]));
    shop.put("items", "a", json!({"n": 2, "shape": 2}));
    for version in [1, shop.version - 1] {
        assert_eq!(
            get(&shop, "items", version),
            Some(json!({"n": 2, "shape": 1, "old": 1}))
        );
    }
    shop.step(Step::Finalize);
    assert_eq!(
        [get(&shop, "items", 1), get(&shop, "items", shop.version - 1)],
        [None, None]
    );
    assert!(get(&shop, "same", 1).is_some() && get(&shop, "items", 999).is_some());
}

#[test]
fn moved_table_has_two_layouts() {
    for (to, program) in [("renamed", ""), ("items", "converted")] {
        let mut shop = shop(&[table("items", 1, &[])]);
        let old = get(&shop, "items", 1);
        let mut moved = table_move("items", to, programs("", program), programs("", program));
        moved.since = Version(2);
        let moved = Layout::new(&[table(to, 1, &[])], &[moved]);
        shop.upgrade(&moved);
        assert_eq!(get(&shop, "items", 1), old);
        shop.revert();
        assert_eq!(get(&shop, to, 2), None);
        shop.deploy(&moved);
        assert_eq!(get(&shop, "items", 1), None);
        assert!(get(&shop, to, 2).is_some());
    }
}

#[test]
fn reused_name_is_another_layout() {
    for program in ["", "converted"] {
        let mut shop = shop(&[table("items", 1, &[])]);
        let moved = table_move("items", "renamed", programs("", program), programs("", program));
        shop.deploy(&Layout::new(&[table("renamed", 1, &[])], &[moved]));
        shop.deploy(&Layout::new(&[table("renamed", 1, &[]), table("items", 1, &[])], &[]));
        shop.put("items", "a", json!(1));
        assert_eq!(
            [1, 3].map(|version| get(&shop, "items", version)),
            [None, Some(json!(1))]
        );
    }
}

#[test]
fn purged_name_is_another_layout() {
    let tables = [table("other", 1, &[]), table("items", 1, &[])];
    let mut shop = shop(&tables);
    shop.deploy(&Layout::new(&tables[..1], &[]));
    shop.run.control(Body::PurgeTable(crate::PurgeTable {
        application: "notes".into(),
        table: "items".into(),
    }));
    shop.deploy(&Layout::new(&tables, &[]));
    shop.put("items", "a", json!(1));
    assert_eq!(
        [1, 3].map(|version| get(&shop, "items", version)),
        [None, Some(json!(1))]
    );
}
