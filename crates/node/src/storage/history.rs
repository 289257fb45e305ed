//! Compares the committed histories of two nodes by the terms of their entries.
//!
//! Terms never decrease along a log. Two committed entries therefore belong to different histories if the one with the higher
//! term does not also have the higher index.

use std::path::PathBuf;
use std::sync::Arc;

use environment::Disk;
use machine::standby::Era;
use machine::{Index, Term};
use parking_lot::Mutex;
use store::format::terms;
use store::log::Log;

use crate::limits::{SKIPPED_TERMS, TERMS_RETAINED};
use crate::state::lifecycle::Lifecycle;

/// The index and term of an entry.
pub type Position = (Index, Term);

/// Returns the last entry that a node knows to be committed, given its applied index.
pub fn last_committed(log: &Log, applied: Index) -> Position {
    let applied = log.term_at(applied).map(|term| (applied, term));
    log.read_committed().max(applied).unwrap_or_default()
}

/// Returns whether no log can contain both entries.
pub fn are_incompatible(one: Position, other: Position) -> bool {
    (one.1 < other.1 && one.0 >= other.0) || (other.1 < one.1 && other.0 >= one.0)
}

/// Returns whether a recovery separates the entries. The operator has then chosen the later history. That is not so after a
/// promotion, which never saw the log of an unreachable standby.
pub fn spans_recovery(one: Position, other: Position) -> bool {
    one.1.0.abs_diff(other.1.0) >= SKIPPED_TERMS && Era::of(one.1) == Era::of(other.1)
}

/// Returns whether `entry` would replace an entry of `log` at or before `committed`.
pub fn contradicts(log: &Log, committed: Position, entry: Position) -> bool {
    entry.0 <= committed.0
        && log
            .term_at(entry.0)
            .map_or(entry.1 > committed.1, |term| term != entry.1)
}

/// Describes the conflict between this node's `committed` entry and an `entry` of the cluster.
pub fn describe_conflict(committed: Position, entry: Position) -> String {
    format!(
        "its history conflicts with the cluster's, and it may have the only copy of acknowledged commands. It has committed the \
         entries up to {} (term {}), but the cluster has a different entry {} (term {})",
        committed.0, committed.1, entry.0, entry.1
    )
}

/// The earliest committed entry that this node has seen of each recent term.
pub struct TermHistory {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    starts: Mutex<Vec<Position>>,
}

impl TermHistory {
    pub fn read(lifecycle: &Lifecycle) -> TermHistory {
        let (disk, directory) = (lifecycle.disk().clone(), lifecycle.data().join("log"));
        TermHistory {
            starts: Mutex::new(terms::read(&*disk, &directory)),
            disk,
            directory,
        }
    }

    /// Returns the earliest known entry of a term after `term`.
    pub fn first_after(&self, term: Term) -> Option<Position> {
        self.starts.lock().iter().copied().find(|start| start.1 > term)
    }

    /// Adds the terms that have begun at or before `committed`. Blocks if there are any.
    pub fn update(&self, log: &Log, committed: Index) -> Result<(), store::format::Error> {
        let known = self.starts.lock().last().copied().unwrap_or_default();
        let next = |start: &Position| next_term(log, start.1, committed);
        let begun: Vec<Position> = std::iter::successors(next(&known), next).collect();
        if begun.is_empty() {
            return Ok(());
        }
        let starts = {
            let mut starts = self.starts.lock();
            starts.extend(begun);
            let excess = starts.len().saturating_sub(TERMS_RETAINED);
            starts.drain(..excess);
            starts.clone()
        };
        terms::write(&*self.disk, &self.directory, &starts)
    }
}

/// Returns the first retained entry up to `last` whose term is after `term`.
fn next_term(log: &Log, term: Term, last: Index) -> Option<Position> {
    let later = |index| {
        log.term_at(index)
            .filter(|found| *found > term)
            .map(|found| (index, found))
    };
    let (mut before, mut first) = (0, later(last)?);
    while before + 1 < first.0.0 {
        let middle = u64::midpoint(before, first.0.0);
        match later(Index(middle)) {
            Some(earlier) => first = earlier,
            None => before = middle,
        }
    }
    Some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_term_needs_a_later_index() {
        let committed = (Index(10), Term(3));
        for (index, term, conflicts) in [
            (11, 4, false),
            (10, 4, true),
            (9, 3, false),
            (9, 2, false),
            (10, 2, true),
        ] {
            assert_eq!(
                are_incompatible(committed, (Index(index), Term(term))),
                conflicts,
                "{index} {term}"
            );
        }
        assert!(spans_recovery(committed, (Index(5), Term(3 + SKIPPED_TERMS))));
        assert!(!spans_recovery(committed, (Index(5), Term(2 + SKIPPED_TERMS))));
    }
}
