//! Creates snapshots periodically, so that the log can be purged.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use environment::Instant;
use machine::{Index, NodeId, Setting};
use store::log::Log;
use store::snapshot::Header;
use store::state::Reclaim;
use tracing::warn;

use super::purge::Purger;
use crate::background::StateWatch;
use crate::limits::{LOG_KEEP_BYTES_MIN, MAINTENANCE_INTERVAL, SNAPSHOT_LARGE_BYTES};
use crate::raft::Group;
use crate::storage::disk_space::DiskSpace;
use crate::storage::error::StorageError;
use crate::storage::maintenance::{Maintenance, MaintenanceOptions};

/// The size of the entries in one round from which the node is busy, and the time without such a round after which it is quiet.
const BUSY_BYTES: u64 = 256 << 10;
const QUIET_AFTER: Duration = Duration::from_secs(10);
/// The size of obsolete files that does not justify a snapshot, unless the disk is full.
const GARBAGE_BYTES_MIN: u64 = 8 << 20;
const RETRY_DELAY_MAX: Duration = Duration::from_secs(120);

/// Creates a snapshot whenever enough of the log has been applied since the last one, and purges the entries that it
/// replaces. Creates one earlier if that frees disk space.
pub async fn run(
    watch: StateWatch,
    maintenance: Maintenance,
    group: Group,
    log: Log,
    disk_space: DiskSpace,
    applied_bytes: Arc<AtomicU64>,
    options: MaintenanceOptions,
) {
    let snapshot_store = maintenance.snapshot_store();
    let mut snapshot = snapshot_store.newest().map(|header| header.index).unwrap_or_default();
    let mut snapshot_bytes = snapshot_store.created_bytes();
    // Entries from before the restart count too. Otherwise a node that restarts often would never purge its log.
    let mut pending_bytes = log.bytes_between(snapshot, watch.state.summary().applied);
    let mut counted = applied_bytes.load(Ordering::Relaxed);
    let (mut backoff, mut quiet_since) = (Backoff::default(), watch.now());
    let mut purger = Purger::new(&group, &log, &disk_space, &watch.state);
    while watch.pause(MAINTENANCE_INTERVAL).await {
        let applied = applied_bytes.load(Ordering::Relaxed);
        let added = applied - std::mem::replace(&mut counted, applied);
        pending_bytes += added;
        snapshot_store.set_purgeable_bytes(purgeable_bytes(&log, pending_bytes));
        backoff.observe(snapshot_store.copy_blocks_compaction(disk_space.snapshot_budget()));
        if added >= BUSY_BYTES {
            quiet_since = watch.now();
        }
        let (catalog, is_low) = (watch.catalog(), disk_space.is_low());
        let is_alone = catalog.voters.len() <= 1;
        disk_space.record_blocked_work(blocked_work(&maintenance, &disk_space, is_alone));
        // Links cost nothing. But a member that downloads a large snapshot needs the log after it for longer.
        let is_linked = !is_alone && !snapshot_store.lacks_links() && snapshot_store.newest_files().is_some();
        let is_cheap = is_linked && !maintenance.has_recipient();
        let cost_bytes = if is_cheap { 0 } else { snapshot_bytes };
        let set = catalog.setting(Setting::SnapshotLogBytes);
        let interval_bytes = snapshot_interval_bytes(set.unwrap_or(options.snapshot_log_bytes), cost_bytes);
        purger.purge(snapshot, if is_low { 0 } else { interval_bytes }).await;
        let staggered_bytes = staggered(pending_bytes, group.node());
        let is_postponed = is_early(staggered_bytes, cost_bytes)
            && has_space_to_postpone(pending_bytes, cost_bytes, disk_space.above_reserve())
            && replay_allows_postponing(pending_bytes, cost_bytes, interval_bytes, options.replay_keep_bytes);
        // Each pass makes all files obsolete. It replaces the snapshots itself, once no promotion needs the older ones.
        let is_left_to_erasure = !is_low && catalog.erasure.is_some() && !catalog.cluster.standby.counted.is_empty();
        let frees_space = is_low && pending_bytes >= LOG_KEEP_BYTES_MIN
            || !is_left_to_erasure
                && retains_garbage(&maintenance, &disk_space, watch.now() - quiet_since >= QUIET_AFTER);
        let is_due = staggered_bytes >= interval_bytes && !is_postponed
            || frees_space
            || is_alone && (snapshot_store.lacks_segments() || has_wrong_kind(&maintenance, &disk_space));
        if !is_due || !backoff.allows(watch.now(), disk_space.snapshot_budget()) {
            continue;
        }
        let created = create(&maintenance, frees_space).await;
        disk_space.record_snapshot(created.is_ok(), snapshot_bytes + pending_bytes);
        match created {
            Ok(header) => {
                (snapshot, snapshot_bytes, pending_bytes) = (header.index, snapshot_store.created_bytes(), 0);
                backoff = Backoff::default();
                purger.announce(snapshot).await;
            }
            Err(error) if error.is_stopping() && watch.is_stopping() => return,
            Err(error) => {
                warn!(
                    error = error.to_string(),
                    "cannot create a snapshot; the log is not purged"
                );
                backoff.fail(watch.now(), disk_space.snapshot_budget());
            }
        }
    }
}

