//! Tests of the reference implementation that recomputes the indexes from the rows.

use super::*;

/// Returns a cluster with a unique index and an index over elements, each with scalars and arrays.
fn indexed(level: u16) -> Run {
    let mut run = Run::at(Level(level));
    let indexes = [index("url", "/url", true), index("tags", "/tags/*", false)];
    let change = run.prepared((1, 1, &[]), &indexes);
    while run.fill(10) {}
    assert_eq!(run.step(change, Step::Switch), "done");
    for row in [
        r#"a {"url":"x","tags":["red","blue"]}"#,
        r#"b {"url":[1],"tags":["red"]}"#,
        r#"c {"url":{"n":1},"tags":[]}"#,
        "d {}",
    ] {
        assert_eq!(run.outcome("put", row), "applied ");
    }
    run
}

/// Returns the names of the indexes that differ from their recomputation.
fn differing(run: &Run, rows: &Rows) -> Vec<String> {
    let differences = run.machine.index_differences(rows).unwrap();
    let name = |difference: &String| difference.split(' ').nth(1).unwrap().to_owned();
    differences.iter().map(name).collect()
}

#[test]
fn correct_indexes_have_no_differences() {
    for level in [2, 4] {
        let run = indexed(level);
        assert_eq!(run.stored_indexes().len(), 2);
        assert_eq!(run.machine.index_differences(&run.rows).unwrap(), [""; 0]);
    }
}

#[test]
fn missing_and_extra_entries_are_reported() {
    for run in [2, 4].map(indexed) {
        for (id, index) in run.stored_indexes() {
            assert!(run.rows_in(id) >= 8);
            for ((_, key), row) in run.rows.rows.iter().filter(|((table, _), _)| *table == id) {
                let (mut missing, mut extra) = (run.rows.clone(), run.rows.clone());
                missing.delete(id, key);
                extra.put(id, &[key, &b"x"[..]].concat(), row.clone());
                for rows in [missing, extra] {
                    assert_eq!(differing(&run, &rows), [index.spec.name.as_str()], "{key:?}");
                }
            }
        }
    }
}

#[test]
fn wrong_counts_are_reported() {
    for (level, counts) in [(2, (1, 0)), (2, (0, 1)), (4, (1, 0)), (4, (0, 1))] {
        let mut run = indexed(level);
        let (id, StoredIndex { spec, .. }) = run.stored_indexes().remove(0);
        let indexes = run.machine.catalog_mut().indexes.get_mut("notes").unwrap();
        let index = indexes.stored.get_mut(&id).unwrap();
        (index.duplicates, index.failed) = counts;
        assert_eq!(differing(&run, &run.rows), [spec.name]);
    }
}
