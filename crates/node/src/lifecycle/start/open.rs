//! Opens the contents of the data directory, after performing any repair that the local metadata requests.

use std::path::Path;

use environment::channel::mpsc;
use environment::{Disk, Environment, FileLock, Listener};
use machine::{Machine, NodeId, StateError};
use store::durable;
use store::format::identity::StoredIdentity;
use store::format::{Repair, copied};
use store::log::Log;
use store::state::{self, State};
use store::streams::{self, Streams};
use tracing::{info, warn};

use super::repair::Repairs;
use super::{private, stale_copy_check};
use crate::lifecycle::founding::standby_join;
use crate::lifecycle::identity;
use crate::lifecycle::node::{Config, StartError, Wait};
use crate::limits::{DISK_START_BYTES_MIN, REBUILD_RETRY, REBUILDS_MAX};
use crate::members::recovery;
use crate::state::lifecycle::{ExitReason, Lifecycle, superseded_refusal, unusable};
use crate::state::shared_state::SharedState;
use crate::storage::checkpoint::{self, Plan};
use crate::storage::repair::{OpenBackend, RepairContext, RepairError};
use crate::storage::replay_retention::ReplayRetention;
use crate::storage::snapshots::{SnapshotStore, StorageProblem};

/// The node's open on-disk stores.
pub struct Stores {
    pub log: Log,
    /// The state machine and its tables.
    pub shared: SharedState,
    pub streams: Streams,
    /// The snapshots, and the data retained for replay.
    pub retained: ReplayRetention,
}

/// An open data directory that belongs to this node.
pub struct Opened {
    /// The cluster and node that own the directory.
    pub identity: StoredIdentity,
    /// Whether the node must bootstrap a new cluster.
    pub founding: bool,
    /// The node's lifecycle state and local metadata.
    pub lifecycle: Lifecycle,
    /// Receives the reason when the node decides to stop or restart itself.
    pub exit_reasons: mpsc::UnboundedReceiver<ExitReason>,
    /// The stores in the directory.
    pub stores: Stores,
}

/// The reason that the stores could not be opened.
pub(super) enum OpenError {
    /// The log is corrupt or incomplete.
    LogDamaged(String),
    /// The other members lack entries that this node knows to be committed.
    Conflict(String),
    /// The state or the streams are corrupt and must be rebuilt.
    Damaged(String),
    /// An error that requires an operator.
    Other(StartError),
}

impl From<RepairError> for OpenError {
    fn from(error: RepairError) -> OpenError {
        match error {
            RepairError::LogDamaged(reason) => OpenError::LogDamaged(reason),
            RepairError::Conflict(reason) => OpenError::Conflict(reason),
            RepairError::Storage(_) | RepairError::Peer(_) | RepairError::Unusable(_) | RepairError::NoSpaceBeside => {
                other(error)
            }
        }
    }
}

fn other(error: impl std::fmt::Display) -> OpenError {
    OpenError::Other(StartError::Store(error.to_string()))
}

fn unreadable(error: StateError) -> OpenError {
    match error {
        StateError::Damaged(_) => OpenError::Damaged(error.to_string()),
        StateError::Failed(_) => other(error),
    }
}

/// Locks the data directory for this process, creating the directory if it does not exist.
fn lock(disk: &dyn Disk, data: &Path) -> Result<Box<dyn FileLock>, StartError> {
    let store = |error: std::io::Error| StartError::Store(format!("{}: {error}", data.display()));
    disk.create_dir_all(data).map_err(store)?;
    let path = data.join("lock");
    disk.lock(&path).map_err(|error| match error.kind() {
        std::io::ErrorKind::WouldBlock => StartError::InUse(data.to_owned()),
        std::io::ErrorKind::IsADirectory => StartError::Store(format!(
            "{} is a directory, but must be a file: remove it",
            path.display()
        )),
        _ => store(error),
    })
}

/// Syncs the data directory and the path to it. The directory may be new, or the previous process may have replaced the
/// identity or the local metadata and exited before it synced the rename.
fn sync_data_directory(disk: &dyn Disk, data: &Path) -> Result<(), StartError> {
    let synced = disk.sync_dir(data).and_then(|()| durable::sync_ancestors(disk, data));
    synced.map_err(|error| StartError::Store(format!("cannot sync {}: {error}", data.display())))
}

