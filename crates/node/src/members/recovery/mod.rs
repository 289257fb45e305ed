//! Offline recovery after the permanent loss of a quorum. It inspects the stopped survivors, and makes one of them the
//! only voter so that the cluster can continue from its data.

mod damaged_log;
pub(crate) mod extension;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use environment::{BoxFuture, Environment, FileLock};
use machine::log::codec::Codec;
use machine::{Body, Catalog, ClusterId, Entry, Index, Level, Machine, NodeId, Recover, StateDigest, Term, TimeMs};
use store::format::identity::{self, StoredIdentity};
use store::format::rejoin::REJOIN_FILE;
use store::format::{Repair, metadata};
use store::log::{Log, Record, Vote};
use store::state::{Backend, Error as BackendError, State, StateOptions};

use crate::limits::{RECOVERY_READ_BYTES, SKIPPED_TERMS};
use crate::raft::{self, Members};
use crate::state::lifecycle::{CONFLICT_FILE, remove_marker, state_directory, unusable};
use crate::state::promises::Promises;
use crate::storage::checkpoint;
use crate::storage::error::StorageError;
use crate::storage::repair::wait_for;

/// The reason that a data directory could not be inspected or recovered.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    Storage(StorageError),
    /// The directory is in use, is unsuitable, or does not match the plan.
    #[error("{0}")]
    Rejected(String),
    /// The directory belongs to a different cluster than the plan.
    #[error("{0}")]
    OtherCluster(String),
    /// The directory does not belong to the plan's survivor.
    #[error("{0}")]
    OtherNode(String),
    /// The log has changed since the plan was made.
    #[error("{0}")]
    StalePlan(String),
    /// A write has failed, so the node may already be the only voter. Repeating the recovery completes it.
    #[error("the recovery is incomplete, and may already have taken effect: {0}")]
    Interrupted(StorageError),
}

impl<E> From<E> for RecoveryError
where
    StorageError: From<E>,
{
    fn from(error: E) -> RecoveryError {
        RecoveryError::Storage(error.into())
    }
}

/// A summary of one surviving node's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survivor {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The node's id.
    pub node: NodeId,
    /// The cluster's epoch, as known to this node.
    pub epoch: u64,
    /// Index and term of the last entry in the log.
    pub last: (Index, Term),
    /// Index of the last entry that the node knows to be committed.
    pub committed: Index,
    /// Index of the last applied entry.
    pub applied: Index,
    /// The digest at the applied index.
    pub digest: StateDigest,
    /// The voter sets, each of which must provide a majority. A joint configuration has two.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// The names of the members that the node knows.
    pub names: BTreeMap<NodeId, String>,
    /// The members that do not become voters automatically if the cluster continues from this node.
    pub learners: BTreeSet<NodeId>,
    /// Whether the log may lack entries that the node had acknowledged.
    pub is_damaged: bool,
}

/// The log for which a recovery was planned. A directory with any other log is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlannedLog {
    pub cluster: ClusterId,
    /// The index and term of the last entry.
    pub last: (Index, Term),
    /// Whether the operator has accepted that the log is damaged.
    pub is_damaged: bool,
}

/// A recovery that was written to the survivor's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recovery {
    /// Index of the entry that records the recovery.
    pub index: Index,
    /// The highest level that the survivor has applied.
    pub level: Level,
}

/// The opened and locked data directory of a stopped node.
pub(crate) struct DataDirectory {
    pub log: Log,
    machine: Machine,
    /// The membership as of the applied index.
    members: Option<Members>,
    identity: StoredIdentity,
    is_damaged: bool,
    /// The first term in which this node may take part, given its promises as a standby.
    term_min: Term,
    _lock: Box<dyn FileLock>,
}

pub(crate) type OpenBackend<'b> = &'b (dyn Fn(&Path) -> Result<Arc<dyn Backend>, BackendError> + Sync);

