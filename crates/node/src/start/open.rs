//! Opens everything that lies in the data directory, after what the notes ask for was done to it.

use std::path::Path;

use environment::channel::mpsc;
use environment::{Disk, Environment, FileLock, Listener};
use machine::{Machine, NodeId, StateError};
use store::durable;
use store::format::identity::StoredIdentity;
use store::format::{Repair, copied};
use store::log::{self, Identity, Log};
use store::state::{self, State};
use store::streams::{self, Streams};
use tracing::{info, warn};

use crate::applier::Held;
use crate::checkpoint::{self, Plan};
use crate::condition::{Condition, Ending, rebuild_remedy, removal, unusable};
use crate::identity;
use crate::limits::{DISK_START_BYTES_MIN, REBUILD_RETRY, REBUILDS_MAX};
use crate::node::{Config, StartError};
use crate::peer;
use crate::peer::frames::{Dismissed, Hello};
use crate::recovery;
use crate::repair::{Bundle, INCOMING, LogFate, OpenBackend, Site, install, rebuild};
use crate::retained::Retained;
use crate::snapshots::{Keeper, Trouble};
use crate::start::{memory, private};
use crate::upkeep::hello;

/// What lies on this node's disk, opened.
pub struct Parts {
    /// The log.
    pub log: Log,
    /// The machine with its tables.
    pub held: Held,
    /// The streams.
    pub streams: Streams,
    /// The snapshots, and what is kept for replay.
    pub retained: Retained,
}

/// A data directory that is this node's.
pub struct Opened {
    /// Whose it is.
    pub identity: StoredIdentity,
    /// Whether the node is to found its cluster.
    pub founding: bool,
    /// Its condition.
    pub condition: Condition,
    /// How the node ends by itself.
    pub endings: mpsc::UnboundedReceiver<Ending>,
    /// What lies in it.
    pub parts: Parts,
}

/// Why the parts could not be opened.
enum Fault {
    /// The state or the streams cannot be trusted.
    Damaged(String),
    /// Something that a person must look at.
    Other(StartError),
}

fn other(error: impl std::fmt::Display) -> Fault {
    Fault::Other(StartError::Store(error.to_string()))
}

/// Takes the data directory for this process, and makes it if it is not there.
fn lock(disk: &dyn Disk, data: &Path) -> Result<Box<dyn FileLock>, StartError> {
    let store = |error: std::io::Error| StartError::Store(format!("{}: {error}", data.display()));
    disk.create_dir_all(data).map_err(store)?;
    let path = data.join("lock");
    disk.lock(&path).map_err(|error| match error.kind() {
        std::io::ErrorKind::WouldBlock => StartError::InUse(data.to_owned()),
        std::io::ErrorKind::IsADirectory => StartError::Store(format!(
            "{} is a directory, and a file belongs there: remove it",
            path.display()
        )),
        _ => store(error),
    })
}

/// Syncs the data directory and the path to it. The directory may be new, or the previous process may have replaced the
/// identity or the notes and ended before it synced the rename.
fn sync_data_directory(disk: &dyn Disk, data: &Path) -> Result<(), StartError> {
    let synced = disk.sync_dir(data).and_then(|()| durable::sync_ancestors(disk, data));
    synced.map_err(|error| StartError::Store(format!("cannot sync {}: {error}", data.display())))
}

