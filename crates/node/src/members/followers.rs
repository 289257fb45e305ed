//! The leader's view of replication progress: which members have caught up, and how long the others will need.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use environment::Instant;
use machine::{Index, NodeId};
use parking_lot::Mutex;
use store::log::Log;

use crate::limits::{PROMOTE_AFTER, PROMOTE_LAG_MAX};
use crate::raft::MemberView;

/// Members are compared with the end of the log as of at least this long ago, so that entries in flight do not count as
/// lag.
const IN_FLIGHT_ALLOWANCE: Duration = Duration::from_millis(200);
/// Approximate interval over which a member's catch-up rate is measured.
const RATE_WINDOW: Duration = Duration::from_secs(2);

/// The members' replication progress, as observed by the leader. Clones share the same state.
#[derive(Clone, Default)]
pub struct Followers(Arc<Mutex<Observations>>);

#[derive(Default)]
struct Observations {
    /// For each caught-up member, the time at which it caught up.
    near: BTreeMap<NodeId, Instant>,
    /// The time of the last sample, the last log index at that time, and the last log index at least [`IN_FLIGHT_ALLOWANCE`] before
    /// that.
    ended: Option<(Instant, Index, Index)>,
    rates: BTreeMap<NodeId, CatchUpRate>,
    copies: BTreeMap<NodeId, SnapshotTransfer>,
    /// The members that have yet to compare their rows with the digest before a promotion.
    unverified: BTreeSet<NodeId>,
}

/// A member's lag in bytes at two points in time.
#[derive(Debug, Clone, Copy)]
struct CatchUpRate {
    before: (Instant, u64),
    now: (Instant, u64),
}

/// A snapshot that a member is downloading from this node.
#[derive(Debug, Clone, Copy)]
struct SnapshotTransfer {
    index: Index,
    left: u64,
}

impl Followers {
    /// Records the members' progress at `now`. Returns the members that have been close to the `last` entry for at
    /// least `PROMOTE_AFTER`.
    pub fn observe(&self, members: &[MemberView], log: &Log, last: Index, now: Instant) -> BTreeSet<NodeId> {
        let mut seen = self.0.lock();
        seen.copies.retain(|node, copying| {
            let member = members.iter().find(|member| member.node == *node);
            member.is_some_and(|member| member.matched < Some(copying.index))
        });
        for member in members {
            let lag_bytes = seen.lag_bytes(member, log);
            let rate = seen.rates.entry(member.node).or_insert(CatchUpRate {
                before: (now, lag_bytes),
                now: (now, lag_bytes),
            });
            if now - rate.now.0 >= RATE_WINDOW {
                *rate = CatchUpRate {
                    before: rate.now,
                    now: (now, lag_bytes),
                };
            }
        }
        seen.rates
            .retain(|node, _| members.iter().any(|member| member.node == *node));
        let mut near = seen.near(members, last, now);
        near.retain(|node| !seen.unverified.contains(node) || members.iter().any(|it| it.node == *node && it.voter));
        near
    }

    /// Records whether a member has verified its state. A learner counts as caught up only then.
    pub fn record_verification(&self, node: NodeId, is_verified: bool) {
        let unverified = &mut self.0.lock().unverified;
        if is_verified {
            unverified.remove(&node);
        } else {
            unverified.insert(node);
        }
    }

    /// Returns a member's lag in bytes and its estimated time to catch up. The estimate is `None` if the lag is not
    /// decreasing.
    pub fn lag(&self, member: &MemberView, log: &Log) -> (u64, Option<Duration>) {
        let seen = self.0.lock();
        let lag_bytes = seen.lag_bytes(member, log);
        let rate = seen.rates.get(&member.node);
        (lag_bytes, rate.and_then(|rate| rate.time_for(lag_bytes)))
    }

    /// Records that a member has started to download a snapshot of `bytes` bytes.
    pub fn snapshot_started(&self, node: NodeId, index: Index, bytes: u64) {
        self.0
            .lock()
            .copies
            .insert(node, SnapshotTransfer { index, left: bytes });
    }

