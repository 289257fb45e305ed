//! Entries that the leader proposes on its own initiative: due steps of changes, level increases and garbage
//! collection.
//!
//! One loop takes a view of the cluster, asks each duty for the next due entry, and proposes it. A duty decides from
//! that view, and remembers only how long a condition has lasted. The next leader can therefore resume from the same
//! log.

mod changes;
mod key_expiry;
mod levels;
mod random_secret;

use std::sync::Arc;
use std::time::Duration;

use environment::{Environment, Instant};
use machine::{Body, Commands, Decision};
use store::log::Log;
use tracing::{debug, info, warn};

use crate::apps::{garbage_collection, rehearsal_duty, verification_duty};
use crate::background::{Due, Duty, LeaderView, StateWatch};
use crate::erasure;
use crate::kafka::compaction;
use crate::maintenance::comparison_duty;
use crate::members::followers::Followers;
use crate::members::replacement_duty;
use crate::metrics::debug_log::CHANGE;
use crate::migration::{deadline_duty, digest_duty, fence_duty};
use crate::peer::Peers;
use crate::raft::Group;
use crate::standby::counting_duty;
use crate::state::clocks::Clocks;
use crate::streams::retention::Trims;
use crate::topology::duty::Reconciler;

/// Returns the duties in the order in which they run, for one term of leadership. `started` is when this node started.
pub fn all(environment: Environment, trims: Trims, scrub_interval: Duration, started: Instant) -> Vec<Box<dyn Duty>> {
    vec![
        Box::new(fence_duty::Fences),
        Box::new(deadline_duty::Deadlines),
        Box::new(random_secret::SecretGeneration(environment)),
        Box::new(changes::Changes::default()),
        Box::new(verification_duty::Verification),
        Box::new(rehearsal_duty::Rehearsals::default()),
        Box::new(levels::Levels::default()),
        // It must abort an unsafe change before the next duty can switch it.
        Box::new(Reconciler::default()),
        Box::new(replacement_duty::Members::default()),
        Box::new(counting_duty::Counting::default()),
        Box::new(garbage_collection::GarbageCollection::default()),
        Box::new(compaction::Cleaner::default()),
        Box::new(digest_duty::DigestBackfills),
        Box::new(key_expiry::KeyExpiry),
        Box::new(trims),
        Box::new(erasure::duty::Rounds::default()),
        Box::new(comparison_duty::Marks::new(scrub_interval, started)),
    ]
}

/// The leader's task that builds the [`LeaderView`] and proposes the entries that are due.
#[derive(Clone)]
pub struct DutyLoop {
    pub watch: StateWatch,
    pub group: Group,
    pub log: Log,
    pub followers: Followers,
    pub peers: Peers,
    pub clocks: Clocks,
    pub commands: Arc<dyn Commands>,
}

impl DutyLoop {
    pub async fn run(mut self, mut duties: Vec<Box<dyn Duty>>) {
        self.watch.report_rounds("leader duties");
        let mut last_error = String::new();
        while self.watch.changed().await {
            let (view, now) = (self.group.view(), self.watch.now());
            let caught_up = self.followers.observe(&view.members, &self.log, view.last, now);
            let mut waits = Vec::new();
            for duty in &mut duties {
                for _ in 0..duty.entries_max() {
                    let (summary, members) = (self.watch.state.summary(), self.group.view().members);
                    let levels = self.peers.levels();
                    let leader_view = LeaderView {
                        summary: &summary,
                        members: &members,
                        caught_up: &caught_up,
                        levels: &levels,
                        level_warning: self.watch.state.level_warning.lock().clone(),
                        node: self.group.node(),
                        now: self.watch.now(),
                        log_time: self.clocks.log_time(),
                    };
                    let Some(due) = duty.next(&leader_view) else {
                        waits.extend(duty.waits(&leader_view));
                        break;
                    };
                    self.propose(due, &mut last_error).await;
                }
            }
            *self.watch.state.leader_waits.lock() = waits;
        }
    }

    async fn propose(&self, Due { body, description }: Due, last_error: &mut String) {
        let is_routine = matches!(
            body,
            Body::Tick
                | Body::MarkDigest
                | Body::OpenWindow(_)
                | Body::CleanTopics(_)
                | Body::ControlJournal(_)
                | Body::AdvanceErasure(_)
        );
        if !is_routine {
            debug!(target: CHANGE, what = description, "proposing a leader action");
        }
        match self.commands.propose(body).await {
            Ok(Decision::Refused { reason, .. }) => info!(what = description, reason, "leader action was rejected"),
            Ok(_) if is_routine => debug!(what = description, "leader action completed"),
            Ok(_) => info!(what = description, "leader action completed"),
            Err(error) => {
                let text = format!("{description}: {error}");
                // Log each failure once, regardless of the number of retries.
                if text != *last_error {
                    warn!(what = description, %error, "leader action failed and will be retried");
                    *last_error = text;
                }
            }
        }
    }
}
