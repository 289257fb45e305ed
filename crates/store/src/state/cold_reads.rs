//! Counts the reads of rows that have waited for the disk, as opposed to the page cache.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use environment::Clock;

/// The duration from which a read has waited for a device.
const COLD_READ: Duration = Duration::from_micros(150);

/// A counter of slow point reads. It stays at zero until it has a clock.
#[derive(Default)]
pub struct ColdReads {
    clock: OnceLock<Arc<dyn Clock>>,
    count: AtomicU64,
}

impl ColdReads {
    /// Starts to count.
    pub fn measure_with(&self, clock: &Arc<dyn Clock>) {
        self.clock.get_or_init(|| clock.clone());
    }

    /// Returns the number of slow reads since the last call.
    pub fn take(&self) -> u64 {
        self.count.swap(0, Ordering::Relaxed)
    }

    #[inline(never)]
    pub(super) fn time<T>(&self, read: impl FnOnce() -> T) -> T {
        let Some(clock) = self.clock.get() else {
            return read();
        };
        let started = clock.now();
        let result = read();
        if clock.now() - started >= COLD_READ {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
        result
    }
}
