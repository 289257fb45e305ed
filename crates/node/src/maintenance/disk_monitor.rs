//! Measures free disk space.

use machine::Index;

use crate::background::StateWatch;
use crate::limits::MAINTENANCE_INTERVAL;
use crate::raft::Group;
use crate::storage::disk_space::DiskSpace;
use crate::storage::maintenance::Maintenance;
use crate::storage::repair::delete_damaged_logs;

/// Monitors free disk space, and purges the log when space is low.
pub async fn run(
    mut watch: StateWatch,
    maintenance: Maintenance,
    disk_space: DiskSpace,
    group: Group,
    log_keep_entries: u64,
) {
    watch.report_rounds("disk monitor");
    while watch.pause(MAINTENANCE_INTERVAL).await {
        disk_space.record(maintenance.lifecycle().free_bytes());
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
