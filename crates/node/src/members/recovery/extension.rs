//! The marker of a log that a recovery has begun to extend from the backup.
//!
//! Such a log differs from the planned one, but the plan remains valid until the node starts.

use std::io::ErrorKind;
use std::path::Path;

use environment::Environment;

use super::{DataDirectory, PlannedLog};
use crate::state::lifecycle::remove_marker;
use crate::storage::error::StorageError;

const FILE: &str = "recovering";
const FILE_BYTES_MAX: usize = 128;

/// Earlier releases do not remove the marker when they start, so it includes the applied index.
fn text(directory: &DataDirectory, planned: PlannedLog) -> String {
    let (index, term) = planned.last;
    format!("{index} {term} {}\n", directory.machine.applied())
}

/// Durably records the planned log, before it is extended.
pub(crate) fn record(
    environment: &Environment,
    data: &Path,
    directory: &DataDirectory,
    planned: PlannedLog,
) -> Result<(), StorageError> {
    let path = data.join(FILE);
    let written = environment.disk.write_whole(&path, text(directory, planned).as_bytes());
    written.map_err(|error| StorageError::file(&path, error))
}

/// Returns whether the log was the planned one, and only a recovery has changed it since.
pub(crate) fn is_recorded(
    environment: &Environment,
    data: &Path,
    directory: &DataDirectory,
    planned: PlannedLog,
) -> Result<bool, StorageError> {
    let path = data.join(FILE);
    match environment.disk.read_whole(&path, FILE_BYTES_MAX) {
        Ok(marker) => Ok(marker == text(directory, planned).as_bytes()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData) => Ok(false),
        Err(error) => Err(StorageError::file(&path, error)),
    }
}

/// Durably removes the marker. A node must do this before it changes its log.
pub(crate) fn forget(environment: &Environment, data: &Path) -> Result<(), StorageError> {
    remove_marker(&*environment.disk, data, FILE).map_err(|error| StorageError::file(&data.join(FILE), error))
}
