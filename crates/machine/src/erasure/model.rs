//! The progress of erasure, as the catalog stores it.

use crate::{Index, TimeMs, record};

/// The schedule of erasure. It exists while `erasure-seconds` is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Erasure {
    /// The time at which the setting got its value. An earlier deletion counts from this time.
    pub since: TimeMs,
    pub(crate) mark: Mark,
    /// The number of the first idempotency key that may have a reply.
    pub(crate) keys_from: u64,
    /// The latest round.
    pub round: Option<Round>,
    /// An index that a majority of the standbys has, so that no promotion can lose it.
    pub standbys_have: Index,
}
record!(Erasure {
    since,
    mark,
    keys_from,
    round,
    standbys_have
});

/// The point before which a round erases the stored replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mark {
    pub index: Index,
    pub time: TimeMs,
    /// The number of the first idempotency key after the mark.
    pub keys: u64,
}
record!(Mark { index, time, keys });

/// The request that each node deletes whatever its files contain from before an entry, apart from the live state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Round {
    pub index: Index,
    /// The time of the mark. The state at `index` has no reply from before it.
    pub covers: TimeMs,
}
record!(Round { index, covers });

/// Performs the step of erasure that is due, if there is one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AdvanceErasure {
    /// See [`Erasure::standbys_have`].
    pub standbys_have: Index,
}
record!(AdvanceErasure { standbys_have });
