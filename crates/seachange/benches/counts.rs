//! Fixed workloads on the command path, whose instructions `cargo xtask counts` counts.
//!
//! `counts` lists the workloads and their numbers of operations. `counts NAME` runs one workload, under valgrind.
//! Everything runs on one thread, without randomness, and with the in-memory store (the disk store has its own
//! threads). The instruction count is therefore reproducible, regardless of the machine's load.
//!
//! The counts are compared with those of the same workloads in the latest release. Add workloads, but do not change the
//! work of an existing one. If a workload calls `node`, `edge`, `server` or `seachange`, remove that crate from
//! `UNUSED_CRATES` in `xtask/src/counts.rs`.
#![allow(missing_docs, clippy::disallowed_methods)] // a standalone program that uses real files

mod fixtures;

use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;

use bytes::BytesMut;
use fixtures::node::{ApplicationKind, Node};
use fixtures::world::{self, World};
use fixtures::{entry, log, node, state, streams, wire};
use machine::log::codec::Codec;
use machine::{Entry, StateRead};
use store::state::{MemoryBackend, State, StateOptions};

/// One round of a workload. It runs twice: once to warm up, and once to be counted.
type Round<'a> = Box<dyn FnMut() + 'a>;

struct Workload {
    name: &'static str,
    /// The number of operations in one round.
    operations: u64,
    prepare: for<'a> fn(&'a World, &Path) -> Round<'a>,
}

const RECORDS: u64 = 16;
const APPENDS: u64 = 64;
const ROWS: u64 = 4096;
const ENTRIES: u64 = 16;
/// Small enough that nearly every key already exists in the second round.
const KEYS: u64 = 1000;

const WORKLOADS: [Workload; 16] = [
    workload("wire-encode", wire::FRAMES, wire_encode),
    workload("wire-read", wire::FRAMES, wire_read),
    workload("entry-encode", entry::COMMANDS, entry_encode),
    workload("entry-read", entry::COMMANDS, entry_read),
    workload("log-append", RECORDS * APPENDS, log_append),
    workload("apply-native", node::COMMANDS * ENTRIES, apply_native),
    workload("apply-wasm", node::COMMANDS * ENTRIES, apply_wasm),
    workload("apply-unindexed", node::COMMANDS * ENTRIES, apply_unindexed),
    workload("apply-indexed", node::COMMANDS * ENTRIES, apply_indexed),
    workload("apply-indexed-itself", node::COMMANDS * ENTRIES, apply_indexed_itself),
    workload("state-get", ROWS, state_get),
    workload("state-replace", ROWS, state_replace),
    workload("state-scan", ROWS, state_scan),
    workload("state-first", ROWS, state_first),
    workload("stream-append", streams::EVENTS * ENTRIES, stream_append),
    workload("stream-read", streams::EVENTS * ENTRIES, stream_read),
];

const fn workload(name: &'static str, operations: u64, prepare: for<'a> fn(&'a World, &Path) -> Round<'a>) -> Workload {
    Workload {
        name,
        operations,
        prepare,
    }
}

fn main() {
    // Skip the flags that Cargo adds.
    let Some(name) = std::env::args().skip(1).find(|argument| !argument.starts_with('-')) else {
        for workload in &WORKLOADS {
            println!("{} {}", workload.name, workload.operations);
        }
        return;
    };
    let workload = WORKLOADS.iter().find(|workload| workload.name == name);
    let workload = workload.expect("the name of a workload");
    // Use a large stack, as a node's worker does. With too little native stack, each guest call would allocate its own.
    let worker = std::thread::Builder::new()
        .stack_size(144 << 20)
        .spawn(|| work(workload));
    worker.expect("a thread").join().expect("done");
}

fn work(workload: &Workload) {
    let world = world::one_thread();
    let directory = tempfile::tempdir().expect("a directory");
    let mut round = (workload.prepare)(&world, directory.path());
    round();
    instructions_counted(&mut round);
}

/// Runs the counted round. Valgrind finds this function by its name, and counts only while it runs.
#[inline(never)]
fn instructions_counted(round: &mut Round<'_>) {
    round();
    // Prevents a tail call, which would leave this function before the round runs.
    black_box(());
}

fn wire_encode<'a>(_: &'a World, _: &Path) -> Round<'a> {
    Box::new(|| {
        black_box(wire::encode());
    })
}

fn wire_read<'a>(_: &'a World, _: &Path) -> Round<'a> {
    let bytes = wire::encode();
    let mut buffers = vec![BytesMut::from(&bytes[..]); 2];
    Box::new(move || wire::read(buffers.pop().expect("one for each round")))
}

fn entry_encode<'a>(_: &'a World, _: &Path) -> Round<'a> {
    let entry = entry::entry();
    Box::new(move || {
        black_box(entry.to_bytes());
    })
}

fn entry_read<'a>(_: &'a World, _: &Path) -> Round<'a> {
    let bytes = entry::entry().to_bytes();
    Box::new(move || {
        black_box(Entry::from_bytes(&bytes).expect("an entry"));
    })
}

