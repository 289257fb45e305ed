//! The first committed entries of recent terms. They identify a history after its entries have been purged.

use std::path::Path;

use environment::Disk;
use machine::{Index, Term};

use super::{Error, TERMS, atomic_file};
use crate::limits::METADATA_BYTES_MAX;

/// Name of the file in the log's directory.
pub const TERMS_FILE: &str = "terms";

/// Returns the entries in ascending order. A missing or unreadable file has none.
pub fn read(disk: &(dyn Disk + 'static), directory: &Path) -> Vec<(Index, Term)> {
    let read = atomic_file::read(&TERMS, disk, &directory.join(TERMS_FILE), METADATA_BYTES_MAX);
    read.ok().flatten().unwrap_or_default()
}

/// Durably replaces the entries.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error.
pub fn write(disk: &(dyn Disk + 'static), directory: &Path, starts: &[(Index, Term)]) -> Result<(), Error> {
    atomic_file::write(&TERMS, disk, &directory.join(TERMS_FILE), &starts.to_vec())
}
