//! A cluster that has lost a majority of its voters for good goes on from what one survivor holds.

use std::collections::BTreeSet;

use crate::change::lifecycle;
use crate::{Catalog, Decision, Happened, Index, NodeId, Stage, TimeMs, limits, record};

/// Written into the log of the survivor while it does not run, behind the entry that makes it the only voter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recover {
    /// Whose log the cluster goes on with.
    pub survivor: NodeId,
    /// Members that are gone for good. They are no members any more, and their ids are never used again.
    pub dead: BTreeSet<NodeId>,
    /// The last entry that the survivor held: what was acknowledged behind it is lost.
    pub held: Index,
    /// The last entry that a survivor knew to be committed: those between the two may never have been acknowledged, and stay.
    pub committed: Index,
    /// Why, for people.
    pub reason: String,
}
record!(Recover {
    survivor,
    dead,
    held,
    committed,
    reason
});

impl Recover {
    /// Appends a random number to the reason, so that two recoveries from copies of one directory start different histories.
    ///
    /// The nonce is not a separate field because the entry must stay readable at level 2. A cluster that is recovered at that level
    /// then also gets a distinct history as soon as its level is raised.
    #[must_use]
    pub fn with_nonce(self, nonce: u64) -> Recover {
        let reason = format!("{} (recovery {nonce:016x})", self.reason);
        Recover { reason, ..self }
    }
}

/// A recovery that has happened. The first begins the cluster's second epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// The entry that says so.
    pub index: Index,
    /// When.
    pub time: TimeMs,
    /// What was done.
    pub how: Recover,
}
record!(Recovered { index, time, how });

pub(crate) fn recover(catalog: &mut Catalog, (index, time): (Index, TimeMs), how: Recover) -> Decision {
    if let Some((id, ..)) = catalog.members_change() {
        lifecycle::end(catalog, id, Stage::Aborted);
        catalog.note(id, (index, time), Happened::Aborted);
    }
    catalog.cluster.nodes.retain(|node, _| !how.dead.contains(node));
    // Some may have joined behind what the survivor held: they are no members either.
    catalog.cluster.node_next.0 += limits::NODES_MAX as u64;
    let members = &mut catalog.cluster.members;
    members.notes.retain(|node, _| !how.dead.contains(node));
    members.beside = super::Beside::default();
    members.recoveries.push(Recovered { index, time, how });
    // Places behind what the survivor held are given again, to other changes: whoever has read up to there must begin anew.
    for feed in catalog.feeds.values_mut().flat_map(|feeds| feeds.values_mut()) {
        feed.since = index;
    }
    let own = catalog.cluster.id;
    catalog.cluster.service.doubt(own, index);
    Decision::Done { index }
}

impl Catalog {
    /// Counts from 1, and one more with each recovery.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.cluster.members.recoveries.len() as u64 + 1
    }
}
