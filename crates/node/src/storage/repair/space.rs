//! Makes space for a snapshot that does not fit beside the data that it replaces.

use std::path::{Path, PathBuf};

use environment::Disk;
use store::format::metadata;
use store::state::files::disk_usage;

use super::bundle::INCOMING;
use super::error::RepairError;
use crate::limits::{DISK_START_BYTES_MIN, SNAPSHOT_CHUNK_BYTES};
use crate::state::lifecycle::state_directory;

/// Returns the directories that the installation of a snapshot makes obsolete.
fn replaced(disk: &(dyn Disk + 'static), data: &Path) -> Result<[PathBuf; 2], RepairError> {
    Ok([
        data.join("snapshots"),
        state_directory(data, metadata::read(disk, data)?.generation),
    ])
}

/// Fails if a download of `bytes` bytes, of which the node's snapshots have `reusable`, does not fit. The error tells
/// whether it would after [`discard_replaced`].
pub(super) fn require_beside(
    disk: &(dyn Disk + 'static),
    data: &Path,
    bytes: u64,
    reusable: u64,
) -> Result<(), RepairError> {
    let needed = bytes.saturating_add(DISK_START_BYTES_MIN + 2 * SNAPSHOT_CHUNK_BYTES as u64);
    let free = disk
        .free_bytes(data)
        .unwrap_or(u64::MAX)
        .saturating_add(disk_usage(&[data.join(INCOMING)]));
    if needed - reusable <= free {
        return Ok(());
    }
    match (needed - free).saturating_sub(replaced_bytes(disk, data)?) {
        0 => Err(RepairError::NoSpaceBeside),
        missing => Err(RepairError::Unusable(format!(
            "the disk has no space for the other member's snapshot: free {} MiB",
            missing.div_ceil(1 << 20)
        ))),
    }
}

/// Returns the space that [`discard_replaced`] frees. The snapshots share segments with the streams, which remain.
fn replaced_bytes(disk: &(dyn Disk + 'static), data: &Path) -> Result<u64, RepairError> {
    let ([snapshots, state], streams) = (replaced(disk, data)?, data.join("streams"));
    let remaining = disk_usage(std::slice::from_ref(&streams));
    Ok(disk_usage(&[snapshots, state, streams]).saturating_sub(remaining))
}

/// Deletes the state and the snapshots. A rebuild must be pending, and another member must have verified its own copy.
pub(super) fn discard_replaced(disk: &(dyn Disk + 'static), data: &Path) -> Result<(), RepairError> {
    for directory in replaced(disk, data)? {
        if disk.exists(&directory)? {
            disk.remove_dir_all(&directory)?;
        }
    }
    Ok(disk.sync_dir(data)?)
}
