//! Holds, which prevent documents from expiring at their old expiry times while those times are recomputed.
//!
//! The built-in `documents` application applies a changed expiry rule to its rows page by page, using a timer. Until
//! that timer has processed its last page, a *hold* with the same key as the timer lists the rule changes. The
//! *effective* expiry time of a row is its stored time with those changes applied. The effective time determines
//! whether the row is hidden or deleted. Reads return it, and the recomputation stores it.
//!
//! Invariant: the effective time is never before the stored time, and a row that had expired before a change stays
//! expired.

use std::collections::BTreeSet;

use super::TIMER_TABLE;
use crate::state::system::decode;
use crate::tables::model::json;
use crate::{Index, StateError, StateRead, TimeMs, record};

/// Key prefix of holds in the timer table. See [`Scope::name`] for the rest of the key.
pub(crate) const HOLDS: u8 = 6;
/// The table that stores the earlier versions of all documents, under `COLLECTION/…`.
pub(crate) const HISTORY: &str = "history";
/// The table that stores the file chunks of all documents.
pub(crate) const CHUNKS_TABLE: &str = "pieces";
/// The maximum number of rule changes that a hold stores separately. Beyond that, the oldest two are merged. This value
/// affects expiry times, so changing it requires a new level.
const CHANGES_MAX: usize = 16;

/// The rows that a hold covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope<'c> {
    /// The documents of a collection.
    Documents(&'c str),
    /// The earlier versions of a collection's documents.
    Versions(&'c str),
    /// All file chunks, because a chunk does not identify its document. This hold exists as long as any other hold
    /// exists.
    Files,
}

impl<'c> Scope<'c> {
    pub(crate) fn of_row(table: &'c str, key: &'c [u8]) -> Option<Scope<'c>> {
        Some(match table {
            CHUNKS_TABLE => Scope::Files,
            HISTORY => Scope::Versions(std::str::from_utf8(key.split(|byte| *byte == b'/').next()?).ok()?),
            collection => Scope::Documents(collection),
        })
    }

    /// Returns the name of the hold, which is also the key of the timer that recomputes its rows.
    pub(crate) fn name(self) -> String {
        match self {
            Scope::Documents(collection) => format!("expiry/{collection}"),
            Scope::Versions(collection) => format!("versions/{collection}"),
            Scope::Files => "files".to_owned(),
        }
    }

    /// Reverses [`Scope::name`] for the holds that have a timer.
    pub(crate) fn of_timer(key: &'c [u8]) -> Option<Scope<'c>> {
        match std::str::from_utf8(key).ok()?.split_once('/')? {
            ("expiry", collection) => Some(Scope::Documents(collection)),
            ("versions", collection) => Some(Scope::Versions(collection)),
            _ => None,
        }
    }

    pub(crate) fn key(self) -> Vec<u8> {
        [&[HOLDS], self.name().as_bytes()].concat()
    }

    pub(crate) fn load(self, state: &dyn StateRead) -> Result<Option<Hold>, StateError> {
        let key = self.key();
        let row = state.get(TIMER_TABLE, &key)?;
        row.map(|row| decode(&key, &row.document)).transpose()
    }
}

/// The rule changes that the stored expiry times of some rows may not reflect yet.
#[derive(Debug, Default)]
pub(crate) struct Hold {
    /// The rule changes, oldest first.
    pub(crate) changes: Vec<RuleChange>,
    /// Earlier values of `expire_after_ms`. If a row does not record whether its expiry time came from a rule, these
    /// values are used to infer that.
    pub(crate) former_rules: BTreeSet<u64>,
}
record!(Hold { changes, former_rules });

#[derive(Debug, Clone, Copy)]
pub(crate) struct RuleChange {
    /// The change applies to the expiry times that were set up to this entry.
    pub(crate) index: Index,
    /// Rows that had expired at this log time stay expired.
    pub(crate) time: TimeMs,
    /// The new lifetime. `None` if the rule was removed.
    pub(crate) lifetime_ms: Option<u64>,
    /// For earlier versions of documents, the amount by which the lifetime grew. It is needed because a document
    /// version does not record when it was replaced.
    pub(crate) added_ms: u64,
    /// The latest time at which a document version that this change covers was replaced. It differs from `time` only
    /// after two changes have been merged.
    pub(crate) last_time: TimeMs,
}
record!(RuleChange {
    index,
    time,
    lifetime_ms,
    added_ms,
    last_time
});

impl RuleChange {
    /// Merges two changes into one that covers the rows of both, and retains each row at least as long as either change
    /// would.
    pub(crate) fn merge(self, other: RuleChange) -> RuleChange {
        let lifetimes = self.lifetime_ms.zip(other.lifetime_ms);
        RuleChange {
            index: self.index.max(other.index),
            time: self.time.min(other.time),
            lifetime_ms: lifetimes.map(|(one, other)| one.max(other)),
            added_ms: self.added_ms.saturating_add(other.added_ms),
            last_time: self.last_time.max(other.last_time),
        }
    }
}

impl Hold {
    pub(crate) fn add(&mut self, change: RuleChange) {
        if self.changes.len() == CHANGES_MAX {
            let oldest = self.changes.remove(0);
            self.changes[0] = self.changes[0].merge(oldest);
        }
        self.changes.push(change);
    }

    /// Applies the rule changes to an expiry time that was set at the entry `set_at`. `extend` returns the expiry time
    /// that results from one change, or `None` if the row no longer expires.
    pub(crate) fn apply(
        &self,
        mut at: TimeMs,
        set_at: Index,
        extend: impl Fn(&RuleChange, TimeMs) -> Option<u64>,
    ) -> Option<TimeMs> {
        for change in self.changes.iter().filter(|change| set_at <= change.index) {
            if at <= change.time {
                break;
            }
            at = at.max(TimeMs(extend(change, at)?));
        }
        Some(at)
    }

    /// Returns the time of a document's last write, if its expiry time `at` came from a rule.
    pub(crate) fn rule_start(&self, row: &[u8], at: TimeMs) -> Option<u64> {
        let changed_ms = number(row, "changed_ms")?;
        let is_inferred = || {
            let mut former = self.former_rules.iter();
            former.any(|rule| changed_ms.saturating_add(*rule) == at.0) && number(row, "explicit_expiry_ms").is_none()
        };
        (number(row, "expire_after_ms").is_some() || is_inferred()).then_some(changed_ms)
    }
}

pub(crate) fn number(object: &[u8], member: &str) -> Option<u64> {
    parse_number(json::member(object, member)?)
}

pub(crate) fn parse_number(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(json::value(value)).ok()?.parse().ok()
}

/// Encodes the document of an expiry timer in an application with holds: the expiry time, and the entry that sets it.
pub(crate) fn stamp(at: TimeMs, set_at: Index) -> Vec<u8> {
    [at.0.to_be_bytes(), set_at.0.to_be_bytes()].concat()
}