/// Opens the data directory. Waits for free space if the disk is full, and rebuilds corrupt data.
pub async fn open(
    config: &Config,
    environment: &Environment,
    backend: &OpenBackend,
    listener: &dyn Listener,
) -> Result<(Box<dyn FileLock>, Opened), StartError> {
    let disk = environment.disk.clone();
    let lock = lock(&*disk, &config.data)?;
    reject_replay_copy(config, environment)?;
    reject_superseded(config, environment)?;
    private::restrict(&*disk, &config.data);
    wait_for_disk_space(config, environment).await;
    sync_data_directory(&*disk, &config.data)?;
    let (mut identity, founding) = identity::load_or_create(config, environment, listener).await?;
    standby_join::finish(config, environment)?;
    let read = Lifecycle::read(disk, &config.data);
    let (lifecycle, exit_reasons) = read.map_err(|error| StartError::Store(unusable(&error)))?;
    let context = RepairContext {
        environment,
        lifecycle: &lifecycle,
        identity: identity.into(),
        log: config.log,
        backend,
        join: &config.join,
        report_wait: &|reason| config.report(Wait::Repair(reason)),
    };
    let stores = open_repaired(
        Repairs {
            config,
            listener,
            context,
        },
        &mut identity,
    )
    .await;
    // A repair may have learned of a promotion, whose message differs from that of a removal.
    let stores = stores.map_err(|error| reject_superseded(config, environment).err().unwrap_or(error))?;
    remove_other_generations(&lifecycle);
    // An installed snapshot can have a higher level than the data that it replaced.
    let level = stores.shared.machine.catalog().cluster.level;
    store::format::identity::raise(&*environment.disk, &config.data, level)
        .map_err(|error| StartError::Store(unusable(&error)))?;
    if let Err(error) = check_before_serving(config, environment, listener, &identity, &lifecycle, &stores).await {
        stores.log.shutdown().await;
        return Err(error);
    }
    let opened = Opened {
        identity,
        founding: founding && identity.node == NodeId(1),
        lifecycle,
        exit_reasons,
        stores,
    };
    Ok((lock, opened))
}

/// Deletes the previous state, or a partial next one, which an interrupted installation leaves behind.
fn remove_other_generations(lifecycle: &Lifecycle) {
    let (disk, current) = (lifecycle.disk(), lifecycle.metadata().generation);
    for generation in [current.checked_sub(1), current.checked_add(1)].into_iter().flatten() {
        let directory = lifecycle.state_directory(generation);
        if disk.exists(&directory).unwrap_or(false)
            && let Err(error) = disk.remove_dir_all(&directory)
        {
            warn!(%error, directory = %directory.display(), "cannot delete an unused state; it still uses disk space");
        }
    }
}

/// Opens the stores, and repairs the damage that it finds. A repair can change `identity`.
async fn open_repaired(mut repairs: Repairs<'_>, identity: &mut StoredIdentity) -> Result<Stores, StartError> {
    let (lifecycle, mut log_damage) = (repairs.context.lifecycle, None::<String>);
    let mut rebuilt = 0;
    loop {
        let attempt = async {
            repairs.hold_if_conflicting().await?;
            repairs.replace_lost_vote(identity).await?;
            if let Some(damage) = log_damage.take().or(repairs.lost_end()?) {
                repairs.replace_log(&damage).await?;
            }
            repairs.run_pending().await?;
            open_stores(repairs.config, &repairs.context).await
        };
        match attempt.await {
            Ok(stores) => return Ok(stores),
            Err(OpenError::Other(error)) => return Err(error),
            Err(OpenError::Damaged(reason) | OpenError::LogDamaged(reason)) if rebuilt == REBUILDS_MAX => {
                return Err(StartError::RebuildsExhausted(format!(
                    "{reason}; the data was rebuilt {rebuilt} times and still cannot be read: either this binary \
                     ({}) is older than the one that wrote the data, or the disk is failing",
                    env!("CARGO_PKG_VERSION")
                )));
            }
            Err(OpenError::Damaged(reason)) => {
                let repair = Some(Repair::Rebuild { reason });
                lifecycle
                    .update_metadata(|metadata| metadata.repair = repair)
                    .map_err(StartError::store)?;
            }
            Err(OpenError::LogDamaged(reason)) => log_damage = Some(reason),
            Err(OpenError::Conflict(reason)) => lifecycle.record_conflict(&reason).map_err(StartError::store)?,
        }
        rebuilt += 1;
    }
}

/// Runs the checks that must pass before this node serves. Most of them consult the other members.
async fn check_before_serving(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    identity: &StoredIdentity,
    lifecycle: &Lifecycle,
    stores: &Stores,
) -> Result<(), StartError> {
    require_complete_recovery(config, &stores.log, identity)?;
    recovery::extension::forget(environment, &config.data).map_err(StartError::store)?;
    let catalog = stores.shared.machine.catalog();
    let registered = catalog.cluster.nodes.get(&identity.node);
    let registered = registered.map(|node| node.peer_address.clone());
    check_and_record_address(config, environment, listener, identity, lifecycle, registered).await?;
    if recovery::ends_with_recovery(&stores.log) {
        return Ok(());
    }
    let checked = stale_copy_check::check(environment, listener, identity, catalog, &stores.log, lifecycle).await;
    reject_superseded(config, environment)?;
    checked.map_err(StartError::store)
}

