//! The oracles that run continuously, and check digests, elections and the committed log.

use std::collections::BTreeMap;

use ::machine::{Index, Role, StateDigest, Status, Term};
use machine::log::codec::{Codec, Reader};
use machine::standby::{Era, Promotion};
use store::log::{Log, Record, Vote};
use xxhash_rust::xxh3::xxh3_64;

use super::durability::{Commit, Voters};
use super::forks::{Entries, Forks, promotion_of};
use crate::fleet::{Machine, Number};
use crate::world::IncarnationId;

/// The maximum number of bytes read from the log at once.
const READ_BYTES: usize = 1 << 20;
/// The kind of log record that holds a Raft configuration.
const KIND_MEMBERSHIP: u8 = 2;

/// The last observed state of one process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Seen {
    incarnation: Option<IncarnationId>,
    began: u64,
    applied: Index,
    compared: Index,
    /// The log's last entry, commit index and vote.
    raft: RaftState,
}

type RaftState = (Option<(Index, Term)>, Option<(Index, Term)>, Option<Vote>);

/// The accumulated observations of all nodes of a cluster.
#[derive(Default)]
pub struct Watch {
    /// The digest at each index, with the first node that reported it.
    digests: BTreeMap<Index, (StateDigest, Number)>,
    leaders: BTreeMap<Term, Number>,
    /// The committed entries that no promotion has discarded.
    log: Entries,
    forks: Forks,
    /// The last committed configuration, with its index.
    voters: (Index, Voters),
    seen: BTreeMap<Number, Seen>,
}

/// The changes that one check of a node has detected.
#[derive(Debug, Default)]
pub struct Observation {
    /// The node has begun to serve.
    pub started: bool,
    /// The node has become leader.
    pub elected: bool,
    /// The last committed entry, if no node has reported it before.
    pub commit: Option<Commit>,
    /// A committed promotion that no node has reported before.
    pub promotion: Option<Promotion>,
}

