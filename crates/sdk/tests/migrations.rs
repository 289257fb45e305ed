//! Calls a history's functions by the names that the host uses.

#![cfg(feature = "migrations")]

use sdk::testing::MemoryHost;
use sdk::{Context, Group, History, Host, Keys, Migration, Parts, Query, Refusal};

// The templates of `seachange app migration new` compile unmodified, because their placeholders are inside strings.
#[path = "../../seachange/templates/migration/calls.rs"]
mod calls;
#[path = "../../seachange/templates/migration/groups.rs"]
mod groups;
#[path = "../../seachange/templates/migration/rename.rs"]
mod rename;
#[path = "../../seachange/templates/migration/rows.rs"]
mod rows;
#[path = "../../seachange/templates/migration/timers.rs"]
mod timers;

const HISTORY: History = History::new(&[("1_a", parts), ("2_undo_a", || parts().undo())]);
const GROUP: &str = r#"{"id":"ada","rows":[]}"#;

fn parts() -> Parts {
    Parts::new()
        .rows(
            "prices",
            |euros: u64, _| Ok(euros * 100),
            |cents: u64, _| Ok(cents / 100),
        )
        .groups(
            |group| group.put("first", "up", &1),
            |group| group.put("first", "down", &1),
        )
        .groups(totals, |group| group.aggregate("total", "ada"))
        .timers("remind", to_new_key, |id: String, keys| keys.old_key("accounts", &id))
        .calls("charged", |id: u64, _| Ok([id]), |[id]: [u64; 1], _| Ok(id))
}

fn to_new_key(id: String, keys: &mut Keys<'_>) -> Result<String, Refusal> {
    keys.new_key("accounts", &id)
}

fn totals(group: &mut Group<'_>) -> Result<(), Refusal> {
    let total: i128 = group.aggregate("total", [group.id()])?;
    let last: Option<u64> = group.aggregate("last", ())?;
    group.put("totals", "ada", &(total, last))
}

/// Returns the output, or the refusal.
fn text(result: Result<Vec<u8>, Refusal>) -> String {
    String::from_utf8(result.unwrap_or_else(Refusal::into_bytes)).unwrap()
}

fn query(name: &str, payload: &str) -> String {
    let rows = [
        ("/aggregate/total", r#"["ada"]"#, "36893488147419103233"),
        ("/aggregate/last", "[]", "null"),
        ("/new-key/accounts", "1", r#""new""#),
        ("/old-key/accounts", "new", r#""1""#),
    ];
    let mut host = MemoryHost::new(&rows.map(|(table, ..)| table), &[]);
    for (table, key, document) in rows {
        host.put(table, key.as_bytes(), document.as_bytes());
    }
    let payload = payload.as_bytes();
    let reply = HISTORY.query(&mut Context::new(&mut host), Query { name, payload });
    text(reply.map(sdk::Reply::into_bytes))
}

#[test]
fn rows_are_converted_by_name() {
    for (table, expected) in [
        ("1_a/prices/up", "120000"),
        ("1_a/prices/down", "12"),
        ("2_undo_a/prices/up", "12"),
    ] {
        let row = Migration {
            table,
            from: 1,
            to: 2,
            key: b"tea",
            document: b"1200",
        };
        assert_eq!(text(HISTORY.migrate(row)), expected, "{table}");
        for table in ["prices", "1_a/other/up", "3_b/prices/up", "1_a/prices/back"] {
            assert!(text(HISTORY.migrate(Migration { table, ..row })).contains("unknown_migration"));
        }
    }
}

#[test]
fn queries_reach_their_parts() {
    for (name, payload, expected) in [
        ("1_a/up", GROUP, r#""key":"up""#),
        ("2_undo_a/up", GROUP, r#""key":"down""#),
        ("1_a.2/up", GROUP, "[36893488147419103233,null]"),
        ("1_a.2/down", GROUP, "array or a tuple"),
        ("1_a/timers/remind/up", r#""1""#, r#""new""#),
        ("1_a/timers/remind/down", r#""new""#, r#""1""#),
        ("2_undo_a/calls/charged/down", "7", "[7]"),
        ("1_a/calls/charged/down", "7", "malformed"),
        ("1_a/calls/remind/up", "7", "unknown_migration"),
        ("1_a.3/up", GROUP, "unknown_migration"),
        ("1_a.0/up", GROUP, "unknown_migration"),
        ("sum", "", "unknown_query"),
    ] {
        let reply = query(name, payload);
        assert!(reply.contains(expected), "{name}: {reply}");
    }
}

#[test]
fn templates_return_parts() {
    for parts in [calls::parts, groups::parts, rename::parts, rows::parts, timers::parts] {
        drop(parts());
    }
}
