//! The keys of a backup's objects. They carry everything that planning a restore and enforcing retention need, so
//! neither has to read an object. Zero-padded indexes come first, so that keys sort in log order.

use std::fmt;

use machine::log::codec::Codec;
use machine::{Catalog, ClusterId, Index, Offset, Term, TimeMs, record};
use store::snapshot::SegmentExtent;
use store::state::files::StateFile;

/// The suffix of a snapshot's manifest, which is written last and marks the snapshot as complete.
pub(super) const DONE: &str = ".done";

/// The period between two recoveries of a cluster. A recovery can assign log indexes again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Epoch {
    /// The number of the epoch, starting at 1.
    pub number: u64,
    /// A checksum of the recovery, which distinguishes recoveries from different survivors. Zero in the first epoch.
    recovery: u32,
}

impl Epoch {
    /// Returns the epoch that follows a cluster's `recoveries`.
    pub(super) fn after(recoveries: &[machine::Recovered]) -> Epoch {
        let recovery = recoveries.last();
        Epoch {
            number: recoveries.len() as u64 + 1,
            recovery: recovery.map_or(0, |recovery| crc32c::crc32c(&recovery.to_bytes())),
        }
    }

    /// Returns whether `name` is the epoch's full name or its number.
    #[must_use]
    pub fn has_name(self, name: &str) -> bool {
        self.to_string() == name || self.number.to_string() == name
    }

    pub(super) fn parse(name: &str) -> Option<Epoch> {
        let (number, recovery) = name.split_once('-').unwrap_or((name, "0"));
        let epoch = Epoch {
            number: number.parse().ok()?,
            recovery: u32::from_str_radix(recovery, 16).ok()?,
        };
        canonical(epoch, name)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.number {
            1 => formatter.write_str("1"),
            number => write!(formatter, "{number}-{:08x}", self.recovery),
        }
    }
}

/// One epoch of one cluster. Its directory is a complete backup that refers to no other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct History {
    pub cluster: ClusterId,
    pub epoch: Epoch,
}

impl History {
    #[must_use]
    pub fn of(catalog: &Catalog) -> History {
        History {
            cluster: catalog.cluster.id,
            epoch: Epoch::after(&catalog.cluster.members.recoveries),
        }
    }

    pub(super) fn directory(self, kind: &str) -> String {
        format!("{}/{}/{kind}", self.cluster.name(), self.epoch)
    }
}

pub(super) fn parse_cluster(name: &str) -> Option<ClusterId> {
    let cluster = ClusterId(u64::from_str_radix(name, 16).ok()?);
    (cluster.name() == name).then_some(cluster)
}

/// The name of a page, which is a run of log records of one term. Invariant: `1 <= first <= last < u64::MAX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageName {
    pub first: Index,
    pub last: Index,
    /// The term of every record in the page.
    pub term: Term,
    /// The term of the record before the page.
    pub previous_term: Term,
    /// The highest timestamp in the page, or zero if it has only Raft's own entries.
    pub time: TimeMs,
    /// The size of the records' payloads.
    pub bytes: u64,
    /// Whether a restore to an earlier entry must read the page, because it has a skip decision or a revocation.
    pub affects_earlier: bool,
}

impl PageName {
    pub(super) const DIRECTORY: &str = "log";

    #[must_use]
    pub fn key(&self, history: History) -> String {
        format!("{}/{self}", history.directory(Self::DIRECTORY))
    }

    /// Returns the index of the record before the page.
    pub(super) fn previous(&self) -> Index {
        Index(self.first.0 - 1)
    }

    /// Returns the term at `index`, if the name determines it.
    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.previous() {
            return Some(self.previous_term);
        }
        (self.first..=self.last).contains(&index).then_some(self.term)
    }

    pub(super) fn parse(name: &str) -> Option<PageName> {
        let [last, first, term, previous_term, time, bytes, flag] = fields(name)?;
        let page = PageName {
            first: Index(first.parse().ok()?),
            last: Index(last.parse().ok()?),
            term: Term(term.parse().ok()?),
            previous_term: Term(previous_term.parse().ok()?),
            time: TimeMs(time.parse().ok()?),
            bytes: bytes.parse().ok()?,
            affects_earlier: flag == "1",
        };
        canonical(page, name).filter(|page| Index(0) < page.first && page.first <= page.last && page.last.0 < u64::MAX)
    }
}

impl fmt::Display for PageName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:020}-{}-{}", self.last.0, self.first, self.term)?;
        let flag = u8::from(self.affects_earlier);
        write!(formatter, "-{}-{}-{}-{flag}", self.previous_term, self.time, self.bytes)
    }
}

/// The name of a snapshot. Invariant: `index < u64::MAX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotName {
    pub index: Index,
    pub term: Term,
    /// An upper bound on the log time at `index`.
    pub time: TimeMs,
    /// A random number, so that two nodes never write the same object.
    pub upload: u64,
}

impl SnapshotName {
    pub(super) const DIRECTORY: &str = "snapshots";

    /// Returns a name that sorts after `previous` if both name the same state, so that restores choose the later upload.
    pub(super) fn superseding(self, previous: SnapshotName) -> SnapshotName {
        if (self.index, self.term, self.time) != (previous.index, previous.term, previous.time) {
            return self;
        }
        let upload = previous.upload.saturating_add(1 + self.upload % (1 << 32));
        SnapshotName { upload, ..self }
    }

