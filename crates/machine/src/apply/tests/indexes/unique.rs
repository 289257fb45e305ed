//! Unique indexes over values that are compared by fingerprint.

use super::super::level::enable;
use super::*;

const APPLIED: &str = "applied";
const REFUSED: &str = "refused";

fn with_unique_index(level: Level) -> Run {
    let mut run = Run::at(level);
    let change = run.prepared((1, 1, &[]), &[index("url", "/url", true)]);
    assert_eq!(run.step(change, Step::Switch), "done");
    run
}

/// Returns a cluster that stored `rows` rows with the same array at level 2, and has just raised its level.
fn with_duplicates(rows: usize) -> Run {
    let mut run = with_unique_index(Level(2));
    for row in 0..rows {
        assert_eq!(put(&mut run, &format!("k{row:02}"), "[1]"), APPLIED);
    }
    enable(&mut run, Feature::UniqueValues);
    run
}

fn put(run: &mut Run, key: &str, url: &str) -> String {
    let outcome = run.outcome("put", &format!(r#"{key} {{"url":{url}}}"#));
    outcome.split(' ').next().unwrap().to_owned()
}

fn stored(run: &Run) -> StoredIndex {
    run.stored_indexes().remove(0).1
}

#[test]
fn equal_values_are_refused_from_level_3() {
    let long = |end: char| format!("\"{}{end}\"", "x".repeat(crate::limits::INDEXED_TEXT_BYTES_MAX));
    let digits = |end: char| format!("{}{end}", "7".repeat(crate::limits::INDEXED_DIGITS_MAX));
    for (first, equal, other) in [
        (r#"["a"]"#, r#"[ "\u0061" ]"#, r#"["b"]"#),
        (r#"{"a":1,"b":2}"#, r#"{"b":2.0,"a":1}"#, r#"{"a":2,"b":1}"#),
        (&long('a'), &long('a'), &long('b')),
        (&digits('1'), &digits('1'), &digits('2')),
    ] {
        for (level, second) in [(Level(2), APPLIED), (Level(3), REFUSED)] {
            let mut run = with_unique_index(level);
            assert_eq!(put(&mut run, "a", first), APPLIED);
            assert_eq!(put(&mut run, "b", equal), second, "{equal}");
            assert_eq!(put(&mut run, "c", other), APPLIED);
            assert_eq!(put(&mut run, "a", "null"), APPLIED);
            assert_eq!(put(&mut run, "b", equal), APPLIED);
            assert_eq!(run.scanned("url", ""), ["a", "b", "c"]);
            for key in ["a", "b", "c"] {
                run.outcome("put", &format!("{key} gone"));
            }
            assert_eq!(run.rows_in(run.stored_indexes()[0].0), 0);
        }
    }
}

#[test]
fn compound_index_compares_all_fields() {
    let mut run = Run::at(Level(3));
    let mut compound = index("url", "/url", true);
    compound.fields.push("/site".into());
    let change = run.prepared((1, 1, &[]), &[compound]);
    run.step(change, Step::Switch);
    for (key, fields, expected) in [
        ("a", r#"[1],"site":1"#, APPLIED),
        ("b", r#"[1],"site":2"#, APPLIED),
        ("c", r#"[1],"site":1.0"#, REFUSED),
        ("d", "[1]", APPLIED),
        ("e", r#"[1],"site":null"#, APPLIED),
    ] {
        assert_eq!(put(&mut run, key, fields), expected, "{key}");
    }
}

#[test]
fn existing_duplicates_are_reported_and_kept() {
    let mut run = with_duplicates(3);
    while run.fill(2) {}
    assert_eq!((stored(&run).duplicates, stored(&run).samples.len()), (2, 2));
    assert_eq!(run.scanned("url", ""), ["k00", "k01", "k02"]);
    assert_eq!(put(&mut run, "new", "[1]"), REFUSED);
    assert_eq!(put(&mut run, "k01", r#"[1],"edited":true"#), APPLIED);
    assert_eq!(put(&mut run, "k01", "[2]"), APPLIED);
    assert!(run.outcome("put", "k02 gone").starts_with(APPLIED));
    while run.fill(2) {}
    assert_eq!((stored(&run).duplicates, stored(&run).samples.len()), (0, 0));
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn duplicates_are_replaceable_during_the_rescan() {
    let mut run = with_duplicates(3);
    assert!(run.fill(1));
    assert_eq!(put(&mut run, "k02", r#"[1],"edited":true"#), APPLIED);
    assert_eq!(put(&mut run, "new", "[1]"), REFUSED);
    while run.fill(1) {}
    assert_eq!(stored(&run).duplicates, 2);
}

#[test]
fn resolving_one_duplicate_permits_no_other() {
    let mut run = with_duplicates(2);
    while run.fill(2) {}
    assert_eq!(put(&mut run, "a", "7"), APPLIED);
    run.notes.act = Some(|context| {
        context.delete("notes", b"k00")?;
        context.put("notes", b"b", br#"{"url":7}"#)
    });
    assert!(run.outcome("put", "").starts_with(REFUSED));
}

#[test]
fn samples_eventually_name_every_duplicate() {
    let mut run = with_duplicates(crate::limits::CONVERSION_SAMPLES_MAX * 2);
    while run.fill(100) {}
    while let Some(sample) = stored(&run).samples.first() {
        run.outcome("put", &format!("{} gone", String::from_utf8_lossy(&sample.key)));
        while run.fill(100) {}
    }
    assert_eq!((stored(&run).duplicates, run.table("notes").len()), (0, 1));
}

#[test]
fn existing_duplicates_block_only_new_indexes() {
    let mut run = with_duplicates(2);
    while run.fill(2) {}
    let same = run.prepared((2, 1, &[]), &[index("url", "/url", true)]);
    assert_eq!(run.step(same, Step::Switch), "done");
    run.step(same, Step::Finalize);
    let new = run.prepared((3, 1, &[]), &[index("all", "/url/0", true)]);
    while run.fill(2) {}
    assert_eq!(run.step(new, Step::Switch), "change_blocked");
}

#[test]
fn removed_application_is_not_rescanned() {
    let mut run = with_duplicates(2);
    run.remove("notes", "");
    assert_eq!(next_fill(run.machine.catalog(), "notes", 1), None);
}

#[test]
fn migration_imports_only_formerly_permitted_duplicates() {
    let mut run = with_unique_index(Level(3));
    let (array, number) = (Some(r#"{"url":[1]}"#), Some(r#"{"url":1}"#));
    super::super::migrations::import(&mut run, &[("a", array), ("b", array), ("c", number), ("d", number)]);
    assert_eq!(run.table("notes").into_keys().collect::<Vec<_>>(), ["a", "b", "c"]);
    assert_eq!(stored(&run).duplicates, 1);
}

/// Returns a cluster with three duplicates from level 2, of which `expired` have expired and are not deleted yet.
fn with_expired_duplicates(expired: &[&str]) -> Run {
    let mut run = with_duplicates(3);
    while run.fill(2) {}
    let actions: [(&str, Act); 3] = [
        ("k00", |context| context.put("/until/notes", b"k00", b"5000")),
        ("k01", |context| context.put("/until/notes", b"k01", b"5000")),
        ("k02", |context| context.put("/until/notes", b"k02", b"5000")),
    ];
    for (_, act) in actions.into_iter().filter(|(key, _)| expired.contains(key)) {
        run.notes.act = Some(act);
        assert_eq!(run.outcome("put", ""), "applied ");
    }
    (run.notes.act, run.time) = (None, 5000);
    run
}

#[test]
fn expired_duplicate_permits_no_other() {
    for expired in [&["k00"][..], &["k02"], &["k01", "k02"]] {
        let mut run = with_expired_duplicates(expired);
        assert_eq!(put(&mut run, "new", "[1]"), REFUSED, "{expired:?}");
        assert_eq!(put(&mut run, expired[0], "[1]"), REFUSED, "{expired:?}");
        assert_eq!(put(&mut run, expired[0], "[2]"), APPLIED);
    }
    let mut run = with_expired_duplicates(&["k00", "k01", "k02"]);
    assert_eq!(put(&mut run, "new", "[1]"), APPLIED);
    assert_eq!(put(&mut run, "other", "[1]"), REFUSED);
}

#[test]
fn last_live_duplicate_frees_one_value() {
    let mut run = with_expired_duplicates(&["k01", "k02"]);
    run.notes.act = Some(|context| {
        context.delete("notes", b"k00")?;
        context.put("notes", b"x", br#"{"url":[1]}"#)?;
        context.put("notes", b"y", br#"{"url":[1]}"#)
    });
    assert!(run.outcome("put", "").starts_with(REFUSED));
    run.notes.act = None;
    assert_eq!(put(&mut run, "k00", r#"[1],"edited":true"#), APPLIED);
    run.run_timers(6000);
    assert_eq!((run.scanned("url", "").len(), stored(&run).duplicates), (1, 0));
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn rescan_keeps_entries_of_unconvertible_rows() {
    let mut run = with_unique_index(Level(2));
    assert_eq!(put(&mut run, "a", "[1]"), APPLIED);
    // Version 4 inherits the index of version 2, but cannot convert the row.
    for version in [2, 4] {
        let change = run.prepared((version, 2, &[1]), &[index("url", "/url", true)]);
        while run.fill(10) {}
        assert_eq!(run.step(change, Step::Switch), "done");
        assert_eq!(run.step(change, Step::Finalize), "done");
    }
    let entries = |run: &Run| {
        let mut indexes = run.stored_indexes().into_iter();
        let (id, index) = indexes.find(|(_, index)| index.shape == Shape(2)).unwrap();
        (run.rows_in(id), index.failed, index.done.is_some())
    };
    enable(&mut run, Feature::UniqueValues);
    assert_eq!(entries(&run), (2, 0, false));
    while run.fill(10) {}
    assert_eq!(entries(&run), (2, 0, true));
}