impl DataDirectory {
    pub async fn open(
        environment: &Environment,
        backend: OpenBackend<'_>,
        data: &Path,
        accepts_damage: bool,
    ) -> Result<DataDirectory, RecoveryError> {
        let disk = &*environment.disk;
        let identity = identity::read(disk, data).map_err(|error| RecoveryError::Rejected(unusable(&error)))?;
        let identity = identity
            .filter(|identity| identity.node != NodeId(0))
            .ok_or_else(|| RecoveryError::Rejected(format!("{} is not a node's data directory", data.display())))?;
        let lock = disk.lock(&data.join("lock")).map_err(|error| match error.kind() {
            std::io::ErrorKind::WouldBlock => {
                RecoveryError::Rejected(format!("{} is in use: stop the node first", data.display()))
            }
            _ => StorageError::file(data, error).into(),
        })?;
        let metadata = metadata::read(disk, data).map_err(|error| RecoveryError::Rejected(unusable(&error)))?;
        if matches!(metadata.repair, Some(Repair::Install | Repair::Rebuild { .. })) {
            return Err(RecoveryError::Rejected(format!(
                "the state of the node in {} was being rebuilt, so it cannot be used for recovery",
                data.display()
            )));
        };
        let promises = Promises::read(environment.disk.clone(), data);
        let promises = promises.map_err(|error| RecoveryError::Rejected(unusable(&error)))?;
        let backend = backend(&state_directory(data, metadata.generation))?;
        let state = State::open(backend, StateOptions::default());
        let machine = Machine::load(&state)?;
        let members = checkpoint::load_members(&state)?;
        let checkpoint = (
            machine.applied(),
            members.as_ref().map(|row| row.0.term).unwrap_or_default(),
        );
        let files = damaged_log::LogFiles {
            environment,
            data,
            identity: identity.into(),
            checkpoint,
            generation: metadata.generation,
        };
        let (log, is_damaged) = files.open(metadata, accepts_damage).await?;
        Ok(DataDirectory {
            log,
            is_damaged,
            term_min: promises.era().first_term(),
            machine,
            members: members.and_then(|row| raft::members_of(row.0)),
            identity,
            _lock: lock,
        })
    }

    pub fn catalog(&self) -> &Catalog {
        self.machine.catalog()
    }

    /// Returns the last entry, ignoring the record of an interrupted recovery.
    fn last(&self) -> Result<(Index, Term), RecoveryError> {
        let last = interrupted_after(&self.log, self.identity.node)?.or_else(|| self.log.last());
        last.ok_or_else(|| {
            RecoveryError::Rejected(
                "its log is empty, because the node never received an entry. Recover without it. If no node has a log, \
                 empty all data directories, and then restore a backup or start the nodes to found a new cluster"
                    .to_owned(),
            )
        })
    }

    /// Returns the membership as of the last entry, and the catalog updated with the member entries up to there. Raft
    /// uses the latest membership whether or not it is applied.
    fn members(&self) -> Result<(Members, Catalog), RecoveryError> {
        let mut members = self.members.clone();
        let mut catalog = self.catalog().clone();
        let (last, _) = self.last()?;
        let mut next = self.machine.applied().next().max(self.log.first());
        while next <= last {
            let records = self.log.read(next, last.next(), RECOVERY_READ_BYTES);
            for record in records? {
                next = record.index.next();
                // Skip entries that this binary cannot decode, because it could not use any member information in them.
                if let Some(entry) = raft::entry_of(&record).and_then(|entry| Entry::from_bytes(entry).ok()) {
                    catalog.apply_membership_only(record.index, entry.body.split_requester().1);
                }
                members = raft::members_of(record).or(members);
            }
        }
        let members = members.ok_or_else(|| RecoveryError::Rejected("it was never a member".to_owned()))?;
        Ok((members, catalog))
    }
}

/// Returns a summary of the stopped node in `data`.
///
/// # Errors
/// Fails if the node is running, if it cannot be used for recovery, or if its files cannot be read.
pub async fn collect(
    environment: &Environment,
    backend: impl Fn(&Path) -> Result<Arc<dyn Backend>, BackendError> + Sync,
    data: &Path,
) -> Result<Survivor, RecoveryError> {
    collect_boxed(environment, &backend, data, false).await
}

