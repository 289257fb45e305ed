//! The applier's current work, which other tasks can read while it holds the state lock.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use environment::Instant;
use machine::Index;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct ApplyActivity {
    entry: AtomicU64,
    /// The size of the rows that no completed checkpoint contains.
    pub unsaved_bytes: AtomicU64,
    awaits_checkpoint: AtomicBool,
    /// The start of the running checkpoint, and the duration of the previous one.
    checkpoint: Mutex<(Option<Instant>, Duration)>,
}

impl ApplyActivity {
    pub fn begin_entry(&self, index: Index) {
        self.entry.store(index.0, Ordering::Relaxed);
    }

    /// Returns the last entry that the applier has begun. The applied index advances only once per batch.
    pub fn entry(&self) -> Index {
        Index(self.entry.load(Ordering::Relaxed))
    }

    pub fn set_awaits_checkpoint(&self, awaits: bool) {
        self.awaits_checkpoint.store(awaits, Ordering::Relaxed);
    }

    pub fn awaits_checkpoint(&self) -> bool {
        self.awaits_checkpoint.load(Ordering::Relaxed)
    }

    pub fn begin_checkpoint(&self, now: Instant) {
        let running = self.checkpoint.lock().0.replace(now);
        debug_assert_eq!(running, None, "checkpoints do not overlap");
    }

    pub fn end_checkpoint(&self, now: Instant) {
        let (running, _) = self.checkpoint_times(now);
        *self.checkpoint.lock() = (None, running);
    }

    /// Returns the age of the running checkpoint, or zero without one, and the duration of the previous one.
    pub fn checkpoint_times(&self, now: Instant) -> (Duration, Duration) {
        let (started, previous) = *self.checkpoint.lock();
        (now - started.unwrap_or(now), previous)
    }
}
