//! Starts an election early when the leader's process has exited.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use environment::Environment;
use machine::NodeId;
use tracing::debug;

use super::group::Group;
use crate::limits::{ELECTION_MS_MAX, SUCCESSION_ATTEMPTS, SUCCESSION_SPREAD_MS};
use crate::metrics::debug_log::ELECTION;
use crate::state::lifecycle::Lifecycle;

/// Starts an election early when the leader's process has exited.
///
/// The OS closes the connections of a process that exits, so the followers can detect the exit without waiting for an
/// election timeout. Neither safety nor stability depends on this. A node does not vote for another candidate within
/// the leader's lease (Raft dissertation, section 4.2.3), and the pre-vote checks that first. A connection that closes
/// while the leader is alive therefore has no effect.
#[derive(Clone)]
pub(super) struct Succession {
    group: Group,
    lifecycle: Lifecycle,
    /// Whether an attempt is in progress. The leader's connections to a node all close together, and only one attempt
    /// should start.
    started: Arc<AtomicBool>,
}

impl Succession {
    pub(super) fn new(group: Group, lifecycle: Lifecycle) -> Succession {
        Succession {
            group,
            lifecycle,
            started: Arc::default(),
        }
    }

    /// Handles the end of a connection that `member` had opened.
    pub(super) fn connection_closed(&self, member: NodeId, environment: &Environment) {
        if self.group.leader() != Some(member) || self.started.swap(true, Ordering::Relaxed) {
            return;
        }
        let (succession, seeking) = (self.clone(), environment.clone());
        environment.spawn("succession", async move {
            succession.campaign(member, &seeking).await;
            succession.started.store(false, Ordering::Relaxed);
        });
    }

    async fn campaign(&self, gone: NodeId, environment: &Environment) {
        let lease = Duration::from_millis(ELECTION_MS_MAX);
        environment.sleep(environment.pace.stretch(lease)).await;
        for _ in 0..SUCCESSION_ATTEMPTS {
            // Add jitter. Followers that campaign simultaneously would each vote for themselves.
            let pause = Duration::from_millis(environment.chance.next_u64() % SUCCESSION_SPREAD_MS);
            environment.sleep(environment.pace.stretch(pause)).await;
            // A rebuilt node must not vote yet, not even for itself.
            if self.group.leader() != Some(gone) || self.lifecycle.votes_from().is_some() {
                return;
            }
            debug!(target: ELECTION, node = %self.group.node(), leader = %gone, "leader disconnected; campaigning");
            self.group.elect_if_missed().await;
        }
    }
}
