//! The batches in another broker's response to a fetch. Unlike those of a producer, they may have been compacted.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use machine::Offset;
use machine::kafka::{KafkaError, Record};
use record_batch::{HEADER_BYTES, Header, Marker};

use crate::batch::{Batch, sealed};
use crate::messages::FetchedPartition;

/// The attribute with which Kafka's cleaner marks tombstones and markers (KIP-534). It does not affect how records are decoded.
const DELETE_HORIZON: u16 = 0b100_0000;

/// One complete batch, which has not been validated.
pub struct FetchedBatch {
    header: Header,
    bytes: Bytes,
}

impl FetchedBatch {
    /// Removes the first batch. Returns `None` at the end, where a broker may send a part of a batch.
    ///
    /// # Errors
    /// Fails if the header is invalid.
    pub fn take(from: &mut Bytes) -> Result<Option<FetchedBatch>, String> {
        if record_batch::magic(from).is_some_and(|magic| magic < Header::MAGIC) {
            return Err("it has records in a format from before Kafka 0.11".to_owned());
        }
        if from.len() < HEADER_BYTES {
            return Ok(None);
        }
        let header = Header::parse(from)?;
        if header.base_offset < 0 || header.last_offset_delta < 0 || header.count < 0 {
            return Err("a batch has a negative offset or count".to_owned());
        }
        let size = header.total_size()?;
        Ok((size <= from.len()).then(|| FetchedBatch {
            header,
            bytes: from.split_to(size),
        }))
    }

    /// Returns the offsets that the batch had before any compaction.
    #[must_use]
    pub fn offsets(&self) -> Range<Offset> {
        let base = self.header.base_offset as u64;
        Offset(base)..Offset(base + self.header.last_offset_delta as u64 + 1)
    }

    /// Returns whether each of the batch's offsets still has a record.
    #[must_use]
    pub fn is_dense(&self) -> bool {
        self.header.count - 1 == self.header.last_offset_delta
    }

    fn is_control(&self) -> bool {
        self.header.attributes & Header::CONTROL != 0
    }

    fn decode(&self) -> Result<Batch, String> {
        let mut bytes = self.bytes.clone();
        if self.header.attributes & DELETE_HORIZON != 0 {
            self.header.verify_checksum(&bytes)?;
            let header = Header {
                attributes: self.header.attributes & !DELETE_HORIZON,
                ..self.header
            };
            bytes = sealed([&header.to_bytes()[..], &bytes[HEADER_BYTES..]].concat());
        }
        Batch::take(&mut bytes).map_err(reason)
    }

    /// Validates a dense batch, and returns it as a partition stores it, without the source's leader epoch.
    ///
    /// # Errors
    /// Returns the reason why it is invalid.
    pub fn to_stored(&self) -> Result<Bytes, String> {
        let (batch, header) = (self.decode()?, &self.header);
        if !self.is_control() {
            let latest = batch.check().map_err(reason)?;
            return Ok(batch.stamped(latest.unwrap_or_default(), false));
        }
        // Kafka sets further attributes on some markers, with which apply would not recognize them.
        let is_commit = match &batch.records().map_err(reason)?[..] {
            [(_, Record { key: Some(key), .. })] if matches!(key[..], [_, _, 0, 0 | 1, ..]) => key[3] == 1,
            _ => return Err("a control batch is not a transaction marker".to_owned()),
        };
        let marker = Marker {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            is_commit,
        };
        Ok(marker.to_batch(header.base_offset, header.max_timestamp.max(0)).into())
    }

    /// Returns whether `stored` is this batch's copy.
    #[must_use]
    pub fn matches(&self, stored: &FetchedBatch) -> bool {
        let is_identical = Header {
            leader_epoch: 0,
            ..self.header
        } == stored.header
            && self.bytes[HEADER_BYTES..] == stored.bytes[HEADER_BYTES..];
        is_identical || self.to_stored().is_ok_and(|bytes| bytes == stored.bytes)
    }
}

fn reason(error: KafkaError) -> String {
    error.reason.unwrap_or_else(|| "a batch is invalid".to_owned())
}

/// The result of [`committed_records`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct CommittedRecords {
    pub records: Vec<(Offset, Record)>,
    /// The offset from which to continue.
    pub next: Offset,
    /// Whether the source has removed any of the offsets that were read.
    pub has_gap: bool,
}

