//! The magic bytes and format numbers of all files on disk.
//!
//! Each file begins with eight magic bytes and its little-endian format number. A released format must remain readable
//! under its number indefinitely, so a change of layout requires a new number.

mod atomic_file;
pub mod copied;
mod error;
pub mod fault;
pub mod identity;
pub mod metadata;
pub mod rejoin;
pub mod supersession;
pub mod terms;

use std::io::ErrorKind;
use std::path::Path;

pub use copied::{COPIED_FILE, Copied, ReportedDigest};
pub use error::Error;
pub use identity::{IDENTITY_FILE, StoredIdentity};
pub use metadata::{METADATA_FILE, NodeMetadata, Repair};

/// The identifying prefix of one kind of file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Format {
    /// The name of the file kind in error messages.
    pub name: &'static str,
    /// The first eight bytes.
    pub magic: [u8; 8],
    /// The format number that this binary writes, which is also the highest that it reads.
    pub number: u32,
}

/// A segment of the log.
pub const LOG_SEGMENT: Format = Format::new("log segment", b"SEALOG\r\n", 1);
/// The vote of a node.
pub const VOTE: Format = Format::new("vote", b"SEAVOTE\n", 1);
/// The last commit position that a node has seen.
pub const COMMITTED: Format = Format::new("committed position", b"SEACOMM\n", 1);
/// The rows of the state.
pub const STATE: Format = Format::new("state", b"SEASTAT\n", 1);
/// A segment of a stream.
pub const STREAM_SEGMENT: Format = Format::new("stream segment", b"SEASTRM\n", 1);
/// The index of a closed segment of a stream.
pub const STREAM_INDEX: Format = Format::new("stream index", b"SEAINDX\n", 1);
/// A snapshot of the whole state at one index.
pub const SNAPSHOT: Format = Format::new("snapshot", b"SEASNAP\n", 1);
/// A snapshot that lists the storage engine's files instead of the rows. It requires level 4.
pub const FILE_SNAPSHOT: Format = Format::new("snapshot", b"SEASNAP\n", 2);
/// The local metadata that a node must read before it opens any other file.
pub const METADATA: Format = Format::new("notes", b"SEANOTE\n", 1);
/// The first committed entries of recent terms.
pub const TERMS: Format = Format::new("term history", b"SEATERM\n", 1);
/// The former ids of a node that has lost its vote.
pub const REJOIN: Format = Format::new("rejoin record", b"SEAJOIN\n", 1);
/// The notice that a promotion has replaced a node's history.
pub const SUPERSESSION: Format = Format::new("supersession notice", b"SEASUPR\n", 1);
/// The entry at which a node last failed.
pub const FAULT: Format = Format::new("fault", b"SEAFAUL\n", 1);
/// The identity of a data directory. Format 1 is written while the directory contains only data of level 1, so that a
/// downgrade to the first release remains possible. That release refuses to start on format 2.
pub const IDENTITY: Format = Format::new("identity", b"SEAIDEN\n", 2);
/// A recording of an application's commands and their outcomes. Format 2 adds the callers, and is written only if a
/// command has an authenticated caller.
pub const RECORDING: Format = Format::new("recording", b"SEARECO\n", 2);
/// The marker of a copy for replay, which identifies the source of its log and snapshot.
pub const COPIED: Format = Format::new("copy marker", b"SEACOPY\n", 1);
/// A run of log records in a continuous backup.
pub const BACKUP_PAGE: Format = Format::new("backup page", b"SEAPAGE\n", 1);
/// The list of a snapshot's stream segments in a continuous backup.
pub const BACKUP_MANIFEST: Format = Format::new("backup manifest", b"SEADONE\n", 1);
/// A small record in a bucket or a restore's working directory, such as the progress of a scrub.
pub const BACKUP_NOTE: Format = Format::new("backup note", b"SEAMEMO\n", 1);

impl Format {
    /// The combined size of the magic and the format number.
    pub const PREFIX_BYTES: usize = 12;

    const fn new(name: &'static str, &magic: &[u8; 8], number: u32) -> Format {
        Format { name, magic, number }
    }

    /// Returns the magic followed by the format number.
    #[must_use]
    pub fn prefix(&self) -> [u8; Self::PREFIX_BYTES] {
        let mut prefix = [0; Self::PREFIX_BYTES];
        prefix[..8].copy_from_slice(&self.magic);
        prefix[8..].copy_from_slice(&self.number.to_le_bytes());
        prefix
    }

    /// Checks that `bytes`, the start of `file`, have this format's prefix.
    ///
    /// # Errors
    /// Returns [`Error::Newer`] if the format number is too high for this binary, and [`Error::Unreadable`] for any
    /// other mismatch.
    pub fn check(&self, bytes: &[u8], file: &Path) -> Result<(), Error> {
        if bytes.len() < Self::PREFIX_BYTES || bytes[..8] != self.magic {
            return Err(self.unreadable(file, "it does not start with the expected magic bytes"));
        }
        let found = u32::from_le_bytes([bytes[8], bytes[9], bytes[10], bytes[11]]);
        if found > self.number {
            return Err(Error::Newer {
                file: file.to_owned(),
                what: self.name,
                found,
                known: self.number,
            });
        }
        if found != self.number {
            return Err(self.unreadable(file, "its format number is invalid"));
        }
        Ok(())
    }