fn reject_superseded(config: &Config, environment: &Environment) -> Result<(), StartError> {
    let refusal = superseded_refusal(&*environment.disk, &config.data).map_err(|error| {
        StartError::Store(format!(
            "{error}. The file marks data that a promotion of the standbys has replaced. Move the directory away, export \
             its entries with `seachange standby lost --after`, and join with an empty directory and --standby"
        ))
    })?;
    refusal.map_or(Ok(()), |reason| Err(StartError::Removed(reason)))
}

fn require_complete_recovery(config: &Config, log: &Log, identity: &StoredIdentity) -> Result<(), StartError> {
    match recovery::interrupted_after(log, identity.node).map_err(StartError::store)? {
        None => Ok(()),
        Some(_) => Err(StartError::Store(format!(
            "cannot start on {}: `seachange recover apply` was interrupted before it recorded the new epoch. Run that command \
             again with the same plan",
            config.data.display()
        ))),
    }
}

/// Records the node's peer address. If the address has changed, first checks the old one, because this node may be a
/// copy of a node that is still running.
async fn check_and_record_address(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    identity: &StoredIdentity,
    lifecycle: &Lifecycle,
    registered: Option<String>,
) -> Result<(), StartError> {
    let recorded = lifecycle.metadata().peers.remove(&identity.node);
    // Earlier releases recorded only the addresses of the other members.
    let before = recorded.or(registered).filter(|before| !before.is_empty());
    if let Some(before) = before.filter(|before| *before != config.peer_address) {
        identity::require_not_running(config, environment, listener, identity, &before).await?;
    }
    let here = config.peer_address.clone();
    lifecycle
        .update_metadata(|metadata| drop(metadata.peers.insert(identity.node, here)))
        .map_err(StartError::store)
}

/// Fails if the data directory is a copy made for replay, which must never be used to serve.
fn reject_replay_copy(config: &Config, environment: &Environment) -> Result<(), StartError> {
    let copied = copied::read(&*environment.disk, &config.data).map_err(|error| {
        StartError::ReplayCopy(format!(
            "{error}: this file marks a copy made for replay, and a node cannot serve from such a copy; give \
                 this node its own directory (--data)"
        ))
    })?;
    if let Some(copied) = copied {
        return Err(StartError::ReplayCopy(format!(
            "{} contains a copy of node {}'s snapshot and log made by `seachange replay --from`, and a node \
                 cannot serve from it: replay it (seachange replay --data), or give this node its own directory \
                 (--data)",
            config.data.display(),
            copied.node
        )));
    }
    Ok(())
}

/// Waits until the disk has the minimum free space. Without it, the node would fail at its first write.
async fn wait_for_disk_space(config: &Config, environment: &Environment) {
    let mut warned = false;
    loop {
        match environment.disk.free_bytes(&config.data) {
            Ok(free) if free < DISK_START_BYTES_MIN => {
                if !warned {
                    warn!(
                        free,
                        needed = DISK_START_BYTES_MIN,
                        data = %config.data.display(),
                        "the disk is full: waiting for free space before starting this node"
                    );
                }
                warned = true;
            }
            // If the free space cannot be determined, later writes will report a full disk.
            Ok(_) | Err(_) => return,
        }
        environment.sleep(REBUILD_RETRY).await;
    }
}

async fn open_stores(config: &Config, context: &RepairContext<'_>) -> Result<Stores, OpenError> {
    let opened = context.open_log()?;
    for warning in opened.warnings {
        warn!("{warning}");
    }
    let log = opened.log;
    match open_rest(config, context, &log) {
        Ok(stores) => Ok(stores),
        Err(fault) => {
            // The log is reopened after the other stores have been repaired.
            log.shutdown().await;
            if let OpenError::Damaged(reason) = &fault {
                context.lifecycle.log_data_damage(reason);
            }
            Err(fault)
        }
    }
}

