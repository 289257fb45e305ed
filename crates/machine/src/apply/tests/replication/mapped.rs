//! Tests of the provenance of rows that are filtered, transformed, given other keys or joined.

use super::*;

fn with_map(pair: &mut Pair, map: &str, lookup_table: Option<&str>) {
    let lookup = lookup_table.map(|table| Lookup {
        name: "parent".into(),
        table: table.into(),
        key: "ref".into(),
    });
    pair.mapping.tables = vec![TableMapping::default(); pair.tables.len()];
    (pair.mapping.tables[0].map, pair.mapping.tables[0].lookups) = (map.into(), lookup.into_iter().collect());
}

#[test]
fn filtered_rows_are_counted_and_removed() {
    let mut pair = with_rows(&[r#"a "odd""#, "b 2", "c 4"]);
    with_filter(&mut pair);
    pair.migrate(true);
    assert_eq!(
        (pair.verified(), pair.state().sources[0].filtered),
        (vec![r#"a "odd""#.to_owned()], 2)
    );
    write(&mut pair.source, &["a 0", r#"b "odd""#, "c gone"]);
    pair.catch_up();
    assert_eq!(
        (pair.verified(), pair.state().sources[0].filtered),
        (vec![r#"b "odd""#.to_owned()], 1)
    );
}

#[test]
fn filter_removes_own_rows_after_a_revert() {
    let mut pair = with_rows(&[r#"a "odd""#]);
    with_filter(&mut pair);
    pair.migrate(true);
    pair.switch();
    pair.mapping = Mapping::default();
    pair.migrate(true);
    write(&mut pair.source, &["b 2", "c 4"]);
    pair.catch_up();
    pair.switch();
    with_filter(&mut pair);
    pair.migrate(true);
    write(&mut pair.source, &["a 0", "b gone", "c 6"]);
    pair.catch_up();
    assert_eq!((pair.verified().len(), pair.state().sources[0].filtered), (0, 2));
}

#[test]
fn new_filter_retains_earlier_copies() {
    let mut pair = with_rows(&[r#"a "odd""#, "b 2", "c 4", "d 6"]);
    pair.migrate(false);
    write(&mut pair.source, &["c gone"]);
    with_filter(&mut pair);
    pair.start(false);
    pair.step();
    pair.target.step(pair.change, Step::Abort);
    pair.migrate(false);
    assert_eq!(pair.verified(), [r#"a "odd""#, "b 2", "d 6"]);
    assert_eq!(pair.state().targets["notes"].target_only.rows, 2);
    write(&mut pair.source, &["a 0"]);
    pair.migrate(false);
    assert_eq!(pair.verified(), ["b 2", "d 6"], "the filter is no longer new");
}

#[test]
fn new_shape_blocks_a_transform() {
    let mut pair = with_rows(&[r#"a {"owner":1}"#]);
    pair.tables[0].program = "strict".into();
    pair.migrate(true);
    install_notes(&mut pair.source, Run::manifest(2, 2, &[1]), Vec::new());
    pair.assert_blocked();
}

#[test]
fn unconverted_row_blocks_a_transform() {
    let mut pair = Pair::new();
    pair.tables = vec![table("colors", "colors")];
    act(&mut pair.source, |it| it.put("colors", b"a", br#""torn""#));
    install_notes(&mut pair.source, Run::manifest(2, 2, &[1]), Vec::new());
    pair.tables[0].program = "strict".into();
    pair.migrate(true);
    assert_eq!(pair.stuck(), Some("a"));
}

#[test]
fn resume_finds_a_distant_correction() {
    let mut pair = Pair::new();
    pair.tables[0].program = "strict".into();
    pair.migrate(true);
    write(&mut pair.source, &[r#"a "bad""#]);
    pair.catch_up();
    pair.resume(false);
    assert_eq!((pair.stuck(), pair.state().resynchronizations), (Some("a"), 0));
    for key in ["b", "c"] {
        write(
            &mut pair.source,
            &[format!(r#"{key} "{}""#, "x".repeat(SOURCE_PAGE_BYTES / 2))],
        );
    }
    write(&mut pair.source, &["a 1"]);
    pair.resume(false);
    pair.assert_mirrored(1);
}

#[test]
fn resume_finds_a_corrected_command() {
    let mut pair = Pair::new();
    (pair.tables[0].program, pair.tables[0].command) = ("strict".into(), "put".into());
    pair.migrate(true);
    write(&mut pair.source, &[r#"a "bad""#]);
    pair.catch_up();
    write(&mut pair.source, &["a 1"]);
    pair.resume(false);
    assert_eq!(pair.verified().len(), 1);
}

#[test]
fn reverse_migration_detects_a_shared_key() {
    let mut pair = with_rows(&[r#"a {"to":"a"}"#, r#"z {"to":"z"}"#]);
    pair.migrate(true);
    pair.switch();
    with_map(&mut pair, "rekey", None);
    pair.migrate(true);
    act(&mut pair.source, swap_values);
    pair.catch_up();
    let before = pair.verified();
    write(&mut pair.source, &[r#"b {"to":"a","v":1}"#]);
    pair.catch_up();
    assert_eq!(pair.stuck(), Some("b"));
    pair.resume(true);
    write(&mut pair.source, &["b gone"]);
    pair.catch_up();
    assert_eq!((pair.verified(), pair.state().sources[0].skipped), (before, 0));
}

#[test]
fn failed_entry_waits_for_all_skips() {
    let mut pair = with_rows(&["a 1"]);
    pair.tables[0].program = "strict".into();
    pair.migrate(true);
    write(&mut pair.source, &["d 4"]);
    write(&mut pair.source, &[r#"a "bad""#, r#"b "bad""#, "c 3"]);
    pair.catch_up();
    for key in ["a", "b"] {
        assert_eq!(pair.stuck(), Some(key));
        assert_eq!(rows(&pair.target, "notes"), ["a 1", "d 4"]);
        pair.resume(true);
    }
    assert_eq!(
        pair.verified(),
        ["c 3", "d 4"],
        "a skipped row does not keep its old value"
    );
    write(&mut pair.source, &["a 5"]);
    pair.catch_up();
    assert_eq!((pair.verified().len(), pair.state().sources[0].skipped), (3, 1));
}

#[test]
fn key_can_move_between_source_rows() {
    let mut pair = with_rows(&[r#"a {"to":"x"}"#, r#"b {"to":"w"}"#, r#"z {"to":"y"}"#]);
    with_map(&mut pair, "rekey", None);
    pair.migrate(true);
    act(&mut pair.source, swap_values);
    pair.catch_up();
    assert_eq!(pair.verified().len(), 3);
    pair.target.step(pair.change, Step::Abort);
    act(&mut pair.source, swap_values);
    pair.migrate(true);
    write(&mut pair.source, &["a gone"]);
    pair.catch_up();
    assert_eq!(pair.verified(), [r#"w {"to":"w"}"#, r#"y {"to":"y"}"#]);
    assert_eq!(pair.state().resynchronizations, 0);
}

#[test]
fn two_rows_with_one_key_block() {
    let mut pair = with_rows(&[r#"a {"to":"x"}"#, r#"b {"to":"w"}"#, r#"z {"to":"y"}"#]);
    with_map(&mut pair, "rekey", None);
    pair.migrate(false);
    write(&mut pair.source, &[r#"a {"to":"y"}"#]);
    pair.migrate(true);
    assert_eq!(pair.stuck(), Some("z"));
    pair.resume(true);
    write(&mut pair.source, &[r#"c {"to":"w"}"#]);
    pair.catch_up();
    assert_eq!(pair.stuck(), Some("c"));
}

#[test]
fn changed_lookup_updates_all_dependents() {
    let mut pair = Pair::new();
    pair.tables.push(table("colors", ""));
    pair.page_rows = 4000;
    with_map(&mut pair, "join", Some("colors"));
    act(&mut pair.source, |it| {
        it.put("colors", b"many", b"1")?;
        it.put("notes", b"one", br#"{"ref":"few"}"#)?;
        (0..=MIGRATION_WORK_ROWS_MAX)
            .try_for_each(|key| it.put("notes", key.to_string().as_bytes(), br#"{"ref":"many"}"#))
    });
    pair.migrate(true);
    act(&mut pair.source, |it| it.put("colors", b"few", b"2"));
    assert_eq!(pair.catch_up(), 1);
    assert_eq!(pair.verified().last().unwrap(), r#"one {"parent":2}"#);

    let reached = pair.migration().tables[0].reached;
    act(&mut pair.source, |it| it.delete("colors", b"many"));
    pair.step();
    assert_eq!(
        pair.migration().tables[0].reached,
        reached,
        "dependents are still queued"
    );
    pair.catch_up();
    let orphans = pair.verified().into_iter().filter(|row| row.ends_with("null}"));
    assert_eq!(orphans.count(), MIGRATION_WORK_ROWS_MAX + 1);
    assert_eq!(pair.state().sources[1].filtered, 0);
}

#[test]
fn table_can_look_up_its_own_rows() {
    let mut pair = with_rows(&[r#"a {"ref":"z"}"#, "b {}", r#"c {"ref":"c"}"#, r#"z {"v":1}"#]);
    with_map(&mut pair, "join", Some("notes"));
    pair.migrate(true);
    let copied = pair.verified();
    assert_eq!(
        (&*copied[0], &*copied[2]),
        (r#"a {"parent":{"v":1}}"#, r#"c {"parent":{"ref":"c"}}"#)
    );
    write(&mut pair.source, &["a gone", "b gone", "c gone", "z gone"]);
    pair.catch_up();
    assert_eq!((pair.verified().len(), origin_rows(&pair.target).len()), (0, 0));
}

#[test]
fn rows_of_unread_tables_become_target_only() {
    let mut pair = with_rows(&["a 1"]);
    pair.migrate(false);
    pair.tables = vec![table("colors", "notes")];
    pair.migrate(false);
    assert_eq!(pair.verified(), ["a 1"]);
    assert_eq!(pair.state().targets["notes"].target_only.rows, 1);
}