/// Appends records and waits until they are durable. Waiting for the disk executes no instructions.
fn log_append<'a>(world: &'a World, directory: &Path) -> Round<'a> {
    let log = log::open(&world.environment, &directory.join("log"));
    let mut next = 1;
    Box::new(move || {
        for _ in 0..APPENDS {
            log::append(&world.runtime, &log, log::records(next, RECORDS));
            next += RECORDS;
        }
    })
}

fn apply_native<'a>(world: &'a World, directory: &Path) -> Round<'a> {
    apply(world, directory, ApplicationKind::Native)
}

fn apply_wasm<'a>(world: &'a World, directory: &Path) -> Round<'a> {
    // Reserve instances only for an entry and for conversions, because valgrind gives a process less than 64 GiB of
    // address space.
    host::reserve_instances(4);
    apply(world, directory, ApplicationKind::Wasm)
}

/// The baseline for the next two workloads, which measure the write cost of an index that the host or the application
/// maintains.
fn apply_unindexed<'a>(world: &'a World, directory: &Path) -> Round<'a> {
    apply(world, directory, ApplicationKind::Unindexed)
}

fn apply_indexed<'a>(world: &'a World, directory: &Path) -> Round<'a> {
    apply(world, directory, ApplicationKind::Indexed)
}

fn apply_indexed_itself<'a>(world: &'a World, directory: &Path) -> Round<'a> {
    apply(world, directory, ApplicationKind::ManuallyIndexed)
}

fn apply<'a>(world: &'a World, directory: &Path, runs: ApplicationKind) -> Round<'a> {
    let backend = Arc::new(MemoryBackend::default());
    let mut node = Node::new(runs, KEYS, &world.environment, &directory.join("streams"), backend);
    let mut entries: Vec<Vec<u8>> = (0..2 * ENTRIES).map(|_| node.commands()).collect();
    entries.reverse();
    Box::new(move || {
        for _ in 0..ENTRIES {
            let entry = entries.pop().expect("some for each round");
            black_box(node.apply(&entry));
        }
    })
}

/// Reads rows that have been read before.
fn state_get<'a>(_: &'a World, _: &Path) -> Round<'a> {
    let state = state::filled(Arc::new(MemoryBackend::default()), ROWS, usize::MAX);
    Box::new(move || {
        for number in 0..ROWS {
            black_box(state.get(state::TABLE, &state::key(number)).expect("read"));
        }
    })
}

/// Replaces rows that were written since the last checkpoint.
fn state_replace<'a>(_: &'a World, _: &Path) -> Round<'a> {
    let mut state = state::filled(Arc::new(MemoryBackend::default()), ROWS, usize::MAX);
    // Apply computes the hash, so any value will do here.
    let (_, hash) = state::hashed(0);
    Box::new(move || {
        for number in 0..ROWS {
            let before = state.replace(state::TABLE, &state::key(number), Some((state::row(), hash)));
            black_box(before.expect("replaced"));
        }
    })
}

/// Scans a table in which every second row was written since the last checkpoint.
fn state_scan<'a>(_: &'a World, _: &Path) -> Round<'a> {
    let mut state = state::filled(Arc::new(MemoryBackend::default()), ROWS, usize::MAX);
    for number in (0..ROWS).step_by(2) {
        state.put(state::TABLE, &state::key(number), state::row());
    }
    Box::new(move || {
        let mut rows = 0;
        let mut visit = |_: &[u8], row: &machine::Row| {
            black_box(row);
            rows += 1;
            true
        };
        state.scan(state::TABLE, b"", None, false, &mut visit).expect("read");
        assert_eq!(rows, ROWS);
    })
}

/// Uses a table as a queue: finds and deletes the first row, and appends one. Deleted rows accumulate before the first
/// live row.
fn state_first<'a>(_: &'a World, _: &Path) -> Round<'a> {
    let mut state = State::open(Arc::new(MemoryBackend::default()), StateOptions::default());
    let mut next: u64 = 0;
    state.put(state::TABLE, &next.to_be_bytes(), state::row());
    Box::new(move || {
        for _ in 0..ROWS {
            let mut first = Vec::new();
            let mut visit = |key: &[u8], _: &machine::Row| {
                first.extend_from_slice(key);
                false
            };
            state.scan(state::TABLE, b"", None, false, &mut visit).expect("read");
            assert_eq!(first, next.to_be_bytes());
            next += 1;
            state.put(state::TABLE, &next.to_be_bytes(), state::row());
            state.delete(state::TABLE, &first);
        }
    })
}

fn stream_append<'a>(world: &'a World, directory: &Path) -> Round<'a> {
    let mut streams = streams::open(&world.environment, directory);
    Box::new(move || {
        for _ in 0..ENTRIES {
            streams::append(&mut streams);
        }
    })
}

fn stream_read<'a>(world: &'a World, directory: &Path) -> Round<'a> {
    let mut streams = streams::open(&world.environment, directory);
    for _ in 0..ENTRIES {
        streams::append(&mut streams);
    }
    let reader = streams.reader();
    Box::new(move || {
        // Keep the streams alive, because dropping them would close the reader.
        black_box(&streams);
        streams::read_events(&reader, ENTRIES * streams::EVENTS);
    })
}
