//! The identity file of a data directory.

use std::path::Path;

use environment::Disk;
use machine::{ClusterId, Level, NodeId};

use super::{Error, Format, IDENTITY};
use crate::limits::IDENTITY_BYTES_MAX;

/// Name of the identity file in a data directory.
pub const IDENTITY_FILE: &str = "identity";

/// The cluster and node that own a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredIdentity {
    pub cluster: ClusterId,
    /// The node's id, or zero if the cluster has not yet assigned one.
    pub node: NodeId,
    /// A random number that was generated when the directory was created.
    pub nonce: u64,
    /// The highest level of any data in the directory. A binary that does not support this level could mistake the data
    /// for corruption.
    pub level: Level,
}

/// The format of the first release, which is written for data of level 1.
const IDENTITY_1: Format = Format { number: 1, ..IDENTITY };
const BODY: usize = Format::PREFIX_BYTES;
const CHECKSUM: usize = 4;

/// Reads the identity of the data directory. Returns `None` if it has none yet.
///
/// # Errors
/// See [`Error`].
pub fn read(disk: &(dyn Disk + 'static), directory: &Path) -> Result<Option<StoredIdentity>, Error> {
    let path = directory.join(IDENTITY_FILE);
    let failed = |error: std::io::Error| IDENTITY.io_error(&path, &error);
    if !disk.exists(&path).map_err(failed)? {
        return Ok(None);
    }
    let bytes = disk.read_whole(&path, IDENTITY_BYTES_MAX).map_err(failed)?;
    let has_level = !bytes.starts_with(&IDENTITY_1.prefix());
    if has_level {
        IDENTITY.check_header(&bytes, &path)?;
    }
    let numbers = if has_level { 4 } else { 3 };
    let wanted = BODY + 8 * numbers + CHECKSUM;
    if bytes.len() != wanted {
        let detail = format!("it has {} bytes instead of {wanted}", bytes.len());
        return Err(IDENTITY.unreadable(&path, detail));
    }
    let (content, checksum) = bytes.split_at(wanted - CHECKSUM);
    if crc32c::crc32c(content).to_le_bytes() != *checksum {
        return Err(IDENTITY.unreadable(&path, "its checksum does not match"));
    }
    let (words, _) = content[BODY..].as_chunks();
    let number = |position: usize| u64::from_le_bytes(words[position]);
    let level = if has_level { number(3) } else { 1 };
    Ok(Some(StoredIdentity {
        cluster: ClusterId(number(0)),
        node: NodeId(number(1)),
        nonce: number(2),
        level: u16::try_from(level).map_or(Level(u16::MAX), Level),
    }))
}

/// Atomically and durably replaces the identity of the data directory.
///
/// # Errors
/// Returns [`Error::Disk`] on an I/O error.
pub fn write(disk: &(dyn Disk + 'static), directory: &Path, identity: &StoredIdentity) -> Result<(), Error> {
    let path = directory.join(IDENTITY_FILE);
    let (cluster, node, nonce) = (identity.cluster, identity.node, identity.nonce);
    let (format, numbers) = match identity.level {
        Level(0 | 1) => (IDENTITY_1, vec![cluster.0, node.0, nonce]),
        later => (IDENTITY, vec![cluster.0, node.0, nonce, u64::from(later.0)]),
    };
    let mut bytes = format.prefix().to_vec();
    bytes.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
    bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
    disk.write_whole(&path, &bytes).map_err(|error| Error::Disk {
        file: path.clone(),
        detail: error.to_string(),
    })
}

/// Records in the identity file that the directory will contain data of `level`. The recorded level never decreases.
///
/// # Errors
/// See [`Error`].
pub fn raise(disk: &(dyn Disk + 'static), directory: &Path, level: Level) -> Result<(), Error> {
    match read(disk, directory)? {
        Some(identity) if identity.level < level => write(disk, directory, &StoredIdentity { level, ..identity }),
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use environment::real::RealDisk;

    use super::*;
    use crate::format::atomic_file;

    const IDENTITY_OF_ONE: StoredIdentity = StoredIdentity {
        cluster: ClusterId(7),
        node: NodeId(2),
        nonce: 99,
        level: Level(1),
    };

    #[test]
    fn identity_round_trips() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(read(&RealDisk, directory.path()), Ok(None));
        write(&RealDisk, directory.path(), &IDENTITY_OF_ONE).unwrap();
        assert_eq!(read(&RealDisk, directory.path()), Ok(Some(IDENTITY_OF_ONE)));
        let other = StoredIdentity {
            node: NodeId(3),
            ..IDENTITY_OF_ONE
        };
        write(&RealDisk, directory.path(), &other).unwrap();
        assert_eq!(read(&RealDisk, directory.path()), Ok(Some(other)));
    }

    #[test]
    fn format_2_is_written_from_level_2() {
        let directory = tempfile::tempdir().unwrap();
        let number = || std::fs::read(directory.path().join(IDENTITY_FILE)).unwrap()[8];
        raise(&RealDisk, directory.path(), Level(2)).unwrap();
        assert_eq!(
            read(&RealDisk, directory.path()),
            Ok(None),
            "raising the level must not create an identity"
        );
        write(&RealDisk, directory.path(), &IDENTITY_OF_ONE).unwrap();
        raise(&RealDisk, directory.path(), Level(1)).unwrap();
        assert_eq!(number(), 1);
        for (level, found) in [(2, 2), (3, 3), (2, 3)] {
            raise(&RealDisk, directory.path(), Level(level)).unwrap();
            let expected = StoredIdentity {
                level: Level(found),
                ..IDENTITY_OF_ONE
            };
            assert_eq!(read(&RealDisk, directory.path()), Ok(Some(expected)));
            assert_eq!(number(), 2);
        }
    }

    #[test]
    fn corruption_is_detected() {
        for level in [1, 2] {
            let directory = tempfile::tempdir().unwrap();
            let identity = StoredIdentity {
                level: Level(level),
                ..IDENTITY_OF_ONE
            };
            write(&RealDisk, directory.path(), &identity).unwrap();
            let path = directory.path().join(IDENTITY_FILE);
            atomic_file::assert_corruption_is_detected(&path, || read(&RealDisk, directory.path()).is_err());
        }
    }

    #[test]
    fn newer_format_is_distinguished_from_damage() {
        let directory = tempfile::tempdir().unwrap();
        write(&RealDisk, directory.path(), &IDENTITY_OF_ONE).unwrap();
        let path = directory.path().join(IDENTITY_FILE);
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[8] = 3;
        std::fs::write(&path, &bytes).unwrap();
        let error = read(&RealDisk, directory.path()).unwrap_err();
        assert!(matches!(error, Error::Unreadable { .. }), "{error}");
        let (content, checksum) = bytes.split_last_chunk_mut().unwrap();
        *checksum = crc32c::crc32c(content).to_le_bytes();
        std::fs::write(&path, &bytes).unwrap();
        let error = read(&RealDisk, directory.path()).unwrap_err();
        assert!(matches!(error, Error::Newer { found: 3, known: 2, .. }), "{error}");
    }

    #[test]
    fn oversized_file_is_not_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(IDENTITY_FILE);
        for (bytes, message) in [(IDENTITY_BYTES_MAX, "instead of"), (IDENTITY_BYTES_MAX + 1, "")] {
            let mut whole = IDENTITY.prefix().to_vec();
            whole.resize(bytes, 0);
            std::fs::write(&path, whole).unwrap();
            let error = read(&RealDisk, directory.path()).unwrap_err();
            assert!(error.to_string().contains(message), "{error}");
            assert_eq!(matches!(error, Error::Disk { .. }), message.is_empty(), "{error}");
        }
    }
}
