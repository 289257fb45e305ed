//! Tests of the bulk load, which must have the same result as the general path.

use super::*;

/// Copies 300 rows in one page. The general path handles the page if the key `own` of a local row is in its range.
fn copy_beside(own: &str) -> Pair {
    let mut pair = Pair::new();
    let copied: Vec<String> = (0..300).map(|n| format!(r#"k{n:03} {{"n":{n}}}"#)).collect();
    assert!(write(&mut pair.source, &copied) && write(&mut pair.target, &[format!("{own} 0")]));
    act(&mut pair.source, |it| it.put(EXPIRES, b"k200", b"900000"));
    pair.page_rows = 1000;
    pair.migrate(true);
    assert_eq!(pair.verified().len(), 301);
    pair
}

#[test]
fn bulk_load_matches_the_general_path() {
    let [bulk, general] = ["z", "a"].map(copy_beside);
    let stored = |pair: &Pair| {
        let mut rows = pair.target.rows.rows.clone();
        // The keys of the local row's index entries also end with its key.
        rows.retain(|(table, key), _| *table != SYSTEM_TABLE && !matches!(key.last(), Some(b'a' | b'z')));
        rows
    };
    assert_eq!(stored(&bulk), stored(&general));
    assert_eq!(bulk.state().sources, general.state().sources);
    assert_eq!(bulk.migration().tables, general.migration().tables);
}

#[test]
fn duplicate_ends_the_bulk_load() {
    let mut pair = Pair::new();
    let copied: Vec<String> = (0..300).map(|n| format!(r#"k{n:03} {{"n":{n}}}"#)).collect();
    assert!(write(&mut pair.source, &copied) && write(&mut pair.target, &[r#"z {"n":200}"#]));
    pair.page_rows = 1000;
    pair.migrate(true);
    assert_eq!(pair.stuck(), Some("k200"));
    pair.resume(true);
    assert_eq!(pair.verified().len(), 300);
}