/// Like [`collect`], but reduces a damaged log to its readable entries. The node then starts only after a recovery from this
/// directory, or after a rebuild from the other members.
///
/// # Errors
/// Fails if the node is running, or if its state cannot be read.
pub async fn salvage(
    environment: &Environment,
    backend: impl Fn(&Path) -> Result<Arc<dyn Backend>, BackendError> + Sync,
    data: &Path,
) -> Result<Survivor, RecoveryError> {
    collect_boxed(environment, &backend, data, true).await
}

fn collect_boxed<'a>(
    environment: &'a Environment,
    backend: OpenBackend<'a>,
    data: &'a Path,
    accepts_damage: bool,
) -> BoxFuture<'a, Result<Survivor, RecoveryError>> {
    Box::pin(async move {
        reject_superseded(environment, data)?;
        let directory = DataDirectory::open(environment, backend, data, accepts_damage).await?;
        let survivor = summarize(&directory);
        directory.log.shutdown().await;
        survivor
    })
}

pub(crate) fn summarize(directory: &DataDirectory) -> Result<Survivor, RecoveryError> {
    let (members, catalog) = directory.members()?;
    let applied = directory.machine.applied();
    let (committed, _) = directory.log.read_committed().unwrap_or_default();
    let names = catalog.cluster.nodes.iter();
    // A recovery from a standby ends the role of all standbys.
    let keeps_standbys = !catalog.is_standby(directory.identity.node);
    let stays_learner =
        |node: &NodeId| catalog.member_attributes(*node).learner || (keeps_standbys && catalog.is_with_standbys(*node));
    Ok(Survivor {
        cluster: directory.identity.cluster,
        node: directory.identity.node,
        epoch: catalog.epoch(),
        last: directory.last()?,
        committed: committed.max(applied),
        applied,
        digest: directory.machine.digest(),
        voters: members.voters,
        learners: catalog.cluster.nodes.keys().copied().filter(stays_learner).collect(),
        is_damaged: directory.is_damaged,
        names: names.map(|(node, known)| (*node, known.name.clone())).collect(),
    })
}

/// Makes the stopped node in `data` the only voter of its cluster. Members that are not listed as `dead` become
/// learners, and the former voters among them vote again once they have caught up. Repeating a recovery succeeds, until the
/// node has started.
///
/// # Errors
/// Fails if the node is running or is not the planned survivor, if its log has changed since the plan, or on an I/O
/// error.
pub async fn recover(
    environment: &Environment,
    backend: impl Fn(&Path) -> Result<Arc<dyn Backend>, BackendError> + Sync,
    data: &Path,
    planned: PlannedLog,
    how: Recover,
) -> Result<Recovery, RecoveryError> {
    recover_with_voters(environment, backend, data, planned, how, &BTreeSet::new()).await
}

/// Like [`recover`], but exactly `voters` vote once they have caught up, unless the set is empty.
///
/// # Errors
/// Fails like [`recover`], or if one of `voters` is not a survivor.
pub async fn recover_with_voters(
    environment: &Environment,
    backend: impl Fn(&Path) -> Result<Arc<dyn Backend>, BackendError> + Sync,
    data: &Path,
    planned: PlannedLog,
    how: Recover,
    voters: &BTreeSet<NodeId>,
) -> Result<Recovery, RecoveryError> {
    recover_boxed(environment, &backend, data, planned, how, voters).await
}