/// Returns the most that a purge of the last `pending_bytes` frees. It never deletes the last segment.
fn purgeable_bytes(log: &Log, pending_bytes: u64) -> u64 {
    let last_bytes = log.segment_bytes_after(Index(log.last().unwrap_or_default().0.0.saturating_sub(1)));
    pending_bytes.saturating_sub(LOG_KEEP_BYTES_MIN.max(last_bytes))
}

async fn create(maintenance: &Maintenance, drops_older: bool) -> Result<Arc<Header>, StorageError> {
    let (header, snapshot_store) = (maintenance.create().await?, maintenance.snapshot_store().clone());
    if drops_older {
        maintenance
            .work("snapshot removal", move || Ok(snapshot_store.drop_older()?))
            .await?;
    }
    Ok(header)
}

/// Returns whether the snapshots retain enough files that the state no longer has to justify their replacement.
fn retains_garbage(maintenance: &Maintenance, disk_space: &DiskSpace, is_quiet: bool) -> bool {
    let Some((backend, usage)) = maintenance.backend().zip(maintenance.usage()) else {
        return false;
    };
    let tolerated = match disk_space.above_reserve() {
        1.. if maintenance.has_recipient() => return false,
        spare if spare <= usage.stored_bytes => usage.stored_bytes / 16,
        _ if is_quiet => usage.stored_bytes / 2,
        _ => return false,
    };
    maintenance.snapshot_store().obsolete_bytes(&*backend.view())
        > tolerated.max(if disk_space.is_low() {
            GARBAGE_BYTES_MIN / 8
        } else {
            GARBAGE_BYTES_MIN
        })
}

/// Returns whether a lone node's snapshot shares the state's files although a copy would fit, or is a copy that keeps the disk full.
fn has_wrong_kind(maintenance: &Maintenance, disk_space: &DiskSpace) -> bool {
    let (snapshot_store, budget) = (maintenance.snapshot_store(), disk_space.snapshot_budget());
    let has_space = maintenance.usage().is_some_and(|usage| {
        let compaction_bytes = if usage.reclaim == Reclaim::NotDue {
            0
        } else {
            usage.working_bytes
        };
        usage.stored_bytes + compaction_bytes + GARBAGE_BYTES_MIN < budget
    });
    has_space && snapshot_store.newest_files().is_some_and(|newest| !newest.list.is_copy)
        || snapshot_store.copy_blocks_compaction(budget)
}

/// Describes a missing copy of the state, or a compaction that would free space, if it does not fit on the disk.
fn blocked_work(maintenance: &Maintenance, disk_space: &DiskSpace, is_alone: bool) -> Option<String> {
    let is_shared = maintenance
        .snapshot_store()
        .newest_files()
        .is_some_and(|newest| !newest.list.is_copy);
    let is_incomplete = maintenance.snapshot_store().lacks_segments() && disk_space.lacks_snapshot_space();
    if is_alone && (is_incomplete || is_shared && !has_wrong_kind(maintenance, disk_space)) {
        return Some("a second copy of its rows, so it cannot repair damage to them".to_owned());
    }
    let usage = maintenance.usage().filter(|_| disk_space.is_low())?;
    if usage.reclaim != Reclaim::Starved {
        let lacks_copy = is_alone && disk_space.lacks_snapshot_space();
        return lacks_copy.then(|| "a second copy of its rows, so it cannot purge its log".to_owned());
    }
    let missing = usage.working_bytes.saturating_sub(disk_space.snapshot_budget());
    Some(format!(
        "the compaction of its deleted rows, which needs about {} MiB more",
        missing.div_ceil(1 << 20).max(1)
    ))
}