    #[must_use]
    pub fn key(&self, history: History) -> String {
        format!("{}/{self}", history.directory(Self::DIRECTORY))
    }

    pub(super) fn manifest_key(&self, history: History) -> String {
        self.key(history) + DONE
    }

    pub(super) fn parse(name: &str) -> Option<SnapshotName> {
        let [index, term, time, upload] = fields(name)?;
        let snapshot = SnapshotName {
            index: Index(index.parse().ok()?),
            term: Term(term.parse().ok()?),
            time: TimeMs(time.parse().ok()?),
            upload: u64::from_str_radix(upload, 16).ok()?,
        };
        canonical(snapshot, name).filter(|snapshot| snapshot.index.0 < u64::MAX)
    }
}

impl fmt::Display for SnapshotName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (index, upload) = (self.index.0, self.upload);
        write!(formatter, "{index:020}-{}-{}-{upload:016x}", self.term, self.time)
    }
}

/// The name of a stream segment. Later snapshots refer to the same object for as long as the segment is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SegmentName {
    pub stream: String,
    pub base: Offset,
    pub digest: u128,
    /// The index of the snapshot with which the segment was uploaded.
    pub index: Index,
    /// The random number of that snapshot.
    pub upload: u64,
}
record!(SegmentName {
    stream,
    base,
    digest,
    index,
    upload
});

impl SegmentName {
    /// The directory of the files of file snapshots, which are named like segments. No stream can have this name.
    const STATE: &str = "_state";

    /// Returns the name under which `snapshot` uploads a file. Its size takes the place of the base offset.
    pub fn of_state_file(file: &StateFile, snapshot: SnapshotName) -> SegmentName {
        SegmentName {
            stream: Self::STATE.to_owned(),
            base: Offset(file.bytes),
            digest: file.hash,
            index: snapshot.index,
            upload: snapshot.upload,
        }
    }

    pub fn of_segment(stream: &str, segment: &SegmentExtent, snapshot: SnapshotName) -> SegmentName {
        SegmentName {
            stream: stream.to_owned(),
            base: segment.base,
            digest: segment.digest,
            index: snapshot.index,
            upload: snapshot.upload,
        }
    }

    pub fn is_state_file(&self) -> bool {
        self.stream == Self::STATE
    }

    /// Returns the part of the name that is equal in every upload of the same bytes.
    pub fn contents(&self) -> (String, Offset, u128) {
        (self.stream.clone(), self.base, self.digest)
    }

    /// Returns the first segment of each upload in a manifest. If the key changed during an upload, that segment has the
    /// older key.
    pub(super) fn first_of_each_upload(segments: &[SegmentName]) -> Vec<&SegmentName> {
        let mut seen = std::collections::BTreeSet::new();
        segments.iter().filter(|segment| seen.insert(segment.upload)).collect()
    }

    pub const DIRECTORY: &str = "segments";

    pub fn key(&self, history: History) -> String {
        format!("{}/{self}", history.directory(Self::DIRECTORY))
    }

    pub fn parse(name: &str) -> Option<SegmentName> {
        let (stream, file) = name.split_once('/')?;
        let [base, digest, index, upload] = fields(file)?;
        let segment = SegmentName {
            stream: stream.to_owned(),
            base: Offset(base.parse().ok()?),
            digest: u128::from_str_radix(digest, 16).ok()?,
            index: Index(index.parse().ok()?),
            upload: u64::from_str_radix(upload, 16).ok()?,
        };
        canonical(segment, name)
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{:020}-{:032x}", self.stream, self.base.0, self.digest)?;
        write!(formatter, "-{}-{:016x}", self.index, self.upload)
    }
}

fn fields<const N: usize>(name: &str) -> Option<[&str; N]> {
    name.split('-').collect::<Vec<_>>().try_into().ok()
}

/// Accepts only the spelling that is written, so that a parsed name always leads back to its object.
fn canonical<T: fmt::Display>(parsed: T, name: &str) -> Option<T> {
    (parsed.to_string() == name).then_some(parsed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        let page = "00000000000000000012-9-3-2-1700000000000-512-1";
        assert_eq!(PageName::parse(page).unwrap().to_string(), page);
        assert_eq!(PageName::parse(page).unwrap().first, Index(9));
        assert!(SnapshotName::parse("00000000000000000012-3-1700000000000-00000000000000ff").is_some());
        let segment = format!("a-b.c/00000000000000000000-{:032x}-12-00000000000000ff", 7);
        assert_eq!(SegmentName::parse(&segment).unwrap().stream, "a-b.c");
        assert_eq!(Epoch::parse("2-0000abcd").unwrap().number, 2);
    }

    #[test]
    fn foreign_names_are_ignored() {
        for name in [
            "",
            "12-9-3-2-1-512-1",
            "00000000000000000012-0-3-2-1-512-1",
            "00000000000000000012-13-3-2-1-512-1",
            "18446744073709551615-9-3-2-1-512-1",
            "00000000000000000012-9-3-2-1-512-1.tmp",
        ] {
            assert_eq!(PageName::parse(name), None, "{name}");
        }
        assert_eq!((Epoch::parse("2"), Epoch::parse("1-00000001")), (None, None));
        assert_eq!(parse_cluster("abc"), None);
    }
}
