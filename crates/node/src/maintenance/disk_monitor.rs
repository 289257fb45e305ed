//! Measures free disk space.

use std::sync::atomic::Ordering;

use environment::Instant;
use machine::Index;
use store::state::files::disk_usage;
use store::state::{Reclaim, Usage};
use tracing::warn;

use crate::background::StateWatch;
use crate::limits::MAINTENANCE_INTERVAL;
use crate::raft::Group;
use crate::storage::disk_space::DiskSpace;
use crate::storage::maintenance::Maintenance;
use crate::storage::repair::delete_damaged_logs;
use crate::storage::snapshots::Compaction;

/// The number of rounds without an attempt after which a partial download is deleted.
const DOWNLOAD_ROUNDS_MAX: u32 = 1200;

/// The number of rounds for which a compaction must lack space before the only voter gives up its second copy.
const STARVED_ROUNDS_MIN: u32 = 6;

/// The number of rounds between two checks of a snapshot's segments, which may be many.
const SURVEY_ROUNDS: u32 = 10;

/// Monitors free disk space, and purges the log when space is low.
pub async fn run(
    mut watch: StateWatch,
    maintenance: Maintenance,
    disk_space: DiskSpace,
    group: Group,
    log_keep_entries: u64,
) {
    watch.report_rounds("disk monitor");
    let (mut rounds_since_download, mut starved_rounds, mut has_discarded) = (0, 0_u32, false);
    let mut rounds = 0_u32;
    while watch.pause(MAINTENANCE_INTERVAL).await {
        let is_alone = watch.catalog().voters.len() <= 1;
        let free = maintenance.lifecycle().free_bytes();
        match maintenance.backend().map_or(Ok(None), |backend| backend.usage()) {
            Ok(Some(mut usage)) => {
                starved_rounds = if usage.reclaim == Reclaim::Starved {
                    starved_rounds.saturating_add(1)
                } else {
                    0
                };
                let compaction = match usage.reclaim {
                    Reclaim::NotDue => Compaction::Idle,
                    Reclaim::Starved if starved_rounds > STARVED_ROUNDS_MIN => Compaction::Starved(usage.working_bytes),
                    Reclaim::Starved | Reclaim::Running => Compaction::Pending,
                };
                let unsaved = watch.state.activity.unsaved_bytes.load(Ordering::Relaxed);
                (usage.stored_bytes, usage.working_bytes) =
                    (usage.stored_bytes + unsaved, usage.working_bytes + unsaved);
                record_usage(&maintenance, &disk_space, (free, usage), compaction, is_alone);
                if !has_discarded && !maintenance.has_unverified_files() {
                    has_discarded = maintenance
                        .backend()
                        .is_some_and(|backend| backend.discard_unconverted().is_ok());
                }
            }
            Ok(None) => {
                disk_space.record(free);
                disk_space.record_level_need(space_after_conversion(&maintenance, &disk_space, is_alone));
            }
            Err(error) => return maintenance.lifecycle().state_failed(&error),
        }
        rounds = rounds.wrapping_add(1);
        check_files(&maintenance, &disk_space, rounds, watch.now());
        rounds_since_download = if maintenance.is_fetching() {
            0
        } else {
            (rounds_since_download + 1) % (DOWNLOAD_ROUNDS_MAX + 1)
        };
        if rounds_since_download == DOWNLOAD_ROUNDS_MAX {
            maintenance.discard_download();
        }

        if disk_space.is_low() && maintenance.lifecycle().votes_from().is_none() {
            // The next round tries again.
            delete_damaged_logs(maintenance.lifecycle()).ok();
        }
        if disk_space.is_low() && maintenance.release_replay_data().await {
            // Purge explicitly, because Raft may not have purged anything since startup.
            let newest = maintenance.snapshot_store().newest().map_or(0, |header| header.index.0);
            let through = newest.saturating_sub(log_keep_entries);
            group.purge(Index(through)).await;
        }
    }
}

/// Records the running compactions, checks the snapshots' files, and deletes the unused ones. Blocks.
fn check_files(maintenance: &Maintenance, disk_space: &DiskSpace, rounds: u32, now: Instant) {
    let compactions = maintenance.backend().map(|backend| backend.running_compactions());
    maintenance
        .jobs()
        .observe_compactions(&compactions.unwrap_or_default(), now);
    maintenance.look_for_copied_files();
    check_segments(maintenance, disk_space, rounds);
    if let Err(error) = maintenance.snapshot_store().release_unused() {
        warn!(%error, "cannot delete the files of an old snapshot");
    }
}

