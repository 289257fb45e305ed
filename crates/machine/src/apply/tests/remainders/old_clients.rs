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

fn enable_feed(shop: &mut Shop, table: &str) -> Index {
    shop.run.switch_feed(table, true);
    shop.catalog().feed("notes", table).unwrap().since
}

/// Returns the changes that a client of `version` receives from a table's feed.
fn follow(shop: &Shop, table: &str, version: u32, since: Option<Index>) -> Result<Vec<Value>, ReadError> {
    let events = shop.run.rows.events.iter();
    let written = events
        .filter(|(stream, _)| *stream == feed_of("notes", table))
        .map(|(_, event)| {
            let change = RowChange::from_bytes(&event.value).unwrap();
            (
                event.key.clone().unwrap(),
                Row::new(change.shape, change.document.unwrap()),
            )
        });
    let read = Box::new(Read::Feed {
        application: "notes".into(),
        table: table.into(),
        since,
        written: written.collect(),
    });
    let layout = ExpectedLayout {
        version: Version(version),
        caller: None,
    };
    let read = Read::InLayout { read, layout };
    match shop
        .run
        .machine
        .read(&read, &shop.run.rows, &mut shop.code(), &mut shop.code())?
    {
        ReadValue::Feed { documents, .. } => Ok(documents.iter().map(|document| parse(document)).collect()),
        other => panic!("{other:?}"),
    }
}

fn is_unavailable(followed: Result<Vec<Value>, ReadError>) -> bool {
    matches!(followed, Err(ReadError::LayoutUnavailable { .. }))
}

/// Returns a shop whose feed has two changes in shape 2, which lacks the field `old`.
fn reshaped() -> Shop {
    let mut shop = shop(&[table("items", 1, &[])]);
    enable_feed(&mut shop, "items");
    shop.upgrade(&Layout::new(&[table("items", 2, &[1])], &[]));
    for n in [2, 3] {
        shop.put("items", "a", json!({"n": n, "shape": 2}));
    }
    shop
}

#[test]
fn feed_keeps_shape_until_finalization() {
    let mut shop = reshaped();
    let expected = [2, 3].map(|n| json!({"n": n, "shape": 1, "old": 1}));
    assert_eq!(follow(&shop, "items", 1, None).unwrap(), expected);
    shop.step(Step::Finalize);
    assert!(is_unavailable(follow(&shop, "items", 1, None)));
    assert_eq!(follow(&shop, "items", 2, None).unwrap().pop(), get(&shop, "items", 2));
}

#[test]
fn last_change_agrees_with_get() {
    let mut shop = reshaped();
    shop.step(Step::Revert);
    while let Some(batch) = next_batch(shop.catalog(), "notes", 1) {
        shop.apply(Body::ConvertRows(batch));
    }
    assert_eq!(get(&shop, "items", 1).unwrap()["old"], 1);
    assert_eq!(follow(&shop, "items", 1, None).unwrap().pop(), get(&shop, "items", 1));
    assert!(is_unavailable(follow(&shop, "items", 2, None)));
    // This retires the only version that converts the recorded shape.
    shop.settle();
    assert!(matches!(
        follow(&shop, "items", 1, None),
        Err(ReadError::ChangesTrimmed { .. })
    ));
}

#[test]
fn unconvertible_change_ends_the_feed() {
    let mut shop = reshaped();
    shop.code.migrate = Rc::new(|_, _, row: Value| (row["n"] != 3).then_some(row));
    assert_eq!(follow(&shop, "items", 1, None).unwrap().len(), 1);
    shop.code.migrate = Rc::new(|_, _, row: Value| (row["n"] != 2).then_some(row));
    assert!(matches!(
        follow(&shop, "items", 1, None),
        Err(ReadError::ChangesTrimmed { .. })
    ));
}

#[test]
fn feed_of_replaced_table_is_unavailable() {
    let mut shop = shop(&[table("items", 1, &[])]);
    enable_feed(&mut shop, "items");
    let mut moved = table_move("items", "items", programs("", "converted"), programs("", "converted"));
    moved.since = Version(2);
    shop.upgrade(&Layout::new(&[table("items", 1, &[])], &[moved]));
    let since = Some(enable_feed(&mut shop, "items"));
    assert!(is_unavailable(follow(&shop, "items", 1, since)));
    assert!(follow(&shop, "items", 2, since).is_ok());
    shop.revert();
    assert!(matches!(
        follow(&shop, "items", 1, since),
        Err(ReadError::ChangesTrimmed { .. })
    ));
    assert!(follow(&shop, "items", 1, None).is_ok());
}

#[test]
fn feed_of_renamed_table_continues() {
    for (program, is_enabled) in [("", true), ("converted", true), ("", false)] {
        let mut shop = shop(&[table("items", 1, &[])]);
        let since = is_enabled.then(|| enable_feed(&mut shop, "items"));
        let moved = table_move("items", "renamed", programs("", program), programs("", program));
        shop.upgrade(&Layout::new(&[table("renamed", 1, &[])], &[moved]));
        shop.put("renamed", "b", json!({"n": 2}));
        let followed = follow(&shop, "items", 1, since);
        assert_eq!(followed.as_ref().ok().map(Vec::len), since.map(|_| 1), "{followed:?}");
        shop.step(Step::Finalize);
        assert!(is_unavailable(follow(&shop, "items", 1, since)));
    }
}
