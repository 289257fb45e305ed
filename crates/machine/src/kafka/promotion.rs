//! Recognizes the producers whose requests a promotion of the standbys has lost.
//!
//! A transactional producer that the cluster knows is fenced by its [history](super::model::transaction::Transaction), as
//! after any recovery. A promotion exists only from level 5, so nothing here changes a released level.

use super::{Code, KafkaError};
use crate::{Catalog, TimeMs, limits};

/// The number of lost entries whose producer ids are recognized. Any other id is mistaken for one with a probability of at
/// most 2^-10, and then only gets another error.
const LOST_ENTRIES_MAX: u64 = 1 << 26;

impl Catalog {
    /// Returns whether the old voters have issued a producer id in the entries that the last promotion has lost. `mask`
    /// selects the bits of the id.
    pub(super) fn has_lost_producer(&self, id: u64, mask: u64) -> bool {
        self.cluster.standby.promotions.last().is_some_and(|promoted| {
            let recoveries = &self.cluster.members.recoveries;
            let earlier = recoveries.partition_point(|recovery| recovery.index < promoted.index);
            let number = (id ^ self.history_after(&recoveries[..earlier]).0) & mask;
            let index = number / limits::ENTRY_COMMANDS_MAX as u64;
            index
                .checked_sub(promoted.index.0)
                .is_some_and(|lost| lost < LOST_ENTRIES_MAX)
        })
    }

    /// Returns whether a producer whose last write was at `used` has not written since the last promotion.
    pub(super) fn was_promoted_since(&self, used: TimeMs) -> bool {
        let promoted = self.cluster.standby.promotions.last();
        promoted.is_some_and(|promoted| used <= promoted.time)
    }
}

/// Returns the error for an idempotent producer that continues after batches which the cluster lacks. Clients take a gap in
/// the sequence for a transient error, and some hide it from the application.
pub(super) fn fenced() -> KafkaError {
    let reason = "the standbys were promoted, and lack earlier batches of this producer: start a new producer";
    Code::INVALID_PRODUCER_EPOCH.with_reason(reason)
}
