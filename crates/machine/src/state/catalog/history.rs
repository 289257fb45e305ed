//! Histories, and the identifiers that are derived from them. A history is one continuous log: see [`HistoryId`].
//!
//! A recovery or a restore continues from a prefix of the log, so later indexes are used a second time for different
//! entries. An identifier that a client holds must therefore depend on the history as well as on the index. Every
//! derivation in this module is part of apply and is frozen with its level.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::log::ids::{CLUSTER_PREFIXES, INDEX_BITS, SESSION_RANGE};
use crate::{Catalog, ClusterId, Feature, Index, Recovered, SessionId};

/// The identity of one continuous log. Founding, recovering and restoring a cluster each start a new history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryId(pub u64);

impl Catalog {
    /// Returns the current history, or `None` if the cluster's level does not distinguish histories.
    #[must_use]
    pub fn history(&self) -> Option<HistoryId> {
        self.has(Feature::UniqueIds)
            .then(|| self.history_after(&self.cluster.members.recoveries))
    }

    /// Returns the history that the last of `recoveries` has started.
    pub(crate) fn history_after(&self, recoveries: &[Recovered]) -> HistoryId {
        // A restore generates a new cluster id and clears the list of recoveries.
        let ClusterId(cluster) = self.cluster.id;
        let Some(recovery) = recoveries.last() else {
            return HistoryId(cluster);
        };
        // The reason ends with a nonce (see `Recover::with_nonce`), unless release 0.2.0 wrote the entry.
        let seed = [recovery.index.0, recovery.request.survivor.0]
            .into_iter()
            .fold(cluster, |seed, part| xxh3_64_with_seed(&part.to_le_bytes(), seed));
        HistoryId(xxh3_64_with_seed(recovery.request.reason.as_bytes(), seed))
    }

    /// Gives an [incarnation](Catalog::incarnations) to each application that declares an endpoint and has none.
    pub(crate) fn assign_incarnations(&mut self, index: Index) {
        if !self.has(Feature::DerivedCallKeys) {
            return;
        }
        let incarnation = xxh3_64_with_seed(&index.0.to_le_bytes(), self.id_seed());
        for (name, contracts) in self.contracts.iter() {
            if contracts.values().any(|contract| !contract.endpoints.is_empty())
                && !self.incarnations.contains_key(name)
            {
                self.incarnations.insert(name.clone(), incarnation);
            }
        }
    }

    /// Returns the value that is mixed into Kafka producer ids and into the random numbers of applications, such as
    /// ETags.
    pub(crate) fn id_seed(&self) -> u64 {
        match self.history() {
            Some(HistoryId(history)) => history,
            None if self.has(Feature::Takeovers) => self.cluster.id.0,
            None => 0,
        }
    }

    /// Returns the id of the session that the entry at `index` opens.
    ///
    /// Each history counts from a random point in a range of 2^52 ids, so ids never repeat within a history, and two
    /// given sessions of different histories have the same id with probability 2^-52.
    pub(crate) fn session_id(&self, index: Index) -> SessionId {
        SessionId(match self.history() {
            Some(HistoryId(history)) => {
                let start = xxh3_64(&history.to_le_bytes());
                SESSION_RANGE + start.wrapping_add(index.0) % SESSION_RANGE
            }
            None if self.has(Feature::Takeovers) => (self.cluster.id.session_prefix() << INDEX_BITS) + index.0,
            None => index.0,
        })
    }
}

impl HistoryId {
    /// Returns whether a session's id is in the range from which this history counts.
    pub(crate) fn may_have_opened(self, session: SessionId) -> bool {
        let start = xxh3_64(&self.0.to_le_bytes());
        session.0 >= SESSION_RANGE && session.0.wrapping_sub(start) % SESSION_RANGE < 1 << INDEX_BITS
    }
}

impl ClusterId {
    /// Returns whether a session's id is one that this cluster assigns at level 2.
    pub(crate) fn may_have_opened(self, session: SessionId) -> bool {
        session.0 >> INDEX_BITS == self.session_prefix()
    }

    /// Returns the id of a cluster that is restored from a backup of this one. It is never zero, and its level-2
    /// session ids differ from this cluster's.
    #[must_use]
    pub fn restored(self, random: u64) -> ClusterId {
        let drawn = ClusterId(random | 1);
        if drawn.session_prefix() == self.session_prefix() {
            ClusterId(drawn.0 ^ 2)
        } else {
            drawn
        }
    }

    fn session_prefix(self) -> u64 {
        self.0 % CLUSTER_PREFIXES
    }
}
