//! The stored types of standbys, as they appear in entries and in the catalog.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Index, MemberAttributes, Node, NodeId, Recover, Term, TimeMs, record};

/// A range of Raft terms. Each attempt at a promotion claims a new one, so every term of the promoted nodes is higher than
/// any that the old voters can reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Era {
    pub number: u64,
}
record!(Era { number });

impl Era {
    const TERMS: u64 = 1_000_000;

    /// Returns the era that contains `term`.
    #[must_use]
    pub fn of(term: Term) -> Era {
        let number = term.0 / Era::TERMS;
        Era { number }
    }

    #[must_use]
    pub fn next(self) -> Era {
        let number = self.number.saturating_add(1);
        Era { number }
    }

    #[must_use]
    pub fn first_term(self) -> Term {
        Term(self.number.saturating_mul(Era::TERMS))
    }
}

/// The standbys and their promotions, available from level 5.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StandbyCatalog {
    /// The learners that are standbys.
    pub nodes: BTreeSet<NodeId>,
    /// The standbys that count towards a majority. A subset of `nodes`. A new standby is added when it has caught up, and
    /// when a majority has the previous addition. The majorities of any two standbys' logs therefore intersect.
    pub counted: BTreeSet<NodeId>,
    /// The entry that last changed `counted`.
    pub counted_at: Index,
    /// The zones in which a joining node becomes a standby. There are several if the former voters were in several.
    pub zones: BTreeSet<String>,
    /// Whether the running membership change is a switchover.
    pub is_switching: bool,
    /// Every promotion, oldest first.
    pub promotions: Vec<Promoted>,
    /// The last entry that recorded a new possible successor while there were standbys. A promotion that lost it would not ask
    /// that cluster whether it has taken over.
    pub successor_at: Index,
}
record!(StandbyCatalog {
    nodes,
    counted,
    counted_at,
    zones,
    is_switching,
    promotions,
    successor_at
});

/// The entry that starts a new epoch on the standbys. The standby with the latest log appends it without a leader, and
/// follows it with the Raft membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promotion {
    /// The effects that a promotion shares with an offline recovery. The survivor is the standby with the latest log.
    pub recovery: Recover,
    /// The term of the entry `recovery.held`.
    pub held_term: Term,
    /// The era that the standbys have promised.
    pub era: Era,
    /// The new voters.
    pub voters: BTreeSet<NodeId>,
    /// The standbys of which a majority must store this entry.
    pub counted: BTreeSet<NodeId>,
    /// The standbys that earlier entries remove, and that the promotion makes members again.
    pub reinstated: BTreeMap<NodeId, Reinstated>,
}
record!(Promotion {
    recovery,
    held_term,
    era,
    voters,
    counted,
    reinstated
});

/// A standby's records in the catalog before its removal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reinstated {
    pub registration: Node,
    pub attributes: MemberAttributes,
}
record!(Reinstated {
    registration,
    attributes
});

/// The record of a completed promotion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promoted {
    /// The index of the promotion's entry. The old voters' entries from this index on are lost.
    pub index: Index,
    /// The log time of the last entry that was kept.
    pub time: TimeMs,
    /// The term of that entry.
    pub held_term: Term,
    /// The epoch that the promotion started.
    pub epoch: u64,
    pub era: Era,
    /// The members that the promotion removed, with their peer addresses.
    pub superseded: BTreeMap<NodeId, String>,
    /// The first of the ids that the promotion skipped. Only a node that registered in the lost entries has one of them.
    pub first_skipped: NodeId,
    /// The zones of the standbys that were promoted.
    pub zones: BTreeSet<String>,
}
record!(Promoted {
    index,
    time,
    held_term,
    epoch,
    era,
    superseded,
    first_skipped,
    zones
});

/// The notice to a former member that a committed promotion has replaced its history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Supersession {
    /// The former member.
    pub node: NodeId,
    /// The epoch that the promotion started.
    pub epoch: u64,
    pub era: Era,
    /// The last entry that the new epoch has kept.
    pub held: Index,
    /// The term of that entry. A log with another term there diverges earlier.
    pub held_term: Term,
    /// The peer addresses of the current voters.
    pub voters: Vec<String>,
}
record!(Supersession {
    node,
    epoch,
    era,
    held,
    held_term,
    voters
});

impl Supersession {
    /// Returns the reason for the removal, for an operator.
    #[must_use]
    pub fn reason(&self) -> String {
        format!(
            "the standbys were promoted in epoch {}, and continue from entry {}; any later entries of node {} are not \
             part of the cluster's history",
            self.epoch, self.held, self.node
        )
    }
}
