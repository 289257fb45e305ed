//! The interface of a duty: a source of entries that the leader proposes on its own initiative.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use environment::Instant;
use machine::{Body, Catalog, LeaderWait, Level, NodeId, TimeMs};

use crate::raft::MemberView;
use crate::state::applied_state::AppliedSummary;

/// The view of the cluster that a duty uses to decide which entries are due.
pub(crate) struct LeaderView<'l> {
    /// The reason why the level must not rise automatically, if there is one.
    pub level_warning: Option<String>,
    /// The state machine's state after the last applied entry.
    pub(crate) summary: &'l AppliedSummary,
    /// The members, with their status as seen by this leader.
    pub(crate) members: &'l [MemberView],
    /// Members whose logs have been nearly caught up with the leader's for some time.
    pub(crate) caught_up: &'l BTreeSet<NodeId>,
    /// The highest level that each member reports supporting.
    pub(crate) levels: &'l BTreeMap<NodeId, Level>,
    /// This node's id.
    pub(crate) node: NodeId,
    /// Local monotonic time, for measuring durations.
    pub(crate) now: Instant,
    /// The log time that the next entry would have.
    pub(crate) log_time: TimeMs,
}

impl LeaderView<'_> {
    pub(crate) fn catalog(&self) -> &Arc<Catalog> {
        &self.summary.catalog
    }
}

/// An entry that a duty wants to propose.
pub(crate) struct Due {
    pub(crate) body: Body,
    /// A description for log messages.
    pub(crate) description: String,
}

impl Due {
    pub(crate) fn new(body: Body, description: impl Into<String>) -> Due {
        Due {
            body,
            description: description.into(),
        }
    }
}

/// A recurring responsibility of the leader.
pub(crate) trait Duty: Send {
    /// Returns the next entry that is due, if any. It is called again after each proposed entry.
    fn next(&mut self, leader_view: &LeaderView<'_>) -> Option<Due>;

    /// Describes the entries that are not due yet, and that no change's blockers explain. It is called after
    /// [`Duty::next`] has returned `None` for the same view.
    fn waits(&self, _leader_view: &LeaderView<'_>) -> Vec<LeaderWait> {
        Vec::new()
    }

    /// Returns the maximum number of entries to propose before moving to the next duty.
    fn entries_max(&self) -> usize {
        1
    }
}
