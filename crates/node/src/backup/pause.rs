//! The pause of a cluster that was restored from a continuous backup.
//!
//! While the marker file exists, log time does not advance, the leader's tasks do not run, and neither commands nor new
//! members are accepted. The cluster therefore has only this node, and the pause needs no replication.

use std::io;
use std::path::Path;

use environment::Disk;
use machine::{Body, ChangeStep, ReadError, change};

use crate::background::{Proposer, StateWatch};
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

/// Advances changes of the TLS settings until the pause ends, so that an operator can secure the cluster before it
/// accepts commands.
pub async fn advance_security_changes(mut watch: StateWatch, proposer: Proposer) {
    while watch.changed().await && watch.state.is_paused() {
        let (catalog, time) = (watch.catalog(), watch.state.time());
        let Some((id, ..)) = catalog.security_change() else {
            continue;
        };
        if let Some(step) = change::report(&catalog, id, time).due {
            let (change, reason) = (id, String::new());
            if let Err(error) = proposer
                .propose(Body::ChangeStep(ChangeStep { change, step, reason }))
                .await
            {
                tracing::debug!(%error, "cannot advance the TLS change yet");
            }
        }
    }
}