fn open_rest(config: &Config, context: &RepairContext<'_>, log: &Log) -> Result<Stores, OpenError> {
    let (environment, lifecycle) = (context.environment, context.lifecycle);
    let directory = lifecycle.state_directory(lifecycle.metadata().generation);
    let backend = (context.backend)(&directory).map_err(|error| match error {
        state::Error::Damaged { .. } => OpenError::Damaged(error.to_string()),
        state::Error::Format(error) => other(unusable(&error)),
        state::Error::Store { .. } => other(error),
    })?;
    let state = State::open(backend, config.state);

    let machine = Machine::load(&state).map_err(unreadable)?;
    let applied = machine.applied();
    if let Some((purged, _)) = log.purged().filter(|(purged, _)| *purged > applied) {
        return Err(OpenError::Damaged(format!(
            "the state is at entry {applied}, but the log begins after entry {purged}: a checkpoint was lost"
        )));
    }
    if log.last().is_none() && once_had_entries(context, log) {
        let reason = format!(
            "the log in {} is missing its entries",
            config.data.join("log").display()
        );
        return Err(OpenError::LogDamaged(reason));
    }
    // An entry is applied only after it is durable in the log, so the missing entries were acknowledged and then lost.
    let last = log.last().map(|(last, _)| last).unwrap_or_default();
    if applied > last {
        let reason =
            format!("the log ends at entry {last}, but the state is at entry {applied}: the end of the log was lost");
        return Err(OpenError::LogDamaged(reason));
    }
    let streams = Streams::open_for(environment, &config.data.join("streams"), config.streams, &machine);
    let streams = streams.map_err(|error| match error {
        streams::Error::Damaged { .. } | streams::Error::Short { .. } => OpenError::Damaged(error.to_string()),
        // A segment with a corrupt header cannot be distinguished from a file that is not a segment.
        streams::Error::Format(store::format::Error::Unreadable { .. }) => OpenError::Damaged(error.to_string()),
        streams::Error::Format(_)
        | streams::Error::Trimmed { .. }
        | streams::Error::Offloaded(_)
        | streams::Error::Lost { .. }
        | streams::Error::Name(_)
        | streams::Error::Order { .. }
        | streams::Error::Disk { .. } => other(error),
    })?;
    let snapshot_store =
        SnapshotStore::open(environment.disk.clone(), &config.data, context.identity.cluster).map_err(other)?;
    snapshot_store.forget_after(applied).map_err(other)?;
    let shared = SharedState { machine, state };
    let helps = |purged| snapshot_store.newest().is_some_and(|newest| newest.index >= purged);
    if log.purged().is_some_and(|(purged, _)| !helps(purged)) {
        first_snapshot(&shared, &streams, log, &snapshot_store)?;
    }
    snapshot_store.set_reserve(config.maintenance.disk_reserve_bytes);
    // Retention must be set up before the Raft library purges any entries.
    let retained = ReplayRetention::new(log.clone(), snapshot_store, config.maintenance.replay_keep_bytes);
    if config.backup.is_some() {
        retained.hold_for_backup(Some(log.purged().map(|(purged, _)| purged).unwrap_or_default()), true);
    }
    if retained.is_enabled() {
        retained.update(shared.machine.catalog()).map_err(other)?;
    }
    Ok(Stores {
        log: log.clone(),
        shared,
        streams,
        retained,
    })
}

/// Returns whether there is evidence that a log that is now empty once contained entries.
fn once_had_entries(context: &RepairContext<'_>, log: &Log) -> bool {
    // The node learns of other members only from the log. A node that has just joined can learn that an entry is
    // committed before it has written that entry, but the founding node cannot.
    let founder = context.identity.node == NodeId(1);
    context.lifecycle.knows_others(context.identity.node) || founder && log.knew_committed()
}

/// Creates a snapshot of the current state. The Raft library requires that a node with a purged log has a snapshot from
/// which the log continues.
fn first_snapshot(
    shared: &SharedState,
    streams: &Streams,
    log: &Log,
    snapshot_store: &SnapshotStore,
) -> Result<(), OpenError> {
    info!("creating a snapshot: the log was purged, and no snapshot covers the purged entries");
    let backend = shared.state.backend();
    let members = checkpoint::load_members(&shared.state).map_err(unreadable)?;
    let index = shared.machine.applied();
    let plan = Plan {
        index,
        term: log.term_at(index).unwrap_or_default(),
        digest: shared.machine.digest(),
        members: members.map(|members| members.to_bytes()).unwrap_or_default().into(),
        streams: streams.listing(),
        is_alone: shared.machine.catalog().voters.len() <= 1,
    };
    match snapshot_store.create(&plan, &*backend.view()) {
        Ok(_) => Ok(()),
        Err(StorageProblem::Damaged(reason)) => Err(OpenError::Damaged(reason)),
        Err(error @ (StorageProblem::LogDamaged(_) | StorageProblem::Stopping | StorageProblem::Failed(_))) => {
            Err(other(error))
        }
    }
}
