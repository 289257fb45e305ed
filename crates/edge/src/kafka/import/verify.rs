//! Compares a second read of the source with the stored records.
//!
//! Each comparison repeats the last verified offset. If the source truncates any verified record, it also loses that one.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka::fetched::{CommittedRecords, FetchedBatch};
use machine::kafka::Record;
use machine::log::codec::Codec;
use machine::{Digest, Offset};

use super::decode::DIVERGED;

/// The number of unmatched keys at which a topic is copied again instead.
const UNMATCHED_MAX: usize = 1_000_000;

/// Compares the batches that both reads have, and returns the offset after them.
pub(super) fn compare_batches(mut theirs: Bytes, mut ours: Bytes, mut next: Offset) -> Result<Offset, String> {
    while let Some((theirs, ours)) = FetchedBatch::take(&mut theirs)?.zip(FetchedBatch::take(&mut ours)?) {
        if !theirs.matches(&ours) {
            return Err(DIVERGED.to_owned());
        }
        next = ours.offsets().end;
    }
    Ok(next)
}

/// The last compared record of a compacted partition. It is held in memory, because the copy's own compaction can remove it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Anchor {
    pub offset: Offset,
    digest: Digest,
}

impl Anchor {
    pub fn of((offset, record): &(Offset, Record)) -> Anchor {
        Anchor {
            offset: *offset,
            digest: Digest::of(&record.to_bytes()),
        }
    }
}

/// The keys of a compacted partition whose latest compared record exists in only one cluster. The clusters compact independently,
/// so that is correct if a later record replaces it.
#[derive(Default)]
pub(super) struct Unmatched {
    keys: BTreeMap<Digest, Mismatch>,
    /// The end offset when a comparison last met a gap. The gap may have held a replacement, which a record before that end replaces.
    deadline_min: Offset,
}

struct Mismatch {
    /// The offset before which the replacement must appear.
    deadline: Offset,
    is_at_source: bool,
}

impl Unmatched {
    /// Compares the records of one range of offsets. Neither cluster had a record at or after `end` when they were read.
    pub fn compare(
        &mut self,
        theirs: CommittedRecords,
        ours: Vec<(Offset, Record)>,
        end: Offset,
    ) -> Result<(), String> {
        if theirs.has_gap {
            self.deadline_min = end;
        }
        if self.is_empty() && theirs.records == ours {
            return Ok(());
        }
        let mut pairs: BTreeMap<_, _> = theirs
            .records
            .into_iter()
            .map(|(offset, record)| (offset, (Some(record), None)))
            .collect();
        for (offset, record) in ours {
            pairs.entry(offset).or_default().1 = Some(record);
        }
        let key = |record: Record| Digest::of(&record.key.unwrap_or_default());
        for pair in pairs.into_values() {
            let mismatch = Mismatch {
                deadline: end,
                is_at_source: pair.0.is_some(),
            };
            match pair {
                (Some(theirs), Some(ours)) if theirs != ours => return Err(DIVERGED.to_owned()),
                (Some(_), Some(record)) | (None, Some(record @ Record { value: None, .. })) => {
                    self.keys.remove(&key(record))
                }
                (Some(record), None) | (None, Some(record)) => self.keys.insert(key(record), mismatch),
                (None, None) => None,
            };
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns whether the latest value of a key differs, given that all records before `compared` have been compared.
    pub fn is_stale(&self, compared: Offset) -> bool {
        self.keys.len() > UNMATCHED_MAX || self.overdue(compared).next().is_some()
    }

    /// Returns whether the copy never had a key's latest record. A missed tombstone cannot explain that.
    pub fn lacks_record(&self, compared: Offset) -> bool {
        self.overdue(compared).any(|it| it.is_at_source)
    }

    fn overdue(&self, compared: Offset) -> impl Iterator<Item = &Mismatch> {
        let due = (self.deadline_min <= compared).then(|| self.keys.values());
        due.into_iter().flatten().filter(move |it| it.deadline <= compared)
    }
}
