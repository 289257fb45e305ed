//! Indexes over the elements of arrays.

use super::super::level::enable;
use super::*;
use crate::limits::{INDEXED_ELEMENTS_BYTES_MAX, INDEXED_ELEMENTS_MAX};

fn tags() -> TableIndex {
    index("tags", "/tags/*", false)
}

fn with_index(level: Level, index: TableIndex) -> Run {
    let mut run = Run::at(level);
    let change = run.prepared((1, 1, &[]), &[index]);
    assert_eq!(run.step(change, Step::Switch), "done");
    run
}

fn put_numbers(run: &mut Run, key: &str, count: usize) -> String {
    let tags: Vec<usize> = (0..count).collect();
    run.outcome("put", &format!(r#"{key} {{"tags":{tags:?}}}"#))
}

#[test]
fn each_distinct_element_has_an_entry() {
    let mut run = with_index(Level(3), tags());
    for row in [
        r#"a {"tags":["x","y","x"]}"#,
        r#"b {"tags":["y",1]}"#,
        r#"c {"tags":[]}"#,
    ] {
        run.outcome("put", row);
    }
    assert_eq!(run.scanned("tags", ""), ["c", "b", "a", "a", "b"]);
    run.outcome("put", r#"a {"tags":["z","x"]}"#);
    assert_eq!(run.scanned("tags", r#"{"equals":"y"}"#), ["b"]);
    assert_eq!(run.scanned("tags", r#"{"equals":"x"}"#), ["a"]);
    for key in ["a", "b", "c"] {
        run.outcome("put", &format!("{key} gone"));
    }
    assert_eq!(run.rows_in(run.stored_indexes()[0].0), 0);
}

#[test]
fn other_fields_repeat_for_each_element() {
    let mut compound = tags();
    compound.fields = ["/owner", "/tags/*", "/year"].map(str::to_owned).to_vec();
    let mut run = with_index(Level(3), compound);
    run.outcome("put", r#"a {"owner":"Ada","tags":[1,2],"year":9}"#);
    run.outcome("put", r#"b {"owner":"Ada","tags":[2],"year":8}"#);
    assert_eq!(run.scanned("tags", r#"{"equals":["Ada",2]}"#), ["b", "a"]);
    let (owner, tags) = ("x".repeat(1000), Vec::from_iter(0..INDEXED_ELEMENTS_BYTES_MAX / 1000));
    let large = format!(r#"c {{"owner":"{owner}","tags":{tags:?}}}"#);
    assert_eq!(run.outcome("put", &large), "failed effects_too_large");
}

#[test]
fn too_many_elements_fail_or_block() {
    let mut run = with_index(Level(3), tags());
    assert_eq!(put_numbers(&mut run, "a", INDEXED_ELEMENTS_MAX), "applied ");
    assert_eq!(
        put_numbers(&mut run, "a", INDEXED_ELEMENTS_MAX + 1),
        "failed effects_too_large"
    );

    let mut run = Run::at(Level(3));
    run.switched(1, 1, &[]);
    put_numbers(&mut run, "a", INDEXED_ELEMENTS_MAX + 1);
    let change = run.prepared((2, 1, &[]), &[tags()]);
    while run.fill(2) {}
    assert_eq!(run.blocking_index(change).failed, 1);
    put_numbers(&mut run, "a", 2);
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(run.scanned("tags", ""), ["a", "a"]);
}

#[test]
fn backfill_bounds_its_writes() {
    let mut run = Run::at(Level(3));
    run.switched(1, 1, &[]);
    let key_bytes = 1000;
    let rows = 2 + crate::limits::CONVERT_BYTES_MAX / (key_bytes * INDEXED_ELEMENTS_MAX) + 1;
    for row in 0..rows {
        put_numbers(&mut run, &format!("{row:0key_bytes$}"), INDEXED_ELEMENTS_MAX);
    }
    let change = run.prepared((2, 1, &[]), &[tags()]);
    run.fill(100);
    assert!(run.blocking_index(change).scanned < rows as u64);
    while run.fill(100) {}
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(run.scanned("tags", r#"{"equals":7}"#).len(), rows);
}

#[test]
fn elements_are_indexed_when_the_level_rises() {
    let mut run = with_index(Level(2), tags());
    put_numbers(&mut run, "a", 2);
    run.check_indexes();
    assert_eq!(run.scanned("tags", r#"{"equals":1}"#), [""; 0]);
    enable(&mut run, Feature::ElementIndexes);
    while run.fill(2) {}
    assert_eq!(run.scanned("tags", r#"{"equals":1}"#), ["a"]);
    assert_eq!(run.scanned("tags", r#"{"equals":null}"#), [""; 0]);
}

#[test]
fn rescan_reports_too_many_elements() {
    let mut run = with_index(Level(2), tags());
    put_numbers(&mut run, "a", INDEXED_ELEMENTS_MAX + 1);
    enable(&mut run, Feature::ElementIndexes);
    while run.fill(2) {}
    let failures = |run: &Run| {
        let (_, stored) = run.stored_indexes().remove(0);
        (stored.failed, stored.samples.len())
    };
    assert_eq!(failures(&run), (1, 1));
    assert_eq!(run.scanned("tags", ""), [""; 0]);
    assert!(put_numbers(&mut run, "a", INDEXED_ELEMENTS_MAX + 2).starts_with("applied "));
    assert_eq!(failures(&run), (1, 1));
    put_numbers(&mut run, "a", 1);
    assert_eq!(failures(&run), (0, 0));
    assert_eq!(run.scanned("tags", ""), ["a"]);
}

#[test]
fn unsupported_wildcards_are_refused_if_new() {
    let mut parallel = tags();
    parallel.fields.push("/other/*".into());
    for index in [index("tags", "/tags/*", true), parallel] {
        let indexes = [index.clone()];
        let refused = Run::at(Level(3)).plan_indexed(1, 1, &[], &indexes);
        assert!(
            matches!(
                refused,
                Decision::Refused {
                    code: "manifest_invalid",
                    ..
                }
            ),
            "{refused:?}"
        );
        let mut run = with_index(Level(2), index);
        enable(&mut run, Feature::ElementIndexes);
        let kept = run.plan_indexed(2, 1, &[], &indexes);
        assert!(matches!(kept, Decision::Planned(_)), "{kept:?}");
    }
}
