//! Converts a fetch response to the records of one entry.

use kafka::fetched::{FetchedBatch, committed_records};
use kafka::messages::FetchedPartition;
use machine::kafka::{Record, TransactionRole};
use machine::limits::LARGE_KAFKA_BATCH_BYTES_MAX;
use machine::migration::model::topics::{Chunk, CopiedRecord};
use machine::{Offset, TimeMs};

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

fn batches(mut fetched: FetchedPartition, at: Position, budget: &mut Budget) -> Result<Option<Chunk>, String> {
    let (mut batches, mut next, mut base) = (Vec::new(), at.from, None);
    while let Some(batch) = FetchedBatch::take(&mut fetched.batches)? {
        let offsets = batch.offsets();
        if offsets.start > next || !batch.is_dense() {
            return Err(format!("it is not compacted, but offsets are missing near {next}"));
        }
        // DeleteRecords can move the start into a batch, which is copied whole.
        if offsets.start < base.map_or(at.end, |_| next) {
            return Err(DIVERGED.to_owned());
        }
        next = offsets.end;
        if *base.get_or_insert(offsets.start) > at.end {
            continue;
        }
        let (stored, count) = (batch.to_stored()?, offsets.end.0 - offsets.start.0);
        if !budget.admits(stored.len(), count) {
            break;
        }
        batches.push((count as u32, stored));
    }
    let append_times = vec![(at.end, TimeMs(at.time.0.next_multiple_of(WINDOW_MS)))];
    Ok(match base {
        Some(base) if base > at.end => Some(skip_to(base, false)),
        _ => (!batches.is_empty()).then_some(Chunk::Batches {
            from: at.end,
            batches,
            append_times,
        }),
    })
}

fn rows(fetched: FetchedPartition, at: Position, budget: &mut Budget) -> Result<Option<(Chunk, bool)>, String> {
    let page = committed_records(fetched, at.from, |record| budget.admits_row(record))?;
    if let Some((offset, _)) = page.records.iter().find(|(_, record)| record.key.is_none()) {
        return Err(format!("it is compacted, but the record at offset {offset} has no key"));
    }
    if page.next == at.from {
        return Ok(None);
    }
    let row = |offset, record, role| CopiedRecord {
        offset,
        appended: at.time,
        record,
        role,
    };
    let mut records: Vec<_> = page
        .records
        .into_iter()
        .map(|(offset, record)| row(offset, record, TransactionRole::None))
        .collect();
    // A reader needs a row at the last offset to reach the end of the partition.
    let last = Offset(page.next.0 - 1);
    if records.last().is_none_or(|it| it.offset < last) {
        records.push(row(
            last,
            Record::default(),
            TransactionRole::Marker {
                producer: 0,
                is_commit: true,
            },
        ));
    }
    Ok(Some((
        Chunk::Rows {
            records,
            end: page.next,
        },
        page.has_gap,
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(batches: &[&[u64]], from: u64, end: u64) -> Result<Chunk, String> {
        let encode = |offsets: &&[u64]| {
            kafka::batch::encode(
                &Vec::from_iter(offsets.iter().map(|it| (Offset(*it), Record::default()))),
                None,
            )
        };
        let fetched = FetchedPartition {
            batches: batches.iter().flat_map(encode).collect(),
            ..FetchedPartition::default()
        };
        let at = Position {
            from: Offset(from),
            end: Offset(end),
            is_compacted: false,
            time: TimeMs(1),
        };
        chunk(fetched, at, &mut Budget::new(100)).map(|found| found.unwrap().0)
    }

    #[test]
    fn start_within_batch_retains_offsets() {
        assert_eq!(decode(&[&[4, 5], &[6]], 5, 0), Ok(skip_to(Offset(4), false)));
        assert_eq!(decode(&[&[4, 5], &[6]], 5, 4).unwrap().count(), 3);
    }

    #[test]
    fn gaps_and_overlaps_are_rejected() {
        for batches in [&[&[5, 7][..]][..], &[&[5], &[7]], &[&[6]], &[&[4, 5]], &[&[5], &[5]]] {
            assert!(decode(batches, 5, 5).is_err(), "{batches:?}");
        }
    }
}
