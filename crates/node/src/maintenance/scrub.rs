//! Periodically verifies all data on disk.

use std::time::Duration;

use machine::{Catalog, Index, Setting};
use tracing::{info, warn};

use crate::background::StateWatch;
use crate::limits::MAINTENANCE_INTERVAL;
use crate::storage::applier_message::Depth;
use crate::storage::jobs::Job;
use crate::storage::maintenance::Maintenance;
use crate::storage::snapshots::StorageProblem;

/// The interval at which a scrub also compares the rows of a state that has file checksums with the digest.
const ROWS_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The interval between attempts to verify a converted or received state, that of a future voter, or one whose reads fail.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Scrubs all data on disk at startup, periodically, and when a read has met damage.
pub async fn run(watch: StateWatch, maintenance: Maintenance, configured_interval: Duration) {
    // A new node has nothing to verify before its first entry.
    watch.state.applied.reach(Index(1)).await;
    let mut rows_due_at = watch.now();
    let is_awaited =
        || maintenance.delays_promotion() || maintenance.has_unverified_files() || maintenance.lacks_copied_files();
    loop {
        let mut retry_after = Duration::ZERO;
        let depth = if is_awaited() || watch.now() >= rows_due_at {
            Depth::Rows
        } else {
            Depth::Files
        };
        match maintenance.scan_to(depth).await {
            Ok(scanned) => {
                if depth == Depth::Rows {
                    rows_due_at = watch.now() + ROWS_INTERVAL;
                }

                info!(index = %scanned.index, rows = scanned.rows, "integrity check of the data on disk passed")
            }
            Err(StorageProblem::Stopping) if watch.is_stopping() => return,
            Err(error) => {
                retry_after = RETRY_INTERVAL;
                warn!(%error, "integrity check of the data on disk failed");
            }
        }
        let scanned = watch.now();
        // Reread the interval each time, because the setting may change.
        while watch.now() - scanned < scan_interval(&watch.catalog(), configured_interval) {
            let is_retry_due = maintenance.jobs().is_retry_due(Job::Scrub, watch.now());
            let has_read_damage = watch.now() - scanned >= RETRY_INTERVAL
                && maintenance.backend().is_some_and(|backend| backend.take_read_damage());
            if is_retry_due || has_read_damage || (is_awaited() && watch.now() - scanned >= retry_after) {
                break;
            }
            if !watch.pause(MAINTENANCE_INTERVAL).await {
                return;
            }
        }
    }
}

/// Returns the interval between scrubs: the cluster setting if there is one, or otherwise this node's flag.
pub fn scan_interval(catalog: &Catalog, flag: Duration) -> Duration {
    catalog.setting(Setting::ScanSeconds).map_or(flag, Duration::from_secs)
}
