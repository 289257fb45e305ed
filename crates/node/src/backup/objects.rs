//! The contents of pages and manifests: the magic and format number, one value, and the CRC-32C of both.

use std::path::Path;

use bytes::Bytes;
use machine::log::codec::Codec;
use machine::{ClusterId, StateDigest, Term, record};
use store::format::{BACKUP_MANIFEST, BACKUP_PAGE, Format};
use store::log::{Record, read_page, write_page};

use super::names::{History, PageName, SegmentName};
use super::{Error, entries};

/// A run of applied log records of one term.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    pub name: PageName,
    /// Invariant: consecutive records from `name.first` to `name.last`.
    pub records: Vec<Record>,
    /// The uploading node's digest after the last record, if it knew that digest.
    pub digest: Option<StateDigest>,
}

struct StoredPage {
    cluster: ClusterId,
    digest: Option<StateDigest>,
    records: Bytes,
}
record!(StoredPage {
    cluster,
    digest,
    records
});

impl Page {
    /// Builds a page from the leading records that have the same term. Returns `None` if there are no records.
    pub(super) fn of(mut records: Vec<Record>, previous_term: Term) -> Option<Page> {
        let term = records.first()?.term;
        records.truncate(records.iter().take_while(|record| record.term == term).count());
        let name = PageName {
            first: records.first()?.index,
            last: records.last()?.index,
            term,
            previous_term,
            time: records.iter().filter_map(entries::timestamp).max().unwrap_or_default(),
            bytes: records.iter().map(|record| record.payload.len() as u64).sum(),
            affects_earlier: records.iter().any(entries::affects_earlier),
        };
        let digest = None;
        Some(Page { name, records, digest })
    }

    pub(super) fn encode(&self, cluster: ClusterId) -> Vec<u8> {
        let stored = StoredPage {
            cluster,
            digest: self.digest,
            records: write_page(&self.records).into(),
        };
        seal(&BACKUP_PAGE, &stored)
    }

    /// Decodes a page, and checks that it is the page that its key describes.
    pub(super) fn decode(history: History, name: PageName, bytes: &[u8]) -> Result<Page, Error> {
        let key = name.key(history);
        let stored: StoredPage = unseal(&BACKUP_PAGE, &key, bytes)?;
        let records = read_page(&stored.records).map_err(|error| Error::damaged(&key, error))?;
        let positions = records.iter().map(|record| (record.index.0, record.term));
        let expected = (name.first.0..=name.last.0).map(|index| (index, name.term));
        if stored.cluster != history.cluster || !positions.eq(expected) {
            return Err(Error::damaged(&key, "its records do not match its name"));
        }
        let digest = stored.digest;
        Ok(Page { name, records, digest })
    }
}

/// The objects that hold a snapshot's stream segments.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Manifest {
    pub segments: Vec<SegmentName>,
}
record!(Manifest { segments });

impl Manifest {
    pub fn sealed(&self) -> Vec<u8> {
        seal(&BACKUP_MANIFEST, self)
    }

    pub fn unsealed(key: &str, bytes: &[u8]) -> Result<Manifest, Error> {
        unseal(&BACKUP_MANIFEST, key, bytes)
    }
}

pub(super) fn seal(format: &Format, value: &impl Codec) -> Vec<u8> {
    let mut bytes = format.prefix().to_vec();
    value.encode(&mut bytes);
    bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

pub(super) fn unseal<T: Codec>(format: &Format, key: &str, bytes: &[u8]) -> Result<T, Error> {
    // The checksum comes first, so that a flipped bit in the format number is not taken for a later format.
    let sealed = bytes
        .split_last_chunk()
        .filter(|(content, checksum)| crc32c::crc32c(content) == u32::from_le_bytes(**checksum));
    let (content, _) = sealed.ok_or_else(|| Error::damaged(key, "its checksum does not match"))?;
    match format.check(content, Path::new(key)) {
        Err(newer @ store::format::Error::Newer { .. }) => Err(newer.into()),
        Err(_) => Err(Error::damaged(key, format!("it is not a {}", format.name))),
        Ok(()) => T::from_bytes(content.get(Format::PREFIX_BYTES..).unwrap_or_default())
            .map_err(|error| Error::damaged(key, error)),
    }
}

#[cfg(test)]
mod tests {
    use machine::{Body, Catalog, Entry, Index, TimeMs};

    use super::*;
    use crate::raft::machine_record;

    fn tick(index: u64, term: u64, time: u64) -> Record {
        let (time, body) = (TimeMs(time), Body::Tick);
        machine_record(Index(index), Term(term), Entry { time, body }.to_bytes().into()).unwrap()
    }

    #[test]
    fn page_has_one_term_and_its_highest_timestamp() {
        let page = Page::of(vec![tick(4, 2, 90), tick(5, 2, 70), tick(6, 3, 99)], Term(1)).unwrap();
        assert_eq!((page.name.last, page.name.time), (Index(5), TimeMs(90)));
    }

    #[test]
    fn damaged_or_misplaced_page_is_rejected() {
        let history = History::of(&Catalog::default());
        let page = Page::of(vec![tick(4, 2, 90), tick(5, 2, 70)], Term(1)).unwrap();
        let bytes = page.encode(history.cluster);
        assert_eq!(Page::decode(history, page.name, &bytes).unwrap(), page);
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x10;
            assert!(Page::decode(history, page.name, &flipped).is_err(), "byte {at}");
            assert!(Page::decode(history, page.name, &bytes[..at]).is_err(), "{at} bytes");
        }
        let last = Index(6);
        assert!(Page::decode(history, PageName { last, ..page.name }, &bytes).is_err());
        assert!(Page::decode(history, page.name, &page.encode(ClusterId(9))).is_err());
    }
}
