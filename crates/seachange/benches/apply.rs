//! Benchmarks apply in isolation, with entries of 256 commands. Each command includes the session check, one get, one
//! put, one event, the digest update and the stream append.
//!
//! Run it with `cargo bench -p seachange --bench apply`. The WASM application is apps/counter-wat, and the native one
//! is equivalent.
//!
//! With the argument `timers`, measures the rate of timers on a cluster instead: see [`timer_rate`].
#![allow(missing_docs, clippy::disallowed_methods)] // a standalone program that uses real files

mod fixtures;
mod timer_rate;

use std::cell::RefCell;
use std::hint::black_box;
use std::sync::Arc;

use divan::Bencher;
use divan::counter::ItemsCount;
use fixtures::node::{ApplicationKind, COMMANDS, Node};
use fixtures::world;
use store::state::{DiskBackend, DiskOptions};

/// The number of counters over which the commands are spread.
const KEYS: u64 = 100_000;

fn main() {
    if std::env::args().any(|argument| argument == "timers") {
        return timer_rate::run().expect("the benchmark completes");
    }
    // Use a large stack, as a node's worker does. With too little native stack, each guest call would allocate its own.
    let worker = std::thread::Builder::new().stack_size(64 << 20).spawn(divan::main);
    worker.expect("a thread").join().expect("measured");
}

#[divan::bench]
fn wasm(bencher: Bencher<'_, '_>) {
    measure(bencher, ApplicationKind::Wasm);
}

#[divan::bench]
fn native(bencher: Bencher<'_, '_>) {
    measure(bencher, ApplicationKind::Native);
}

fn measure(bencher: Bencher<'_, '_>, runs: ApplicationKind) {
    let world = world::threads();
    let directory = tempfile::tempdir().expect("a directory");
    let backend = DiskBackend::open(&directory.path().join("state"), DiskOptions::default()).expect("a store");
    let streams = directory.path().join("streams");
    let node = RefCell::new(Node::new(runs, KEYS, &world.environment, &streams, Arc::new(backend)));
    bencher
        .counter(ItemsCount::new(COMMANDS))
        .with_inputs(|| node.borrow_mut().commands())
        .bench_local_values(|entry| black_box(node.borrow_mut().apply(&entry)));
}
