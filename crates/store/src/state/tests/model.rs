//! Model test: after any sequence of operations, the state reads like a plain map, whether rows are dirty, frozen,
//! cached or on disk.

use std::collections::BTreeMap;

use super::tombstones::TombstoneBackend;
use super::*;
use crate::limits::STATE_GAP_ROWS_MIN;

#[derive(Debug, Clone)]
enum Action {
    Put {
        table: u32,
        key: u8,
        document: u8,
    },
    Delete {
        table: u32,
        key: u8,
    },
    Get {
        table: u32,
        key: u8,
    },
    Replace {
        table: u32,
        key: u8,
        document: Option<u8>,
    },
    Freeze,
    Write,
    Finish,
    Crash,
    /// Opens a read version in one of a few slots. Every later read is repeated on the open versions.
    OpenVersion(usize),
    Scan {
        table: u32,
        start: u8,
        end: Option<u8>,
        reverse: bool,
        limit: usize,
    },
}

fn action() -> impl Strategy<Value = Action> {
    // Two neighbors, and the first id that is reserved from level 5.
    let table = || proptest::sample::select(&[1_u32, 2, 0xffff_0000][..]);
    let key = || 0..24_u8;
    prop_oneof![
        8 => (table(), key(), any::<u8>()).prop_map(|(table, key, document)| Action::Put { table, key, document }),
        4 => (table(), key()).prop_map(|(table, key)| Action::Delete { table, key }),
        6 => (table(), key()).prop_map(|(table, key)| Action::Get { table, key }),
        8 => (table(), key(), any::<Option<u8>>())
            .prop_map(|(table, key, document)| Action::Replace { table, key, document }),
        2 => Just(Action::Freeze),
        2 => Just(Action::Write),
        2 => Just(Action::Finish),
        1 => Just(Action::Crash),
        3 => (0..3_usize).prop_map(Action::OpenVersion),
        6 => (table(), key(), proptest::option::of(key()), any::<bool>(), 0..30_usize)
            .prop_map(|(table, start, end, reverse, limit)| Action::Scan { table, start, end, reverse, limit }),
    ]
}

/// Maps a number to a key. Half of the keys are the immediate successor of another key.
fn key_of(key: u8) -> Vec<u8> {
    match key % 2 {
        0 => vec![key / 2],
        _ => vec![key / 2, 0],
    }
}

fn row_of(document: u8) -> Row {
    row(u16::from(document % 3), vec![document; usize::from(document)])
}

type Map = BTreeMap<(u32, Vec<u8>), Row>;

/// Reference implementation of [`StateRead::scan`].
fn scan(map: &Map, table: u32, start: &[u8], end: Option<&[u8]>, reverse: bool, limit: usize) -> Vec<(Vec<u8>, Row)> {
    let within = |key: &[u8]| key >= start && end.is_none_or(|end| key < end);
    let mut rows: Vec<_> = map
        .iter()
        .filter(|((of, key), _)| *of == table && within(key))
        .map(|((_, key), row)| (key.clone(), row.clone()))
        .collect();
    if reverse {
        rows.reverse();
    }
    rows.truncate(limit.max(1));
    rows
}

fn check_read(read: &Action, rows: &dyn StateRead, model: &Map) {
    match *read {
        Action::Get { table, key } => {
            let found = rows.get(TableId(table), &key_of(key)).unwrap();
            assert_eq!(found.as_ref(), model.get(&(table, key_of(key))));
        }
        Action::Scan {
            table,
            start,
            end,
            reverse,
            limit,
        } => {
            let end = end.map(key_of);
            let end = end.as_deref();
            let mut found = Vec::new();
            let mut visit = |key: &[u8], row: &Row| {
                found.push((key.to_vec(), row.clone()));
                found.len() < limit
            };
            rows.scan(TableId(table), &key_of(start), end, reverse, &mut visit)
                .unwrap();
            assert_eq!(found, scan(model, table, &key_of(start), end, reverse, limit));
        }
        _ => unreachable!(),
    }
}

fn check(actions: Vec<Action>, cache_bytes: usize, weight: u64) {
    let backend: Arc<dyn Backend> = Arc::new(TombstoneBackend::with_weight(weight));
    let mut state = State::open(backend.clone(), StateOptions { cache_bytes });
    let mut model = Map::new();
    let mut checkpoint: Option<(Checkpoint, Map)> = None;
    let mut written: Option<Written> = None;
    let mut durable = Map::new();
    let mut versions: BTreeMap<usize, (ReadVersion, Map)> = BTreeMap::new();
    for action in actions {
        match action {
            Action::Put { table, key, document } => {
                let row = row_of(document);
                state.put(TableId(table), &key_of(key), row.clone());
                model.insert((table, key_of(key)), row);
            }
            Action::Delete { table, key } => {
                state.delete(TableId(table), &key_of(key));
                model.remove(&(table, key_of(key)));
            }
            Action::OpenVersion(slot) => drop(versions.insert(slot, (state.read_version(), model.clone()))),
            Action::Get { .. } | Action::Scan { .. } => {
                versions
                    .values()
                    .for_each(|(version, model)| check_read(&action, version, model));
                check_read(&action, &state, &model);
            }
            Action::Replace { table, key, document } => {
                let row = document.map(row_of);
                let hash = |row: &Row| RowHash::of(TableId(table), &key_of(key), row);
                let hashed = row.clone().map(|row| (row.clone(), hash(&row)));
                let before = state.replace(TableId(table), &key_of(key), hashed).unwrap();
                let whole = (table, key_of(key));
                let expected = match row {
                    Some(row) => model.insert(whole, row),
                    None => model.remove(&whole),
                };
                assert_eq!(before, expected.as_ref().map(hash));
            }
            Action::Freeze => {
                let frozen = state.freeze();
                assert_eq!(frozen.is_some(), checkpoint.is_none() && written.is_none());
                checkpoint = frozen.map(|frozen| (frozen, model.clone())).or(checkpoint);
            }
            Action::Write => {
                if let Some((frozen, rows)) = checkpoint.take() {
                    written = Some(frozen.write().unwrap());
                    durable = rows;
                }
            }
            Action::Finish => {
                if let Some(written) = written.take() {
                    drop(state.finish(written));
                }
            }
            Action::Crash => {
                (checkpoint, written) = (None, None);
                versions.clear();
                state = State::open(backend.clone(), StateOptions { cache_bytes });
                model = durable.clone();
            }
        }
    }
    for table in 1..3 {
        for key in 0..24 {
            assert_eq!(
                state.get(TableId(table), &key_of(key)).unwrap().as_ref(),
                model.get(&(table, key_of(key)))
            );
        }
    }
}

proptest! {
    #![proptest_config(crate::mutations::cases(400))]
    #[test]
    fn state_matches_reference_model(
        actions in proptest::collection::vec(action(), 1..150),
        // No cache, a cache that is small enough to evict rows, and a cache that fits all rows.
        cache_bytes in prop_oneof![Just(0), Just(64 << 10), Just(1 << 20)],
        // Scans record a gap either for every tombstone, or only for many consecutive tombstones.
        weight in prop_oneof![Just(1), Just(STATE_GAP_ROWS_MIN)],
    ) {
        check(actions, cache_bytes, weight);
    }
}