fn recover_boxed<'a>(
    environment: &'a Environment,
    backend: OpenBackend<'a>,
    data: &'a Path,
    planned: PlannedLog,
    how: Recover,
    voters: &'a BTreeSet<NodeId>,
) -> BoxFuture<'a, Result<Recovery, RecoveryError>> {
    Box::pin(async move {
        reject_superseded(environment, data)?;
        let directory = DataDirectory::open(environment, backend, data, planned.is_damaged).await?;
        let recovered = if directory.identity.cluster == planned.cluster {
            match extension::is_recorded(environment, data, &directory, planned) {
                Ok(is_extended) => {
                    let how = how.with_nonce(environment.chance.next_u64());
                    force(&directory, planned, is_extended, how, voters).await
                }
                Err(error) => Err(error.into()),
            }
        } else {
            Err(RecoveryError::OtherCluster(format!(
                "this directory belongs to cluster {:016x}, but the plan is for cluster {:016x}",
                directory.identity.cluster.0, planned.cluster.0
            )))
        };
        directory.log.shutdown().await;
        let recovery = recovered?;
        cancel_repairs(environment, data).map_err(RecoveryError::Interrupted)?;
        Ok(recovery)
    })
}

fn reject_superseded(environment: &Environment, data: &Path) -> Result<(), RecoveryError> {
    if !store::format::supersession::is_marked(&*environment.disk, data).unwrap_or(false) {
        return Ok(());
    }
    Err(RecoveryError::Rejected(
        "a promotion of the standbys has replaced its history. To serve its data as a separate cluster, use `seachange \
         restore --from`"
            .to_owned(),
    ))
}

/// Removes everything that would make the survivor wait for other members, because its history is now the cluster's.
fn cancel_repairs(environment: &Environment, data: &Path) -> Result<(), StorageError> {
    let disk = &*environment.disk;
    remove_marker(disk, data, REJOIN_FILE)?;
    remove_marker(disk, data, CONFLICT_FILE)?;
    let mut metadata = metadata::read(disk, data)?;
    (metadata.repair, metadata.votes_from) = (None, None);
    Ok(metadata::write(disk, data, &metadata)?)
}

/// Returns whether the log ends with a recovery. If so, this node's data is authoritative, even if other members know
/// that it once had more entries.
pub fn ends_with_recovery(log: &Log) -> bool {
    final_recovery(log).is_some()
}

/// Returns the recovery with which the log ends, and its index. The entries that name the voters may follow it.
fn final_recovery(log: &Log) -> Option<(Index, Recover)> {
    // The search ends at the blank entry of the first leader after the recovery.
    for index in (log.first().0..=log.last()?.0.0).rev().map(Index) {
        let records = log.read(index, index.next(), RECOVERY_READ_BYTES).ok()?;
        match Entry::from_bytes(raft::entry_of(records.last()?)?).ok()?.body {
            Body::Recover(recover) => return Some((index, recover)),
            body if voters::may_follow_recovery(&body) => {}
            _ => break,
        }
    }
    None
}

/// Returns the last entry before an interrupted recovery of `node`, if the log ends with one.
///
/// A recovery appends a membership record and a `Recover` entry in one write. Each is a frame with its own checksum, so a power
/// loss can keep only the first. The node would then be the only voter without starting a new epoch.
///
/// # Errors
/// The last record cannot be read.
pub fn interrupted_after(log: &Log, node: NodeId) -> Result<Option<(Index, Term)>, StorageError> {
    let Some((last, term)) = log.last() else {
        return Ok(None);
    };
    // An elected leader begins its term with a blank entry, so only a recovery begins a term with a membership record.
    let previous = Index(last.0.saturating_sub(1));
    let Some(previous_term) = log.term_at(previous).filter(|previous_term| *previous_term < term) else {
        return Ok(None);
    };
    // A node that received the record from a leader, such as the survivor after a rebuild, has a vote in a later term.
    if log.read_vote().is_none_or(|vote| vote.term != term) {
        return Ok(None);
    }
    let records = log.read(last, last.next(), RECOVERY_READ_BYTES);
    let members = records?.pop().and_then(raft::members_of);
    let is_only_voter = members.is_some_and(|members| members.voters == [BTreeSet::from([node])]);
    Ok(is_only_voter.then_some((previous, previous_term)))
}

