//! Tests of the cost of scanning past deleted rows.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::*;
use crate::limits::{
    FJALL_STEP_REMOVED, FJALL_STEP_SLOW, STATE_GAP_ROWS_MIN, STATE_GAPS_MAX, STATE_SCAN_RECORDED_ROWS,
};

/// A backend that keeps a tombstone for each deleted row and skips tombstones one at a time, like an LSM tree.
pub(super) struct TombstoneBackend {
    rows: MemoryBackend,
    marks: Mutex<BTreeSet<(TableId, Bytes)>>,
    /// Total number of tombstones skipped.
    passed: AtomicU64,
    /// Number of deleted rows that are reported for each tombstone.
    weight: u64,
}

impl TombstoneBackend {
    pub(super) fn with_weight(weight: u64) -> TombstoneBackend {
        TombstoneBackend {
            rows: MemoryBackend::default(),
            marks: Mutex::default(),
            passed: AtomicU64::new(0),
            weight,
        }
    }
}

impl Backend for TombstoneBackend {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, Error> {
        self.rows.get(table, key)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), Error> {
        self.rows.scan(table, start, end, reverse, visit)
    }

    fn walk(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut Walk<'_>,
    ) -> Result<(), Error> {
        let all = end.map_or(Bound::Unbounded, |end| Bound::Excluded(Bytes::copy_from_slice(end)));
        let mut rest = (Bound::Included(Bytes::copy_from_slice(start)), all);
        let mut more = true;
        let mut pass = |item: Option<(&[u8], &Row)>| {
            let mut passed = rest.clone();
            if let Some((key, _)) = item {
                let here = Bound::Excluded(Bytes::copy_from_slice(key));
                if reverse {
                    (passed.0, rest.1) = (here.clone(), here)
                } else {
                    (passed.1, rest.0) = (here.clone(), here)
                }
            }
            let marks = self.marks.lock();
            let within = |(of, key): &&(TableId, Bytes)| *of == table && std::ops::RangeBounds::contains(&passed, key);
            let count = marks.iter().filter(within).count() as u64;
            drop(marks);
            self.passed.fetch_add(count, Relaxed);
            visit(count * self.weight, item)
        };
        self.rows.scan(table, start, end, reverse, &mut |key, row| {
            more = pass(Some((key, row)));
            more
        })?;
        if more {
            pass(None);
        }
        Ok(())
    }

    fn write(&self, batch: Vec<Write>) -> Result<(), Error> {
        let mut marks = self.marks.lock();
        for (table, key, row) in &batch {
            match row {
                Some(_) => marks.remove(&(*table, key.clone())),
                None => marks.insert((*table, key.clone())),
            };
        }
        self.rows.write(batch)
    }

    fn approximate_rows(&self) -> u64 {
        self.rows.approximate_rows()
    }

    fn view(&self) -> Arc<dyn View> {
        self.rows.view()
    }

    fn check_files(&self) -> Result<(), Error> {
        Ok(())
    }
}

const TABLE: TableId = TableId(1);

fn number(key: &[u8]) -> u32 {
    u32::from_be_bytes(key.try_into().unwrap())
}

fn put(state: &mut State, key: u32) {
    state.put(TABLE, &key.to_be_bytes(), row(1, ""));
}

fn checkpoint(state: &mut State) {
    let written = state.freeze().unwrap().write().unwrap();
    drop(state.finish(written));
}

/// Returns the first `count` keys of a scan.
fn first(state: &State, start: u32, reverse: bool, count: usize) -> Vec<u32> {
    let mut keys = Vec::new();
    let mut visit = |key: &[u8], _: &Row| {
        keys.push(number(key));
        keys.len() < count
    };
    let (start, end) = if reverse {
        (Vec::new(), Some(start.to_be_bytes()))
    } else {
        (start.to_be_bytes().to_vec(), None)
    };
    let end = end.as_ref().map(<[u8; 4]>::as_slice);
    state.scan(TABLE, &start, end, reverse, &mut visit).unwrap();
    keys
}

/// Simulates an application that uses a table as a queue for a long time, with checkpoints and a restart.
#[test]
fn queue_scan_cost_is_independent_of_deletions() {
    let marks = Arc::new(TombstoneBackend::with_weight(1));
    let open = || State::open(marks.clone(), StateOptions { cache_bytes: 64 << 10 });
    let mut state = open();
    const ROWS: u32 = 100;
    (0..ROWS).for_each(|key| put(&mut state, key));
    const TURNS: u32 = 3_000;
    for turn in 0..TURNS {
        // Read two rows, because a scan does so when an application requests one.
        assert_eq!(first(&state, 0, false, 2), [turn, turn + 1]);
        state.delete(TABLE, &turn.to_be_bytes());
        put(&mut state, turn + ROWS);
        if turn % 100 == 99 {
            checkpoint(&mut state);
        }
        if turn == TURNS / 2 {
            checkpoint(&mut state);
            state = open();
        }
    }
    let passed = marks.passed.load(Relaxed);
    assert!(passed < u64::from(2 * TURNS), "{passed} tombstones for {TURNS} scans");
}

