//! Checks each durability guarantee against the contents of the disks at the moment when a node gives it, without
//! waiting for a crash.

use std::collections::{BTreeMap, BTreeSet};

use machine::{Index, NodeId, Term};

use super::durable_log::DurableLog;
use super::watch::Finding;
use crate::fleet::{Fleet, Machine, Number};
use crate::world::Message;

/// A Raft configuration: a quorum is a majority of each of these sets.
pub type Voters = Vec<BTreeSet<NodeId>>;

/// An entry that a node has reported as committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Commit {
    /// Its index and term.
    pub entry: (Index, Term),
    /// The Raft configurations under which the entry may have been committed: the one that was active at the entry, and
    /// those appended after it.
    pub configurations: Vec<Voters>,
}

/// The durable state of all nodes.
#[derive(Default)]
pub struct Durability {
    logs: BTreeMap<Number, DurableLog>,
    /// The newest commit of each cluster, by founder.
    commits: BTreeMap<Number, Commit>,
    /// The members whose log the script has damaged, each with its cluster's founder. The checks assume that they hold
    /// every entry.
    damaged: BTreeSet<(Number, NodeId)>,
    /// Machines whose log cannot be read to its end because the script has flipped a bit in it.
    corrupted: BTreeSet<Number>,
    /// The candidate that each machine has voted for in each term. Votes are forgotten if the script damages the log.
    votes: BTreeMap<(Number, NodeId, Term), NodeId>,
}

impl Durability {
    /// Returns the log and the vote that would remain on a machine's disk if it lost power now.
    pub fn log(&mut self, machine: &Machine) -> &DurableLog {
        let log = self.logs.entry(machine.number).or_default();
        log.refresh(&machine.disk);
        log
    }

    /// Records that the script is about to remove or replace a machine's log.
    pub fn excuse_loss(&mut self, machine: &Machine) {
        let node = self.log(machine).node;
        self.damaged.extend(node.map(|node| (machine.founder, node)));
        self.votes.retain(|(number, ..), _| *number != machine.number);
    }

    /// Records that the script is about to flip a bit in a machine's log.
    pub fn excuse_corruption(&mut self, machine: &Machine) {
        self.excuse_loss(machine);
        self.corrupted.insert(machine.number);
    }

    /// Forgets a cluster's newest commit, after a recovery that may have lost it.
    pub fn forget_commit(&mut self, founder: Number) -> Option<Commit> {
        self.commits.remove(&founder)
    }

    /// Checks that a successful append or a granted vote is on the sender's disk.
    ///
    /// # Errors
    ///
    /// Fails if the acknowledged entry or the vote would not survive a power loss.
    pub fn check_message(&mut self, sender: &Machine, message: Message) -> Result<(), Finding> {
        let number = sender.number;
        if self.corrupted.contains(&number) {
            return Ok(());
        }
        match message {
            Message::Append => Ok(()),
            Message::VoteGranted { term, candidate } => {
                self.check_single_vote(sender, term, candidate)?;
                let log = self.log(sender);
                let (stored_term, stored_for) = log.vote;
                // The term's elected leader may replace the vote while the response waits to be sent.
                let was_stored = [Some(log.vote), log.previous_vote].contains(&Some((term, candidate)));
                if stored_term > term || (stored_term == term && was_stored) {
                    return Ok(());
                }
                let what = format!(
                    "node {number} voted for member {candidate} in term {term}, but its disk holds a vote for member \
                     {stored_for} in term {stored_term}"
                );
                Err(("granted votes are durable", what))
            }
            Message::AppendSuccess { term, matched, .. } => {
                let log = self.log(sender);
                let (stored_term, last) = (log.vote.0, log.last());
                // A later leader may truncate the entry while the response waits to be sent.
                let was_stored = log.holds(matched) || (stored_term > term && log.truncated(matched));
                if was_stored && stored_term >= term {
                    return Ok(());
                }
                let what = format!(
                    "node {number} acknowledged entry {} of term {} to the leader of term {term}, but its disk holds a log \
                     that ends at entry {last} and a vote of term {stored_term}",
                    matched.0, matched.1
                );
                Err(("acknowledged appends are durable", what))
            }
        }
    }

    fn check_single_vote(&mut self, sender: &Machine, term: Term, candidate: NodeId) -> Result<(), Finding> {
        let (number, node) = (sender.number, self.log(sender).node.unwrap_or_default());
        let first = *self.votes.entry((number, node, term)).or_insert(candidate);
        if first == candidate {
            return Ok(());
        }
        let what = format!("node {number} voted for members {first} and {candidate} in term {term}");
        Err(("one vote per term", what))
    }

    /// Checks that a newly committed entry is on the disks of a quorum.
    ///
    /// # Errors
    ///
    /// Fails if the entry would not survive a power loss.
    pub fn check_commit(&mut self, fleet: &Fleet, founder: Number, commit: Commit) -> Result<(), Finding> {
        let damaged = self.damaged.iter().filter(|(cluster, _)| *cluster == founder);
        let mut holders: BTreeSet<NodeId> = damaged.map(|(_, node)| *node).collect();
        for machine in fleet.of_cluster(founder) {
            let log = self.log(machine);
            holders.extend(log.node.filter(|_| log.holds(commit.entry)));
        }
        let has_majority = |set: &BTreeSet<NodeId>| 2 * set.intersection(&holders).count() > set.len();
        let has_quorum = |voters: &Voters| voters.iter().all(has_majority);
        if !commit.configurations.iter().any(has_quorum) {
            let ids = |set: &BTreeSet<NodeId>| set.iter().map(|node| node.0).collect::<Vec<_>>();
            let voters = commit.configurations.iter().flatten().map(ids);
            let what = format!(
                "entry {} of term {} is committed, but only the disks of members {:?} hold it; the voters are {:?}",
                commit.entry.0,
                commit.entry.1,
                ids(&holders),
                voters.collect::<Vec<_>>()
            );
            return Err(("committed entries are durable", what));
        }
        self.commits.insert(founder, commit);
        Ok(())
    }

    /// Checks the newest commit of each cluster again. This is sufficient, because a node that holds that entry also
    /// holds every earlier entry.
    ///
    /// # Errors
    /// See [`Durability::check_commit`].
    pub fn check_again(&mut self, fleet: &Fleet) -> Result<(), Finding> {
        let mut commits = std::mem::take(&mut self.commits).into_iter();
        commits.try_for_each(|(founder, commit)| self.check_commit(fleet, founder, commit))
    }
}