/// Opens everything; waits where the disk has no room, and rebuilds what cannot be trusted.
pub async fn open(
    config: &Config,
    environment: &Environment,
    backend: &OpenBackend,
    listener: &dyn Listener,
) -> Result<(Box<dyn FileLock>, Opened), StartError> {
    let disk = environment.disk.clone();
    let lock = lock(&*disk, &config.data)?;
    require_no_copy(config, environment)?;
    private::close(&*disk, &config.data);
    wait_for_room(config, environment).await;
    sync_data_directory(&*disk, &config.data)?;
    let (identity, founding) = identity::of(config, environment, listener).await?;
    let read = Condition::read(disk, &config.data);
    let (condition, endings) = read.map_err(|error| StartError::Store(unusable(&error)))?;
    let site = Site {
        environment,
        condition: &condition,
        identity: Identity {
            cluster: identity.cluster,
            node: identity.node,
        },
        log: config.log,
        backend,
    };
    require_log(&site)?;
    let mut rebuilt = 0;
    let parts = loop {
        repair(&site, &identity).await?;
        match open_parts(config, &site).await {
            Ok(parts) => break parts,
            Err(Fault::Other(error)) => return Err(error),
            Err(Fault::Damaged(reason)) if rebuilt == REBUILDS_MAX => {
                return Err(StartError::Store(format!(
                    "{reason}; it was rebuilt {rebuilt} times and still cannot be read: a binary older than the one that \
                     wrote it (this one is {}), or a disk that fails",
                    env!("CARGO_PKG_VERSION")
                )));
            }
            Err(Fault::Damaged(reason)) => {
                rebuilt += 1;
                let repair = Some(Repair::Rebuild { reason });
                condition
                    .note(|notes| notes.repair = repair)
                    .map_err(StartError::Store)?;
            }
        }
    };
    // What a snapshot brought may be of a later level than what lay here before.
    let level = parts.held.machine.catalog().cluster.level;
    store::format::identity::raise(&*environment.disk, &config.data, level)
        .map_err(|error| StartError::Store(unusable(&error)))?;
    if let Err(error) = settle(config, environment, listener, &identity, (&condition, &parts)).await {
        parts.log.shutdown().await;
        return Err(error);
    }
    let opened = Opened {
        identity,
        founding,
        condition,
        endings,
        parts,
    };
    Ok((lock, opened))
}

/// A node has a log from the moment on that it has an identity. One that has lost it has forgotten its vote and the entries
/// that it had promised to keep: it must not vote as if nothing had happened.
fn require_log(site: &Site<'_>) -> Result<(), StartError> {
    let directory = site.condition.data().join("log");
    let there =
        log::exists(&*site.environment.disk, &directory).map_err(|error| StartError::Store(error.to_string()))?;
    // What is to be taken from the other members may be gone already.
    if there || matches!(site.condition.notes().repair, Some(Repair::RebuildAll { .. })) {
        return Ok(());
    }
    Err(lost_log(site))
}

fn lost_log(site: &Site<'_>) -> StartError {
    let data = site.condition.data();
    let remedy = match site.condition.knows_others(site.identity.node) {
        true => rebuild_remedy(data),
        false => "restore a backup (seachange restore)".to_owned(),
    };
    StartError::Store(format!(
        "{} is the data directory of node {}, and its log is gone. The node had promised to keep what stood in it, so it must \
         not vote as if nothing had happened: acknowledged commands could be lost. If the files are elsewhere, bring them \
         back. Otherwise let the node join as a new member, with an empty directory (--data) and the peer address of a member \
         (--join); or, {remedy}",
        data.display(),
        site.identity.node
    ))
}

/// What the others must say before this node serves.
async fn settle(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    identity: &StoredIdentity,
    (condition, parts): (&Condition, &Parts),
) -> Result<(), StartError> {
    require_complete_recovery(config, &parts.log, identity)?;
    let catalog = parts.held.machine.catalog();
    let registered = catalog.cluster.nodes.get(&identity.node);
    let registered = registered.map(|node| node.peer_address.clone());
    settle_address(config, environment, listener, identity, (condition, registered)).await?;
    if recovery::is_fresh(&parts.log) {
        return Ok(());
    }
    let checked = memory::check(environment, listener, identity, (catalog, &parts.log), condition).await;
    checked.map_err(StartError::Store)
}

fn require_complete_recovery(config: &Config, log: &Log, identity: &StoredIdentity) -> Result<(), StartError> {
    match recovery::interrupted_after(log, identity.node).map_err(StartError::Store)? {
        None => Ok(()),
        Some(_) => Err(StartError::Store(format!(
            "cannot start on {}: `seachange recover apply` was interrupted before it recorded the new epoch. Run that command \
             again with the same plan",
            config.data.display()
        ))),
    }
}

/// A node that comes back at another address may be a copy of one that still runs.
async fn settle_address(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    identity: &StoredIdentity,
    (condition, registered): (&Condition, Option<String>),
) -> Result<(), StartError> {
    let noted = condition.notes().peers.remove(&identity.node);
    // Earlier releases noted the other members only.
    let before = noted.or(registered).filter(|before| !before.is_empty());
    if let Some(before) = before.filter(|before| *before != config.peer_address) {
        identity::require_gone(config, environment, listener, (identity, &before)).await?;
    }
    let here = config.peer_address.clone();
    condition
        .note(|notes| drop(notes.peers.insert(identity.node, here)))
        .map_err(StartError::Store)
}

