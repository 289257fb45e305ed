//! Recovery from the permanent loss of a quorum, based on the log of one surviving member.

use std::collections::BTreeSet;

use crate::change::lifecycle;
use crate::{Catalog, ChangeEventKind, Decision, Index, NodeId, Stage, TimeMs, limits, record};

/// The recovery entry. It is written to the survivor's log while the node is stopped, after the entry that makes the
/// survivor the only voter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recover {
    /// The member whose log the cluster continues from.
    pub survivor: NodeId,
    /// The permanently lost members. They are removed, and their ids are never reused.
    pub dead: BTreeSet<NodeId>,
    /// The last entry in the survivor's log. Commands acknowledged after it are lost.
    pub held: Index,
    /// The last entry that a survivor knew to be committed. Entries between this one and `held` are retained, although
    /// they may never have been acknowledged.
    pub committed: Index,
    /// The operator's reason.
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
    /// Appends a random number to `reason`, so that two recoveries from copies of the same data directory start
    /// different histories.
    ///
    /// The nonce is not a separate field because the entry must stay readable at level 2. A cluster that is recovered
    /// at that level then also gets a distinct history as soon as its level is raised.
    #[must_use]
    pub fn with_nonce(self, nonce: u64) -> Recover {
        let reason = format!("{} (recovery {nonce:016x})", self.reason);
        Recover { reason, ..self }
    }
}

/// The record of a completed recovery. The first recovery starts the cluster's second epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// The index of the recovery entry.
    pub index: Index,
    /// The log time of the recovery.
    pub time: TimeMs,
    /// The content of the recovery entry.
    pub request: Recover,
}
record!(Recovered { index, time, request });

pub(crate) fn recover(catalog: &mut Catalog, index: Index, time: TimeMs, how: Recover) -> Decision {
    if let Some((id, ..)) = catalog.members_change() {
        lifecycle::end(catalog, id, Stage::Aborted);
        catalog.record_event(id, (index, time), ChangeEventKind::Aborted);
    }
    catalog.cluster.nodes.retain(|node, _| !how.dead.contains(node));
    // Nodes may have registered in the lost entries, so skip the ids that they could have received.
    catalog.cluster.node_next.0 += limits::NODES_MAX as u64;
    let members = &mut catalog.cluster.members;
    members.attributes.retain(|node, _| !how.dead.contains(node));
    members.options = super::MembershipOptions::default();
    members.recoveries.push(Recovered {
        index,
        time,
        request: how,
    });
    // Positions after the survivor's last entry are reused for different writes, so every feed reader must start again.
    for feed in catalog.feeds.values_mut().flat_map(|feeds| feeds.values_mut()) {
        feed.since = index;
    }
    let own = catalog.cluster.id;
    catalog.cluster.service.mark_unresolved(own, index);
    Decision::Done { index }
}

impl Catalog {
    /// Returns the epoch, which starts at 1 and increases with each recovery.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.cluster.members.recoveries.len() as u64 + 1
    }
}