/// Decodes the records that a `read_committed` consumer receives from `from` on, as long as `admits` accepts them.
///
/// # Errors
/// Returns the reason why a batch is invalid, or has no timestamps.
pub fn committed_records(
    fetched: FetchedPartition,
    from: Offset,
    mut admits: impl FnMut(&Record) -> bool,
) -> Result<CommittedRecords, String> {
    let FetchedPartition {
        mut batches,
        mut aborted,
        stable_end,
        ..
    } = fetched;
    if batches.is_empty() {
        // Compaction has removed all remaining records.
        return Ok(CommittedRecords {
            records: Vec::new(),
            next: from.max(Offset(stable_end.try_into().unwrap_or(0))),
            has_gap: true,
        });
    }
    aborted.sort_by_key(|it| std::cmp::Reverse(it.first));
    let (mut page, mut aborting) = (
        CommittedRecords {
            next: from,
            ..CommittedRecords::default()
        },
        BTreeSet::new(),
    );
    while let Some(batch) = FetchedBatch::take(&mut batches)? {
        let (offsets, header) = (batch.offsets(), batch.header);
        header.verify_checksum(&batch.bytes)?;
        while let Some(begun) = aborted.pop_if(|it| it.first < offsets.end.0 as i64) {
            aborting.insert(begun.producer);
        }
        page.has_gap |= offsets.start > page.next || !batch.is_dense();
        let is_aborted = header.attributes & Header::TRANSACTIONAL != 0 && aborting.contains(&header.producer_id);
        if batch.is_control() {
            aborting.remove(&header.producer_id);
        } else if !is_aborted && header.count > 0 {
            let decoded = batch.decode()?;
            if decoded.lacks_timestamp() {
                return Err(format!(
                    "a record in the batch at offset {} has no timestamp",
                    offsets.start
                ));
            }
            let mut is_full = false;
            let visit = |offset: Offset, record| {
                is_full = !(page.next..offsets.end).contains(&offset) || !admits(&record);
                if !is_full {
                    page.next = Offset(offset.0 + 1);
                    page.records.push((offset, record));
                }
                !is_full
            };
            decoded.scan(from, visit).map_err(reason)?;
            if is_full {
                break;
            }
        }
        page.next = page.next.max(offsets.end);
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use machine::kafka::Sequenced;

    use super::*;
    use crate::batch::{encode, encode_transactional};

    fn records(offsets: &[u64]) -> Vec<(Offset, Record)> {
        offsets
            .iter()
            .map(|offset| {
                (
                    Offset(*offset),
                    Record {
                        key: Some("k".into()),
                        ..Record::default()
                    },
                )
            })
            .collect()
    }

    fn marker(offset: i64, is_commit: bool) -> Bytes {
        Marker {
            producer_id: 7,
            producer_epoch: 0,
            is_commit,
        }
        .to_batch(offset, 5)
        .into()
    }

    fn with_attributes(batch: &[u8], attributes: u16) -> Bytes {
        let mut header = Header::parse(batch).unwrap();
        (header.attributes, header.leader_epoch) = (header.attributes | attributes, 9);
        sealed([&header.to_bytes()[..], &batch[HEADER_BYTES..]].concat())
    }

    #[test]
    fn only_committed_records_are_decoded() {
        let by = Sequenced {
            producer: 7,
            epoch: 0,
            first: 0,
        };
        let batches = [
            encode_transactional(&records(&[0, 1]), by),
            with_attributes(&encode(&records(&[2, 4]), None), DELETE_HORIZON),
            marker(5, false),
            encode_transactional(&records(&[6]), by),
            marker(7, true),
            encode(&records(&[8]), None).slice(..HEADER_BYTES + 1),
        ];
        let page = committed_records(
            FetchedPartition {
                batches: batches.concat().into(),
                aborted: vec![crate::messages::AbortedTransaction { producer: 7, first: 0 }],
                ..FetchedPartition::default()
            },
            Offset(1),
            |_| true,
        );
        assert_eq!(
            page,
            Ok(CommittedRecords {
                records: records(&[2, 4, 6]),
                next: Offset(8),
                has_gap: true
            })
        );
    }

    #[test]
    fn stored_batches_lose_the_brokers_attributes() {
        for (batch, attributes) in [
            (marker(3, false), Header::APPEND_TIME),
            (encode(&records(&[3]), None), DELETE_HORIZON),
        ] {
            let fetched = FetchedBatch::take(&mut with_attributes(&batch, attributes))
                .unwrap()
                .unwrap();
            assert_eq!(fetched.to_stored(), Ok(batch));
        }
    }

    #[test]
    fn missing_timestamp_is_rejected() {
        let mut records = records(&[0, 1]);
        records[1].1.time = machine::TimeMs(u64::MAX);
        let fetched = FetchedPartition {
            batches: encode(&records, None),
            ..FetchedPartition::default()
        };
        assert!(committed_records(fetched, Offset(0), |_| true).is_err());
    }
}
