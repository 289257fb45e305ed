//! Tests of migrations that select a table's rows by key prefix.

use super::*;

fn select(pair: &mut Pair, prefix: &str) {
    pair.mapping = with_rules(TableMapping {
        scope: Some(vec![prefix.into()]),
        reverse_scope: Some(vec![prefix.into()]),
        ..TableMapping::default()
    });
}

#[test]
fn earlier_copies_retain_their_provenance() {
    let mut pair = with_rows(&["a/1 1", "a/2 2", "a/3 3", "a/4 4", "b/1 5", "c/1 6"]);
    select(&mut pair, "a/");
    pair.migrate(false);
    write(&mut pair.source, &["a/1 new"]);
    write(&mut pair.target, &["a/3 own", "a/4 gone"]);
    select(&mut pair, "b/");
    for _ in 0..2 {
        pair.migrate(false);
        assert_eq!(pair.verified(), ["a/1 1", "a/2 2", "a/3 own", "b/1 5"]);
        let (state, target_only) = (pair.state(), pair.state().targets["notes"].target_only.rows);
        assert_eq!(
            (target_only, state.sources[0].filtered, state.resynchronizations),
            (1, 5, 0)
        );
    }
    write(&mut pair.source, &["a/2 gone", "a/3 gone"]);
    select(&mut pair, "a/");
    pair.migrate(false);
    assert_eq!(pair.verified(), ["a/1 new", "a/3 own", "a/4 4", "b/1 5"]);
}

#[test]
fn row_outside_the_scope_yields_its_key() {
    let mut pair = with_rows(&[r#"a/1 {"to":"x"}"#, r#"b/1 {"to":"x","v":2}"#]);
    for prefix in ["a/", "b/"] {
        select(&mut pair, prefix);
        pair.mapping.tables[0].map = "rekey".into();
        pair.migrate(false);
    }
    assert_eq!(pair.verified(), [r#"x {"to":"x","v":2}"#]);
}

#[test]
fn reverse_migration_leaves_other_rows_alone() {
    let mut pair = with_rows(&["a/1 1", "b/1 2"]);
    select(&mut pair, "a/");
    pair.migrate(true);
    pair.switch_and_reverse();
    write(&mut pair.source, &["a/1 3", "b/1 4", "b/2 5"]);
    pair.catch_up();
    assert_eq!(pair.verified(), ["a/1 3", "b/1 2"]);
    assert_eq!(pair.state().sources[0].filtered, 2);
}