/// `is_extended` says that an earlier run with this plan may have added entries of the backup.
async fn force(
    directory: &DataDirectory,
    planned: PlannedLog,
    is_extended: bool,
    how: Recover,
    voters: &BTreeSet<NodeId>,
) -> Result<Recovery, RecoveryError> {
    if directory.identity.node != how.survivor {
        return Err(RecoveryError::OtherNode(format!(
            "this directory belongs to node {}, but the plan is for node {}",
            directory.identity.node, how.survivor
        )));
    }
    let (members, catalog) = directory.members()?;
    // The last checkpoint can predate the founding entry.
    let level = directory.identity.level.max(catalog.cluster.level);
    let naming = voters::entries(&catalog, level, &how, voters)?;
    // An earlier run may have been interrupted after it had written the recovery's entry.
    if let Some((index, written)) = final_recovery(&directory.log)
        && (written.held == planned.last.0 || is_extended && index != planned.last.0)
        && written.dead == how.dead
    {
        name_voters(directory, index, naming)
            .await
            .map_err(RecoveryError::Interrupted)?;
        return Ok(Recovery { index, level });
    }
    let last = directory.last()?;
    if last != planned.last {
        return Err(RecoveryError::StalePlan(format!(
            "its log ends with entry {} of term {}, but ended with entry {} of term {} when the recovery was \
                 planned: collect and plan again",
            last.0, last.1, planned.last.0, planned.last.1
        )));
    }
    let vote = directory.log.read_vote();
    // Choose a term above any in which a lost member may have been the leader.
    let known = vote.map_or(last.1, |vote| vote.term.max(last.1));
    let term = Term(known.max(directory.term_min).0 + SKIPPED_TERMS);
    let mut followers = members.nodes;
    followers.retain(|node, _| !how.dead.contains(node));
    let at = last.0.next();
    let members = raft::lone_voter_record(at, term, how.survivor, followers);
    let members = members
        .ok_or_else(|| RecoveryError::Rejected("the survivor is not among the members that it knows".to_owned()))?;
    let recover_entry = Entry {
        time: TimeMs(directory.machine.time().0),
        body: Body::Recover(how),
    };
    let recover_entry = raft::machine_record(at.next(), term, recover_entry.to_bytes().into())
        .ok_or_else(|| RecoveryError::Rejected("its log is empty".to_owned()))?;
    let written = write_records(directory, last, term, vec![members, recover_entry]).await;
    written.map_err(RecoveryError::Interrupted)?;
    name_voters(directory, at.next(), naming)
        .await
        .map_err(RecoveryError::Interrupted)?;
    Ok(Recovery {
        index: at.next(),
        level,
    })
}

/// Makes `entries` the only ones after the entry `recovery`. No other node has those of an earlier run, because the survivor
/// has not led since.
async fn name_voters(directory: &DataDirectory, recovery: Index, entries: Vec<Body>) -> Result<(), StorageError> {
    let log = &directory.log;
    let Some((last, term)) = log.last() else { return Ok(()) };
    if last > recovery {
        wait_for(|done| log.truncate_after(Some(recovery), done)).await?;
    }
    let time = directory.machine.time();
    let record = |(body, index)| raft::machine_record(Index(index), term, Entry { time, body }.to_bytes().into());
    let records: Vec<Record> = entries
        .into_iter()
        .zip(recovery.next().0..)
        .filter_map(record)
        .collect();
    if !records.is_empty() {
        wait_for(|done| log.append(records, done)).await?;
    }
    Ok(())
}

/// Writes the records of a recovery, which begins `term`, after the entry `last`.
async fn write_records(
    directory: &DataDirectory,
    last: (Index, Term),
    term: Term,
    records: Vec<Record>,
) -> Result<(), StorageError> {
    // An interrupted recovery's record is recognized by the saved vote, so remove the record before the vote changes.
    if directory.log.last() != Some(last) {
        wait_for(|done| directory.log.truncate_after(Some(last.0), done)).await?;
    }
    // Save the vote first, so that the node never votes again in a term in which it has written entries.
    let vote = Vote {
        term,
        node: Some(directory.identity.node),
        committed: false,
    };
    directory.log.save_vote(vote)?;
    wait_for(|done| directory.log.append(records, done)).await?;
    Ok(())
}
