//! The state of a cutover in the source and target clusters, and the entries that advance it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::precopy::{Cursor, Page};
use crate::{ChangeId, ClusterId, Index, TimeMs, record, variants};

/// The cluster's serving state, and its relations to other clusters.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Service {
    pub serving: Serving,
    /// The clusters that this cluster has taken over from, and whose clients it now serves.
    pub predecessors: BTreeSet<ClusterId>,
    /// The number of times that serving has been interrupted. A request that a node accepted before a fence never
    /// enters the log after it.
    pub fences: u64,
    /// The other clusters that may take over from this one.
    pub successors: Successors,
}
record!(Service {
    serving,
    predecessors,
    fences,
    successors
});

/// The HTTP addresses of the nodes of each cluster.
pub type Successors = BTreeMap<ClusterId, Vec<String>>;

/// The cluster that serves this cluster's clients, if any.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Serving {
    /// This cluster serves.
    #[default]
    Here,
    /// No cluster serves until it is decided whether another cluster takes over.
    Fenced { fence: Fence },
    /// Another cluster serves.
    HandedOver {
        /// The fence at which the other cluster took over.
        fence: Fence,
        /// The index of the entry that committed the handover.
        index: Index,
    },
    /// This cluster will serve once it has received all data of another cluster.
    TakingOver {
        /// The id of the takeover change.
        change: ChangeId,
    },
    /// No cluster serves until it is known whether another cluster has taken over. This cluster's state may predate
    /// such a takeover.
    Unresolved {
        /// The clusters that may have taken over, and have not yet responded.
        pending: Successors,
        /// The cluster that they may have taken over from: this one, or the one from whose backup it was restored.
        own: ClusterId,
        /// The index at which this state began.
        index: Index,
    },
}
variants!(Serving {
    1 Here {},
    2 Fenced { fence },
    3 HandedOver { fence, index },
    4 TakingOver { change },
    5 Unresolved { pending, own, index },
});

/// The point at which a cluster stops serving, so that another cluster can take over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fence {
    /// The index of the fence entry. No client requests are applied after it.
    pub index: Index,
    /// The cluster that is taking over.
    pub to: ClusterId,
    /// The id of the takeover change in that cluster.
    pub change: ChangeId,
    /// The HTTP addresses of that cluster's nodes.
    pub addresses: Vec<String>,
    /// The log time at which the fence is lifted if the handover has not been committed.
    pub until: TimeMs,
}
record!(Fence {
    index,
    to,
    change,
    addresses,
    until
});

impl Serving {
    /// Returns whether the same cluster has been serving since the same entry as in `before`, ignoring changes of its
    /// addresses.
    #[must_use]
    pub(crate) fn is_unchanged(&self, before: &Serving) -> bool {
        match (self, before) {
            (
                Serving::HandedOver { fence, index },
                Serving::HandedOver {
                    fence: earlier,
                    index: since,
                },
            ) => (fence.to, index) == (earlier.to, since),
            _ => self == before,
        }
    }
}

impl Service {
    /// Returns the fence of the completed handover, which has the addresses of the cluster that took over.
    #[must_use]
    pub fn successor(&self) -> Option<&Fence> {
        match &self.serving {
            Serving::HandedOver { fence, .. } => Some(fence),
            Serving::Here | Serving::Fenced { .. } | Serving::TakingOver { .. } | Serving::Unresolved { .. } => None,
        }
    }

    /// Returns the clusters that have taken over, or may have.
    #[must_use]
    pub fn others(&self) -> Successors {
        match &self.serving {
            Serving::HandedOver { fence, .. } => Successors::from([(fence.to, fence.addresses.clone())]),
            Serving::Unresolved { pending, .. } => pending.clone(),
            Serving::Here | Serving::Fenced { .. } | Serving::TakingOver { .. } => Successors::new(),
        }
    }

    /// Records that entries of the cluster `own` may have been lost. If those entries could have contained a handover,
    /// stops serving until that is resolved.
    pub(crate) fn mark_unresolved(&mut self, own: ClusterId, index: Index) {
        if let (false, Serving::Here | Serving::Fenced { .. }) = (self.successors.is_empty(), &self.serving) {
            let pending = self.successors.clone();
            self.fences += 1;
            self.serving = Serving::Unresolved { pending, own, index };
        }
    }

    /// Returns the initial state of a cluster that is restored from a backup of the cluster `own`.
    #[must_use]
    pub(crate) fn restored(self, own: ClusterId) -> Service {
        let (successors, own) = match self.serving {
            Serving::Unresolved { pending, own, .. } => (pending, own),
            _ => (self.others().into_iter().chain(self.successors).collect(), own),
        };
        let mut service = Service {
            successors,
            ..Service::default()
        };
        service.mark_unresolved(own, Index::default());
        service
    }

