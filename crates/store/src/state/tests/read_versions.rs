//! Tests of read versions that the model test cannot express.

use super::tombstones::TombstoneBackend;
use super::*;
use crate::limits::STATE_GAP_ROWS_MIN;

const TABLE: TableId = TableId(16);

fn fill(state: &mut State, numbers: impl Iterator<Item = u32>, document: &'static str) {
    numbers.for_each(|number| state.put(TABLE, &number.to_be_bytes(), row(1, document)));
}

fn checkpoint(state: &mut State) {
    let written = state.freeze().unwrap().write().unwrap();
    drop(state.finish(written));
}

#[test]
fn scan_continues_across_checkpoints() {
    const ROWS: u32 = 3000;
    for (is_converted, reverse) in [(false, false), (false, true), (true, false), (true, true)] {
        let directory = tempfile::tempdir().unwrap();
        let backend = Arc::new(DiskBackend::open(directory.path(), DiskOptions::default()).unwrap());
        if is_converted {
            backend.convert().unwrap();
        }
        let mut state = State::open(backend, StateOptions { cache_bytes: 0 });
        fill(&mut state, 0..ROWS, "old");
        checkpoint(&mut state);
        fill(&mut state, (0..ROWS).step_by(2), "old");
        let version = state.read_version();
        let mut seen = Vec::new();
        let mut visit = |key: &[u8], found: &Row| {
            assert_eq!(*found, row(1, "old"));
            seen.push(u32::from_be_bytes(key.try_into().unwrap()));
            if seen.len() % 1000 == 100 {
                fill(&mut state, 0..2 * ROWS, "new");
                state.delete(TABLE, &(ROWS / 2 + 1).to_be_bytes());
                checkpoint(&mut state);
            }
            true
        };
        version.scan(TABLE, b"", None, reverse, &mut visit).unwrap();
        if reverse {
            seen.reverse();
        }
        assert_eq!(seen, Vec::from_iter(0..ROWS));
    }
}

#[test]
fn constant_writes_save_each_row_once() {
    let mut state = State::open(Arc::new(MemoryBackend::default()), StateOptions::default());
    fill(&mut state, 0..10, "old");
    let version = state.read_version();
    for _ in 0..3 {
        fill(&mut state, 0..1000, "new");
        fill(&mut state, 0..1000, "newer");
        checkpoint(&mut state);
    }
    assert_eq!(version.saved_rows(), 10);
    assert_eq!(version.get(TABLE, &9_u32.to_be_bytes()), Ok(Some(row(1, "old"))));
    assert_eq!(version.get(TABLE, &10_u32.to_be_bytes()), Ok(None));
}

#[test]
fn gap_is_shared_only_while_empty() {
    for is_written in [false, true] {
        let mut state = State::open(Arc::new(TombstoneBackend::with_weight(1)), StateOptions::default());
        for number in 0..100 * STATE_GAP_ROWS_MIN as u32 {
            state.delete(TABLE, &number.to_be_bytes());
        }
        checkpoint(&mut state);
        let version = state.read_version();
        state.put(TableId(17), b"other", row(1, ""));
        fill(&mut state, (5..6).filter(|_| is_written), "new");
        version.scan(TABLE, b"", None, false, &mut |_, _| panic!()).unwrap();
        assert_eq!(state.memory.read().gaps.lock().count(TABLE), usize::from(!is_written));
    }
}
