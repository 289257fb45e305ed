//! Recognizes the producers that started before a promotion of the standbys.
//!
//! A transactional producer that the cluster knows is fenced by its [history](super::model::transaction::Transaction), as
//! after any recovery. A promotion exists only from level 5, so nothing here changes a released level.

use super::{Code, KafkaError};
use crate::{Catalog, Index, TimeMs, limits};

/// The number of lost entries whose producer ids are recognized. Any other id is mistaken for one with a probability of at
/// most 2^-10, and then only gets another error.
const LOST_ENTRIES_MAX: u64 = 1 << 26;

impl Catalog {
    /// Returns whether the old voters have issued a producer id in the entries that the last promotion has lost. `mask`
    /// selects the bits of the id.
    pub(super) fn has_lost_producer(&self, id: u64, mask: u64) -> bool {
        let issued = self.issued_before_promotion(id, mask);
        issued.is_some_and(|(index, promotion)| index >= promotion)
    }

    /// Returns the entry in which the old voters of the last promotion have issued a producer id, and that promotion's index.
    pub(super) fn issued_before_promotion(&self, id: u64, mask: u64) -> Option<(Index, Index)> {
        let promoted = self.cluster.standby.promotions.last()?;
        let recoveries = &self.cluster.members.recoveries;
        let earlier = recoveries.partition_point(|recovery| recovery.index < promoted.index);
        let number = (id ^ self.history_after(&recoveries[..earlier]).0) & mask;
        let index = number / limits::ENTRY_COMMANDS_MAX as u64;
        (index < promoted.index.0.saturating_add(LOST_ENTRIES_MAX)).then_some((Index(index), promoted.index))
    }

    /// Returns whether a producer whose last write was at `used` has not written since the last promotion.
    pub(super) fn was_promoted_since(&self, used: TimeMs) -> bool {
        let promoted = self.cluster.standby.promotions.last();
        promoted.is_some_and(|promoted| used <= promoted.time)
    }

    /// Returns the time to record for a producer's write. It is after the last promotion, even if log time has not advanced.
    pub(super) fn time_of_use(&self, now: TimeMs) -> TimeMs {
        let promoted = self.cluster.standby.promotions.last();
        promoted.map_or(now, |promoted| now.max(TimeMs(promoted.time.0.saturating_add(1))))
    }
}

/// Returns the error for an idempotent producer that continues its sequence after a promotion. The cluster cannot tell whether
/// it lacks batches that the old voters have acknowledged, in this partition or in another.
pub(super) fn fenced() -> KafkaError {
    let reason = "the standbys were promoted, and may lack acknowledged batches of this producer: start a new producer";
    Code::INVALID_PRODUCER_EPOCH.with_reason(reason)
}
