//! Reads the entries of a stopped node that are not part of its cluster's history, and replays them to recover their
//! results.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use environment::Environment;
use host::Registry;
use machine::calls::{self, StoredCall};
use machine::log::codec::Codec;
use machine::{Catalog, Entry, Index, NodeId, Outcome, Request, StateError, Term};
use store::format::{Repair, metadata};
use store::log::{self, Log, Record};

use super::{Archive, Error, Replay, Step};
use crate::limits::APPEND_BYTES_MAX;
use crate::raft::{Committed, CommittedPayload};

/// The last entry that the cluster has kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fork {
    pub index: Index,
    /// The term of the cluster's entry at `index`. Without it, the node is assumed to have the same entry.
    pub term: Option<Term>,
}

/// A way in which the lost entries cannot be read completely.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Gap {
    #[error(
        "this log diverged before the cluster's last entry, and entries up to {after} may be lost too: compare them \
         with the cluster's, and pass an earlier entry to --after"
    )]
    UncertainFork { after: Index },
    #[error("entries {first} to {last} are missing, because the node has purged them: try another node, or the backup")]
    Purged { first: Index, last: Index },
    #[error("entries {first} to {last} have no outcomes, replies or calls, because {reason}")]
    NotReplayed { first: Index, last: Index, reason: String },
    #[error("entries from {first} on are missing: {reason}")]
    Damaged { first: Index, reason: String },
}

impl Gap {
    /// Returns a stable name for the kind of gap.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Gap::UncertainFork { .. } => "uncertain_fork",
            Gap::Purged { .. } => "purged",
            Gap::NotReplayed { .. } => "not_replayed",
            Gap::Damaged { .. } => "damaged",
        }
    }
}

/// An entry of the state machine that the cluster lacks.
#[derive(Debug)]
pub struct LostEntry {
    pub index: Index,
    /// Whether this node knew that the entry was committed. Another node may have acknowledged it even if not.
    pub is_committed: bool,
    pub entry: Entry,
    /// The catalog before the entry, or else the last one that the replay has reached.
    pub catalog: Arc<Catalog>,
    /// `None` if the entry cannot be replayed.
    pub replayed: Option<Replayed>,
}

/// The results of a lost entry.
#[derive(Debug)]
pub struct Replayed {
    pub step: Step,
    /// The commands that timers, the results of calls, or Kafka records ran.
    pub commands: Vec<(Request, Outcome)>,
    /// The calls that the entry's commands requested, with their keys.
    pub calls: Vec<(String, StoredCall)>,
}

/// An iterator over the lost entries of a data directory. It blocks, and never modifies the directory.
pub struct LostEntries {
    archive: Archive,
    after: Index,
    next: Index,
    last: (Index, Term),
    committed: Index,
    records: VecDeque<Record>,
    replay: Option<Replay>,
    catalog: Arc<Catalog>,
    gaps: Vec<Gap>,
}

impl LostEntries {
    /// Opens `data`, and loads the state from which the replay starts.
    ///
    /// # Errors
    /// Fails if the node is running, or if its log cannot be opened. Other problems become [gaps](LostEntries::gaps).
    pub fn open(environment: &Environment, registry: &Registry, data: &Path, fork: Fork) -> Result<LostEntries, Error> {
        let archive = Archive::open(environment, data, None)?;
        let log = archive.log();
        let purged = log.purged().unwrap_or_default();
        let (last, committed) = (log.last().unwrap_or(purged), archive.committed());
        let term_at = |index| log.term_at(index).unwrap_or(purged.1);
        let (after, is_certain) = last_shared(fork, purged.0, last.0, committed, term_at);
        let mut gaps = Vec::from_iter((!is_certain).then_some(Gap::UncertainFork { after }));
        if after < purged.0 {
            let (first, last) = (after.next(), purged.0);
            gaps.push(Gap::Purged { first, last });
        }
        if let Some(reason) = lost_end(environment, data, &archive, last.0)? {
            let first = last.0.next();
            gaps.push(Gap::Damaged { first, reason });
        }
        let mut lost = LostEntries {
            after,
            next: after.max(purged.0).min(last.0).next(),
            last,
            committed,
            records: VecDeque::new(),
            replay: None,
            catalog: Arc::default(),
            gaps,
            archive,
        };
        if lost.next <= last.0 {
            lost.start_replay(registry);
        }
        Ok(lost)
    }