/// The delay after failed attempts, each of which may write as much as the disk allows.
#[derive(Default)]
struct Backoff {
    delay: Duration,
    until: Instant,
    /// The most space that a failed attempt has had.
    budget: u64,
    blocks_compaction: bool,
}

impl Backoff {
    /// Ends the delay when a compaction starts to wait for the snapshot, which then needs no space.
    fn observe(&mut self, blocks_compaction: bool) {
        if !std::mem::replace(&mut self.blocks_compaction, blocks_compaction) && blocks_compaction {
            self.until = Instant::default();
        }
    }

    fn fail(&mut self, now: Instant, budget: u64) {
        self.delay = (self.delay * 2).clamp(MAINTENANCE_INTERVAL, RETRY_DELAY_MAX);
        (self.until, self.budget) = (now + self.delay, self.budget.max(budget));
    }

    fn allows(&self, now: Instant, budget: u64) -> bool {
        now >= self.until || budget / 5 * 4 > self.budget
    }
}

/// Returns the size of the log as this node counts it, which is up to an eighth less for a large log. All members apply the same
/// entries, so they would otherwise write their snapshots at the same time, and no quorum would run at full speed.
fn staggered(pending_bytes: u64, node: NodeId) -> u64 {
    pending_bytes - pending_bytes.saturating_sub(SNAPSHOT_LARGE_BYTES) / 16 * (node.0 % 3)
}

/// Returns whether the log has grown by less than twice the size of the last, large snapshot. A node that waits for that
/// writes at most half a byte of snapshot for each byte of log, as long as its state does not grow.
fn is_early(pending_bytes: u64, last_bytes: u64) -> bool {
    last_bytes >= SNAPSHOT_LARGE_BYTES && pending_bytes / 2 < last_bytes
}

/// Returns whether the disk has space for twice the next snapshot, which is assumed to have grown by the size of the log.
fn has_space_to_postpone(pending_bytes: u64, last_bytes: u64, free_bytes: u64) -> bool {
    free_bytes / 2 >= last_bytes + pending_bytes
}

/// Returns whether a longer log has no effect on replay. Either the last snapshot and the log can be retained with one more
/// interval after a switch, or the snapshot is too large to retain in any case.
fn replay_allows_postponing(pending_bytes: u64, last_bytes: u64, interval_bytes: u64, keep_bytes: u64) -> bool {
    let spare_bytes = keep_bytes.checked_sub(last_bytes.saturating_add(interval_bytes));
    spare_bytes.is_none_or(|spare_bytes| pending_bytes < spare_bytes)
}

/// Returns the number of log bytes after which the next snapshot is due, given the size of the last snapshot. After a
/// large snapshot, the interval is at least half of its size. Even on a small disk, a node therefore writes at most twice
/// as many snapshot bytes as log bytes.
fn snapshot_interval_bytes(configured: u64, last_bytes: u64) -> u64 {
    match last_bytes {
        0..SNAPSHOT_LARGE_BYTES => configured,
        large => configured.max(large / 2),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_snapshots_are_staggered() {
        let counted = |mib: u64| [1, 2, 3].map(|node| staggered(mib << 20, NodeId(node)) >> 20);
        assert_eq!(counted(64), [64, 64, 64]);
        assert_eq!(counted(256), [244, 232, 256]);
    }

    #[test]
    fn postponed_log_fits_the_replay_limit() {
        let allows = |log: u64, last: u64| replay_allows_postponing(log << 20, last << 20, 256 << 20, 1 << 30);
        assert!(allows(400, 200));
        assert!(allows(367, 400) && !allows(368, 400));
        assert!(allows(1_500, 800), "this snapshot cannot be retained");
    }

    #[test]
    fn large_snapshot_waits_if_disk_has_space() {
        const GIB: u64 = 1 << 30;
        assert!(is_early(2 * GIB - 1, GIB) && !is_early(2 * GIB, GIB));
        assert!(!is_early(1, SNAPSHOT_LARGE_BYTES - 1));
        assert!(has_space_to_postpone(GIB, GIB, 4 * GIB) && !has_space_to_postpone(GIB, GIB, 4 * GIB - 1));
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
