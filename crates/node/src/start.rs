//! Node startup: opens the data on disk, starts Raft, and then starts the components that depend on them.

mod memory;
mod open;
mod private;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use environment::channel::mpsc;
use environment::{Environment, Listener};
use host::RehearsalHost;
use machine::{Index, Machine, NodeId, ReadError, RegisterNode, RowSums, Term};
use parking_lot::{Mutex, RwLock};
use store::format::identity::StoredIdentity;
use store::log::Log;
use store::streams::StreamReader;

use crate::applier::{Applier, Held, Order};
use crate::batches::Batches;
use crate::calls::{Answers, LeaderCalls};
use crate::checkpoint::{self, MembersRow};
use crate::clocks::Clocks;
use crate::condition::{Condition, unusable};
use crate::copies::Copies;
use crate::driver::{Admission, Driver};
use crate::executors::Hands;
use crate::fitness::Fitness;
use crate::followers::Followers;
use crate::handle::Handle;
use crate::limits::{CHECKPOINT_APPLYING, CHECKPOINT_BYTES};
use crate::measures::{GroupWatch, Measures, Observed};
use crate::node::{Config, Node, StartError};
use crate::peer::Peers;
use crate::peer::server::Server;
use crate::progress::Progress;
use crate::published::{Facts, Published};
use crate::quarantine::Quarantine;
use crate::raft::{Group, Parts, PeerService, Queue};
use crate::reads::{Freshness, Readers};
use crate::repair::OpenBackend;
use crate::retained::Retained;
use crate::room::Room;
use crate::snapshots::Trouble;
use crate::upkeep::Upkeep;

/// The components that exist once the applier is running.
struct Applying {
    group: Group,
    held: Arc<RwLock<Held>>,
    upkeep: Upkeep,
    log: Log,
    applied_bytes: Arc<AtomicU64>,
    streams: StreamReader,
    queue: Queue,
    clocks: Clocks,
    measures: Arc<Measures>,
    followers: Followers,
    fitness: Fitness,
}

/// Starts a node with the given state backend and peer listener.
pub async fn start(
    config: Config,
    environment: Environment,
    backend: Box<OpenBackend>,
    peer_listener: Box<dyn Listener>,
) -> Result<Node, StartError> {
    let (lock, opened) = open::open(&config, &environment, &*backend, &*peer_listener).await?;
    let (identity, condition, parts) = (opened.identity, opened.condition, opened.parts);
    let log = parts.log.clone();
    let published = Arc::new(Published::default());
    published.publish(facts_of(&parts.held.machine));
    let measures = Arc::new(Measures::new(identity.node, environment.clock.clone()));
    let peers = Peers::new(
        environment.clone(),
        identity.cluster,
        config.peer_address.clone(),
        published.clone(),
        measures.clone(),
    )
    .knowing(config.level_max);
    let (orders, orders_in) = mpsc::unbounded_channel();
    let told = (orders.clone(), orders_in);
    let applying = start_applying(&config, &environment, parts, &peers, &published, &condition, told).await?;
    let leader = LeaderCalls::new(peers.clone(), applying.group.clone());
    let room = Room::new(config.upkeep.disk_reserve_bytes);
    room.look(condition.free_bytes());
    let handle = start_handle(&config, &environment, identity, &applying, &leader, &published, &room);
    let server = Server {
        peers,
        raft: PeerService::new(applying.group.clone(), condition.clone(), room.clone()),
        calls: Arc::new(Answers {
            cluster: handle.clone(),
            group: applying.group.clone(),
            leader: leader.clone(),
            upkeep: applying.upkeep.clone(),
            batches: Batches::new(environment.clone(), handle.clone()),
            environment: environment.clone(),
            followers: applying.followers.clone(),
            fitness: applying.fitness.clone(),
        }),
        stop: published.clone(),
    };
    environment.spawn("peer server", server.run(peer_listener));
    if opened.founding {
        let founded = applying.group.found(identity.node, &config.peer_address).await;
        founded.map_err(StartError::Store)?;
    }
    let observed = Arc::new(Observed {
        measures,
        handle: handle.clone(),
        log: log.clone(),
        queue: applying.queue.clone(),
        held: Arc::downgrade(&applying.held),
    });
    let upkeep = applying.upkeep.clone();
    let register = register_of(&config, identity.nonce);
    let (join, standing) = (config.join.clone(), standing_of(&config));
    hands_of(config, &environment, &handle, applying, leader, published, room, &log).start(register, join, standing);
    Ok(Node {
        observed,
        handle,
        environment,
        upkeep,
        orders,
        log,
        condition,
        endings: Mutex::new(Some(opened.endings)),
        _lock: lock,
    })
}

