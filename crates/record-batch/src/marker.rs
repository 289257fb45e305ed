//! The control batches that end a transaction in a partition, and that stand for offsets without records.

use crate::{HEADER_BYTES, Header, Record, put_record, seal};

/// The key of a marker's record is a version, which is 0, and one of these types.
const ABORT: [u8; 4] = [0, 0, 0, 0];
const COMMIT: [u8; 4] = [0, 0, 0, 1];
/// The value of a marker's record is a version and the coordinator's epoch. Both are 0.
const VALUE: [u8; 6] = [0; 6];

/// A transaction marker. It occupies one offset, and consumers do not deliver it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// Whether the transaction was committed rather than aborted.
    pub is_commit: bool,
}

/// A placeholder for offsets without records, in a partition that was copied from Kafka.
///
/// Its batch is a commit marker without a producer, so it ends no transaction and every consumer skips it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    pub offset: i64,
    /// The number of offsets, which is at least 1.
    pub length: i32,
}

impl Gap {
    /// Encodes the gap as a batch. `time` is in milliseconds since the Unix epoch.
    #[must_use]
    pub fn to_batch(self, time: i64) -> Vec<u8> {
        let marker = Marker {
            producer_id: Header::EMPTY.producer_id,
            producer_epoch: Header::EMPTY.producer_epoch,
            is_commit: true,
        };
        marker.to_batch_spanning(self.offset, self.length.max(1) - 1, time)
    }

    /// Returns the gap for which a batch stands, or `None` for any other batch.
    #[inline]
    #[must_use]
    pub fn of(header: &Header) -> Option<Gap> {
        let is_gap = header.attributes == Header::TRANSACTIONAL | Header::CONTROL
            && header.producer_id == Header::EMPTY.producer_id
            && header.count == 1;
        let length = header
            .last_offset_delta
            .checked_add(1)
            .filter(|length| is_gap && *length > 0)?;
        Some(Gap {
            offset: header.base_offset,
            length,
        })
    }
}

impl Marker {
    /// Encodes the marker as a batch. `time` is in milliseconds since the Unix epoch.
    #[must_use]
    pub fn to_batch(self, offset: i64, time: i64) -> Vec<u8> {
        self.to_batch_spanning(offset, 0, time)
    }

    /// Encodes a batch whose only record is at its last offset.
    fn to_batch_spanning(self, offset: i64, last_offset_delta: i32, time: i64) -> Vec<u8> {
        let header = Header {
            base_offset: offset,
            attributes: Header::TRANSACTIONAL | Header::CONTROL,
            last_offset_delta,
            base_timestamp: time,
            max_timestamp: time,
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            count: 1,
            ..Header::EMPTY
        };
        let key = if self.is_commit { COMMIT } else { ABORT };
        let mut batch = header.to_bytes().to_vec();
        put_record(
            0,
            last_offset_delta.into(),
            Some(&key),
            Some(&VALUE),
            std::iter::empty(),
            &mut batch,
        );
        seal(&mut batch);
        batch
    }

    /// Returns the marker in the batch at the start of `bytes`, or `None` if that batch is not a valid marker.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Marker> {
        let header = Header::parse(bytes).ok()?;
        if header.attributes != Header::TRANSACTIONAL | Header::CONTROL {
            return None;
        }
        let key = Record::take(&mut bytes.get(HEADER_BYTES..)?).ok()?.key?;
        (key == COMMIT || key == ABORT).then_some(Marker {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            is_commit: key == COMMIT,
        })
    }
}
