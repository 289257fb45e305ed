//! Decides whether the waiting requests become an entry now, or wait for more (docs/adr/0034).

use std::time::Duration;

use environment::Instant;

use super::turns::{Load, TURN_FUEL};
use crate::limits::{ENTRIES_IN_FLIGHT_MAX, ENTRY_PACK_BYTES};

/// The number of commands in flight from which a smaller entry waits.
const BUSY_COMMANDS: usize = 16;
/// The size from which an entry's fixed cost is negligible.
const LARGE_BYTES: usize = 128 << 10;
/// The latency of an entry from which overlapping entries gains more than merging them.
const SLOW_LATENCY: Duration = Duration::from_millis(5);
/// The round trip from which bytes and fuel limit the entries in flight, instead of their number.
const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(8);
const BYTES_IN_FLIGHT_MAX: usize = 32 << 20;
/// The number of entries that may then be proposed per round trip, unless they are full.
const ENTRIES_PER_ROUND_TRIP: u32 = 16;
/// The minimum interval between them, because each entry costs about a millisecond of CPU time.
const SPACING_MIN: Duration = Duration::from_millis(2);
/// The expected fuel in flight from which entries wait, apart from the fuel that the applier uses during a round trip.
const FUEL_IN_FLIGHT_MAX: u64 = ENTRIES_IN_FLIGHT_MAX as u64 * TURN_FUEL;
/// The fuel that an applier uses in a millisecond, approximately.
const FUEL_PER_MILLISECOND: u64 = 2_000_000;

/// The entries that are proposed but not yet applied.
#[derive(Default)]
pub(super) struct Window {
    pub entries: usize,
    load: Load,
    last_latency: Duration,
    last_proposal: Instant,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Propose,
    ProposeAfter(Duration),
    /// Wait for further requests, or for an entry to complete.
    Wait,
}

impl Window {
    pub fn add(&mut self, load: Load, now: Instant) {
        self.entries += 1;
        self.load.add(load);
        self.last_proposal = now;
    }

    pub fn settle(&mut self, load: Load, latency: Duration) {
        self.entries -= 1;
        self.load.subtract(load);
        self.last_latency = latency;
    }

    /// Decides on the next entry, given the command count and size of each waiting submission, and the network's round trip.
    pub fn admits(
        &self,
        mut waiting: impl Iterator<Item = (usize, usize)>,
        round_trip: Duration,
        now: impl FnOnce() -> Instant,
    ) -> Verdict {
        let (mut commands, mut bytes) = (0, 0);
        let mut has_waiting = |is_enough: &dyn Fn(usize, usize) -> bool| {
            waiting.any(|(count, size)| {
                (commands, bytes) = (commands + count, bytes + size);
                is_enough(commands, bytes)
            })
        };
        // Further entries would only wait for the applier, ahead of operators and other applications.
        if self.load.fuel >= FUEL_IN_FLIGHT_MAX + round_trip.as_millis() as u64 * FUEL_PER_MILLISECOND
            && self.entries > 1
        {
            return Verdict::Wait;
        }
        if self.entries < ENTRIES_IN_FLIGHT_MAX {
            let is_merging = self.load.commands >= BUSY_COMMANDS && self.last_latency < SLOW_LATENCY;
            let is_enough = |commands, bytes| !is_merging || commands >= self.load.commands || bytes >= LARGE_BYTES;
            return if has_waiting(&is_enough) {
                Verdict::Propose
            } else {
                Verdict::Wait
            };
        }
        // A voter outside the quorum can be much farther away than the entries have to travel.
        let round_trip = round_trip.min(self.last_latency);
        if !self.has_room(round_trip) {
            return Verdict::Wait;
        }
        if has_waiting(&|_, bytes| bytes >= ENTRY_PACK_BYTES) {
            return Verdict::Propose;
        }
        if commands == 0 {
            return Verdict::Wait;
        }
        match self.last_proposal + SPACING_MIN.max(round_trip / ENTRIES_PER_ROUND_TRIP) - now() {
            Duration::ZERO => Verdict::Propose,
            delay => Verdict::ProposeAfter(delay),
        }
    }

    /// Returns whether the entries in flight leave the network idle. More would only wait ahead of other applications.
    fn has_room(&self, round_trip: Duration) -> bool {
        let fuel_max = FUEL_IN_FLIGHT_MAX + round_trip.as_millis() as u64 * FUEL_PER_MILLISECOND;
        round_trip >= DISTANT_ROUND_TRIP
            && self.entries < 4 * ENTRIES_PER_ROUND_TRIP as usize
            && self.load.bytes < BYTES_IN_FLIGHT_MAX
            && self.load.fuel < fuel_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(commands: usize) -> Load {
        Load {
            commands,
            ..Load::default()
        }
    }

    fn admits(window: &Window, commands: usize) -> bool {
        window.admits(
            std::iter::repeat_n((1, 100), commands),
            Duration::ZERO,
            Instant::default,
        ) == Verdict::Propose
    }

    /// Returns a window with the usual number of entries in flight, after an entry with the given latency.
    fn filled(each: Load, latency: Duration) -> Window {
        let mut window = Window::default();
        window.add(load(1), Instant::default());
        window.settle(load(1), latency);
        for _ in 0..ENTRIES_IN_FLIGHT_MAX {
            assert_eq!(admits(&window, 1), each.fuel == 0 || window.entries < 2);
            window.add(each, Instant::default());
        }
        window
    }

    #[test]
    fn small_entry_waits_for_larger_one() {
        let mut window = Window::default();
        window.add(load(32), Instant::default());
        assert!(!admits(&window, 31) && admits(&window, 32));
        let large = window.admits([(1, LARGE_BYTES)].into_iter(), Duration::ZERO, Instant::default);
        assert_eq!(large, Verdict::Propose);
        window.settle(load(32), Duration::ZERO);
        assert!(admits(&window, 1) && !admits(&window, 0));
    }

    #[test]
    fn slow_or_few_commands_fill_window() {
        for (commands, latency) in [(32, SLOW_LATENCY), (2, Duration::ZERO)] {
            assert!(!admits(&filled(load(commands), latency), 1000));
        }
    }

    #[test]
    fn distant_voters_widen_window() {
        let round_trip = Duration::from_millis(160);
        let spacing = round_trip / ENTRIES_PER_ROUND_TRIP;
        let verdict = |each, bytes, passed| {
            filled(each, round_trip).admits([(1, bytes)].into_iter(), round_trip, || Instant::default() + passed)
        };
        assert_eq!(verdict(load(1), 1, Duration::ZERO), Verdict::ProposeAfter(spacing));
        assert_eq!(verdict(load(1), 1, spacing), Verdict::Propose);
        assert_eq!(verdict(load(1), ENTRY_PACK_BYTES, Duration::ZERO), Verdict::Propose);
        let bytes = BYTES_IN_FLIGHT_MAX / ENTRIES_IN_FLIGHT_MAX;
        let fuel = machine::limits::FUEL_MAX;
        for each in [Load { bytes, ..load(1) }, Load { fuel, ..load(1) }] {
            assert_eq!(verdict(each, 1, spacing), Verdict::Wait);
        }
    }
}