/// An oracle's name, and a description of the violation that it found.
pub type Finding = (&'static str, String);

impl Watch {
    /// Returns the digest at an index, if a node was observed there.
    #[must_use]
    pub fn digest_at(&self, index: Index) -> Option<StateDigest> {
        self.digests.get(&index).map(|(digest, _)| *digest)
    }

    /// Returns whether a node's log, commit index or vote has changed since the last call. This is much cheaper than a
    /// full check, and most steps of Raft tasks, such as heartbeats, change none of them.
    pub fn has_raft_changed(&mut self, machine: &Machine) -> bool {
        let shown = machine.observed.lock();
        let Some(log) = &shown.log else { return false };
        let now = (log.last(), log.read_committed(), log.read_vote());
        std::mem::replace(&mut self.seen.entry(machine.number).or_default().raft, now) != now
    }

    /// Checks a node's current state against all earlier observations.
    ///
    /// # Errors
    /// Reports the first violated invariant.
    pub fn check(&mut self, machine: &Machine) -> Result<Observation, Finding> {
        let shown = machine.observed.lock();
        let (Some(cluster), Some(log), began) = (shown.cluster.clone(), shown.log.clone(), shown.starts) else {
            return Ok(Observation::default());
        };
        drop(shown);
        let number = machine.number;
        let incarnation = machine.incarnation.as_ref().map(|incarnation| incarnation.id);
        let seen = self.seen.entry(number).or_default();
        let started = (seen.incarnation, seen.began) != (incarnation, began);
        if started {
            *seen = Seen {
                incarnation,
                began,
                ..Seen::default()
            };
        }
        let before = *seen;
        let status = cluster.status();
        let (terms, committed) = (self.leaders.len(), self.committed());
        self.check_leader(number, &status)?;
        let promotion = self.find_promotion(number, before.compared, &status, &log)?;
        let compared = self.compare_log(number, before.compared, &status, &log)?;
        if status.applied != before.applied {
            self.check_digest(number, &before, &status, &log)?;
        }
        if let Some(seen) = self.seen.get_mut(&number) {
            seen.applied = status.applied;
            seen.compared = compared;
        }
        Ok(Observation {
            started,
            elected: self.leaders.len() > terms,
            commit: (self.committed() > committed || promotion.is_some()).then(|| self.last_commit(&log)),
            promotion,
        })
    }

    /// Looks for a new promotion in the committed entries after `from`, and continues with its history.
    fn find_promotion(
        &mut self,
        number: Number,
        from: Index,
        status: &Status,
        log: &Log,
    ) -> Result<Option<Promotion>, Finding> {
        let committed = status.committed.max(status.applied);
        let is_new = |term: Term| Era::of(term) > self.forks.era();
        if !log.term_at(committed).is_some_and(is_new) {
            return Ok(None);
        }
        let read = |from: Index, last: Index| log.read(from.next().max(log.first()), last.next(), usize::MAX);
        let records = read(from, committed).unwrap_or_default();
        let mut new = records.iter().filter(|record| is_new(record.term));
        let Some((index, promotion)) = new.find_map(|record| Some((record.index, promotion_of(record)?))) else {
            return Ok(None);
        };
        let records = read(from.min(promotion.recovery.committed), index).unwrap_or_default();
        let first = self.forks.add(&mut self.log, promotion.clone(), &records, number)?;
        self.digests.split_off(&first);
        self.voters.0 = self.voters.0.min(Index(first.0 - 1));
        Ok(Some(promotion))
    }

    /// Returns the last committed entry, with the configurations under which it may have been committed. A leader uses
    /// a configuration as soon as it appends it, so these include the ones appended after the entry.
    fn last_commit(&self, log: &Log) -> Commit {
        let entry = self.log.last_key_value().map(|(index, (term, ..))| (*index, *term));
        let entry = entry.unwrap_or_default();
        let end = log.last().unwrap_or_default().0.next();
        let later = log.read(entry.0.next(), end, usize::MAX).unwrap_or_default();
        let mut configurations = vec![self.voters.1.clone()];
        configurations.extend(later.iter().filter_map(voters_of));
        Commit { entry, configurations }
    }

    /// Checks election safety: each term has at most one leader (Raft, figure 3).
    fn check_leader(&mut self, number: Number, status: &Status) -> Result<(), Finding> {
        if status.role != Role::Leader {
            return Ok(());
        }
        let first = *self.leaders.entry(status.term).or_insert(number);
        if first != number {
            let what = format!("nodes {first} and {number} both led in term {}", status.term);
            return Err(("election safety", what));
        }
        Ok(())
    }

    fn check_digest(&mut self, number: Number, before: &Seen, status: &Status, log: &Log) -> Result<(), Finding> {
        let applied = status.applied;
        if applied < before.applied {
            let what = format!("node {number} went back from entry {} to {applied}", before.applied);
            return Err(("applied in order", what));
        }
        let applied = status.digest_index;
        let is_retained = |(term, ..): &(Term, u64, Number)| log.term_at(applied) == Some(*term);
        if !self.forks.is_empty() && !self.log.get(&applied).is_some_and(is_retained) {
            return Ok(());
        }
        let (digest, first) = *self.digests.entry(applied).or_insert((status.digest, number));
        if digest != status.digest {
            let what = format!("nodes {first} and {number} have different digests at entry {applied}");
            return Err(("equal digests", what));
        }
        Ok(())
    }

    /// Checks that a committed entry is the same on every node, and never changes (Raft, figure 3: log matching and
    /// leader completeness). Returns the last index that was compared.
    fn compare_log(&mut self, number: Number, from: Index, status: &Status, log: &Log) -> Result<Index, Finding> {
        let committed = status.committed.max(status.applied);
        let last = log.last().map_or(Index(0), |(last, _)| last).min(committed);
        let mut next = from.next().max(log.first());
        while next <= last {
            // The node itself reports read errors, so this oracle ignores them.
            let Ok(records) = log.read(next, last.next(), READ_BYTES) else {
                return Ok(last);
            };
            if records.is_empty() {
                break;
            }
            for record in records {
                next = record.index.next();
                self.compare(number, &record)?;
            }
        }
        Ok(last.max(from))
    }

    fn compare(&mut self, number: Number, record: &Record) -> Result<(), Finding> {
        let found = (record.term, xxh3_64(&record.payload));
        let lost = self.forks.branch_of(&self.log, record)?;
        let is_lost = lost.is_some();
        let entries = lost.unwrap_or(&mut self.log);
        let (term, hash, first) = *entries.entry(record.index).or_insert((found.0, found.1, number));
        if (term, hash) != found {
            let what = format!(
                "entry {} has term {term} on node {first} and term {} on node {number}",
                record.index, record.term
            );
            return Err(("committed entries stay", what));
        }
        if let Some(voters) = voters_of(record).filter(|_| !is_lost && record.index > self.voters.0) {
            self.voters = (record.index, voters);
        }
        Ok(())
    }

    /// Returns the highest index that any node has reported as committed.
    #[must_use]
    pub fn committed(&self) -> Index {
        self.log.keys().next_back().copied().unwrap_or_default()
    }
}

fn voters_of(record: &Record) -> Option<Voters> {
    let payload = (record.kind == KIND_MEMBERSHIP).then_some(&record.payload)?;
    Voters::decode(&mut Reader::new(payload)).ok()
}
