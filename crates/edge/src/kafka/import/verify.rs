//! Compares a second read of the source with the stored records.
//!
//! Each comparison repeats the last verified offset. If the source truncates any verified record, it also loses that one.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka::fetched::FetchedBatch;
use machine::kafka::Record;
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

/// The keys of a compacted partition whose latest compared record exists in only one cluster. The clusters compact independently,
/// so that is correct if a later record replaces it. Each key has the offset before which that record must appear.
#[derive(Default)]
pub(super) struct Unmatched(BTreeMap<Digest, Offset>);

impl Unmatched {
    /// Compares the records of one range of offsets. Neither cluster had a record at or after `end` when they were read.
    pub fn compare(
        &mut self,
        theirs: Vec<(Offset, Record)>,
        ours: Vec<(Offset, Record)>,
        end: Offset,
    ) -> Result<(), String> {
        if self.is_empty() && theirs == ours {
            return Ok(());
        }
        let mut pairs: BTreeMap<_, _> = theirs
            .into_iter()
            .map(|(offset, record)| (offset, (Some(record), None)))
            .collect();
        for (offset, record) in ours {
            pairs.entry(offset).or_default().1 = Some(record);
        }
        let key = |record: Record| Digest::of(&record.key.unwrap_or_default());
        for pair in pairs.into_values() {
            match pair {
                (Some(theirs), Some(ours)) if theirs != ours => return Err(DIVERGED.to_owned()),
                (Some(_), Some(record)) | (None, Some(record @ Record { value: None, .. })) => {
                    self.0.remove(&key(record))
                }
                (Some(record), None) | (None, Some(record)) => self.0.insert(key(record), end),
                (None, None) => None,
            };
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the latest value of a key differs, given that all records before `compared` have been compared.
    pub fn is_stale(&self, compared: Offset) -> bool {
        self.0.len() > UNMATCHED_MAX || self.0.values().any(|end| *end <= compared)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a record with that key. A capital letter is a tombstone.
    fn is_stale(theirs: &str, ours: &str) -> Result<bool, String> {
        let record = |key: u8| Record {
            key: Some(vec![key.to_ascii_lowercase()].into()),
            value: key.is_ascii_lowercase().then(Bytes::new),
            ..Record::default()
        };
        let parse = |text: &str| {
            (0..)
                .zip(text.bytes())
                .filter(|(_, key)| *key != b'.')
                .map(|(at, key)| (Offset(at), record(key)))
                .collect()
        };
        let mut unmatched = Unmatched::default();
        unmatched
            .compare(parse(theirs), parse(ours), Offset(3))
            .map(|()| unmatched.is_stale(Offset(3)))
    }

    #[test]
    fn only_latest_values_must_match() {
        for (theirs, ours, expected) in [
            (".ba", "aba", false),
            ("aba", ".ba", false),
            ("..b", "aAb", false),
            ("..b", "a.b", true),
            ("a.b", "..b", true),
        ] {
            assert_eq!(is_stale(theirs, ours), Ok(expected), "{theirs} {ours}");
        }
        assert!(is_stale("abc", "abd").is_err());
    }
}
