//! Node-local maintenance tasks: snapshots that allow the log to be purged, scrubs of the data on disk, and the local
//! metadata that is needed when no other data is readable.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use environment::timeout;
use machine::{Catalog, Index, Setting};
use tracing::{info, warn};

use crate::limits::{LOG_KEEP_BYTES_MIN, MAINTENANCE_INTERVAL, SNAPSHOT_LARGE_BYTES};
use crate::storage::maintenance::STOPPING;
use crate::storage::snapshots::StorageProblem;
use crate::tasks::TaskContext;

impl TaskContext {
    /// Sleeps for the given duration. Returns false if the node is stopping.
    pub(crate) async fn pause(&self, pause: std::time::Duration) -> bool {
        timeout(&self.environment, pause, self.published.stop.closed())
            .await
            .is_err()
    }
}

/// Creates a snapshot whenever enough of the log has been applied since the last one, and purges the entries that it
/// replaces.
pub async fn make_snapshots(context: TaskContext) {
    let keeper = context.upkeep.keeper();
    // The newest snapshot that Raft knows about.
    let mut snapshot = keeper.newest().map(|header| header.index).unwrap_or_default();
    let mut snapshot_bytes = keeper.made_bytes();
    // Entries from before the restart count too. Otherwise a node that restarts often would never purge its log.
    let mut pending_bytes = context.log.bytes_between(snapshot, context.published.facts().applied);
    let mut counted = context.applied_bytes.load(Ordering::Relaxed);
    while context.pause(MAINTENANCE_INTERVAL).await {
        let applied = context.applied_bytes.load(Ordering::Relaxed);
        pending_bytes += applied - std::mem::replace(&mut counted, applied);
        let set = context.published.catalog().setting(Setting::SnapshotLogBytes);
        let interval_bytes = snapshot_interval_bytes(set.unwrap_or(context.options.snapshot_log_bytes), snapshot_bytes);
        // Raft applies the limit in entries itself. It learns of a snapshot asynchronously, hence the check in every round.
        let purged = context.log.purged().map(|(purged, _)| purged).unwrap_or_default();
        let bytes_after = |index| context.log.bytes_between(index, snapshot);
        if let Some(through) = purge_point(purged..snapshot, interval_bytes, bytes_after) {
            context.group.purge(through).await;
        }
        if pending_bytes < interval_bytes {
            continue;
        }
        match context.upkeep.make().await {
            Ok(header) => {
                (snapshot, snapshot_bytes, pending_bytes) = (header.index, keeper.made_bytes(), 0);
                context.group.snapshot_made().await;
            }
            Err(error) if error == STOPPING && context.published.stop.is_closed() => return,
            // The next iteration retries. The cause was already reported where it was detected.
            Err(error) => warn!(error, "cannot create a snapshot; the log is not purged"),
        }
    }
}

/// Returns the lowest index to purge through so that the log before the snapshot fits its byte limit, or `None` if it fits.
///
/// `retained` runs from the last purged entry to the snapshot, and `bytes_after` measures from an entry to the snapshot.
/// The limit is one snapshot interval. It grows with the state, because a follower needs longer to fetch a large snapshot
/// and must still find the entries that follow it.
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

/// Returns the number of log bytes after which the next snapshot is due, given the size of the last snapshot. After a
/// large snapshot, the interval is at least half of its size. A node therefore writes at most twice as many snapshot
/// bytes as log bytes, regardless of the size of its state.
fn snapshot_interval_bytes(configured: u64, last_bytes: u64) -> u64 {
    match last_bytes {
        0..SNAPSHOT_LARGE_BYTES => configured,
        large => configured.max(large / 2),
    }
}

/// Returns the interval between scrubs: the cluster setting if there is one, or otherwise this node's flag.
pub fn scan_interval(catalog: &Catalog, flag: Duration) -> Duration {
    catalog.setting(Setting::ScanSeconds).map_or(flag, Duration::from_secs)
}

/// Scrubs all data on disk at startup, and then periodically.
pub async fn scan(context: TaskContext) {
    // A new node has nothing to verify before its first entry.
    context.published.applied.reach(Index(1)).await;
    loop {
        match context.upkeep.scan().await {
            Ok(scanned) => {
                info!(index = %scanned.index, rows = scanned.rows, "integrity check of the data on disk passed")
            }
            Err(StorageProblem::Failed(reason)) if reason == STOPPING && context.published.stop.is_closed() => return,
            Err(error) => warn!(%error, "integrity check of the data on disk failed"),
        }
        let scanned = context.environment.clock.now();
        // Reread the interval each time, because the setting may change.
        while context.environment.clock.now() - scanned
            < scan_interval(&context.published.catalog(), context.options.scan_interval)
        {
            if !context.pause(MAINTENANCE_INTERVAL).await {
                return;
            }
        }
    }
}

/// Monitors free disk space, and purges the log when space is low.
pub async fn watch_disk_space(context: TaskContext) {
    let condition = context.upkeep.condition().clone();
    while context.pause(MAINTENANCE_INTERVAL).await {
        context.disk_space.record(condition.free_bytes());
        if context.disk_space.is_low() && context.upkeep.release_replay_data().await {
            // Purge explicitly, because Raft may not have purged anything since startup.
            let newest = context.upkeep.keeper().newest().map_or(0, |header| header.index.0);
            let through = newest.saturating_sub(context.options.log_keep_entries);
            context.group.purge(Index(through)).await;
        }
    }
}

/// Keeps the members' addresses in the local metadata up to date. Also re-enables voting once this node has recovered
/// all entries that it had acknowledged.
pub async fn maintain_notes(context: TaskContext) {
    let condition = context.upkeep.condition().clone();
    let mut seen = Index::default();
    loop {
        let catalog = context.published.catalog();
        let members = catalog.voters.union(&catalog.learners);
        let peers = members
            .filter(|id| **id != context.node)
            .filter_map(|id| Some((*id, catalog.cluster.nodes.get(id)?.peer_address.clone())));
        let peers: std::collections::BTreeMap<_, _> = peers.collect();
        // The catalog has no members before the first entry is applied, so keep the stored addresses until then.
        if !peers.is_empty() {
            condition.save_peers(context.node, peers);
        }
        if let Some(from) = condition.votes_from()
            && context.log.flushed().is_some_and(|flushed| flushed >= from)
        {
            match condition.update_notes(|notes| notes.votes_from = None) {
                Ok(()) => {
                    info!(%from, "this node has recovered all entries that it had acknowledged, and votes again");
                    context.group.enable_elections();
                }
                Err(error) => warn!(error, "cannot write the node's local metadata"),
            }
        }
        if !context.wait_for_change(&mut seen).await {
            return;
        }
    }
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

    #[test]
    fn snapshot_interval_grows_with_snapshot_size() {
        assert_eq!(snapshot_interval_bytes(1, SNAPSHOT_LARGE_BYTES - 1), 1);
        assert_eq!(
            snapshot_interval_bytes(1, SNAPSHOT_LARGE_BYTES),
            SNAPSHOT_LARGE_BYTES / 2
        );
        assert_eq!(snapshot_interval_bytes(256 << 20, 3 << 30), 3 << 29);
        assert_eq!(snapshot_interval_bytes(256 << 20, 100 << 20), 256 << 20);
    }
}