    /// Like [`Format::check`], for a `header` that ends with the CRC-32C of its other bytes in every supported format.
    ///
    /// If that checksum matches with a supported format number in place of the stored one, this or an earlier binary
    /// wrote the header, and the number was damaged later. The test assumes nothing about the layout of newer formats.
    pub(crate) fn check_header(&self, header: &[u8], file: &Path) -> Result<(), Error> {
        let was_written_as = |number: u32| {
            let Some((content, checksum)) = header.get(Self::PREFIX_BYTES..).and_then(<[u8]>::split_last_chunk) else {
                return false;
            };
            let prefix = crc32c::crc32c(&Format { number, ..*self }.prefix());
            crc32c::crc32c_append(prefix, content) == u32::from_le_bytes(*checksum)
        };
        match self.check(header, file) {
            Err(Error::Newer { .. }) if (1..=self.number).any(was_written_as) => {
                Err(self.unreadable(file, "its format number is damaged"))
            }
            result => result,
        }
    }

    /// Converts an I/O error on `file`. A directory in place of a file, or the reverse, counts as unreadable data
    /// rather than as a disk failure.
    pub(crate) fn io_error(&self, file: &Path, error: &std::io::Error) -> Error {
        match error.kind() {
            ErrorKind::IsADirectory | ErrorKind::NotADirectory => self.unreadable(file, error.to_string()),
            _ => Error::Disk {
                file: file.to_owned(),
                detail: error.to_string(),
            },
        }
    }

    /// Returns an [`Error::Unreadable`] for a file of this format.
    #[must_use]
    pub fn unreadable(&self, file: &Path, detail: impl Into<String>) -> Error {
        Error::Unreadable {
            file: file.to_owned(),
            what: self.name,
            detail: detail.into(),
        }
    }
}

/// Returns the number in a file name that consists of 20 digits and `suffix`.
pub(crate) fn file_number(path: &Path, suffix: &str) -> Option<u64> {
    let digits = path.file_name()?.to_str()?.strip_suffix(suffix)?;
    let is_number = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Format; 11] = [
        LOG_SEGMENT,
        VOTE,
        COMMITTED,
        STATE,
        STREAM_SEGMENT,
        SNAPSHOT,
        METADATA,
        FAULT,
        IDENTITY,
        RECORDING,
        COPIED,
    ];

    #[test]
    fn magics_differ() {
        let mut magics: Vec<_> = ALL.iter().map(|format| format.magic).collect();
        magics.sort_unstable();
        magics.dedup();
        assert_eq!(magics.len(), ALL.len());
    }

    #[test]
    fn damaged_number_is_no_newer_format() {
        let file = Path::new("some/file");
        for format in ALL {
            let header = |number: u32| {
                let content = [&Format { number, ..format }.prefix()[..], b"fields"].concat();
                [&content[..], &crc32c::crc32c(&content).to_le_bytes()[..]].concat()
            };
            let is_newer = |header: &[u8]| matches!(format.check_header(header, file), Err(Error::Newer { .. }));
            assert_eq!(format.check_header(&header(format.number), file), Ok(()));
            for (number, bit) in (1..=format.number).flat_map(|number| (0..32).map(move |bit| (number, bit))) {
                let mut damaged = header(number);
                damaged[8 + bit / 8] ^= 1 << (bit % 8);
                assert!(!is_newer(&damaged), "{} {number}, bit {bit}", format.name);
            }
            // A newer format may have its checksum elsewhere.
            let newer = header(format.number + 1);
            assert!((Format::PREFIX_BYTES..=newer.len()).all(|length| is_newer(&newer[..length])));
        }
    }

    #[test]
    fn prefix_check_rejects_other_formats() {
        let file = Path::new("some/file");
        for format in ALL {
            assert_eq!(format.check(&format.prefix(), file), Ok(()));
            let (known, next) = (format.number, format.number + 1);
            let newer = Format { number: next, ..format }.prefix();
            let error = format.check(&newer, file).unwrap_err().to_string();
            let (found, up_to) = (format!("format {next}"), format!("up to {known}"));
            assert!(
                error.contains("some/file") && error.contains(&found) && error.contains(&up_to),
                "{error}"
            );
            let mut other = format.prefix();
            other[3] ^= 1;
            assert!(matches!(format.check(&other, file), Err(Error::Unreadable { .. })));
            assert!(matches!(format.check(&other[..5], file), Err(Error::Unreadable { .. })));
            let zero = Format { number: 0, ..format }.prefix();
            assert!(matches!(format.check(&zero, file), Err(Error::Unreadable { .. })));
        }
    }
}
