use std::fmt;

use machine::{Offset, record};
use store::streams::tiering::BlockRef;

/// A range of a stream or a partition whose objects are missing or damaged.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LostEvents {
    pub stream: String,
    pub first: Offset,
    /// The offset after the last lost event.
    pub end: Offset,
}
record!(LostEvents { stream, first, end });

impl LostEvents {
    pub(crate) fn of_block(block: &BlockRef) -> LostEvents {
        LostEvents {
            stream: block.segment().stream.clone(),
            first: block.offsets().start,
            end: block.offsets().end,
        }
    }

    #[must_use]
    pub fn count(&self) -> u64 {
        self.end.0.saturating_sub(self.first.0)
    }

    /// Sorts ranges, drops the empty ones, and joins the adjacent ones.
    pub(crate) fn merged(mut ranges: Vec<LostEvents>) -> Vec<LostEvents> {
        ranges.retain(|range| range.count() > 0);
        ranges.sort_unstable();
        ranges.dedup_by(|later, earlier| {
            let is_adjacent = later.stream == earlier.stream && later.first <= earlier.end;
            if is_adjacent {
                earlier.end = earlier.end.max(later.end);
            }
            is_adjacent
        });
        ranges
    }
}

impl fmt::Display for LostEvents {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "offsets {} to {} of {}",
            self.first,
            self.end.0.saturating_sub(1),
            self.stream
        )
    }
}
