//! Tests of migrations that send rows to a command.

use super::*;
use crate::apply::tests::calls::{CHARGE, ONCE};

/// Returns the number of commands that the target has run.
fn sent(pair: &Pair) -> u64 {
    pair.target.machine.streams()["notes.log"].0
}

fn with_lookup(pair: &mut Pair) {
    let lookup = Lookup {
        name: "parent".into(),
        table: "colors".into(),
        key: "ref".into(),
    };
    pair.tables.push(table("colors", ""));
    pair.mapping.tables = vec![TableMapping::default(); 2];
    pair.mapping.tables[0].lookups = vec![lookup];
}

/// Returns a pair that sends the source's only note to a command. The note refers to a row of `colors`.
fn with_command() -> Pair {
    let mut pair = with_rows(&[r#"a {"owner":1,"ref":"red"}"#]);
    act(&mut pair.source, |it| it.put("colors", b"red", br#"{"owner":2}"#));
    pair.tables[0].command = "put".into();
    pair
}

/// Asserts that later runs are blocked, until a confirmed one sends the note again.
#[track_caller]
fn assert_needs_confirmation(pair: &mut Pair) {
    pair.start(false);
    pair.assert_blocked();
    pair.target.step(pair.change, Step::Abort);
    pair.start(false);
    pair.assert_blocked();
    assert_eq!(sent(pair), 1);
    pair.resynchronize(true, false);
    pair.catch_up();
    assert_eq!(sent(pair), 2);
    pair.migrate(false);
    pair.verified();
    assert_eq!(sent(pair), 2);
}

#[test]
fn commands_are_sent_once() {
    let mut pair = with_rows(&["a 1", "b 2"]);
    pair.tables[0].command = "put".into();
    pair.migrate(false);
    act(&mut pair.source, |it| it.put(EXPIRES, b"a", b"900000"));
    pair.migrate(false);
    assert_eq!(sent(&pair), 2);
    write(&mut pair.source, &["a gone", "b 3"]);
    for _ in 0..2 {
        pair.migrate(false);
        pair.verified();
        assert_eq!(sent(&pair), 4);
    }
    pair.target.remove("notes", "");
    pair.target.purge();
    assert!(origin_rows(&pair.target).is_empty() && pair.target.machine.catalog().origins.is_empty());
}

#[test]
fn imported_rows_request_no_calls() {
    let mut pair = with_rows(&["a 1"]);
    let version = pair.target.machine.catalog().active_version("notes").unwrap();
    let next = version.manifest.version.0 + 1;
    let change = pair.target.switch_to_calling(next);
    pair.target.step(change, Step::Finalize);
    pair.target.act_once(CHARGE);
    let live = pair.target.call_ref("a");
    pair.target.notes.act = Some(|context| CHARGE(context).and_then(|()| ONCE(context)));
    pair.tables[0].command = "put".into();
    pair.migrate(false);
    assert_eq!(pair.target.call_ref("a"), live);
    assert_eq!(pair.target.stored_call("once"), None);
    assert_eq!(pair.target.machine.calls().of("notes").pending, 1);
}

#[test]
fn rows_of_commands_are_target_only() {
    let mut pair = with_rows(&["a 1"]);
    pair.tables.push(table("colors", "colors"));
    pair.tables[1].command = "put".into();
    pair.migrate(true);
    act(&mut pair.source, |it| it.put("colors", b"red", b"1"));
    pair.catch_up();
    assert_eq!((pair.verified().len(), pair.state().resynchronizations), (2, 0));
    assert_eq!(pair.state().targets["notes"].target_only.rows, 1);
}

#[test]
fn new_shape_needs_confirmation() {
    let mut pair = with_command();
    pair.migrate(false);
    install_notes(&mut pair.source, Run::manifest(2, 1, &[]), Vec::new());
    pair.migrate(false);
    install_notes(&mut pair.source, Run::manifest(5, 2, &[1]), Vec::new());
    assert_needs_confirmation(&mut pair);
}

#[test]
fn new_shape_of_a_lookup_needs_confirmation() {
    let mut pair = with_command();
    with_lookup(&mut pair);
    pair.migrate(false);
    // The table `colors` gets the shape of the first table.
    let mut manifest = Run::manifest(2, 2, &[1]);
    manifest.tables.push(Run::manifest(1, 1, &[]).tables.remove(0));
    manifest.tables[0].name = "unused".into();
    install_notes(&mut pair.source, manifest, Vec::new());
    assert_needs_confirmation(&mut pair);
}

#[test]
fn new_lookup_needs_confirmation() {
    let mut pair = with_command();
    pair.migrate(false);
    with_lookup(&mut pair);
    assert_needs_confirmation(&mut pair);
}
