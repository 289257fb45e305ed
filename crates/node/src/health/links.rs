//! Replaces a leader whose links pass heartbeats but no entries, for example because they drop large packets.

use std::collections::BTreeSet;
use std::time::Duration;

use environment::Instant;
use machine::{Index, NodeId, Role};
use tracing::warn;

use super::Vitals;
use super::stall::StallTimer;
use crate::limits::APPEND_REQUEST_BYTES;
use crate::peer::report::Space;
use crate::raft::{AppendTimeout, View};

/// The time that a new connection gets after an append has timed out.
const RECONNECT_TIME: Duration = Duration::from_secs(2);
/// The longest stall of a follower whose own disk does not explain the delay.
const IDLE_STALL_MS_MAX: u64 = 500;

/// Measures for how long the next entry to commit has not reached any further follower.
#[derive(Default)]
pub(super) struct LinkWatch {
    timer: StallTimer,
    /// It doubles with each attempt, so that links that are all slow eventually get enough time.
    timeout: AppendTimeout,
}

impl LinkWatch {
    /// Requests an election if the entry is overdue, and the other voters can form a quorum without this node.
    pub async fn check(&mut self, vitals: &Vitals, view: &View, passed: Duration, now: Instant) {
        let (log, next) = (&vitals.log, view.committed.next());
        let voters = || view.members.iter().filter(|member| member.voter);
        let progress = voters().map(|voter| voter.matched.unwrap_or_default().min(next).0);
        let has_work = view.role == Role::Leader && log.flushed() >= Some(next);
        let ended = self
            .timer
            .observe(Index(progress.fold(0, u64::wrapping_add)), has_work, passed);
        if self.timer.age < RECONNECT_TIME {
            // The other voters' turns as leader must not reset the timeout.
            if view.role == Role::Leader && !has_work || ended.is_some() {
                self.timeout.record_response(ended.unwrap_or_default(), now);
            }
            return;
        }
        let bytes_until = |end| usize::try_from(log.bytes_between(view.committed, end)).unwrap_or(usize::MAX);
        let bytes = bytes_until(view.last).min(APPEND_REQUEST_BYTES).max(bytes_until(next));
        if self.timer.age < self.timeout.for_request(bytes) + RECONNECT_TIME {
            return;
        }
        let mut idle = vitals.poll_voters(view, next, now).await;
        idle.retain(|(_, it)| it.may_lead && it.space == Space::Ample && it.slowest_ms <= IDLE_STALL_MS_MAX);
        let has_quorum = |voters: &BTreeSet<NodeId>| {
            2 * idle.iter().filter(|(node, _)| voters.contains(node)).count() > voters.len()
        };
        let matched = |node| {
            voters()
                .find(|voter| voter.node == node)
                .and_then(|voter| voter.matched)
        };
        let successor = idle
            .iter()
            .max_by_key(|(node, report)| (matched(*node), report.applied));
        if let Some((to, _)) = successor
            && vitals.group.voter_sets().iter().all(has_quorum)
            && vitals.group.is_leader()
        {
            warn!(%to, entry = %next, "this leader's entries do not reach a quorum; requesting an election");
            self.timeout.record_expiry(now);
            vitals.group.request_election(*to).await;
        }
    }
}
