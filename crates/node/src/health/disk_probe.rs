//! Shows that the disk responds and that the open files still exist, without writing a log entry.

use std::path::Path;
use std::time::Duration;

use machine::NodeId;
use store::log::Log;
use tracing::warn;

use crate::background::StateWatch;
use crate::state::lifecycle::Lifecycle;
use crate::storage::error::StorageError;

const INTERVAL: Duration = Duration::from_secs(5);

/// Completes a round whenever the log or the probe has synced. Blocks on disk I/O.
pub async fn run(watch: StateWatch, log: Log, lifecycle: Lifecycle, node: NodeId) {
    let round = watch.state.rounds.register("disk probe", watch.now());
    let exists = |path: &Path| lifecycle.disk().exists(path).ok();
    let mut directories = vec![
        lifecycle.state_directory(lifecycle.metadata().generation),
        lifecycle.data().join("streams"),
    ];
    directories.retain(|directory| exists(directory) == Some(true));
    let mut syncs = log.metrics().sync.count();
    while watch.pause(INTERVAL).await {
        if let Some(deleted) = directories.iter().find(|directory| exists(directory) == Some(false)) {
            return lifecycle.damaged(&format!("{} was deleted", deleted.display()));
        }
        let is_idle = std::mem::replace(&mut syncs, log.metrics().sync.count()) == syncs;
        let probed = match log.check_files() {
            Err(error) if error.is_damage() => return lifecycle.log_damaged(node, &error.to_string()),
            Ok(()) if is_idle => log.probe_disk().map_err(StorageError::from),
            checked => checked.map_err(StorageError::from),
        };
        match probed {
            Ok(()) => round.complete(watch.now()),
            Err(error) => warn!(%error, "the probe of the data disk failed"),
        }
    }
}
