//! The periods in which the Raft core waits for the disk: while it saves a vote or truncates the log.
//!
//! The core handles no messages then, but its election timer runs. If syncs take longer than that timer, each election would be
//! interrupted by the next. Every ordinary election starts with a pre-vote, so a node neither sends nor grants one during such a
//! wait, or until members with equally slow disks have had time for their next step.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use environment::Instant;
use machine::NodeId;
use parking_lot::Mutex;

use crate::limits::{ELECTION_MS_MIN, LOG_STALL_MAX};

/// The time in which a running leader sends a heartbeat, even if it has lost its quorum.
const HEARTBEAT_WAIT_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct CoreWait {
    times: Mutex<Times>,
    /// The id of the leader whose heartbeats the blocked core cannot handle, or 0.
    leader: AtomicU64,
}

#[derive(Default)]
struct Times {
    blocked_since: Option<Instant>,
    quiet_until: Instant,
}

impl CoreWait {
    pub fn begin(&self, now: Instant) {
        let before = self.times.lock().blocked_since.replace(now);
        debug_assert_eq!(before, None, "the core waits for one operation at a time");
    }

    /// Ends the wait. `awaits_syncs` is true if the election's next step is a sync on other members.
    pub fn end(&self, now: Instant, awaits_syncs: bool) {
        let mut times = self.times.lock();
        let took = now - times.blocked_since.take().unwrap_or(now);
        times.quiet_until = now
            + (2 * took).min(if awaits_syncs {
                LOG_STALL_MAX
            } else {
                HEARTBEAT_WAIT_MAX
            });
        self.leader.store(0, Ordering::Relaxed);
    }

    pub fn is_blocked(&self) -> bool {
        self.times.lock().blocked_since.is_some()
    }

    pub fn allows_pre_votes(&self, now: Instant) -> bool {
        let times = self.times.lock();
        times.blocked_since.is_none() && now >= times.quiet_until
    }

    /// Records a heartbeat from a leader whose term is not before this node's.
    pub fn record_heartbeat(&self, leader: NodeId, now: Instant) {
        let times = self.times.lock();
        if times
            .blocked_since
            .is_some_and(|since| now - since >= Duration::from_millis(ELECTION_MS_MIN))
        {
            self.leader.store(leader.0, Ordering::Relaxed);
        }
    }

    /// Returns the leader if the core is blocked, and may therefore still report this node or another former leader.
    pub fn leader(&self) -> Option<NodeId> {
        Some(NodeId(self.leader.load(Ordering::Relaxed))).filter(|leader| leader.0 != 0)
    }
}
