//! Periodically verifies all data on disk.

use std::time::Duration;

use machine::{Catalog, Index, Setting};
use tracing::{info, warn};

use crate::background::StateWatch;
use crate::limits::MAINTENANCE_INTERVAL;
use crate::storage::error::STOPPING;
use crate::storage::maintenance::Maintenance;
use crate::storage::snapshots::StorageProblem;

/// Scrubs all data on disk at startup, and then periodically.
pub async fn run(watch: StateWatch, maintenance: Maintenance, configured_interval: Duration) {
    // A new node has nothing to verify before its first entry.
    watch.state.applied.reach(Index(1)).await;
    loop {
        match maintenance.scan().await {
            Ok(scanned) => {
                info!(index = %scanned.index, rows = scanned.rows, "integrity check of the data on disk passed")
            }
            Err(StorageProblem::Failed(reason)) if reason == STOPPING && watch.is_stopping() => return,
            Err(error) => warn!(%error, "integrity check of the data on disk failed"),
        }
        let scanned = watch.now();
        // Reread the interval each time, because the setting may change.
        while watch.now() - scanned < scan_interval(&watch.catalog(), configured_interval) {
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
