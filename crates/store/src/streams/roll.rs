//! The rules that close a segment before it is full, so that its file can be deleted soon after its events are trimmed.
//!
//! They depend only on replicated state and on the segment's contents, so a restart does not move a boundary.

use machine::kafka::is_partition;
use machine::{Catalog, Feature, Offset, Setting, TimeMs};

/// The number of periods in the retention time. A segment has the events of only one period.
const PERIODS: u64 = 10;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RollRules {
    pub closes_trimmed: bool,
    pub period_ms: Option<u64>,
}

/// The contents of a stream's active segment, including its buffered batches.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Active {
    pub base: Offset,
    pub last: TimeMs,
}

impl RollRules {
    pub fn of(catalog: &Catalog) -> RollRules {
        if !catalog.has(Feature::SegmentRolls) {
            return RollRules::default();
        }
        let hours = catalog.setting(Setting::StreamRetainHours).filter(|hours| *hours > 0);
        RollRules {
            closes_trimmed: true,
            period_ms: hours.map(|hours| hours.saturating_mul(3_600_000 / PERIODS)),
        }
    }

    /// Returns whether a batch with the timestamp `time` starts a new segment of a stream that begins at `start`.
    pub fn closes(self, stream: &str, start: Offset, active: Active, time: TimeMs) -> bool {
        let is_later_period = self
            .period_ms
            .is_some_and(|period| time.0 / period > active.last.0 / period);
        // A topic has its own retention, and its producers choose the timestamps.
        self.closes_trimmed && start > active.base || is_later_period && !is_partition(stream)
    }
}

#[cfg(test)]
mod tests {
    use machine::{LEVEL_MAX, Level};

    use super::*;

    #[test]
    fn segments_close_early_from_level_5() {
        for level in [Level(4), LEVEL_MAX] {
            let mut catalog = Catalog::default();
            catalog.cluster.level = level;
            catalog.cluster.settings.insert(Setting::StreamRetainHours, 1);
            let closes =
                |start, time| RollRules::of(&catalog).closes("a.b", Offset(start), Active::default(), TimeMs(time));
            let is_enabled = level == LEVEL_MAX;
            assert_eq!(
                [closes(0, 359_999), closes(0, 360_000), closes(1, 0)],
                [false, is_enabled, is_enabled]
            );
        }
    }
}