/// Gaps also work in the middle of a table, and in reverse scans.
#[test]
fn tombstones_mid_table_are_skipped_once() {
    for reverse in [false, true] {
        let marks = Arc::new(TombstoneBackend::with_weight(1));
        let mut state = State::open(marks.clone(), StateOptions { cache_bytes: 0 });
        (0..1_000).for_each(|key| put(&mut state, key));
        checkpoint(&mut state);
        (100..900_u32).for_each(|key| state.delete(TABLE, &key.to_be_bytes()));
        checkpoint(&mut state);
        let (start, expected) = if reverse {
            (902, [901, 900, 99, 98])
        } else {
            (98, [98, 99, 900, 901])
        };
        for _ in 0..10 {
            assert_eq!(first(&state, start, reverse, 4), expected);
        }
        assert_eq!(marks.passed.load(Relaxed), 800);
        // A row inserted into the gap is found immediately, and the gaps on both sides of it remain known.
        put(&mut state, 500);
        for _ in 0..10 {
            let found = first(&state, start, reverse, 4);
            assert_eq!((found[0], found[2]), (expected[0], 500));
        }
        // Only the tombstone of the inserted row is counted again.
        assert_eq!(marks.passed.load(Relaxed), 810);
    }
}

#[test]
fn gaps_have_minimum_size_and_bounded_count() {
    let step = STATE_GAP_ROWS_MIN as u32 + 1;
    for removed in [step - 2, step - 1] {
        let marks = Arc::new(TombstoneBackend::with_weight(1));
        let mut state = State::open(marks, StateOptions { cache_bytes: 0 });
        let rows = 2 * STATE_GAPS_MAX as u32;
        (0..rows * step).for_each(|key| put(&mut state, key));
        let gone = (0..rows * step).filter(|key| (1..=removed).contains(&(key % step)));
        gone.for_each(|key| state.delete(TABLE, &key.to_be_bytes()));
        let known = |state: &State| state.memory.read().gaps.lock().count(TABLE);
        // A long scan records only the gaps near its start.
        assert_eq!(first(&state, 0, false, usize::MAX).len() as u32 % rows, 0);
        let at_once = if removed == step - 1 {
            STATE_SCAN_RECORDED_ROWS - 1
        } else {
            0
        };
        assert_eq!(known(&state), at_once, "{removed}");
        let mut most = 0;
        for at in 0..rows - 1 {
            assert_eq!(first(&state, at * step, false, 2)[0], at * step);
            most = most.max(known(&state));
        }
        assert_eq!(most, if removed == step - 1 { STATE_GAPS_MAX } else { 0 });
    }
}

/// After a restart, earlier deletions are unknown, and fjall does not report them. They are estimated from the time
/// that a step takes.
#[test]
fn fjall_estimates_tombstones_from_elapsed_time() {
    let directory = tempfile::tempdir().unwrap();
    const ROWS: u32 = 100_000;
    let all =
        |row: Option<Row>| (0..ROWS).map(move |key| (TABLE, Bytes::copy_from_slice(&key.to_be_bytes()), row.clone()));
    {
        let backend = fjall(directory.path());
        backend.write(all(Some(row(1, ""))).collect()).unwrap();
        backend
            .write(all(None).skip(1).take(ROWS as usize - 2).collect())
            .unwrap();
    }
    let backend = fjall(directory.path());
    for reverse in [false, true] {
        let mut seen = Vec::new();
        let mut visit = |removed: u64, item: Option<(&[u8], &Row)>| {
            seen.push((removed, item.map(|(key, _)| number(key))));
            true
        };
        backend.walk(TABLE, b"", None, reverse, &mut visit).unwrap();
        let keys: Vec<Option<u32>> = seen.iter().map(|(_, key)| *key).collect();
        let (near, far) = if reverse { (ROWS - 1, 0) } else { (0, ROWS - 1) };
        assert_eq!(keys, [Some(near), Some(far), None]);
        let least = (FJALL_STEP_SLOW.as_nanos() / FJALL_STEP_REMOVED.as_nanos()) as u64;
        assert!(seen[1].0 >= least, "{seen:?}");
    }
}
