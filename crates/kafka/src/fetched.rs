//! The batches in another broker's response to a fetch. Unlike those of a producer, they may have been compacted.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use machine::kafka::{KafkaError, Record};
use machine::migration::model::topics::SizedRecord;
use machine::{Offset, TimeMs};
use record_batch::{Gap, HEADER_BYTES, Header, Marker, put_record};

use crate::batch::{Batch, sealed};
use crate::compression::{Budget, read_portable};
use crate::messages::FetchedPartition;

/// The attribute with which Kafka's cleaner marks tombstones and markers (KIP-534). It does not affect how records are decoded.
const DELETE_HORIZON: u16 = 0b100_0000;

/// The size at which the consecutive records of a sparse batch are continued in another batch.
const RUN_BYTES: usize = 1 << 20;

/// Encodes the placeholder for the first of the missing `offsets`, and returns it with the offsets that it covers.
#[must_use]
pub fn gap_batch(offsets: Range<Offset>, time: TimeMs) -> (Range<Offset>, Bytes) {
    let gap = Gap {
        offset: offsets.start.0 as i64,
        length: offsets.end.0.saturating_sub(offsets.start.0).clamp(1, i32::MAX as u64) as i32,
    };
    let end = Offset(offsets.start.0 + gap.length as u64);
    (offsets.start..end, gap.to_batch(time.0 as i64).into())
}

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

    /// Returns whether the batch is a copy's placeholder for missing offsets.
    #[must_use]
    pub fn is_gap(&self) -> bool {
        Gap::of(&self.header).is_some()
    }

    /// Returns the latest timestamp, or 0 if the batch has none.
    #[must_use]
    pub fn time(&self) -> TimeMs {
        TimeMs(self.header.max_timestamp.try_into().unwrap_or(0))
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

    /// Returns the transaction marker in a control batch, with its offset. Consumers ignore all other control records.
    fn marker(&self) -> Result<Option<(Offset, Marker)>, String> {
        if self.header.count == 0 {
            return Ok(None);
        }
        let mut found = None;
        let first = |offset, record: Record| {
            if let Some(&[_, _, 0, kind @ (0 | 1), ..]) = record.key.as_deref() {
                let marker = Marker {
                    producer_id: self.header.producer_id,
                    producer_epoch: self.header.producer_epoch,
                    is_commit: kind == 1,
                };
                found = Some((offset, marker));
            }
            false
        };
        self.decode()?.scan(Offset(0), first).map_err(reason)?;
        Ok(found.filter(|(offset, marker)| marker.producer_id >= 0 && self.offsets().contains(offset)))
    }

    /// Validates the batch, and passes its stored form to `visit` until that returns `false`.
    ///
    /// A stored batch has a record at each offset, and lacks the source's leader epoch. A batch with gaps therefore becomes
    /// several uncompressed ones, and a batch that has neither records nor a marker becomes none.
    ///
    /// # Errors
    /// Returns the reason why it is invalid.
    pub fn visit_stored(&self, mut visit: impl FnMut(Range<Offset>, Bytes) -> bool) -> Result<(), String> {
        if self.is_control() {
            // Kafka sets further attributes on some markers, with which apply would not recognize them.
            if let Some((offset, marker)) = self.marker()? {
                let batch = marker.to_batch(offset.0 as i64, self.time().0 as i64);
                visit(offset..Offset(offset.0 + 1), batch.into());
            }
        } else if self.is_dense() {
            visit(self.offsets(), stamped(&self.decode()?)?);
        } else {
            self.visit_runs(visit)?;
        }
        Ok(())
    }

    /// Encodes each run of consecutive records as a batch.
    fn visit_runs(&self, mut visit: impl FnMut(Range<Offset>, Bytes) -> bool) -> Result<(), String> {
        self.header.verify_checksum(&self.bytes)?;
        if self.header.count == 0 {
            return Ok(());
        }
        let codec = (self.header.attributes & Header::COMPRESSION) as u8;
        let content = read_portable(codec, self.bytes.slice(HEADER_BYTES..), Budget::for_stored(&|| false));
        let content = content.map_err(reason)?.decompressed;
        let mut rest = &content[..];
        let mut deltas = 0..0;
        let mut encoded = Vec::new();
        for _ in 0..self.header.count {
            let record = record_batch::Record::take(&mut rest)?;
            let delta = i32::try_from(record.offset_delta).map(i64::from).unwrap_or(-1);
            if !(deltas.end..=self.header.last_offset_delta.into()).contains(&delta) {
                return Err("the records of a batch are not in the order of their offsets".to_owned());
            }
            if delta > deltas.end || encoded.len() >= RUN_BYTES {
                if !deltas.is_empty() && !self.visit_run(&deltas, &encoded, &mut visit)? {
                    return Ok(());
                }
                deltas.start = delta;
                encoded.clear();
            }
            deltas.end = delta + 1;
            let position = delta - deltas.start;
            put_record(
                record.timestamp_delta,
                position,
                record.key,
                record.value,
                record.headers,
                &mut encoded,
            );
        }
        self.visit_run(&deltas, &encoded, &mut visit).map(drop)
    }

    fn visit_run(
        &self,
        deltas: &Range<i64>,
        records: &[u8],
        visit: impl FnOnce(Range<Offset>, Bytes) -> bool,
    ) -> Result<bool, String> {
        let count = (deltas.end - deltas.start) as i32;
        let header = Header {
            base_offset: self.header.base_offset.saturating_add(deltas.start),
            attributes: self.header.attributes & !(Header::COMPRESSION | DELETE_HORIZON),
            last_offset_delta: count - 1,
            base_sequence: match self.header.base_sequence {
                // Sequence numbers wrap from the maximum to 0.
                first @ 0.. => first.wrapping_add(deltas.start as i32) & i32::MAX,
                none => none,
            },
            count,
            ..self.header
        };
        let batch = Batch::take(&mut sealed([&header.to_bytes()[..], records].concat())).map_err(reason)?;
        Ok(visit(batch.offsets(), stamped(&batch)?))
    }

    /// Returns whether `stored` is an unchanged copy of this batch. It can also be [a part of one](FetchedBatch::visit_stored).
    #[must_use]
    pub fn is_identical(&self, stored: &FetchedBatch) -> bool {
        let header = Header {
            leader_epoch: 0,
            ..self.header
        };
        header == stored.header && self.bytes[HEADER_BYTES..] == stored.bytes[HEADER_BYTES..]
    }

    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the parts of the batch's size that the records from `from` on account for. `decoded` is this batch.
    fn sizes_from(&self, decoded: &Batch, from: Offset) -> Result<Vec<u64>, String> {
        let mut uncompressed = Vec::new();
        let mut earlier = 0;
        let add = |offset, record: Record| {
            earlier += usize::from(offset < from);
            uncompressed.push(record.uncompressed_bytes());
            true
        };
        decoded.scan(Offset(0), add).map_err(reason)?;
        Ok(SizedRecord::divide(self.bytes.len() as u64, &uncompressed).split_off(earlier))
    }
}

