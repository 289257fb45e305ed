//! Repairs of states with one changed bit.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use machine::{Row, Shape, TableId};

use super::tree::until;
use crate::state::{Backend, DamagedState, DiskBackend, DiskOptions, ErasureProgress, View};

type Rows = BTreeMap<(TableId, Bytes), Row>;

fn rows_of(view: &dyn View) -> Rows {
    let mut rows = Rows::new();
    let add =
        &mut |table, key: &[u8], row: &Row| rows.insert((table, Bytes::copy_from_slice(key)), row.clone()).is_none();
    view.rows(add).unwrap();
    rows
}

/// Writes rows of `bytes` bytes in two tables. A second run overwrites and deletes some of them.
fn create(directory: &Path, count: u32, bytes: usize, runs: usize) -> Rows {
    let backend = DiskBackend::open(directory, DiskOptions::default()).unwrap();
    backend.convert().unwrap();
    // Stops the compactions, which could merge the runs.
    backend.prepare_to_close();
    for (round, step) in [(1, 1), (2, 3)].into_iter().take(runs) {
        let write = |number: u32| {
            let document = Vec::from_iter(number.to_be_bytes().into_iter().chain([round]).cycle().take(bytes));
            let row = Row {
                shape: Shape(0),
                document: document.into(),
            };
            let key = Bytes::from(format!("{number:08}"));
            (
                TableId(20 + number % 2),
                key,
                (round == 1 || number % 4 > 1).then_some(row),
            )
        };
        backend.write((0..count).step_by(step).map(write).collect()).unwrap();
    }
    rows_of(&*backend.view())
}

/// Repairs the state with the rows of `expected`. Returns how many it has needed, or `None` if the files cannot be opened.
fn repair(directory: &Path, expected: &Rows) -> Option<usize> {
    let damaged = DamagedState::open(directory).ok()?.unwrap();
    assert!(!damaged.files().is_empty());
    let repaired = tempfile::tempdir().unwrap();
    let mut patch = damaged.patch(repaired.path()).unwrap();
    let mut missing = expected.clone();
    missing.retain(|(table, key), _| patch.gaps().iter().any(|gap| gap.contains(*table, key)));
    assert_eq!(rows_of(&*patch.view().unwrap()).len() + missing.len(), expected.len());
    let count = missing.len();
    missing
        .into_iter()
        .try_for_each(|((table, key), row)| patch.write((table, key, Some(row))))
        .unwrap();
    patch.finish().unwrap();
    let backend = DiskBackend::open(repaired.path(), DiskOptions::default()).unwrap();
    backend.check_files().unwrap();
    // The merges delete each blob file that the engine counts as garbage.
    for _ in 0..2 {
        backend.begin_erasure().unwrap();
        until(&backend, |_| backend.erasure_progress() == ErasureProgress::Done);
    }
    assert!(rows_of(&*backend.view()) == *expected);
    assert!(
        expected
            .iter()
            .all(|((table, key), row)| backend.get(*table, key).unwrap().as_ref() == Some(row))
    );
    Some(count)
}

/// Changes `flips` bits of each file in turn. Returns the numbers of rows that the repairs have needed.
fn needed_rows(count: u32, bytes: usize, flips: usize) -> Vec<usize> {
    let (directory, mut needed) = (tempfile::tempdir().unwrap(), Vec::new());
    let expected = create(directory.path(), count, bytes, 2);
    let listed = DamagedState::open(directory.path()).unwrap().unwrap();
    assert!(listed.files().is_empty());
    let folders = ["tree/tables", "tree/blobs"].map(|name| fs::read_dir(directory.path().join(name)).unwrap());
    let files: Vec<PathBuf> = folders
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path())
        .collect();
    for path in files {
        let whole = fs::read(&path).unwrap();
        for at in (0..flips).map(|flip| 40 + flip * (whole.len() - 40) / flips) {
            let mut flipped = whole.clone();
            flipped[at] ^= 4;
            fs::write(&path, flipped).unwrap();
            needed.extend(repair(directory.path(), &expected));
        }
        fs::write(&path, whole).unwrap();
    }
    needed
}

#[test]
fn damaged_block_revives_no_deleted_row() {
    let needed = needed_rows(3_000, 100, 8);
    assert!(needed.len() >= 16 && needed.iter().any(|rows| *rows > 0), "{needed:?}");
    assert!(needed.iter().all(|rows| *rows < 600), "{needed:?}");
}

#[test]
fn damaged_large_row_is_the_only_gap() {
    let needed = needed_rows(48, 100_000, 3);
    assert!(needed.contains(&1), "{needed:?}");
}

#[test]
fn rewritten_large_rows_are_not_garbage() {
    for folders in [&["tree/tables"][..], &["tree/tables", "tree/blobs"]] {
        let directory = tempfile::tempdir().unwrap();
        let expected = create(directory.path(), 48, 100_000, 1);
        for folder in folders {
            let entries = fs::read_dir(directory.path().join(folder)).unwrap();
            let paths = entries.map(|entry| entry.unwrap().path());
            let largest = paths.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
            let mut bytes = fs::read(&largest).unwrap();
            bytes[200] ^= 4;
            fs::write(&largest, bytes).unwrap();
        }
        assert!(repair(directory.path(), &expected).is_some(), "{folders:?}");
    }
}
