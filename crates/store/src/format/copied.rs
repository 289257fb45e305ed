//! The marker file of a directory that is a copy for replay. It identifies the source node and records the digests that
//! the node reported. Such a directory must never be used to run a node.

use std::path::Path;

use environment::Disk;
use machine::{ClusterId, Index, NodeId, StateDigest, record};

use super::{COPIED, Error, atomic_file};
use crate::limits::COPIED_BYTES_MAX;

/// The name of the marker file.
pub const COPIED_FILE: &str = "copied";

/// The source of a copy's log and snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Copied {
    pub cluster: ClusterId,
    /// The node that the data was copied from.
    pub node: NodeId,
    /// The last entry that was copied, which the node knew to be committed.
    pub last: Index,
    /// The digests that the node reported.
    pub digests: Vec<ReportedDigest>,
}
record!(Copied {
    cluster,
    node,
    last,
    digests
});

/// A digest that a node reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReportedDigest {
    /// The index at which the digest was taken.
    pub index: Index,
    pub digest: StateDigest,
}
record!(ReportedDigest { index, digest });

/// Reads the marker of `directory`. Returns `None` if the directory is not a copy.
///
/// # Errors
/// See [`Error`].
pub fn read(disk: &(dyn Disk + 'static), directory: &Path) -> Result<Option<Copied>, Error> {
    atomic_file::read(&COPIED, disk, &directory.join(COPIED_FILE), COPIED_BYTES_MAX)
}

/// Durably marks `directory` as a copy.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error.
pub fn write(disk: &(dyn Disk + 'static), directory: &Path, copied: &Copied) -> Result<(), Error> {
    atomic_file::write(&COPIED, disk, &directory.join(COPIED_FILE), copied)
}

#[cfg(test)]
mod tests {
    use environment::real::RealDisk;

    use super::*;

    #[test]
    fn round_trips_and_detects_corruption() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(read(&RealDisk, directory.path()), Ok(None));
        let copied = Copied {
            cluster: ClusterId(7),
            node: NodeId(2),
            last: Index(301),
            digests: vec![ReportedDigest {
                index: Index(300),
                digest: StateDigest { rows: 1, history: 2 },
            }],
        };
        write(&RealDisk, directory.path(), &copied).unwrap();
        assert_eq!(read(&RealDisk, directory.path()), Ok(Some(copied)));
        let path = directory.path().join(COPIED_FILE);
        atomic_file::assert_corruption_is_detected(&path, || read(&RealDisk, directory.path()).is_err());
    }

    #[test]
    fn oversized_file_is_not_read() {
        let directory = tempfile::tempdir().unwrap();
        for (bytes, read_at_all) in [(COPIED_BYTES_MAX, true), (COPIED_BYTES_MAX + 1, false)] {
            let mut whole = COPIED.prefix().to_vec();
            whole.resize(bytes, 0);
            std::fs::write(directory.path().join(COPIED_FILE), whole).unwrap();
            let error = read(&RealDisk, directory.path()).unwrap_err();
            assert_eq!(matches!(error, Error::Unreadable { .. }), read_at_all, "{error}");
        }
    }
}
