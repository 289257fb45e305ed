//! Starts an election early when the leader's process has exited.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use environment::{Environment, timeout};
use machine::NodeId;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tracing::debug;

use super::group::Group;
use crate::limits::{
    ELECTION_MS_MAX, SUCCESSION_ATTEMPTS, SUCCESSION_PROBE_INTERVAL, SUCCESSION_SPREAD_MS, SUCCESSION_TURN_PROBES,
};
use crate::metrics::debug_log::ELECTION;
use crate::state::lifecycle::Lifecycle;

/// Starts an election early when the leader's process has exited.
///
/// The OS closes the connections of a process that exits, and refuses new ones, so the followers can detect the exit
/// without waiting for an election timeout. A node does not vote for another candidate within the leader's lease (Raft
/// dissertation, section 4.2.3), and the pre-vote checks that first. Each follower ends that lease only if its own
/// connection is refused, so a connection that closes while the leader is alive has no effect. Safety does not depend on
/// the lease, because every read is confirmed by a quorum.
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
        let lease_end = environment.clock.now() + environment.pace.stretch(Duration::from_millis(ELECTION_MS_MAX));
        let early = self.campaign_if_exited(gone, environment);
        timeout(environment, lease_end - environment.clock.now(), early)
            .await
            .ok();
        // Voters of earlier releases, and voters behind a proxy, wait for the end of the lease.
        let replaced = self.group.replaced(gone);
        if timeout(environment, lease_end - environment.clock.now(), replaced)
            .await
            .is_ok()
        {
            return;
        }
        for _ in 0..SUCCESSION_ATTEMPTS {
            // Add jitter. Followers that campaign simultaneously would each vote for themselves.
            let pause = Duration::from_millis(environment.chance.next_u64() % SUCCESSION_SPREAD_MS);
            environment.sleep(environment.pace.stretch(pause)).await;
            if !self.request_votes(gone).await {
                return;
            }
        }
    }

    /// Probes the leader's address until a process responds or this node stops following `gone`. While connections are
    /// refused, ends the lease on this node, and campaigns in turns with the other voters.
    async fn campaign_if_exited(&self, gone: NodeId, environment: &Environment) {
        let raft = self.group.handle();
        let vote = raft.metrics().borrow_watched().vote;
        let mut voters = self.group.view().members;
        voters.retain(|member| member.voter && member.node != gone);
        let Some(turn) = voters.iter().position(|voter| voter.node == self.group.node()) else {
            return;
        };
        let mut refusals = 0;
        while vote.leader_id.voted_for == gone.0 && self.group.leader() == Some(gone) {
            match self.group.peers().connect(gone, "").await {
                Ok(_) => return,
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                    // openraft ends the lease on a node that receives a transfer, if its vote is unchanged. Only the
                    // transfer's target campaigns, which is the leader here. The leader's last requests may still be
                    // queued and renew the lease, so it is ended after every probe.
                    let transfer = TransferLeaderRequest::new(vote, gone.0, None);
                    raft.handle_transfer_leader(transfer).await.ok();
                    // Even the first voter waits for one probe, so that the others have ended the lease too.
                    let is_turn =
                        refusals % (voters.len() * SUCCESSION_TURN_PROBES) == turn * SUCCESSION_TURN_PROBES + 1;
                    if is_turn {
                        self.request_votes(gone).await;
                    }
                    refusals += 1;
                }
                // An exiting process can close its connections before its listening socket.
                Err(_) => {}
            }
            let pause = environment.pace.stretch(SUCCESSION_PROBE_INTERVAL);
            environment.sleep(pause).await;
        }
    }

    /// Starts an election with a pre-vote, which succeeds only if the lease has ended on a majority. Returns false if this
    /// node no longer follows `gone`, or must not campaign.
    async fn request_votes(&self, gone: NodeId) -> bool {
        // A rebuilt node must not vote yet, not even for itself.
        if self.group.leader() != Some(gone) || self.lifecycle.votes_from().is_some() {
            return false;
        }
        debug!(target: ELECTION, node = %self.group.node(), leader = %gone, "leader disconnected; campaigning");
        self.group.handle().trigger().elect(true).await.is_ok()
    }
}