/// Assembles the context for the background tasks.
#[expect(
    clippy::too_many_arguments,
    reason = "this function combines everything that startup has created"
)]
fn hands_of(
    config: Config,
    environment: &Environment,
    handle: &Arc<Handle>,
    applying: Applying,
    leader: LeaderCalls,
    published: Arc<Published>,
    room: Room,
    log: &Log,
) -> Hands {
    Hands {
        environment: environment.clone(),
        node: handle.node,
        group: applying.group,
        cluster: handle.clone(),
        leader,
        published,
        held: applying.held,
        registry: config.registry,
        upkeep: applying.upkeep,
        options: config.upkeep,
        applied_bytes: applying.applied_bytes,
        log: log.clone(),
        room,
        clocks: applying.clocks,
        streams: applying.streams,
        retention: config.retention,
        measures: applying.measures,
        followers: applying.followers,
        fitness: applying.fitness,
        lags: Arc::default(),
    }
}

/// Returns this node's configured attributes. `named` is set only if the default name was given explicitly, because any
/// other name is explicit by definition.
fn standing_of(config: &Config) -> machine::MemberNotes {
    machine::MemberNotes {
        zone: config.zone.clone(),
        named: config.named && config.name == machine::UNNAMED,
        kafka: config.kafka_address.clone(),
        ..Default::default()
    }
}

/// Returns this node's registration.
fn register_of(config: &Config, nonce: u64) -> RegisterNode {
    RegisterNode {
        nonce,
        name: config.name.clone(),
        peer_address: config.peer_address.clone(),
        http_address: config.http_address.clone(),
        level_max: config.level_max,
        binary: env!("CARGO_PKG_VERSION").to_owned(),
    }
}

type Orders = (mpsc::UnboundedSender<Order>, mpsc::UnboundedReceiver<Order>);

/// Starts the Raft group, and the applier on a dedicated thread.
async fn start_applying(
    config: &Config,
    environment: &Environment,
    parts: open::Parts,
    peers: &Peers,
    published: &Arc<Published>,
    condition: &Condition,
    (orders, orders_in): Orders,
) -> Result<Applying, StartError> {
    let open::Parts {
        log,
        held,
        streams,
        retained,
    } = parts;
    let ((members, sums), reader) = (own_rows(&held)?, streams.reader());
    let (flushed, queue) = (Arc::new(Progress::default()), Queue::new(peers.measures().clone()));
    flushed.set(log.flushed().unwrap_or_default());
    let group = Parts {
        peers: peers.clone(),
        log: log.clone(),
        flushed: flushed.clone(),
        queue: queue.clone(),
        applied: term_of(&log, held.machine.applied()),
        members: members.as_ref().map(|row| row.0.clone()),
        retained: retained.clone(),
        log_keep_entries: config.upkeep.log_keep_entries,
        campaigns: condition.votes_from().is_none(),
        measures: peers.measures().clone(),
    };
    let group = Group::start(group).await.map_err(StartError::Store)?;
    let (held, applied_bytes) = (Arc::new(RwLock::new(held)), Arc::<AtomicU64>::default());
    let applier = Applier {
        environment: environment.clone(),
        held: held.clone(),
        streams,
        log: log.clone(),
        flushed,
        published: published.clone(),
        queue: queue.clone(),
        applications: config.registry.host(),
        converter: config.registry.host(),
        rehearsal: RehearsalHost::new(peers.node(), &config.registry),
        level_max: config.level_max,
        level_noted: held.read().machine.catalog().cluster.level,
        members,
        quarantine: quarantine_of(condition, held.read().machine.applied())?,
        parked_for: None,
        measures: peers.measures().clone(),
        checkpoint_after: checkpoint_after(peers.node()),
        sums,
        keeper: retained.keeper().clone(),
        applied_bytes: applied_bytes.clone(),
    };
    let upkeep = upkeep_of(environment, peers, retained, condition, published, &orders);
    run_applier(environment, applier, (orders, orders_in), condition);
    Ok(Applying {
        group,
        held,
        upkeep,
        log,
        applied_bytes,
        streams: reader,
        queue,
        clocks: Clocks::new(peers.node(), environment.clock.clone(), published.clone()),
        measures: peers.measures().clone(),
        followers: Followers::default(),
        fitness: Fitness::default(),
    })
}

/// Loads the membership and the checksum of the state machine's internal rows from the last checkpoint.
fn own_rows(held: &Held) -> Result<(Option<MembersRow>, RowSums), StartError> {
    let members = checkpoint::load_members(&held.state).map_err(store_error)?;
    Ok((members, checkpoint::load_sums(&held.state).map_err(store_error)?))
}

fn quarantine_of(condition: &Condition, applied: Index) -> Result<Quarantine, StartError> {
    Quarantine::read(condition, applied).map_err(|error| store_error(unusable(&error)))
}

fn upkeep_of(
    environment: &Environment,
    peers: &Peers,
    kept: Retained,
    condition: &Condition,
    published: &Arc<Published>,
    orders: &mpsc::UnboundedSender<Order>,
) -> Upkeep {
    let owner = (peers.cluster(), peers.node());
    let (shown, told) = (published.clone(), orders.clone());
    Upkeep::new(environment.clone(), owner, kept, condition.clone(), shown, told)
}

