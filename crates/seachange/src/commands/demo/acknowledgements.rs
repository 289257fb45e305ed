//! Records when commands were acknowledged, across all clients, in order to count the acknowledgements and find the
//! longest interval without one.

use std::time::Duration;

use environment::Instant;
use parking_lot::Mutex;

/// The times of all acknowledgements, shared by the clients of a load generator.
#[derive(Debug, Default)]
pub struct Acknowledgements(Mutex<Vec<Instant>>);

/// A time interval that includes both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// The start of the interval.
    pub from: Instant,
    /// The end of the interval.
    pub to: Instant,
}

impl Acknowledgements {
    /// Records one acknowledgement.
    pub fn record(&self, now: Instant) {
        self.0.lock().push(now);
    }

    /// Returns the number of acknowledgements in a window.
    #[must_use]
    pub fn count_in(&self, window: Window) -> usize {
        self.inside(window).len()
    }

    /// Returns the longest interval without an acknowledgement within the window. Acknowledgements outside the window
    /// are ignored, so an empty window returns its full length.
    #[must_use]
    pub fn longest_gap(&self, window: Window) -> Duration {
        let mut inside = self.inside(window);
        // Clients record their times independently, so the times may be out of order.
        inside.sort_unstable();
        inside.insert(0, window.from);
        inside.push(window.to);
        let gaps = inside.windows(2).map(|pair| pair[1] - pair[0]);
        gaps.max().unwrap_or_default()
    }

    fn inside(&self, window: Window) -> Vec<Instant> {
        let is_inside = |at: &Instant| (window.from..=window.to).contains(at);
        self.0.lock().iter().copied().filter(is_inside).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Instant {
        Instant(Duration::from_millis(ms))
    }

    #[test]
    fn longest_gap_is_bounded_by_window() {
        let seen = Acknowledgements::default();
        for at in [0, 10, 40, 20, 90] {
            seen.record(ms(at));
        }
        let gap = |from, to| {
            seen.longest_gap(Window {
                from: ms(from),
                to: ms(to),
            })
            .as_millis()
        };
        assert_eq!(gap(0, 90), 50);
        assert_eq!(gap(0, 45), 20);
        assert_eq!(gap(0, 60), 20);
        assert_eq!(gap(0, 70), 30, "from the last acknowledgement to the end of the window");
        assert_eq!(gap(50, 80), 30, "a window without acknowledgements");
        assert_eq!(
            seen.count_in(Window {
                from: ms(10),
                to: ms(40)
            }),
            3
        );
    }
}
