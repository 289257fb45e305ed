//! The row that refers to a key's newest compacted record.

use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::compacted::split_size;
use super::rows::{Key, Kind, key_in};
use super::{ApplyContext, Record};
use crate::log::codec::{Codec, Error, Reader};
use crate::state::system::KAFKA_TABLE;
use crate::{Digest, Feature, Offset, Row, RowHash, RowSummary, Shape, StateError, record};

pub(super) struct Newest {
    pub offset: Offset,
    /// Absent below level 4.
    pub summary: Option<RecordSummary>,
}

/// The facts with which compaction deletes a record without reading it. A compacted record never changes.
pub(super) struct RecordSummary {
    row_hash: u128,
    shape: Shape,
    row_bytes: u64,
    /// The record's part of its partition's digest and size.
    pub hash: u128,
    pub bytes: u64,
}

record!(RecordSummary {
    row_hash,
    shape,
    row_bytes,
    hash,
    bytes
});

impl RecordSummary {
    pub fn of(key: &[u8], offset: Offset, row: &Row, bytes: u64) -> RecordSummary {
        RecordSummary {
            row_hash: RowHash::of(KAFKA_TABLE, key, row).number(),
            shape: row.shape,
            row_bytes: row.document.len() as u64,
            hash: xxh3_128_with_seed(split_size(&row.document).1, offset.0),
            bytes,
        }
    }

    pub fn row(&self) -> RowSummary {
        RowSummary {
            hash: RowHash::from_number(self.row_hash),
            shape: self.shape,
            document_bytes: self.row_bytes,
        }
    }
}

impl Codec for Newest {
    fn encode(&self, out: &mut Vec<u8>) {
        self.offset.encode(out);
        self.summary.iter().for_each(|summary| summary.encode(out));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let offset = Offset::decode(reader)?;
        let summary = (reader.left() > 0).then(|| RecordSummary::decode(reader)).transpose()?;
        Ok(Newest { offset, summary })
    }
}

impl ApplyContext<'_, '_> {
    /// Returns the key of the row that stores the newest compacted offset for this record's key.
    pub(super) fn newest_key(&mut self, stream: &str, record: &Record) -> Result<Key, StateError> {
        Ok(
            match (self.newest_kind(stream)?, record.key.as_deref().unwrap_or_default()) {
                (kind @ Kind::NewestByKey, key) if key.len() < size_of::<Digest>() => key_in(stream, kind, key),
                (kind, key) => key_in(stream, kind, &Digest::of(key).0),
            },
        )
    }

    /// Invariant: a partition never has rows of both kinds.
    fn newest_kind(&mut self, stream: &str) -> Result<Kind, StateError> {
        if let Some((_, kind)) = self.newest_kind.as_ref().filter(|(known, _)| known == stream) {
            return Ok(*kind);
        }
        let mut kind = Kind::Newest;
        if self.machine.catalog.has(Feature::RecordSummaries) {
            let [start, end] = [0, 1].map(|separator| Kind::Newest.key(&[stream.as_bytes(), &[separator]]));
            kind = Kind::NewestByKey;
            self.world
                .txn
                .scan(KAFKA_TABLE, &start, Some(&end), false, &mut |_, _| {
                    kind = Kind::Newest;
                    false
                })?;
        }
        self.newest_kind = Some((stream.to_owned(), kind));
        Ok(kind)
    }
}