/// Validates a batch that has a record at each offset, and returns the bytes to store.
fn stamped(batch: &Batch) -> Result<Bytes, String> {
    let latest = batch.check().map_err(reason)?;
    Ok(batch.stamped(latest.unwrap_or_default(), false))
}

fn reason(error: KafkaError) -> String {
    error.reason.unwrap_or_else(|| "a batch is invalid".to_owned())
}

/// The result of [`committed_records`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct CommittedRecords {
    pub records: Vec<(Offset, Record)>,
    /// For each record, its part of the size of its batch at the source.
    pub sizes: Vec<u64>,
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
            next: from.max(Offset(stable_end.try_into().unwrap_or(0))),
            has_gap: true,
            ..CommittedRecords::default()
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
            // Compaction can empty a marker's batch. A control record of another type does not end the transaction.
            if aborting.contains(&header.producer_id) && (header.count == 0 || batch.marker()?.is_some()) {
                aborting.remove(&header.producer_id);
            }
        } else if !is_aborted && header.count > 0 {
            let decoded = batch.decode()?;
            if decoded.lacks_timestamp() {
                return Err(format!(
                    "a record in the batch at offset {} has no timestamp",
                    offsets.start
                ));
            }
            let mut sizes = batch.sizes_from(&decoded, from)?.into_iter();
            let mut is_full = false;
            let visit = |offset: Offset, record| {
                is_full = !(page.next..offsets.end).contains(&offset) || !admits(&record);
                if !is_full {
                    page.next = Offset(offset.0 + 1);
                    page.records.push((offset, record));
                    page.sizes.push(sizes.next().unwrap_or_default());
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
                sizes: vec![38, 39, 69],
                next: Offset(8),
                has_gap: true
            })
        );
    }

    /// Returns a control batch of producer 7 whose type no client knows.
    fn unknown_control(offset: i64) -> Bytes {
        let mut batch = marker(offset, true).to_vec();
        batch[HEADER_BYTES + 8] = 99;
        sealed(batch)
    }

    fn stored(mut batch: Bytes) -> Result<Vec<Bytes>, String> {
        let mut stored = Vec::new();
        let add = |_, bytes| {
            stored.push(bytes);
            true
        };
        FetchedBatch::take(&mut batch)?.unwrap().visit_stored(add)?;
        Ok(stored)
    }

    #[test]
    fn unknown_control_record_ends_no_transaction() {
        let by = Sequenced {
            producer: 7,
            epoch: 0,
            first: 0,
        };
        let aborted = |offset| encode_transactional(&records(&[offset]), by);
        let fetched = FetchedPartition {
            batches: [aborted(0), unknown_control(1), aborted(2), marker(3, false)]
                .concat()
                .into(),
            aborted: vec![crate::messages::AbortedTransaction { producer: 7, first: 0 }],
            ..FetchedPartition::default()
        };
        assert_eq!(committed_records(fetched, Offset(0), |_| true).unwrap().records, []);
        assert_eq!(stored(unknown_control(1)), Ok(Vec::new()));
    }

    #[test]
    fn sparse_batch_is_split_into_runs() {
        let batch = |offsets, first| {
            let by = Sequenced {
                producer: 7,
                epoch: 0,
                first,
            };
            encode_transactional(&records(offsets), by)
        };
        let runs = vec![batch(&[3, 4], 10), batch(&[7], 14), batch(&[9], 16)];
        assert_eq!(stored(batch(&[3, 4, 7, 9], 10)), Ok(runs));
        assert!(stored(batch(&[3, 7, 5, 9], 10)).is_err());
    }

    #[test]
    fn stored_batches_lose_the_brokers_attributes() {
        for (batch, attributes) in [
            (marker(3, false), Header::APPEND_TIME),
            (encode(&records(&[3]), None), DELETE_HORIZON),
        ] {
            assert_eq!(stored(with_attributes(&batch, attributes)), Ok(vec![batch]));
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
