//! Compares the size of the state's cache with the memory that it has allocated.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::Arc;

use machine::{Row, Shape, StateRead, TableId};
use store::state::{DiskBackend, DiskOptions, State, StateOptions};

const TABLE: TableId = TableId(1);
const CACHE_BYTES: usize = 6 << 20;

thread_local! {
    static FREED_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// An allocator that counts the bytes that each thread frees, with glibc's header and alignment.
struct Counting;

// SAFETY: Both methods pass their arguments to the system allocator.
#[allow(unsafe_code)]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        FREED_BYTES.set(FREED_BYTES.get() + (layout.size() + 8).next_multiple_of(16).max(32));
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn put(state: &mut State, key: u32, bytes: usize) {
    let row = Row {
        shape: Shape(1),
        document: vec![7; bytes].into(),
    };
    state.put(TABLE, &key.to_be_bytes(), row);
}

/// Writes a checkpoint. The evicted rows are leaked, because their memory would be reused for dirty rows, which are not part of
/// the cache.
fn checkpoint(state: &mut State) {
    let written = state.freeze().unwrap().write().unwrap();
    std::mem::forget(state.finish(written));
}

/// Runs `fill` on a new state, and checks that the state then holds at most the cache's size, and at least a third of it.
fn assert_cache_is_bounded(fill: impl FnOnce(&mut State)) {
    let directory = tempfile::tempdir().unwrap();
    let backend = Arc::new(DiskBackend::open(directory.path(), DiskOptions::default()).unwrap());
    let options = StateOptions {
        cache_bytes: CACHE_BYTES,
    };
    let mut state = State::open(backend.clone(), options);
    fill(&mut state);
    let before = FREED_BYTES.get();
    drop(state);
    let held = FREED_BYTES.get() - before;
    assert!((CACHE_BYTES / 3..=CACHE_BYTES).contains(&held), "{held} bytes");
}

#[test]
fn small_rows_fit_in_the_cache_size() {
    assert_cache_is_bounded(|state| {
        for first in (0..60_000).step_by(3_000) {
            (first..first + 3_000).for_each(|key| put(state, key, 8));
            checkpoint(state);
        }
        // The last keys do not exist, and their absence is cached.
        for key in 0..70_000_u32 {
            state.get(TABLE, &key.to_be_bytes()).unwrap();
        }
    });
}

#[test]
fn overwritten_rows_count_towards_the_cache_size() {
    assert_cache_is_bounded(|state| {
        for _ in 0..20 {
            (0..1_000).for_each(|write| put(state, write % 10, 1_000));
            checkpoint(state);
        }
    });
}
