//! The branches into which promotions divide a cluster's committed log. The old voters may keep committing on theirs.

use std::collections::BTreeMap;

use machine::log::codec::Codec;
use machine::standby::{Era, Promotion};
use machine::{Body, Entry, Index, Term};
use store::log::Record;
use xxhash_rust::xxh3::xxh3_64;

use super::promotions::{ONE_HISTORY, PROMOTED_STATE};
use super::watch::Finding;
use crate::fleet::Number;

/// The term and hash of each committed entry, with the first node that reported it.
pub(super) type Entries = BTreeMap<Index, (Term, u64, Number)>;

/// The committed promotions, oldest first, each with the entries that it has discarded.
#[derive(Default)]
pub(super) struct Forks(Vec<(Promotion, Entries)>);

/// Returns whether `term` is that of the records which a candidate for a promotion appends by itself.
#[must_use]
pub fn is_forced(term: Term) -> bool {
    term.0 > 0 && term == Era::of(term).first_term()
}

/// Returns the promotion in a record, if it has one.
#[must_use]
pub fn promotion_of(record: &Record) -> Option<Promotion> {
    let payload = is_forced(record.term).then_some(&record.payload)?;
    match Entry::from_bytes(payload).ok()?.body.split_requester().1 {
        Body::PromoteStandbys(promotion) => Some(promotion),
        _ => None,
    }
}

impl Forks {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the era of the latest promotion.
    pub fn era(&self) -> Era {
        self.0.last().map(|(promotion, _)| promotion.era).unwrap_or_default()
    }

    /// Makes `main` continue with `records`, which end with `promotion`. Returns the first index that has changed.
    pub fn add(
        &mut self,
        main: &mut Entries,
        promotion: Promotion,
        records: &[Record],
        number: Number,
    ) -> Result<Index, Finding> {
        let (held, era) = (promotion.recovery.held, promotion.era.number);
        if Era::of(promotion.held_term) < self.era() {
            let what = format!("the promotion of era {era} is committed, but its log lacks the previous one");
            return Err((ONE_HISTORY, what));
        }
        let entry = |record: &Record| (record.term, xxh3_64(&record.payload), number);
        let differs = |record: &&Record| {
            let known = main.get(&record.index).map(|(term, hash, _)| (*term, *hash, number));
            known != Some(entry(record))
        };
        let first = records.iter().find(differs).map_or(held.next(), |record| record.index);
        let lost = main.split_off(&first);
        let added = || records.iter().filter(|record| record.index >= first);
        let is_altered = |record: &&Record| {
            let old = lost.get(&record.index);
            old.is_some_and(|(term, ..)| *term == record.term || record.index <= promotion.recovery.committed)
        };
        if let Some(record) = added().take(1).find(is_altered) {
            let what = format!("entry {} of node {number} differs from the old log's", record.index);
            return Err((PROMOTED_STATE, what));
        }
        main.extend(added().map(|record| (record.index, entry(record))));
        if main.get(&held).map(|(term, ..)| *term) != Some(promotion.held_term) {
            let what = format!(
                "the promotion does not follow entry {held} of term {}",
                promotion.held_term
            );
            return Err((PROMOTED_STATE, what));
        }
        self.0.push((promotion, lost));
        Ok(first)
    }

    /// Returns the discarded entries to which a committed record belongs, or `None` if it belongs to `main`.
    pub fn branch_of(&mut self, main: &Entries, record: &Record) -> Result<Option<&mut Entries>, Finding> {
        if main.get(&record.index).is_some_and(|(term, ..)| *term == record.term) {
            return Ok(None);
        }
        let mut forks = self.0.iter_mut();
        let Some((promotion, lost)) = forks.find(|(promotion, _)| Era::of(record.term) < promotion.era) else {
            return Ok(None);
        };
        if is_forced(record.term) {
            let (one, other) = (Era::of(record.term).number, promotion.era.number);
            let what = format!("the promotions of the eras {one} and {other} are committed in different logs");
            return Err((ONE_HISTORY, what));
        }
        Ok((record.index > promotion.recovery.committed).then_some(lost))
    }
}
