//! The sparse index from timestamps to offsets in a compacted partition.

use crate::{Offset, TimeMs, record};

/// Checkpoints are at most this many offsets apart, or [`SPACING_DIVISOR`] times closer than they are to the end.
const SPACING_MIN: u64 = 256;
const SPACING_DIVISOR: u64 = 32;

/// Checkpoints that become sparser with their distance from the partition's end, so that there are only a few hundred.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct TimeIndex {
    /// Each offset, with the highest timestamp of the records before it. Invariant: neither decreases.
    checkpoints: Vec<(Offset, TimeMs)>,
}
record!(TimeIndex { checkpoints });

impl TimeIndex {
    /// Returns an offset before which all records are older than `time`.
    pub(crate) fn near(&self, time: TimeMs) -> Offset {
        let older = self.checkpoints.partition_point(|(_, highest)| *highest < time);
        self.checkpoints[..older]
            .last()
            .map_or(Offset(0), |(offset, _)| *offset)
    }

    /// Adds records, given by their offsets and timestamps. They must follow all earlier ones.
    pub(crate) fn extend(&mut self, records: impl IntoIterator<Item = (Offset, TimeMs)>) {
        let count = self.checkpoints.len();
        for (offset, time) in records {
            let highest = self.checkpoints.last().map_or(time, |(_, highest)| time.max(*highest));
            let checkpoint = (Offset(offset.0 + 1), highest);
            match self.checkpoints.as_mut_slice() {
                [.., (before, _), last] if checkpoint.0.0.saturating_sub(before.0) <= SPACING_MIN => *last = checkpoint,
                _ => self.checkpoints.push(checkpoint),
            }
        }
        if self.checkpoints.len() > count {
            self.thin();
        }
    }

    fn thin(&mut self) {
        let end = self.checkpoints.last().map_or(0, |(end, _)| end.0);
        for checkpoint in std::mem::take(&mut self.checkpoints) {
            let spacing = end.saturating_sub(checkpoint.0.0) / SPACING_DIVISOR;
            match self.checkpoints.as_mut_slice() {
                [.., (before, _), last] if checkpoint.0.0.saturating_sub(before.0) <= spacing => *last = checkpoint,
                _ => self.checkpoints.push(checkpoint),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_are_safe_and_close() {
        // Timestamps mostly increase, but neighbors are out of order.
        let (mut index, end, time) = (TimeIndex::default(), 1_000_000, |offset: u64| TimeMs(offset ^ 3));
        for first in (0..end).step_by(100) {
            index.extend((first..first + 100).map(|offset| (Offset(offset), time(offset))));
        }
        assert!(index.checkpoints.len() < 400, "{}", index.checkpoints.len());
        for wanted in (0..end).step_by(4 * 997) {
            let near = index.near(TimeMs(wanted)).0;
            assert!(near <= wanted, "the search for {wanted} would start at {near}");
            assert!(wanted - near <= SPACING_MIN.max((end - wanted) / SPACING_DIVISOR) + 4);
        }
        assert_eq!(index.near(TimeMs(end)), Offset(end));
    }
}