/// Nobody serves from what was copied for a replay.
fn require_no_copy(config: &Config, environment: &Environment) -> Result<(), StartError> {
    let copied = copied::read(&*environment.disk, &config.data).map_err(|error| {
        StartError::Store(format!(
            "{error}: such a file lies beside a copy for replay, and nobody may serve from one; give this node a directory of \
             its own (--data)"
        ))
    })?;
    if let Some(copied) = copied {
        return Err(StartError::Store(format!(
            "{} holds a copy of node {}'s snapshot and log that `seachange replay --from` has taken, and nobody may serve \
             from it: replay it (seachange replay --data), or give this node a directory of its own (--data)",
            config.data.display(),
            copied.node
        )));
    }
    Ok(())
}

/// A node that finds no room at all would only fail at its first write.
async fn wait_for_room(config: &Config, environment: &Environment) {
    let mut told = false;
    loop {
        match environment.disk.free_bytes(&config.data) {
            Ok(free) if free < DISK_START_BYTES_MIN => {
                if !told {
                    warn!(
                        free,
                        needed = DISK_START_BYTES_MIN,
                        data = %config.data.display(),
                        "the disk is full: waiting for room before this node starts"
                    );
                }
                told = true;
            }
            // Where the system cannot tell, the writes themselves will.
            Ok(_) | Err(_) => return,
        }
        environment.sleep(REBUILD_RETRY).await;
    }
}

/// Does what the notes ask for.
async fn repair(site: &Site<'_>, identity: &StoredIdentity) -> Result<(), StartError> {
    let hello = hello(identity.cluster, identity.node);
    let dismissed = dismissed(site, &hello);
    let repairing = repair_noted(site, &hello);
    futures::pin_mut!(repairing, dismissed);
    match futures::future::select(repairing, dismissed).await {
        futures::future::Either::Left((done, _)) => done.map_err(StartError::Store),
        futures::future::Either::Right((why, _)) => Err(StartError::Removed(removal(&why, site.condition.data()))),
    }
}

/// Ends when a member says that this node is none any more: then nobody gives it a snapshot.
async fn dismissed(site: &Site<'_>, hello: &Hello) -> String {
    loop {
        site.environment.sleep(REBUILD_RETRY).await;
        for address in site.condition.notes().peers.values() {
            let called = peer::connect(site.environment, address, hello).await;
            let why = called.err().and_then(|error| Dismissed::of(&error));
            if let Some(why) = why {
                return why;
            }
        }
    }
}

async fn repair_noted(site: &Site<'_>, hello: &Hello) -> Result<(), String> {
    match site.condition.notes().repair {
        None => Ok(()),
        Some(Repair::Install) => {
            let bundle = Bundle::at(&site.condition.data().join(INCOMING));
            match install(site, &bundle, LogFate::Keep).await {
                Ok(_) => Ok(()),
                // What is here is as good as before, and the leader offers its snapshot again.
                Err(why) => {
                    warn!(why, "the snapshot that arrived cannot be installed");
                    site.condition.note(|notes| notes.repair = None)
                }
            }
        }
        Some(Repair::Rebuild { reason }) => rebuild(site, hello, &reason, false).await,
        Some(Repair::RebuildAll { reason }) => rebuild(site, hello, &reason, true).await,
    }
}

async fn open_parts(config: &Config, site: &Site<'_>) -> Result<Parts, Fault> {
    let opened = site.open_log().map_err(other)?;
    for warning in opened.warnings {
        warn!("{warning}");
    }
    let log = opened.log;
    match open_rest(config, site, &log) {
        Ok(parts) => Ok(parts),
        Err(fault) => {
            // Its files are opened again after what is wrong with the others was mended.
            log.shutdown().await;
            if let Fault::Damaged(reason) = &fault {
                site.condition.tell_damage(reason);
            }
            Err(fault)
        }
    }
}

