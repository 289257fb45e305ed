//! Entries that the leader proposes on its own initiative: due steps of changes, level increases and garbage
//! collection.
//!
//! One loop takes a view of the cluster, asks each duty for the next due entry, and proposes it. A duty decides from
//! that view, and remembers only how long a condition has lasted. The next leader can therefore resume from the same
//! log.

mod changes;
mod levels;

use environment::Moment;
use machine::{Body, Decision, Index};
use tracing::{debug, info, warn};

use super::TaskContext;
use crate::apps::{garbage_collection, rehearsal_duty, verification_duty};
use crate::background::{Due, Duty, LeaderView};
use crate::kafka::compaction;
use crate::maintenance::comparison_duty;
use crate::members::membership_duty;
use crate::migration::{deadline_duty, fence_duty};
use crate::streams::retention;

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
