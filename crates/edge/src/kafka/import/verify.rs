//! Compares a second read of the source with the stored records.
//!
//! Each comparison repeats the last verified offset. If the source truncates any verified record, it also loses that one.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use kafka::fetched::{CommittedRecords, FetchedBatch};
use kafka::messages::FetchedPartition;
use machine::kafka::Record;
use machine::log::codec::Codec;
use machine::{Digest, Offset};

use super::decode::DIVERGED;

/// The number of unmatched keys above which the records are compared in several passes.
const UNMATCHED_MAX: usize = if cfg!(test) { 4 } else { 1_000_000 };

/// Compares the offsets from `from` on that both reads have, and returns the offset after them.
pub(super) fn compare_batches(mut theirs: FetchedPartition, mut ours: Bytes, from: Offset) -> Result<Offset, String> {
    let mut copy = StoredBatches {
        left: VecDeque::new(),
        compared: from,
    };
    while let Some(batch) = FetchedBatch::take(&mut ours)? {
        copy.left.push_back(batch);
    }
    if theirs.batches.is_empty() {
        // A new leader can also send an empty response, so it proves nothing about stored records.
        copy.pass_gaps(Offset(theirs.stable_end.try_into().unwrap_or(0)));
    }
    while !copy.left.is_empty()
        && let Some(batch) = FetchedBatch::take(&mut theirs.batches)?
    {
        if !copy.matches(&batch)? {
            return Err(DIVERGED.to_owned());
        }
    }
    Ok(copy.compared)
}

/// The copy's batches that have yet to be compared.
struct StoredBatches {
    left: VecDeque<FetchedBatch>,
    compared: Offset,
}

impl StoredBatches {
    /// Passes the leading placeholders, as far as they precede `end`.
    fn pass_gaps(&mut self, end: Offset) {
        while let Some(gap) = self
            .left
            .front()
            .filter(|batch| batch.is_gap())
            .map(FetchedBatch::offsets)
        {
            self.compared = self.compared.max(gap.end.min(end));
            if gap.end > end {
                return;
            }
            self.left.pop_front();
        }
    }

    /// Passes the next batch if `is_equal` holds for it.
    fn pass_if(&mut self, is_equal: impl FnOnce(&FetchedBatch) -> bool) -> bool {
        let passed = self.left.pop_front_if(|batch| is_equal(batch));
        passed.map(|batch| self.compared = batch.offsets().end).is_some()
    }

    /// Returns whether the copy equals the source up to the end of a batch, or until the copy's read ends.
    fn matches(&mut self, theirs: &FetchedBatch) -> Result<bool, String> {
        self.pass_gaps(theirs.offsets().start);
        if self.pass_if(|ours| theirs.is_identical(ours)) {
            return Ok(true);
        }
        let mut is_equal = true;
        theirs.visit_stored(|offsets, stored| {
            if offsets.end > self.compared {
                self.pass_gaps(offsets.start);
                is_equal = self.left.is_empty() || self.pass_if(|ours| *ours.bytes() == stored);
            }
            is_equal && !self.left.is_empty()
        })?;
        let end = theirs.offsets().end;
        self.pass_gaps(end);
        Ok(is_equal && (self.left.is_empty() || self.compared >= end))
    }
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
    /// The range of keys that this pass tracks. `None` is unbounded.
    first_key: Option<Digest>,
    end_key: Option<Digest>,
    /// The offset that the first of several passes has verified.
    pass_end: Option<Offset>,
    /// The offsets that remain to be searched for the values that unmatched tombstones delete.
    pub search: Option<Range<Offset>>,
}

struct Mismatch {
    /// The offset before which the replacement must appear.
    deadline: Offset,
    /// Whether the source, rather than the copy, has the value that the other cluster lacks.
    is_at_source: bool,
    /// The offset of the record, if it is a tombstone. It may just have expired in the other cluster, together with the key's values.
    tombstone: Option<Offset>,
    /// Whether the search has found that the other cluster's latest record up to the tombstone is a value.
    has_value: bool,
}

fn key_of(record: &Record) -> Digest {
    Digest::of(record.key.as_deref().unwrap_or_default())
}

