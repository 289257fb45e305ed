//! The entry through which another cluster takes over this cluster's clients.

use crate::{ChangeId, ClusterId, Index, record, variants};

/// A request to the serving cluster from a cluster that is taking over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandOver {
    /// The cluster that is taking over.
    pub to: ClusterId,
    /// The id of the takeover change in that cluster.
    pub change: ChangeId,
    pub step: HandoverStep,
}
record!(HandOver { to, change, step });

/// A step of a handover. Steps are idempotent: a retry receives the same response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HandoverStep {
    /// Stops serving at this entry.
    Fence {
        /// The HTTP addresses of the other cluster's nodes.
        addresses: Vec<String>,
        /// The maximum duration of the fence, in log time.
        hold_ms: u64,
    },
    /// Commits the handover. The other cluster serves from now on.
    Commit {
        /// The index of the fence that the other cluster has caught up to.
        fence: Index,
    },
    /// Lifts the fence, so that this cluster resumes serving.
    Lift {
        /// The index of the fence to lift. `None` matches any fence.
        fence: Option<Index>,
    },
    /// Resumes serving because the other cluster is permanently lost. All writes that the other cluster has accepted
    /// since the handover are lost with it.
    Reopen,
    /// Registers the other cluster as a possible successor. If this cluster later loses entries, it asks the other
    /// cluster which of the two is serving the clients.
    Announce {
        /// The HTTP addresses of the other cluster's nodes. An empty list removes the registration.
        addresses: Vec<String>,
    },
}
variants!(HandoverStep {
    1 Fence { addresses, hold_ms },
    2 Commit { fence },
    3 Lift { fence },
    4 Reopen {},
    5 Announce { addresses },
});
