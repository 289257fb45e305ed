//! Decides when the next entry of Kafka operations is proposed. Enough entries are in flight to fill the network, but no
//! more, because they would only wait ahead of other clients' commands.

use std::time::Duration;

use environment::Instant;
use machine::limits::ENTRY_COMMANDS_MAX;

/// The size at which a batch is closed. A batch of this size plus one maximum-size operation fits in an entry.
pub(super) const BATCH_TARGET_BYTES: usize = 768 << 10;
const BYTES_IN_FLIGHT_MAX: usize = 32 << 20;
/// The bytes in flight per millisecond of an entry's latency, which allows about 200 MB per second.
const BYTES_PER_MILLISECOND: usize = 200 << 10;
/// The number of entries that may be proposed during the latency of one, unless they are full.
const ENTRIES_PER_LATENCY: u32 = 16;
/// The minimum interval between them. On a fast network, entries that are not full therefore do not overlap.
const SPACING_MIN: Duration = Duration::from_millis(3);

/// The entries that are proposed but not yet applied.
#[derive(Default)]
pub(super) struct EntryWindow {
    entries: u32,
    bytes: usize,
    work: usize,
    /// The lowest latency since an entry last had no other one ahead of it. It excludes the delay of this window's own queue.
    latency: Duration,
    last_proposal: Instant,
}

/// An entry in flight.
pub(super) struct Flight {
    bytes: usize,
    work: usize,
    since: Instant,
    is_alone: bool,
}

impl EntryWindow {
    /// Records a proposal. `work` is measured in commands.
    pub fn add(&mut self, bytes: usize, work: usize, now: Instant) -> Flight {
        self.entries += 1;
        self.bytes += bytes;
        self.work += work;
        self.last_proposal = now;
        Flight {
            bytes,
            work,
            since: now,
            is_alone: self.entries == 1,
        }
    }

    pub fn settle(&mut self, flight: Flight, now: Instant) {
        self.entries -= 1;
        self.bytes -= flight.bytes;
        self.work -= flight.work;
        let latency = now - flight.since;
        self.latency = if flight.is_alone {
            latency
        } else {
            latency.min(self.latency)
        };
    }

    /// Returns the delay before the next entry, or `None` if one in flight must complete first.
    pub fn delay(&self, queued_bytes: usize, now: Instant) -> Option<Duration> {
        if self.entries == 0 {
            return Some(Duration::ZERO);
        }
        let bytes_max = BYTES_PER_MILLISECOND.saturating_mul(self.latency.as_millis() as usize);
        let bytes_max = bytes_max.clamp(2 * BATCH_TARGET_BYTES, BYTES_IN_FLIGHT_MAX);
        if self.bytes >= bytes_max || self.work >= ENTRY_COMMANDS_MAX || self.entries >= 4 * ENTRIES_PER_LATENCY {
            return None;
        }
        if queued_bytes >= BATCH_TARGET_BYTES {
            return Some(Duration::ZERO);
        }
        Some(self.last_proposal + SPACING_MIN.max(self.latency / ENTRIES_PER_LATENCY) - now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_entry(latency: Duration) -> (EntryWindow, Instant) {
        let mut window = EntryWindow::default();
        let flight = window.add(1, 1, Instant::default());
        let now = Instant::default() + latency;
        window.settle(flight, now);
        (window, now)
    }

    #[test]
    fn bytes_in_flight_follow_the_latency() {
        const MIB: usize = 1 << 20;
        let entries = |latency_ms| {
            let (mut window, now) = after_entry(Duration::from_millis(latency_ms));
            while window.delay(MIB, now) == Some(Duration::ZERO) {
                window.add(MIB, 1, now);
            }
            window.entries
        };
        assert_eq!([1, 50, 1000].map(entries), [2, 10, 32]);
    }

    #[test]
    fn small_entries_are_spaced() {
        let (mut window, now) = after_entry(Duration::from_millis(160));
        window.add(1, 1, now);
        assert_eq!(window.delay(1, now), Some(Duration::from_millis(10)));
        window.add(1, ENTRY_COMMANDS_MAX, now);
        assert_eq!(window.delay(1, now), None);
    }
}
