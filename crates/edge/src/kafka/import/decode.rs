//! Converts a fetch response to the records of one entry.

use std::ops::Range;

use bytes::Bytes;
use kafka::fetched::{FetchedBatch, committed_records, gap_batch};
use kafka::messages::FetchedPartition;
use machine::kafka::{Record, TransactionRole};
use machine::limits::LARGE_KAFKA_BATCH_BYTES_MAX;
use machine::migration::model::topics::{Chunk, CopiedRecord, SizedRecord};
use machine::{Catalog, Feature, Offset, TimeMs};

pub(super) const ENTRY_BYTES: usize = 4 << 20;
/// The size that a row counts for in addition to its data. It limits the time that an entry takes to apply.
const ROW_BYTES: usize = 1024;
/// The precision of the recorded append times.
const WINDOW_MS: u64 = 5000;
pub(super) const DIVERGED: &str = "the source has truncated or replaced records that were copied";

/// The size of an entry so far. Its first batch or row may exceed the limits.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    bytes: usize,
    pub records: u64,
    records_max: u64,
}

impl Budget {
    pub fn new(records_max: u64) -> Budget {
        Budget {
            bytes: 0,
            records: 0,
            records_max,
        }
    }

    fn admits(&mut self, bytes: usize, records: u64) -> bool {
        let fits = self.bytes == 0 || self.bytes + bytes <= ENTRY_BYTES && self.records < self.records_max;
        if fits {
            (self.bytes, self.records) = (self.bytes + bytes, self.records + records);
        }
        fits
    }

    pub fn admits_row(&mut self, record: &Record) -> bool {
        let headers = record
            .headers
            .iter()
            .flat_map(|(name, value)| value.iter().chain([name]));
        self.admits(
            ROW_BYTES
                + headers
                    .chain(&record.key)
                    .chain(&record.value)
                    .map(|part| part.len() + 4)
                    .sum::<usize>(),
            1,
        )
    }
}

/// The position at which a partition was fetched.
#[derive(Clone, Copy)]
pub(super) struct Position {
    pub from: Offset,
    /// The copy's end offset. It precedes `from` if the source's partition starts later.
    pub end: Offset,
    pub is_compacted: bool,
    pub time: TimeMs,
    stores_gaps: bool,
    stores_sizes: bool,
}

impl Position {
    /// Returns the position of an empty copy, whose chunks have the forms that the cluster's level permits.
    pub fn new(catalog: &Catalog, from: Offset, is_compacted: bool) -> Position {
        Position {
            from,
            end: Offset(0),
            is_compacted,
            time: TimeMs(0),
            stores_gaps: catalog.has(Feature::SparseImports),
            stores_sizes: catalog.has(Feature::ProducedBytes),
        }
    }
}

/// Returns the next records, if any fit, and whether the source has compacted some of their offsets.
pub(super) fn chunk(
    fetched: FetchedPartition,
    at: Position,
    budget: &mut Budget,
) -> Result<Option<(Chunk, bool)>, String> {
    let chunk = if at.is_compacted {
        rows(fetched, at, budget)?
    } else {
        batches(fetched, at, budget)?.map(|chunk| (chunk, false))
    };
    if budget.bytes > LARGE_KAFKA_BATCH_BYTES_MAX {
        return Err(format!(
            "the batch at offset {} exceeds {LARGE_KAFKA_BATCH_BYTES_MAX} bytes",
            at.from
        ));
    }
    Ok(chunk)
}

/// Returns the chunk that moves the end of an empty partition. An entry cannot both skip offsets and append batches.
pub(super) fn skip_to(end: Offset, is_compacted: bool) -> Chunk {
    if is_compacted {
        Chunk::Rows {
            records: Vec::new(),
            end,
        }
    } else {
        Chunk::Batches {
            from: end,
            batches: Vec::new(),
            append_times: Vec::new(),
        }
    }
}

/// The batches of a chunk so far.
struct Batches<'b> {
    stored: Vec<(u32, Bytes)>,
    /// The offset after them.
    end: Offset,
    budget: &'b mut Budget,
    stores_gaps: bool,
}