/// Checks the segments of the second copy. A full disk gives them up, so that a trim frees its space at once. Blocks.
fn check_segments(maintenance: &Maintenance, disk_space: &DiskSpace, rounds: u32) {
    let snapshot_store = maintenance.snapshot_store();
    if disk_space.is_low()
        && let Err(error) = snapshot_store.release_segments(None)
    {
        warn!(%error, "cannot delete a snapshot's links to stream segments");
    }
    if rounds.is_multiple_of(SURVEY_ROUNDS) {
        snapshot_store.survey_segments();
    }
}

/// Holds back the space that the state's background jobs need, and tells them whether space is low. Blocks.
fn record_usage(
    maintenance: &Maintenance,
    disk_space: &DiskSpace,
    (free, usage): (u64, Usage),
    compaction: Compaction,
    is_alone: bool,
) {
    let snapshot_store = maintenance.snapshot_store();
    snapshot_store.set_compaction(compaction);
    disk_space.record_with_working_space(free, working_space(maintenance, usage, is_alone, disk_space));
    let is_reclaiming = compaction == Compaction::Pending
        || snapshot_store.is_busy()
        || snapshot_store.copy_blocks_compaction(disk_space.snapshot_budget());
    disk_space.record_reclaiming(is_alone && is_reclaiming);
    if let Some(backend) = maintenance.backend() {
        backend.set_low_on_space(disk_space.above_reserve() <= usage.stored_bytes / 8);
    }
    maintenance.wake_applier(disk_space.is_low());
}

/// Returns the free space that a compaction of the whole state needs, with the copy that a lone node has yet to make. Without it,
/// deleting rows could not free any space. Blocks.
fn working_space(maintenance: &Maintenance, usage: Usage, is_alone: bool, disk_space: &DiskSpace) -> u64 {
    // Until the rows of a converted state are counted, its garbage would count too.
    if usage.live_bytes.is_none() {
        return 0;
    }
    // The exact amount matters only near the limit.
    if disk_space.above_reserve() / 4 > usage.stored_bytes {
        return usage.working_bytes;
    }
    let lifecycle = maintenance.lifecycle();
    let directories = [
        lifecycle.state_directory(lifecycle.metadata().generation),
        lifecycle.data().join("snapshots"),
    ];
    let deletion_bytes = if is_alone {
        disk_space.deletion_bytes(usage.stored_bytes)
    } else {
        0
    };
    // The output of a running compaction, and files that only old snapshots retain, already occupy a part of that space.
    (peak_bytes(usage, is_alone || maintenance.snapshot_store().lacks_links()) + deletion_bytes)
        .saturating_sub(disk_usage(&directories))
}

/// Returns an upper bound on the [`working_space`] of a state that has not been converted yet. Blocks.
fn space_after_conversion(maintenance: &Maintenance, disk_space: &DiskSpace, is_alone: bool) -> u64 {
    let bytes = maintenance.backend().map_or(0, |backend| backend.directory_bytes());
    let working = if is_alone {
        2 * bytes + disk_space.deletion_bytes(bytes)
    } else {
        bytes
    };
    // File snapshots replace the snapshots of rows.
    working.saturating_sub(maintenance.snapshot_store().created_bytes())
}

/// Returns the most space that the state and its snapshots need at once.
fn peak_bytes(usage: Usage, snapshots_are_copies: bool) -> u64 {
    if !snapshots_are_copies {
        return usage.stored_bytes + usage.working_bytes;
    }
    // A compaction rewrites large rows a few files at a time, but their new copy must be complete before the old one is deleted.
    let copy_bytes = usage.live_bytes.unwrap_or_default().min(usage.stored_bytes);
    2 * usage.stored_bytes + usage.working_bytes.max(copy_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_voter_has_space_for_new_copy() {
        let usage = Usage {
            live_bytes: Some(900),
            stored_bytes: 1000,
            reclaim: Reclaim::NotDue,
            working_bytes: 128,
        };
        assert_eq!([peak_bytes(usage, false), peak_bytes(usage, true)], [1128, 2900]);
    }
}
