//! Purges the log entries that a snapshot replaces.

use std::ops::Range;

use machine::Index;
use store::log::Log;

use crate::limits::LOG_KEEP_BYTES_MIN;
use crate::raft::{Group, is_alive};
use crate::state::applied_state::AppliedState;
use crate::storage::disk_space::DiskSpace;

/// The number of rounds for which a full node retains its log for another member.
const STARVED_ROUNDS_MAX: u32 = 20;

pub(super) struct Purger<'a> {
    group: &'a Group,
    log: &'a Log,
    disk_space: &'a DiskSpace,
    state: &'a AppliedState,
    /// The oldest snapshot of which Raft has not been notified.
    held_since: Option<Index>,
    /// The number of consecutive rounds in which the purge was held although this node needs the space.
    starved_rounds: u32,
}

impl<'a> Purger<'a> {
    pub fn new(group: &'a Group, log: &'a Log, disk_space: &'a DiskSpace, state: &'a AppliedState) -> Self {
        Purger {
            group,
            log,
            disk_space,
            state,
            held_since: None,
            starved_rounds: 0,
        }
    }

    /// Notifies Raft of a new snapshot. Raft then enforces the limit on the number of retained entries.
    pub async fn announce(&mut self, snapshot: Index) {
        self.held_since = self.is_held(snapshot).then(|| self.held_since.unwrap_or(snapshot));
        if self.held_since.is_none() {
            self.group.snapshot_created().await;
        }
    }

    /// Enforces the limit on the size of the retained entries. Call it periodically, because Raft learns of a snapshot asynchronously.
    pub async fn purge(&mut self, snapshot: Index, interval_bytes: u64) {
        let is_starved = self.disk_space.is_low() && self.is_needed(snapshot);
        self.starved_rounds = if is_starved {
            self.starved_rounds.saturating_add(1)
        } else {
            0
        };
        if self.held_since.is_some() {
            self.announce(snapshot).await;
        }
        let bytes_after = |index| self.log.bytes_between(index, snapshot);
        if !self.is_held(snapshot)
            && let Some(through) = purge_point(self.retained(snapshot), interval_bytes, bytes_after)
        {
            self.group.purge(through).await;
        }
    }

    fn retained(&self, snapshot: Index) -> Range<Index> {
        self.log.purged().unwrap_or_default().0..snapshot
    }

    fn is_held(&self, snapshot: Index) -> bool {
        self.starved_rounds < STARVED_ROUNDS_MAX && self.is_needed(snapshot)
    }

    /// Returns whether a running member lacks a few entries. If its disk is full, it has space for those, but perhaps not for a snapshot.
    /// No purge is held for a standby.
    fn is_needed(&self, snapshot: Index) -> bool {
        // The leader sees a member fall behind before that member reports its full disk.
        let (members, catalog) = (self.group.view().members, self.state.catalog());
        let running = members
            .iter()
            .filter(|member| is_alive(&members, self.group.node(), member.node) && !catalog.is_standby(member.node));
        let mut ends = running
            .filter_map(|member| member.matched)
            .chain(self.disk_space.full_member_applied());
        let is_recent = |index| self.log.bytes_after(index) <= LOG_KEEP_BYTES_MIN;
        self.held_since.is_none_or(is_recent)
            && ends.any(|end| self.retained(snapshot).contains(&end) && is_recent(end))
    }
}

/// Returns the lowest index to purge through so that the log before the snapshot fits its byte limit, or `None` if it fits.
///
/// `retained` is the range from the last purged entry to the snapshot, and `bytes_after` returns the size of the log
/// between an entry and the snapshot. The limit is one snapshot interval. That interval grows with the state, because a
/// follower needs longer to fetch a large snapshot and must still find the entries that follow it.
fn purge_point(retained: Range<Index>, interval_bytes: u64, bytes_after: impl Fn(Index) -> u64) -> Option<Index> {
    let fits = |index| bytes_after(Index(index)) <= interval_bytes.max(LOG_KEEP_BYTES_MIN);
    let (mut too_early, mut enough) = (retained.start.0, retained.end.0);
    if retained.is_empty() || fits(too_early) {
        return None;
    }
    while enough - too_early > 1 {
        let middle = too_early.midpoint(enough);
        if fits(middle) {
            enough = middle;
        } else {
            too_early = middle;
        }
    }
    Some(Index(enough))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retained_log_is_limited_by_bytes() {
        // Eight entries fill the minimum, and the snapshot is at entry 100.
        let bytes_after = |index: Index| (100 - index.0) * (LOG_KEEP_BYTES_MIN / 8);
        let check = |purged, interval| purge_point(Index(purged)..Index(100), interval, bytes_after).map(|at| at.0);
        assert_eq!(check(0, 1), Some(92));
        assert_eq!(check(91, LOG_KEEP_BYTES_MIN), Some(92));
        assert_eq!(check(92, 1), None);
        assert_eq!(check(0, 4 * LOG_KEEP_BYTES_MIN), Some(68));
        assert_eq!(check(0, u64::MAX), None);
        assert_eq!(check(120, 1), None);
    }
}
