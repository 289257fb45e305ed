//! The control batch that ends a transaction in a partition.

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

impl Marker {
    /// Encodes the marker as a batch. `time` is in milliseconds since the Unix epoch.
    #[must_use]
    pub fn to_batch(self, offset: i64, time: i64) -> Vec<u8> {
        let header = Header {
            base_offset: offset,
            attributes: Header::TRANSACTIONAL | Header::CONTROL,
            last_offset_delta: 0,
            base_timestamp: time,
            max_timestamp: time,
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            count: 1,
            ..Header::EMPTY
        };
        let key = if self.is_commit { COMMIT } else { ABORT };
        let mut batch = header.to_bytes().to_vec();
        put_record(0, 0, Some(&key), Some(&VALUE), std::iter::empty(), &mut batch);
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