impl Unmatched {
    /// Compares the records of one range of offsets. Those before `start` have been compared already, and neither cluster had one
    /// at or after `end`.
    pub fn compare(
        &mut self,
        theirs: CommittedRecords,
        ours: Vec<(Offset, Record)>,
        Range { start, end }: Range<Offset>,
    ) -> Result<(), String> {
        if theirs.has_gap {
            self.deadline_min = end;
        }
        if self.keys.is_empty() && theirs.records == ours {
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
        for (offset, (theirs, ours)) in pairs {
            if theirs.is_some() && ours.is_some() && theirs != ours {
                return Err(DIVERGED.to_owned());
            }
            // A repeated tombstone must not reset its search.
            if offset >= start || theirs == ours || theirs.iter().chain(&ours).any(|it| it.value.is_some()) {
                self.track(offset, theirs.as_ref(), ours.as_ref(), end);
            }
        }
        if self.keys.len() > UNMATCHED_MAX {
            self.end_key = self.keys.keys().nth(UNMATCHED_MAX / 2).copied();
            self.keys.retain(|key, _| Some(*key) < self.end_key);
        }
        Ok(())
    }

    fn track(&mut self, offset: Offset, theirs: Option<&Record>, ours: Option<&Record>, deadline: Offset) {
        let Some(record) = theirs.or(ours) else { return };
        let key = key_of(record);
        if Some(key) < self.first_key || self.end_key.is_some_and(|end| key >= end) {
            return;
        }
        if theirs.is_some() && ours.is_some() {
            self.keys.remove(&key);
        } else {
            let (is_at_source, tombstone) = (
                theirs.is_some() == record.value.is_some(),
                record.value.is_none().then_some(offset),
            );
            self.keys.insert(
                key,
                Mismatch {
                    deadline,
                    is_at_source,
                    tombstone,
                    has_value: false,
                },
            );
        }
    }

    /// Starts the search if no later record has replaced an unmatched tombstone.
    pub fn search_if_due(&mut self, compared: Offset) {
        if self.overdue(compared).any(|it| it.tombstone.is_some()) {
            self.search.get_or_insert(Offset(0)..compared);
        }
    }

    pub fn search_in(&mut self, theirs: &[(Offset, Record)], ours: &[(Offset, Record)]) {
        let end = self.search.as_ref().map(|it| it.end);
        for (is_source, records) in [(true, theirs), (false, ours)] {
            for (offset, record) in records {
                if let Some(mismatch) = self.keys.get_mut(&key_of(record))
                    && mismatch.is_at_source == is_source
                    && (Some(*offset)..end).contains(&mismatch.tombstone)
                {
                    mismatch.has_value = record.value.is_some();
                }
            }
        }
    }

    pub fn advance_search(&mut self, next: Offset) {
        self.search.iter_mut().for_each(|it| it.start = it.start.max(next));
        if let Some(ended) = self.search.take_if(|it| it.is_empty()) {
            self.keys
                .retain(|_, it| it.tombstone.take_if(|offset| *offset < ended.end).is_none() || it.has_value);
        }
    }

    /// Ends the pass if all of its keys match. Returns the offset that is then verified, at which the comparison continues.
    pub fn end_pass(&mut self, verified: Offset, compared: Offset) -> Option<Offset> {
        if !self.keys.is_empty() || Some(compared) < self.pass_end {
            return None;
        }
        self.pass_end.get_or_insert(compared);
        self.first_key = self.end_key.take();
        if self.first_key.is_some() {
            Some(verified)
        } else {
            self.pass_end.take()
        }
    }

    pub fn is_repeating(&self) -> bool {
        self.pass_end.is_some()
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns whether the latest value of a key differs, given that all records before `compared` have been compared.
    pub fn is_stale(&self, compared: Offset) -> bool {
        self.search.is_none() && self.overdue(compared).any(|it| it.tombstone.is_none())
    }

    /// Returns whether the source has a value that the copy lacks or has deleted. A missed tombstone cannot explain that.
    pub fn lacks_record(&self, compared: Offset) -> bool {
        self.overdue(compared).any(|it| it.is_at_source)
    }

    fn overdue(&self, compared: Offset) -> impl Iterator<Item = &Mismatch> {
        let due = (self.deadline_min <= compared).then(|| self.keys.values());
        due.into_iter().flatten().filter(move |it| it.deadline <= compared)
    }
}