    #[must_use]
    pub fn node(&self) -> NodeId {
        self.archive.node()
    }

    /// Returns the last entry that is not lost.
    #[must_use]
    pub fn after(&self) -> Index {
        self.after
    }

    /// Returns the index and term of the log's last entry.
    #[must_use]
    pub fn last_entry(&self) -> (Index, Term) {
        self.last
    }

    /// Returns the last entry that the node knew to be committed.
    #[must_use]
    pub fn committed(&self) -> Index {
        self.committed
    }

    /// Returns the gaps so far. The list is final when the iterator has ended.
    #[must_use]
    pub fn gaps(&self) -> &[Gap] {
        &self.gaps
    }

    /// Starts at the newest state before the first lost entry, or else at the oldest state.
    fn start_replay(&mut self, registry: &Registry) {
        let starts = self.archive.starts();
        let before = starts.iter().rfind(|start| **start < self.next);
        let started = match before.or(starts.first()) {
            Some(start) => self.archive.begin_at(registry, *start, self.last.0),
            None => Err(Error::NoStart(self.archive.log().first())),
        };
        match started {
            Ok(replay) => {
                if replay.applied() >= self.next {
                    self.omit_results(replay.applied(), "the node has no snapshot from before them".to_owned());
                }
                self.catalog = replay.catalog().clone();
                self.replay = Some(replay);
            }
            Err(error) => self.omit_results(self.last.0, format!("the replay cannot start: {error}")),
        }
    }

    fn omit_results(&mut self, last: Index, reason: String) {
        let first = self.next;
        self.gaps.push(Gap::NotReplayed { first, last, reason });
    }

    /// Reads the next entry. Returns `None` for an entry of Raft.
    fn read(&mut self) -> Result<Option<Entry>, Error> {
        let record = next_record(self.archive.log(), &mut self.records, self.next, self.last.0)?;
        match Committed::read(record).map_err(Error::unreadable)?.payload {
            CommittedPayload::Machine(payload) => Entry::from_bytes(&payload).map(Some).map_err(Error::unreadable),
            CommittedPayload::Blank | CommittedPayload::Members(_) => Ok(None),
        }
    }

    fn replay_next(&mut self) -> Result<Option<Replayed>, Error> {
        let Some(replay) = self.replay.as_mut().filter(|replay| replay.applied() < self.next) else {
            return Ok(None);
        };
        while replay.applied().next() < self.next {
            verified_step(replay)?;
        }
        self.catalog = replay.catalog().clone();
        let queue_end = calls::queue_page(&replay.player.state, u64::MAX)?.end;
        let step = verified_step(replay)?;
        let calls = requested_calls(replay, queue_end, &step)?;
        let commands = replay.player.machine.commands_run().to_vec();
        Ok(Some(Replayed { step, commands, calls }))
    }
}

impl Iterator for LostEntries {
    type Item = LostEntry;

    fn next(&mut self) -> Option<LostEntry> {
        while self.next <= self.last.0 {
            let index = self.next;
            let entry = match self.read() {
                Ok(entry) => entry,
                Err(error) => {
                    let (first, reason) = (index, error.to_string());
                    self.gaps.push(Gap::Damaged { first, reason });
                    self.next = self.last.0.next();
                    return None;
                }
            };
            let replayed = self.replay_next().unwrap_or_else(|error| {
                self.replay = None;
                self.omit_results(self.last.0, format!("the replay failed: {error}"));
                None
            });
            self.next = index.next();
            if let Some(entry) = entry {
                return Some(LostEntry {
                    index,
                    is_committed: index <= self.committed,
                    entry,
                    catalog: self.catalog.clone(),
                    replayed,
                });
            }
        }
        None
    }
}

fn next_record(log: &Log, records: &mut VecDeque<Record>, index: Index, last: Index) -> Result<Record, Error> {
    if records.is_empty() {
        *records = log.read(index, last.next(), APPEND_BYTES_MAX)?.into();
    }
    let record = records.pop_front().filter(|record| record.index == index);
    record.ok_or_else(|| Error::damaged(format!("entry {index} is not in the log")))
}

