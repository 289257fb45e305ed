//! The notice that a promotion of the standbys has replaced the history in a data directory.

use std::path::Path;

use environment::Disk;
use machine::standby::Supersession;

use super::{Error, SUPERSESSION, atomic_file};
use crate::limits::METADATA_BYTES_MAX;

/// Name of the notice. While it exists, no node serves from the directory, and nothing deletes its data.
pub const SUPERSEDED_FILE: &str = "superseded";
/// Name of the notice after the old data has been set aside, until the node has joined as a standby.
pub const STANDBY_JOIN_FILE: &str = "standby-join";

/// Reads the notice in the file `path`, if it exists.
///
/// # Errors
/// Fails if the file is unreadable.
pub fn read(disk: &(dyn Disk + 'static), path: &Path) -> Result<Option<Supersession>, Error> {
    atomic_file::read(&SUPERSESSION, disk, path, METADATA_BYTES_MAX)
}

/// Durably marks `directory` as superseded.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error.
pub fn write(disk: &(dyn Disk + 'static), directory: &Path, notice: &Supersession) -> Result<(), Error> {
    atomic_file::write(&SUPERSESSION, disk, &directory.join(SUPERSEDED_FILE), notice)
}

/// Returns whether `directory` is marked as superseded, even if the notice is damaged.
///
/// # Errors
/// Fails on an I/O error.
pub fn is_marked(disk: &dyn Disk, directory: &Path) -> std::io::Result<bool> {
    disk.exists(&directory.join(SUPERSEDED_FILE))
}

#[cfg(test)]
mod tests {
    use environment::real::RealDisk;
    use machine::standby::Era;
    use machine::{Index, NodeId, Term};

    use super::*;

    #[test]
    fn damaged_notice_still_marks_the_directory() {
        let directory = tempfile::tempdir().unwrap();
        let (data, path) = (directory.path(), directory.path().join(SUPERSEDED_FILE));
        let notice = Supersession {
            node: NodeId(1),
            epoch: 2,
            era: Era { number: 1 },
            held: Index(40),
            held_term: Term(3),
            voters: vec!["west:7071".to_owned()],
        };
        write(&RealDisk, data, &notice).unwrap();
        assert_eq!(read(&RealDisk, &path).unwrap(), Some(notice));
        atomic_file::assert_corruption_is_detected(&path, || {
            read(&RealDisk, &path).is_err() && is_marked(&RealDisk, data).unwrap()
        });
    }
}