    /// Returns whether this cluster may lack the clients' latest writes, because they may have gone to another cluster
    /// that is not known to be still serving.
    #[must_use]
    pub fn may_lack_writes(&self) -> bool {
        matches!(self.serving, Serving::TakingOver { .. } | Serving::Unresolved { .. })
    }

    /// Returns whether a read reflects all writes that preceded it. `fences` is the value of [`Service::fences`] when
    /// the read began.
    #[must_use]
    pub fn is_latest(&self, fences: u64) -> bool {
        self.fences == fences && !self.may_lack_writes()
    }

    /// Returns whether client requests must wait until it is decided which cluster serves.
    #[must_use]
    pub fn is_undecided(&self) -> bool {
        !matches!(self.serving, Serving::Here | Serving::HandedOver { .. })
    }
}

/// The plan for this cluster to take over from another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanTakeover {
    /// The HTTP addresses of the source cluster's nodes.
    pub from: Vec<String>,
    /// The source cluster's id.
    pub cluster: ClusterId,
    /// The maximum time, in milliseconds, for which the source may remain fenced.
    pub hold_ms: u64,
    /// Human-readable names of the data that the takeover excludes.
    pub excluded: Vec<String>,
}
record!(PlanTakeover {
    from,
    cluster,
    hold_ms,
    excluded
});

/// A takeover and its progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Takeover {
    pub plan: PlanTakeover,
    /// The index of the source's fence, once this cluster knows it.
    pub fence: Option<Index>,
    /// The key of the last client state row that was transferred.
    pub last: Bytes,
    /// Whether all client state has been transferred.
    pub has_client_state: bool,
    /// The reason for a pending abort. Only the source knows whether it has already handed over, so the abort may not
    /// succeed.
    pub giving_up: Option<String>,
    /// Whether the source has handed over. This cluster then activates the staged state and starts to serve.
    pub decided: bool,
    /// Whether this cluster's own outdated client state has been deleted.
    pub cleared: bool,
    /// This cluster's serving state before the takeover.
    pub before: Serving,
    /// The clusters whose clients the source was serving.
    pub predecessors: BTreeSet<ClusterId>,
}
record!(Takeover {
    plan,
    fence,
    last,
    has_client_state,
    giving_up,
    decided,
    cleared,
    before,
    predecessors
});

impl Takeover {
    /// Returns whether this takeover reverts an earlier one, in which this cluster handed over to the source.
    #[must_use]
    pub fn is_reverse(&self) -> bool {
        matches!(&self.before, Serving::HandedOver { fence, .. } if fence.to == self.plan.cluster)
    }
}

/// An entry that records the progress of a takeover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepTakeover {
    /// The takeover.
    pub change: ChangeId,
    pub step: TakeoverStep,
}
record!(StepTakeover { change, step });

/// A step of a takeover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TakeoverStep {
    /// The source cluster was fenced.
    Fenced {
        /// The index of the fence in the source's log.
        fence: Index,
    },
    /// A page of the source's client state: sessions, consumers, timers and access control.
    Carry {
        /// The source's log time.
        time: TimeMs,
        /// The clusters whose clients the source serves.
        predecessors: BTreeSet<ClusterId>,
        /// The last key of the previous page. This makes an outdated page from a former leader a no-op.
        after: Bytes,
        /// The rows, in key order.
        rows: Vec<ClientStateRow>,
        /// Whether this is the last page.
        all: bool,
    },
    /// The source has handed over. This cluster activates a batch of the staged state, and starts to serve once all of
    /// it is active. The leader repeats this step until then.
    Open {
        /// The fence after which the source handed over.
        fence: Index,
        /// Whether an operator has declared the source lost, without knowing whether it handed over.
        forced: bool,
    },
    /// Aborts the takeover, if that is still possible.
    Fail {
        /// The human-readable reason.
        reason: String,
        /// Whether the source has confirmed that it lifted the fence and continues to serve.
        lifted: bool,
    },
    /// A page that continues the pre-copy at `after`.
    Precopy {
        after: Cursor,
        page: Box<Page>,
        /// The source's fence, which is recorded if this page completes the copy up to it.
        fence: Option<Index>,
    },
    /// Adopts or deletes a batch of the rows that the pre-copy of an ended takeover has left.
    Clean,
}
variants!(TakeoverStep {
    1 Fenced { fence },
    2 Carry { time, predecessors, after, rows, all },
    3 Open { fence, forced },
    4 Fail { reason, lifted },
    5 Precopy { after, page, fence },
    6 Clean {},
});

/// One item of transferred client state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientStateRow {
    /// The item's kind and identity. Items are read in key order.
    pub key: Bytes,
    /// The item, encoded as it is in the state.
    pub value: Bytes,
}
record!(ClientStateRow { key, value });