/// Returns the checkpoint thresholds: dirty bytes, and time spent applying entries. They vary by node id. All members
/// apply the same entries, so with equal thresholds they would checkpoint at the same time and delay every log sync.
/// With staggered thresholds, a majority is usually not checkpointing.
fn checkpoint_after(node: NodeId) -> (usize, Duration) {
    let thirds = 3 + (node.0 % 3) as u8;
    (
        CHECKPOINT_BYTES / 3 * usize::from(thirds),
        CHECKPOINT_APPLYING / 3 * u32::from(thirds),
    )
}

fn term_of(log: &Log, applied: Index) -> Option<(Index, Term)> {
    log.term_at(applied).map(|term| (applied, term))
}

/// Runs the applier on a dedicated thread. If it fails, checks the state for corruption, so that the node does not
/// restart with corrupt data.
fn run_applier(environment: &Environment, applier: Applier, (orders, orders_in): Orders, condition: &Condition) {
    let (queue, held, condition) = (applier.queue.clone(), applier.held.clone(), condition.clone());
    environment.spawn_worker("applier", async move {
        if let Err(reason) = applier.run(orders_in, orders).await {
            let backend = held.read().state.backend();
            let files = || backend.check_files().map_err(Trouble::from);
            match checkpoint::check_rows(&*backend.view()).and_then(|_| files()) {
                Ok(()) => condition.broken(reason),
                // A temporary failure, such as the open file limit, is no reason to discard the data.
                Err(Trouble::Failed(why)) => condition.broken(format!("{reason}; reading its rows also failed: {why}")),
                Err(Trouble::Damaged(why) | Trouble::LogDamaged(why)) => condition.damaged(&why),
            }
        }
        // Close the queue last. A closed queue signals that the node has stopped, and any required repair must be
        // recorded by then.
        queue.close();
    });
}

/// Starts the driver and the readers, and returns the node's handle.
fn start_handle(
    config: &Config,
    environment: &Environment,
    identity: StoredIdentity,
    applying: &Applying,
    leader: &LeaderCalls,
    published: &Arc<Published>,
    room: &Room,
) -> Arc<Handle> {
    let readers = Readers::start(
        environment,
        &applying.held,
        &config.registry,
        &applying.streams,
        applying.upkeep.condition(),
        published,
        &applying.clocks,
    );
    let fresh = leader.clone();
    let freshness = Freshness::start(environment, move || {
        let fresh = fresh.clone();
        async move { fresh.read_index().await.map_err(ReadError::Unconfirmed) }
    });
    let (events, events_in) = mpsc::unbounded_channel();
    let measures = applying.measures.clone();
    let driver = Driver::new(
        environment.clone(),
        applying.group.clone(),
        events_in,
        events.clone(),
        applying.clocks.clone(),
        published.clone(),
        measures.clone(),
    );
    environment.spawn("driver", driver.run());
    let copies = Copies::new(
        environment.clone(),
        (identity.cluster, identity.node),
        applying.upkeep.clone(),
        applying.log.clone(),
        published.clone(),
    );
    Arc::new(Handle {
        node: identity.node,
        cluster: identity.cluster,
        group: applying.group.clone(),
        events,
        admission: Admission::default(),
        published: published.clone(),
        group_changed: watch_group(environment, &applying.group, published, &measures),
        readers,
        clocks: applying.clocks.clone(),
        freshness,
        streams: applying.streams.clone(),
        stopping: AtomicBool::new(false),
        upkeep: applying.upkeep.clone(),
        copies,
        leader: leader.clone(),
        room: room.clone(),
        measures,
        log: applying.log.clone(),
        followers: applying.followers.clone(),
        fitness: applying.fitness.clone(),
        registry: config.registry.clone(),
        draining: Default::default(),
    })
}

fn store_error(error: impl std::fmt::Display) -> StartError {
    StartError::Store(error.to_string())
}

fn facts_of(machine: &Machine) -> Facts {
    Facts {
        applied: machine.applied(),
        time: machine.time(),
        digest: machine.digest(),
        catalog: machine.catalog().clone(),
        consumers: machine.consumers().clone(),
        kafka: machine.kafka().clone(),
        comparison: machine.comparison().clone(),
        marked: machine.marked(),
        timer_next: machine.timer_next(),
        parked: None,
        failed_at: None,
    }
}

/// Returns a [`Progress`] that wakes its waiters whenever the role, the leader or the membership changes.
fn watch_group(
    environment: &Environment,
    group: &Group,
    stop: &Arc<Published>,
    measures: &Arc<Measures>,
) -> Arc<Progress> {
    let changed = Arc::new(Progress::default());
    let (moved, mut watch, stop) = (changed.clone(), group.watch(), stop.clone());
    let (group, mut teller) = (group.clone(), GroupWatch::new(measures.clone()));
    environment.spawn("group watch", async move {
        teller.look(&group.view());
        while !stop.applied.is_closed() && watch.changed().await {
            moved.wake();
            teller.look(&group.view());
        }
    });
    changed
}
