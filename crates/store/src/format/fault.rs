//! The record of the last entry that a node failed to apply because of an internal error.

use std::path::Path;

use environment::Disk;
use machine::{Index, record};

use super::{Error, FAULT, atomic_file};
use crate::limits::METADATA_BYTES_MAX;

/// Name of the file in a data directory.
pub const FAULT_FILE: &str = "fault";

/// An entry at which a node failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// The entry's index.
    pub index: Index,
    /// The number of times that the entry has stopped the node.
    pub stops: u64,
    /// The version of the binary that failed.
    pub binary: String,
    /// The message of the last failure.
    pub reason: String,
}
record!(Fault {
    index,
    stops,
    binary,
    reason
});

/// Reads the fault record of the data directory, if it has one.
///
/// # Errors
/// See [`Error`].
pub fn read(disk: &(dyn Disk + 'static), directory: &Path) -> Result<Option<Fault>, Error> {
    atomic_file::read(&FAULT, disk, &directory.join(FAULT_FILE), METADATA_BYTES_MAX)
}

/// Durably replaces the fault record.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error.
pub fn write(disk: &(dyn Disk + 'static), directory: &Path, fault: &Fault) -> Result<(), Error> {
    atomic_file::write(&FAULT, disk, &directory.join(FAULT_FILE), fault)
}

#[cfg(test)]
mod tests {
    use environment::real::RealDisk;

    use super::*;

    #[test]
    fn round_trips_and_detects_corruption() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(read(&RealDisk, directory.path()), Ok(None));
        let fault = Fault {
            index: Index(812),
            stops: 2,
            binary: "0.1.0".into(),
            reason: "a panic".into(),
        };
        write(&RealDisk, directory.path(), &fault).unwrap();
        assert_eq!(read(&RealDisk, directory.path()), Ok(Some(fault)));
        let path = directory.path().join(FAULT_FILE);
        atomic_file::assert_corruption_is_detected(&path, || read(&RealDisk, directory.path()).is_err());
    }
}