    /// Records that the member has downloaded `bytes` more bytes of its snapshot.
    pub fn snapshot_progressed(&self, node: NodeId, bytes: u64) {
        if let Some(copying) = self.0.lock().copies.get_mut(&node) {
            copying.left = copying.left.saturating_sub(bytes);
        }
    }

    /// Discards the observations of progress. They are invalid once another node is the leader.
    pub fn forget(&self) {
        let mut seen = self.0.lock();
        *seen = Observations {
            unverified: std::mem::take(&mut seen.unverified),
            ..Observations::default()
        };
    }
}

impl Observations {
    fn lag_bytes(&self, member: &MemberView, log: &Log) -> u64 {
        let copying = self.copies.get(&member.node);
        // Entries that the snapshot covers are not sent again.
        let from = member.matched.max(copying.map(|copying| copying.index));
        copying.map_or(0, |copying| copying.left) + log.bytes_after(from.unwrap_or_default())
    }

    fn near(&mut self, members: &[MemberView], last: Index, now: Instant) -> BTreeSet<NodeId> {
        let (at, then, earlier) = self.ended.unwrap_or((now, last, last));
        let ended = if now - at >= IN_FLIGHT_ALLOWANCE {
            (now, last, then)
        } else {
            (at, then, earlier)
        };
        self.ended = Some(ended);
        let before = std::mem::take(&mut self.near);
        let near = members.iter().filter(|member| has_caught_up(ended.2, member.matched));
        self.near = near
            .map(|member| (member.node, before.get(&member.node).copied().unwrap_or(now)))
            .collect();
        let long = self.near.iter().filter(|(_, since)| now - **since >= PROMOTE_AFTER);
        long.map(|(node, _)| *node).collect()
    }
}

impl CatchUpRate {
    fn time_for(&self, lag_bytes: u64) -> Option<Duration> {
        if lag_bytes == 0 {
            return Some(Duration::ZERO);
        }
        let gained = self.before.1.checked_sub(self.now.1).filter(|gained| *gained > 0)?;
        let took = (self.now.0 - self.before.0).as_secs_f64();
        Duration::try_from_secs_f64(took * lag_bytes as f64 / gained as f64).ok()
    }
}

fn has_caught_up(last: Index, matched: Option<Index>) -> bool {
    matched.is_some_and(|matched| last.0.saturating_sub(matched.0) <= PROMOTE_LAG_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn learner_must_stay_caught_up() {
        let last = Index(1000);
        assert!(has_caught_up(last, Some(Index(1000 - PROMOTE_LAG_MAX))));
        assert!(!has_caught_up(last, Some(Index(1000 - PROMOTE_LAG_MAX - 1))));
        assert!(has_caught_up(last, Some(Index(2000))));
        assert!(!has_caught_up(Index(0), None), "its progress is unknown");

        let mut seen = Observations::default();
        let mut observe = |matched, after| {
            let member = MemberView {
                node: NodeId(4),
                voter: false,
                matched: Some(Index(matched)),
                alive: true,
            };
            !seen.near(&[member], last, Instant::default() + after).is_empty()
        };
        assert!(!observe(1000, Duration::ZERO));
        assert!(observe(1000, PROMOTE_AFTER));
        assert!(!observe(3, PROMOTE_AFTER * 2), "it has fallen behind");
        assert!(!observe(1000, PROMOTE_AFTER * 3));
        assert!(observe(1000, PROMOTE_AFTER * 4));
    }

    #[test]
    fn catch_up_estimate_uses_recent_rate() {
        let at = |seconds, lag_bytes| (Instant::default() + Duration::from_secs(seconds), lag_bytes);
        let rate = |before, now| CatchUpRate { before, now };
        let comes = rate(at(0, 900), at(2, 700));
        assert_eq!(comes.time_for(600), Some(Duration::from_secs(6)));
        assert_eq!(comes.time_for(0), Some(Duration::ZERO));
        assert_eq!(rate(at(0, 700), at(2, 700)).time_for(600), None, "the lag is constant");
        assert_eq!(rate(at(0, 700), at(2, 900)).time_for(600), None, "the lag is growing");
        assert_eq!(
            rate(at(0, 700), at(0, 700)).time_for(600),
            None,
            "there is only one sample"
        );
    }
}
