//! Decides whether the waiting requests become an entry now, or wait for more (docs/adr/0034).

use std::time::Duration;

use crate::limits::ENTRIES_IN_FLIGHT_MAX;

/// The number of commands in flight from which a smaller entry waits.
const BUSY_COMMANDS: usize = 16;
/// The size from which an entry's fixed cost is negligible.
const LARGE_BYTES: usize = 128 << 10;
/// The latency of an entry from which overlapping entries gains more than merging them.
const SLOW_LATENCY: Duration = Duration::from_millis(5);

/// The entries that are proposed but not yet applied.
#[derive(Default)]
pub(super) struct Window {
    pub entries: usize,
    commands: usize,
    last_latency: Duration,
}

impl Window {
    pub fn add(&mut self, commands: usize) {
        self.entries += 1;
        self.commands += commands;
    }

    pub fn settle(&mut self, commands: usize, latency: Duration) {
        self.entries = self.entries.saturating_sub(1);
        self.commands = self.commands.saturating_sub(commands);
        self.last_latency = latency;
    }

    /// Returns whether to propose an entry, given the command count and size of each waiting submission.
    pub fn admits(&self, mut waiting: impl Iterator<Item = (usize, usize)>) -> bool {
        let is_merging = self.commands >= BUSY_COMMANDS && self.last_latency < SLOW_LATENCY;
        let (mut commands, mut bytes) = (0, 0);
        self.entries < ENTRIES_IN_FLIGHT_MAX
            && waiting.any(|(count, size)| {
                (commands, bytes) = (commands + count, bytes + size);
                !is_merging || commands >= self.commands || bytes >= LARGE_BYTES
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admits(window: &Window, commands: usize) -> bool {
        window.admits(std::iter::repeat_n((1, 100), commands))
    }

    #[test]
    fn small_entry_waits_for_larger_one() {
        let mut window = Window::default();
        window.add(32);
        assert!(!admits(&window, 31) && admits(&window, 32));
        assert!(window.admits([(1, LARGE_BYTES)].into_iter()));
        window.settle(32, Duration::ZERO);
        assert!(admits(&window, 1) && !admits(&window, 0));
    }

    #[test]
    fn slow_or_few_commands_fill_window() {
        for (commands, latency) in [(32, SLOW_LATENCY), (2, Duration::ZERO)] {
            let mut window = Window::default();
            window.add(1);
            window.settle(1, latency);
            for _ in 0..ENTRIES_IN_FLIGHT_MAX {
                assert!(admits(&window, 1));
                window.add(commands);
            }
            assert!(!admits(&window, 1000));
        }
    }
}