fn open_rest(config: &Config, site: &Site<'_>, log: &Log) -> Result<Parts, Fault> {
    let (environment, condition) = (site.environment, site.condition);
    let directory = condition.state_directory(condition.notes().generation);
    let backend = (site.backend)(&directory).map_err(|error| match error {
        state::Error::Damaged { .. } => Fault::Damaged(error.to_string()),
        state::Error::Format(error) => other(unusable(&error)),
        state::Error::Store { .. } => other(error),
    })?;
    let state = State::open(backend, config.state);
    let unreadable = |error: StateError| match error {
        StateError::Damaged(_) => Fault::Damaged(error.to_string()),
        StateError::Failed(_) => other(error),
    };
    let machine = Machine::load(&state).map_err(unreadable)?;
    let applied = machine.applied();
    if let Some((purged, _)) = log.purged().filter(|(purged, _)| *purged > applied) {
        return Err(Fault::Damaged(format!(
            "the state is as of entry {applied}, and the log begins after entry {purged}: a checkpoint was lost"
        )));
    }
    if log.last().is_none() && has_held_records(site, log) {
        return Err(Fault::Other(lost_log(site)));
    }
    // Nothing is applied before it is durable in the log, so what is missing there was promised and is lost.
    let last = log.last().map(|(last, _)| last).unwrap_or_default();
    if applied > last {
        return Err(other(format!(
            "the log ends with entry {last}, and the state is as of entry {applied}: the log has lost its end; {}",
            rebuild_remedy(&config.data)
        )));
    }
    let streams = Streams::open(
        environment,
        &config.data.join("streams"),
        config.streams,
        machine.streams(),
        machine.stream_starts(),
    )
    .map_err(|error| match error {
        streams::Error::Damaged { .. } | streams::Error::Short { .. } => Fault::Damaged(error.to_string()),
        // A segment whose header is damaged cannot be told from one that never was one.
        streams::Error::Format(store::format::Error::Unreadable { .. }) => Fault::Damaged(error.to_string()),
        streams::Error::Format(_)
        | streams::Error::Trimmed { .. }
        | streams::Error::Name(_)
        | streams::Error::Order { .. }
        | streams::Error::Disk { .. } => other(error),
    })?;
    let keeper = Keeper::open(environment.disk.clone(), &config.data, site.identity.cluster).map_err(other)?;
    keeper.forget_after(applied).map_err(other)?;
    let held = Held { machine, state };
    let helps = |purged| keeper.newest().is_some_and(|newest| newest.index >= purged);
    if log.purged().is_some_and(|(purged, _)| !helps(purged)) {
        first_snapshot(&held, &streams, log, &keeper)?;
    }
    // Before the Raft crate lets go of anything.
    let retained = Retained::new(log.clone(), keeper, config.upkeep.replay_keep_bytes);
    if retained.is_on() {
        retained.look(held.machine.catalog()).map_err(other)?;
    }
    Ok(Parts {
        log: log.clone(),
        held,
        streams,
        retained,
    })
}

/// Whether anything tells that a log that is empty was not always so.
fn has_held_records(site: &Site<'_>, log: &Log) -> bool {
    // The others are known from the log alone. A node that has just joined may hear that an entry is committed before it has
    // written that entry; one that founds its cluster cannot.
    let founder = site.identity.node == NodeId(1);
    site.condition.knows_others(site.identity.node) || founder && log.knew_committed()
}

/// A node whose log was purged must have a snapshot to give from which the log goes on: the Raft crate relies on it.
fn first_snapshot(held: &Held, streams: &Streams, log: &Log, keeper: &Keeper) -> Result<(), Fault> {
    info!("making a snapshot: the log was purged, and there is none from which it goes on");
    let backend = held.state.backend();
    let members = checkpoint::load_members(&held.state).map_err(|error| match error {
        StateError::Damaged(_) => Fault::Damaged(error.to_string()),
        StateError::Failed(_) => other(error),
    })?;
    let index = held.machine.applied();
    let plan = Plan {
        index,
        term: log.term_at(index).unwrap_or_default(),
        digest: held.machine.digest(),
        members: members.map(|members| members.to_bytes()).unwrap_or_default().into(),
        streams: streams.listing(),
    };
    match keeper.make(&plan, &*backend.view()) {
        Ok(_) => Ok(()),
        Err(Trouble::Damaged(reason)) => Err(Fault::Damaged(reason)),
        Err(error @ (Trouble::LogDamaged(_) | Trouble::Failed(_))) => Err(other(error)),
    }
}