/// Applies an entry. Fails if the state then differs from production's, because the replies would be wrong.
fn verified_step(replay: &mut Replay) -> Result<Step, Error> {
    let index = replay.applied().next();
    let step = replay
        .step()?
        .ok_or_else(|| Error::stopped(index, "it is not in the log"))?;
    if step.proofs.iter().all(super::Proof::is_equal) {
        Ok(step)
    } else {
        Err(Error::stopped(index, "the state differs from a recorded digest"))
    }
}

/// Returns the calls that `step` has requested. They are queued from `start` on, like older calls that it has changed.
fn requested_calls(replay: &Replay, mut start: u64, step: &Step) -> Result<Vec<(String, StoredCall)>, StateError> {
    let (state, mut requested) = (&replay.player.state, Vec::new());
    loop {
        let page = calls::queue_page(state, start)?;
        if page.calls.is_empty() {
            return Ok(requested);
        }
        for queued in page.calls.into_iter().filter(|queued| queued.requested == step.time) {
            let call = calls::load(state, &queued.call.application, &queued.call.key)?;
            requested.extend(call.map(|call| (queued.call.key, call)));
        }
        start = page.end;
    }
}

/// Returns the evidence that the log once had entries after `last`, if there is any.
fn lost_end(environment: &Environment, data: &Path, archive: &Archive, last: Index) -> Result<Option<String>, Error> {
    let metadata = metadata::read(&*environment.disk, data)?;
    if let Some(Repair::RebuildAll { reason }) = metadata.repair {
        return Ok(Some(format!("the log was marked for a rebuild ({reason})")));
    }
    let committed = archive.log().read_committed().map(|(index, _)| index);
    if let Some(known) = metadata.votes_from.max(committed).filter(|known| *known > last) {
        return Ok(Some(format!("the node knew of entries up to {known}")));
    }
    let (cluster, node) = (archive.cluster(), archive.node());
    let identity = log::Identity { cluster, node };
    Ok(log::lost_end(&*environment.disk, &data.join("log"), identity)?)
}

/// Returns the last entry that a log shares with the cluster's, and whether that is certain. If not, it is an upper bound.
///
/// `term_at` is defined from `purged` to `last`.
fn last_shared(
    fork: Fork,
    purged: Index,
    last: Index,
    committed: Index,
    term_at: impl Fn(Index) -> Term,
) -> (Index, bool) {
    let Some(term) = fork.term.filter(|_| fork.index >= purged) else {
        return (fork.index, true);
    };
    // The cluster has no entry of a later term up to the fork.
    let mut candidates = (purged.0..=fork.index.min(last).0).rev().map(Index);
    match candidates.find(|index| term_at(*index) <= term) {
        // Logs with the same term at an index are equal up to it.
        Some(index) if term_at(index) == term => (index, true),
        // The leader of `term` had all entries that were committed before it.
        Some(index) if term_at(last) < term => (index.min(committed), true),
        // A later leader can commit entries of earlier terms that the leader of `term` never had.
        Some(index) => (index, false),
        None => (Index(purged.0.saturating_sub(1)), false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cluster has kept entry 5 of term 3. `terms` starts with the last purged entry.
    fn check(purged: u64, terms: &[u64], committed: u64) -> (u64, bool) {
        let fork = Fork {
            index: Index(5),
            term: Some(Term(3)),
        };
        let last = Index(purged + terms.len() as u64 - 1);
        let term_at = |index: Index| Term(terms[(index.0 - purged) as usize]);
        let (after, is_certain) = last_shared(fork, Index(purged), last, Index(committed), term_at);
        (after.0, is_certain)
    }

    #[test]
    fn fork_is_found_by_terms() {
        assert_eq!(check(0, &[0, 1, 1, 3, 3, 3, 3, 4], 7), (5, true));
        assert_eq!(check(0, &[0, 1, 1, 3, 4, 4, 4], 6), (3, true), "a later leader");
        assert_eq!(check(0, &[0, 1, 1, 3, 3], 2), (4, true), "a lagging node");
        assert_eq!(check(0, &[0, 1, 1, 2, 2, 2, 2], 2), (2, true), "a deposed leader");
        assert_eq!(check(0, &[0, 1, 1, 2, 4, 4, 4], 6), (3, false), "a missed term");
        assert_eq!(check(4, &[4, 4, 4], 6), (3, false), "the fork is purged");
        assert_eq!(check(7, &[4, 4], 8), (5, true), "the purge is reported separately");
    }
}
