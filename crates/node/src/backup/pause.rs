//! The pause of a cluster that was restored from a continuous backup.
//!
//! While the marker file exists, log time does not advance, the leader's tasks do not run, and neither commands nor new
//! members are accepted. The cluster therefore has only this node, and the pause needs no replication.

use std::io;
use std::path::Path;

use environment::Disk;
use machine::ReadError;

use crate::state::applied_state::AppliedState;
use crate::storage::maintenance::Maintenance;

/// The name of the marker file in the data directory.
pub const MARKER_FILE: &str = "paused";

/// The reason for rejecting a request during the pause.
pub const PAUSED: &str = "the cluster was restored and is paused: check its data, then run `seachange resume`";

/// Durably marks a data directory as paused. This call blocks.
pub fn begin(disk: &(dyn Disk + 'static), data: &Path) -> io::Result<()> {
    disk.write_whole(&data.join(MARKER_FILE), format!("{PAUSED}\n").as_bytes())
}

/// Returns whether a data directory is marked as paused. This call blocks.
pub fn is_marked(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    disk.exists(&data.join(MARKER_FILE))
}

/// Ends the pause, durably. Returns whether the cluster was paused.
pub async fn resume(maintenance: &Maintenance, state: &AppliedState) -> Result<bool, ReadError> {
    if !state.is_paused() {
        return Ok(false);
    }
    let lifecycle = maintenance.lifecycle().clone();
    let remove = move || match lifecycle.disk().remove_file(&lifecycle.data().join(MARKER_FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
        // An earlier attempt may have removed the file, and then failed to sync.
        Ok(()) | Err(_) => Ok(lifecycle.disk().sync_dir(lifecycle.data())?),
    };
    maintenance.work("resume", remove).await?;
    state.set_paused(false);
    tracing::info!("the restored cluster was resumed");
    Ok(true)
}
