//! A cluster's relations to the clusters that served its clients before it, and the entries that update them.

use std::collections::BTreeMap;

use crate::{ChangeId, ClusterId, Index, numbered, record, variants};

/// The record of a cluster's origin and takeovers. It is empty below level 3.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Lineage {
    /// The number that is added to a log index to get the index that applications see. It never decreases.
    pub index_offset: u64,
    /// The clusters from whose backups this cluster descends, oldest first.
    pub restored_from: Vec<ClusterId>,
    /// The clusters that this cluster has taken over from, or that an operator has declared destroyed.
    pub relatives: BTreeMap<ClusterId, Relative>,
    /// The latest request to revert a takeover.
    pub revert: Option<Revert>,
}
record!(Lineage {
    index_offset,
    restored_from,
    relatives,
    revert
});

/// A cluster that must not accept writes while this cluster does.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Relative {
    /// The index of the entry that last updated this record.
    pub since: Index,
    /// The HTTP addresses of its nodes. Empty if an operator has told this cluster to forget it.
    pub addresses: Vec<String>,
    /// Its last known [`Lineage::index_offset`].
    pub index_offset: u64,
    /// Set while its reverse migrations must still be stopped, after the takeover has been finalized. The string is the
    /// error of the last attempt, or empty.
    pub cleanup: Option<String>,
}
record!(Relative {
    since,
    addresses,
    index_offset,
    cleanup
});

/// A request that the source of a takeover take over again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revert {
    /// The index of the request's entry.
    pub index: Index,
    /// The takeover to revert.
    pub change: ChangeId,
    /// The maximum time, in milliseconds, for which this cluster may remain fenced.
    pub hold_ms: u64,
    /// The names of the data that the revert leaves behind.
    pub excluded: Vec<String>,
    pub progress: RevertProgress,
}
record!(Revert {
    index,
    change,
    hold_ms,
    excluded,
    progress
});

/// The progress of a revert.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RevertProgress {
    pub stage: RevertStage,
    /// The id of the other cluster's takeover, once it is known.
    pub takeover: Option<ChangeId>,
    /// The index in the other cluster's log from which it serves again.
    pub switch_index: Option<Index>,
    /// A human-readable description of the outcome.
    pub message: String,
}
record!(RevertProgress {
    stage,
    takeover,
    switch_index,
    message
});

/// The stage of a revert.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RevertStage {
    /// The other cluster is not known to have planned its takeover.
    #[default]
    Requested,
    /// The other cluster is taking over.
    Running,
    /// The other cluster serves.
    Completed,
    /// This cluster continues to serve.
    Failed,
    /// The other cluster does not accept the request from this cluster's nodes.
    Unsupported,
}
numbered!(RevertStage {
    Requested = 1,
    Running = 2,
    Completed = 3,
    Failed = 4,
    Unsupported = 5,
});

impl Lineage {
    /// Returns the revert that the leader still has to carry out.
    #[must_use]
    pub fn pending_revert(&self) -> Option<&Revert> {
        let is_pending = |stage| matches!(stage, RevertStage::Requested | RevertStage::Running);
        self.revert.as_ref().filter(|revert| is_pending(revert.progress.stage))
    }
}

/// An entry that reverts or finalizes a takeover, or updates a [`Relative`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LineageStep {
    /// Requests a revert. A retry returns the index of the pending request.
    RequestRevert {
        change: ChangeId,
        hold_ms: u64,
        excluded: Vec<String>,
    },
    /// Records the progress of the revert that was requested at `request`.
    AdvanceRevert { request: Index, progress: RevertProgress },
    /// Finalizes a takeover, unless it is already finalized. With `force`, the source is not contacted.
    Finalize { change: ChangeId, force: bool },
    /// Records an attempt to stop a cluster's reverse migrations. It succeeded if `error` is `None`.
    RecordCleanup { cluster: ClusterId, error: Option<String> },
    /// Stops monitoring a cluster, and stops expecting a takeover by it.
    Forget { cluster: ClusterId },
    /// Records that the source of a stopped migration has confirmed the stop, and is therefore not lost.
    ConfirmStop { cluster: ClusterId },
    /// Records the HTTP addresses of another cluster's members. They replace those of its previous members.
    RecordMembers { cluster: ClusterId, addresses: Vec<String> },
    /// Like `RecordMembers`, unless members are already recorded. The addresses come from a response, which a principal
    /// without the right `vouch` can cause, so they must not replace any to which clients' credentials are forwarded.
    RecordFirstMembers { cluster: ClusterId, addresses: Vec<String> },
    /// Records how the source's application differs from the one that a migration copies.
    RecordSource {
        change: ChangeId,
        changes: super::observations::SourceChanges,
    },
    /// Replaces the addresses at which the running migrations from a cluster read.
    SetSource { cluster: ClusterId, addresses: Vec<String> },
}
variants!(LineageStep {
    1 RequestRevert { change, hold_ms, excluded },
    2 AdvanceRevert { request, progress },
    3 Finalize { change, force },
    4 RecordCleanup { cluster, error },
    5 Forget { cluster },
    6 ConfirmStop { cluster },
    7 RecordMembers { cluster, addresses },
    8 SetSource { cluster, addresses },
    9 RecordSource { change, changes },
    10 RecordFirstMembers { cluster, addresses },
});

impl LineageStep {
    /// Describes the request for the audit stream. Nodes compare this string, so it must never change.
    pub(crate) fn detail(&self) -> String {
        match self {
            LineageStep::ConfirmStop { cluster } => format!("confirm stop {}", cluster.name()),
            LineageStep::RecordMembers { cluster, .. } | LineageStep::RecordFirstMembers { cluster, .. } => {
                format!("members {}", cluster.name())
            }
            LineageStep::SetSource { cluster, .. } => format!("source {}", cluster.name()),
            LineageStep::RecordSource { change, .. } => format!("observe {change}"),
            LineageStep::RequestRevert { change, .. } => format!("revert {change}"),
            LineageStep::Finalize { change, force: false } => format!("finalize {change}"),
            LineageStep::Finalize { change, force: true } => format!("finalize {change} force"),
            LineageStep::Forget { cluster } => format!("forget {}", cluster.name()),
            LineageStep::AdvanceRevert { .. } | LineageStep::RecordCleanup { .. } => String::new(),
        }
    }
}
