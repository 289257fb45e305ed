//! The `notes` file of a data directory, which holds the local metadata that a node must read before it opens any other
//! file.

use std::collections::BTreeMap;
use std::path::Path;

use environment::Disk;
use machine::{Index, NodeId, record, variants};

use super::{Error, METADATA, atomic_file};
use crate::limits::METADATA_BYTES_MAX;

/// Name of the notes file in a data directory.
pub const METADATA_FILE: &str = "notes";

/// The local metadata that a node must read before it opens any other file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeMetadata {
    /// The number of the directory that holds the state. It changes when a snapshot is installed.
    pub generation: u64,
    /// The repair that must complete before the node can serve.
    pub repair: Option<Repair>,
    /// Set if the node has lost entries that it had acknowledged. It must not vote until its log contains this index.
    pub votes_from: Option<Index>,
    /// The last known peer addresses of the other members, and the address that this node last used.
    pub peers: BTreeMap<NodeId, String>,
}
record!(NodeMetadata {
    generation,
    repair,
    votes_from,
    peers
});

/// A repair that must complete before the node can serve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Repair {
    /// A downloaded snapshot must replace the local data. Encoded as 1.
    Install,
    /// The state or the streams cannot be trusted. Encoded as 2.
    Rebuild {
        /// A human-readable reason.
        reason: String,
    },
    /// The log cannot be trusted either. Encoded as 3.
    RebuildAll {
        /// A human-readable reason.
        reason: String,
    },
}

variants!(Repair {
    1 Install {},
    2 Rebuild { reason },
    3 RebuildAll { reason },
});

/// Reads the metadata of the data directory. Returns the default if the file does not exist yet.
///
/// # Errors
/// See [`Error`].
pub fn read(disk: &(dyn Disk + 'static), directory: &Path) -> Result<NodeMetadata, Error> {
    let metadata = atomic_file::read(&METADATA, disk, &directory.join(METADATA_FILE), METADATA_BYTES_MAX)?;
    Ok(metadata.unwrap_or_default())
}

/// Atomically and durably replaces the metadata.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error.
pub fn write(disk: &(dyn Disk + 'static), directory: &Path, metadata: &NodeMetadata) -> Result<(), Error> {
    atomic_file::write(&METADATA, disk, &directory.join(METADATA_FILE), metadata)
}

#[cfg(test)]
mod tests {
    use environment::real::RealDisk;

    use super::*;

    #[test]
    fn round_trips_and_detects_corruption() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(read(&RealDisk, directory.path()), Ok(NodeMetadata::default()));
        let repairs = [
            None,
            Some(Repair::Install),
            Some(Repair::Rebuild { reason: "x".into() }),
            Some(Repair::RebuildAll { reason: "y".into() }),
        ];
        for repair in repairs {
            let metadata = NodeMetadata {
                generation: 7,
                repair,
                votes_from: Some(Index(99)),
                peers: [(NodeId(2), "127.0.0.1:1".to_owned())].into(),
            };
            write(&RealDisk, directory.path(), &metadata).unwrap();
            assert_eq!(read(&RealDisk, directory.path()), Ok(metadata));
        }
        let path = directory.path().join(METADATA_FILE);
        atomic_file::assert_corruption_is_detected(&path, || read(&RealDisk, directory.path()).is_err());
    }

    #[test]
    fn oversized_file_is_not_read() {
        let directory = tempfile::tempdir().unwrap();
        for (bytes, read_at_all) in [(METADATA_BYTES_MAX, true), (METADATA_BYTES_MAX + 1, false)] {
            let mut whole = METADATA.prefix().to_vec();
            whole.resize(bytes, 0);
            std::fs::write(directory.path().join(METADATA_FILE), whole).unwrap();
            let error = read(&RealDisk, directory.path()).unwrap_err();
            assert_eq!(matches!(error, Error::Unreadable { .. }), read_at_all, "{error}");
        }
    }
}