impl Batches<'_> {
    /// Adds a stored batch. Like the other methods, it returns `false` if the entry is full.
    fn push(&mut self, offsets: Range<Offset>, batch: Bytes, records: u64) -> bool {
        let fits = self.budget.admits(batch.len(), records);
        if fits {
            self.stored.push(((offsets.end.0 - offsets.start.0) as u32, batch));
            self.end = offsets.end;
        }
        fits
    }

    /// Adds placeholders for the offsets up to `end`.
    fn fill(&mut self, end: Offset, time: TimeMs) -> Result<bool, String> {
        while self.end < end {
            if !self.stores_gaps {
                return Err(format!(
                    "it is not compacted, but offset {} has no record. Copying that requires cluster level 5",
                    self.end
                ));
            }
            let (offsets, batch) = gap_batch(self.end..end, time);
            if !self.push(offsets, batch, 1) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Adds the parts of a source's batch that the copy lacks.
    fn add(&mut self, batch: &FetchedBatch) -> Result<bool, String> {
        let mut result = Ok(true);
        batch.visit_stored(|offsets, stored| {
            let records = offsets.end.0 - offsets.start.0;
            if offsets.start >= self.end {
                let filled = self.fill(offsets.start, batch.time());
                result = filled.map(|fits| fits && self.push(offsets, stored, records));
            } else if offsets.end > self.end {
                result = Err(DIVERGED.to_owned());
            }
            result == Ok(true)
        })?;
        result
    }
}

fn batches(mut fetched: FetchedPartition, at: Position, budget: &mut Budget) -> Result<Option<Chunk>, String> {
    // The offset up to which the response has all records, and the time there. An empty one means that none remain.
    let stable_end = Offset(fetched.stable_end.try_into().unwrap_or(0));
    let mut covered = (fetched.batches.is_empty() && at.stores_gaps).then_some((stable_end, at.time));
    let mut next = FetchedBatch::take(&mut fetched.batches)?;
    if next.is_none() && covered.is_none() {
        return Ok(None);
    }
    // DeleteRecords can move the start into a batch, which is copied whole.
    let base = next
        .as_ref()
        .map_or(at.from, |first| first.offsets().start.min(at.from));
    // A chunk that skips offsets has no batches. They are still checked, because the dry run has no other chunk.
    let mut unused = *budget;
    let mut batches = Batches {
        stored: Vec::new(),
        end: base.max(at.end),
        budget: if base > at.end { &mut unused } else { budget },
        stores_gaps: at.stores_gaps,
    };
    while let Some(batch) = next {
        if covered.is_some_and(|(end, _)| batch.offsets().start < end) {
            return Err(DIVERGED.to_owned());
        }
        covered = batches.add(&batch)?.then(|| (batch.offsets().end, batch.time()));
        if covered.is_none() {
            break;
        }
        next = FetchedBatch::take(&mut fetched.batches)?;
    }
    if let Some((end, time)) = covered {
        batches.fill(end, time)?;
    }
    if base > at.end {
        return Ok(Some(skip_to(base, false)));
    }
    Ok((!batches.stored.is_empty()).then(|| Chunk::Batches {
        from: at.end,
        batches: batches.stored,
        append_times: vec![(at.end, TimeMs(at.time.0.next_multiple_of(WINDOW_MS)))],
    }))
}

fn rows(fetched: FetchedPartition, at: Position, budget: &mut Budget) -> Result<Option<(Chunk, bool)>, String> {
    let page = committed_records(fetched, at.from, |record| budget.admits_row(record))?;
    if let Some((offset, _)) = page.records.iter().find(|(_, record)| record.key.is_none()) {
        return Err(format!("it is compacted, but the record at offset {offset} has no key"));
    }
    if page.next == at.from {
        return Ok(None);
    }
    let row = |offset, record, role, produced_bytes| SizedRecord {
        copied: CopiedRecord {
            offset,
            appended: at.time,
            record,
            role,
        },
        produced_bytes,
    };
    let sized = page.records.into_iter().zip(page.sizes);
    let mut records: Vec<_> = sized
        .map(|((offset, record), bytes)| row(offset, record, TransactionRole::None, Some(bytes)))
        .collect();
    // A reader needs a row at the last offset to reach the end of the partition.
    let last = Offset(page.next.0 - 1);
    if records.last().is_none_or(|sized| sized.copied.offset < last) {
        let marker = TransactionRole::Marker {
            producer: 0,
            is_commit: true,
        };
        records.push(row(last, Record::default(), marker, None));
    }
    let mut chunk = Chunk::SizedRows {
        records,
        end: page.next,
    };
    if !at.stores_sizes {
        chunk.remove_sizes();
    }
    Ok(Some((chunk, page.has_gap)))
}

#[cfg(test)]
mod tests {
    use super::super::verify::compare_batches;
    use super::*;

    /// Each slice has the offsets of a batch's records.
    fn response(batches: &[&[u64]]) -> FetchedPartition {
        let encode = |offsets: &&[u64]| {
            let records = offsets.iter().map(|offset| (Offset(*offset), Record::default()));
            kafka::batch::encode(&Vec::from_iter(records), None)
        };
        FetchedPartition {
            batches: batches.iter().flat_map(encode).collect(),
            stable_end: 20,
            ..FetchedPartition::default()
        }
    }

    fn position(from: u64, end: u64, stores_gaps: bool) -> Position {
        Position {
            from: Offset(from),
            end: Offset(end),
            is_compacted: false,
            time: TimeMs(1),
            stores_gaps,
            stores_sizes: false,
        }
    }

    fn decode(batches: &[&[u64]], at: Position) -> Result<Chunk, String> {
        chunk(response(batches), at, &mut Budget::new(100)).map(|found| found.unwrap().0)
    }

    /// Copies from offset 5 on, with one entry per batch. Returns the stored batches, and their lengths with gaps negated.
    fn copy(source: &[&[u64]]) -> (Bytes, Vec<i64>) {
        let mut end = 5;
        let mut stored = Vec::new();
        let mut lengths = Vec::new();
        while let Some(first) = source.iter().position(|batch| batch.last() >= Some(&end)) {
            let found = chunk(
                response(&source[first..]),
                position(end, end, true),
                &mut Budget::new(1),
            );
            let Ok(Some((Chunk::Batches { batches, .. }, _))) = found else {
                panic!("{found:?}")
            };
            for (count, batch) in batches {
                let is_gap = FetchedBatch::take(&mut batch.clone()).unwrap().unwrap().is_gap();
                lengths.push(i64::from(count) * if is_gap { -1 } else { 1 });
                stored.extend_from_slice(&batch);
                end += u64::from(count);
            }
        }
        (stored.into(), lengths)
    }

    #[test]
    fn start_within_batch_retains_offsets() {
        let source: &[&[u64]] = &[&[4, 5], &[6]];
        assert_eq!(decode(source, position(5, 0, false)), Ok(skip_to(Offset(4), false)));
        assert_eq!(decode(source, position(5, 4, false)).unwrap().count(), 3);
    }

    #[test]
    fn start_within_gap_is_retained() {
        assert_eq!(decode(&[&[9]], position(5, 0, true)), Ok(skip_to(Offset(5), false)));
    }

    #[test]
    fn gaps_require_the_feature() {
        for batches in [&[&[5, 7][..]][..], &[&[5], &[7]], &[&[6]]] {
            let results = [false, true].map(|stores_gaps| decode(batches, position(5, 5, stores_gaps)).is_ok());
            assert_eq!(results, [false, true], "{batches:?}");
        }
    }

    #[test]
    fn overlaps_are_rejected() {
        for batches in [&[&[4, 5][..]][..], &[&[5], &[5]]] {
            assert!(decode(batches, position(5, 5, true)).is_err(), "{batches:?}");
        }
    }

    #[test]
    fn gaps_become_placeholders() {
        assert_eq!(copy(&[&[6, 7, 10], &[11], &[15]]).1, [-1, 2, -2, 1, 1, -3, 1]);
        assert_eq!(copy(&[&[5], &[(1 << 31) + 9]]).1, [1, -i64::from(i32::MAX), -4, 1]);
    }

    #[test]
    fn placeholders_match_only_missing_offsets() {
        let source: &[&[u64]] = &[&[6, 7, 10], &[15]];
        let compare = |theirs| compare_batches(response(theirs), copy(source).0, Offset(5)).ok();
        assert_eq!(compare(source), Some(Offset(16)));
        assert_eq!(compare(&source[..1]), Some(Offset(11)));
        assert_eq!(compare(&[]), Some(Offset(6)));
        for changed in [
            &[&[6, 7, 9, 10][..]][..],
            &[&[6, 7, 10], &[12], &[15]],
            &[&[6, 7], &[15]],
            &[&[6, 7, 10], &[16]],
        ] {
            assert_eq!(compare(changed), None, "{changed:?}");
        }
    }
}
