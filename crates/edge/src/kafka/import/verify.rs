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

/// The number of unmatched keys above which the records are compared in several passes.
const UNMATCHED_MAX: usize = if cfg!(test) { 4 } else { 1_000_000 };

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
    /// The range of keys that this pass tracks. `None` is unbounded.
    first_key: Option<Digest>,
    end_key: Option<Digest>,
    /// The offset that the first of several passes has verified.
    pass_end: Option<Offset>,
}

struct Mismatch {
    /// The offset before which the replacement must appear.
    deadline: Offset,
    /// Whether the record is a value that only the source has.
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
        for (theirs, ours) in pairs.into_values() {
            if theirs.is_some() && ours.is_some() && theirs != ours {
                return Err(DIVERGED.to_owned());
            }
            self.track(theirs.as_ref(), ours.as_ref(), end);
        }
        if self.keys.len() > UNMATCHED_MAX {
            self.end_key = self.keys.keys().nth(UNMATCHED_MAX / 2).copied();
            self.keys.retain(|key, _| Some(*key) < self.end_key);
        }
        Ok(())
    }

    fn track(&mut self, theirs: Option<&Record>, ours: Option<&Record>, deadline: Offset) {
        let key = Digest::of(theirs.or(ours).and_then(|it| it.key.as_deref()).unwrap_or_default());
        if Some(key) < self.first_key || self.end_key.is_some_and(|end| key >= end) {
            return;
        }
        // The source removes a tombstone only after the values that it deletes.
        let has_expired = |it: &Record| it.value.is_none() && self.keys.get(&key).is_none_or(|it| !it.is_at_source);
        if ours.is_some_and(|it| theirs.is_some() || has_expired(it)) {
            self.keys.remove(&key);
        } else {
            let is_at_source = theirs.is_some_and(|it| it.value.is_some());
            self.keys.insert(key, Mismatch { deadline, is_at_source });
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
        self.overdue(compared).next().is_some()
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
