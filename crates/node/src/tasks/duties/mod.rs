//! Entries that the leader proposes on its own initiative: due steps of changes, level increases and garbage
//! collection.
//!
//! One loop takes a view of the cluster, asks each duty for the next due entry, and proposes it. A duty decides from
//! that view, and remembers only how long a condition has lasted. The next leader can therefore resume from the same
//! log.

mod changes;
pub(crate) mod levels;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use environment::Moment;
use machine::{Body, Catalog, Decision, Index, Level, NodeId, TimeMs};
use tracing::{debug, info, warn};

use super::TaskContext;
use crate::apps::garbage_collection;
use crate::apps::rehearsal_duty;
use crate::apps::verification_duty;
use crate::kafka::compaction;
use crate::members::membership_duty;
use crate::migration::deadline_duty;
use crate::migration::fence_duty;
use crate::pipeline::applied_state::AppliedSummary;
use crate::raft::MemberView;
use crate::storage::comparison_duty;
use crate::streams::retention;

pub use crate::streams::retention::Retention;

/// The view of the cluster from which a duty decides.
pub(crate) struct LeaderView<'l> {
    /// The state machine's state after the last applied entry.
    pub(crate) facts: &'l AppliedSummary,
    /// The members, with their status as seen by this leader.
    pub(crate) members: &'l [MemberView],
    /// Members whose logs have been nearly caught up with the leader's for some time.
    pub(crate) caught_up: &'l BTreeSet<NodeId>,
    /// The highest level that each member reports supporting.
    pub(crate) levels: &'l BTreeMap<NodeId, Level>,
    /// This node's id.
    pub(crate) node: NodeId,
    /// Local monotonic time, for measuring durations.
    pub(crate) now: Moment,
    /// The log time that the next entry would have.
    pub(crate) log_time: TimeMs,
}

impl LeaderView<'_> {
    pub(crate) fn catalog(&self) -> &Arc<Catalog> {
        &self.facts.catalog
    }
}

/// An entry that a duty wants to propose.
pub(crate) struct Due {
    pub(crate) body: Body,
    /// A description for log messages.
    pub(crate) what: String,
}

impl Due {
    pub(crate) fn new(body: Body, what: impl Into<String>) -> Due {
        Due {
            body,
            what: what.into(),
        }
    }
}

/// A recurring responsibility of the leader.
pub(crate) trait Duty: Send {
    /// Returns the next entry that is due, if any. It is called again after each proposed entry.
    fn next(&mut self, leader_view: &LeaderView<'_>) -> Option<Due>;

    /// Returns the maximum number of entries to propose before moving to the next duty.
    fn entries_max(&self) -> usize {
        1
    }
}

/// Runs the duties for one term of leadership. `started` is when this node started.
pub async fn run(context: TaskContext, started: Moment) {
    let mut duties: [Box<dyn Duty>; 11] = [
        Box::new(fence_duty::Fences),
        Box::new(deadline_duty::Deadlines),
        Box::new(changes::Changes::default()),
        Box::new(verification_duty::Verification),
        Box::new(rehearsal_duty::Rehearsals::default()),
        Box::new(levels::Levels::default()),
        Box::new(membership_duty::Members::default()),
        Box::new(garbage_collection::GarbageCollection::default()),
        Box::new(compaction::Cleaner::default()),
        Box::new(retention::Trims::new(
            context.retention,
            context.streams.clone(),
            context.published.clone(),
        )),
        Box::new(comparison_duty::Marks::new(context.options.scan_interval, started)),
    ];
    let mut seen = Index::default();
    let mut failed = String::new();
    while context.wait_for_change(&mut seen).await {
        let (view, now) = (context.group.view(), context.environment.clock.now());
        let near = context.followers.observe(&view.members, &context.log, view.last, now);
        for duty in &mut duties {
            for _ in 0..duty.entries_max() {
                let (facts, members) = (context.published.facts(), context.group.view().members);
                let levels = context.leader.peers().levels();
                let leader_view = LeaderView {
                    facts: &facts,
                    members: &members,
                    caught_up: &near,
                    levels: &levels,
                    node: context.node,
                    now: context.environment.clock.now(),
                    log_time: context.clocks.log_time(),
                };
                let Some(due) = duty.next(&leader_view) else { break };
                propose(&context, due, &mut failed).await;
            }
        }
    }
}

async fn propose(context: &TaskContext, Due { body, what }: Due, failed: &mut String) {
    let is_routine = matches!(
        body,
        Body::Tick | Body::MarkDigest | Body::OpenWindow(_) | Body::CleanTopics(_)
    );
    match context.cluster.propose(body).await {
        Ok(Decision::Refused { reason, .. }) => info!(what, reason, "leader action was rejected"),
        Ok(_) if is_routine => debug!(what, "leader action completed"),
        Ok(_) => info!(what, "leader action completed"),
        Err(error) => {
            let text = format!("{what}: {error}");
            // Log each failure once, regardless of the number of retries.
            if text != *failed {
                warn!(what, %error, "leader action failed and will be retried");
                *failed = text;
            }
        }
    }
}
