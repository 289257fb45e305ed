//! The nodes of the simulated clusters. Each has a machine on which its process can be started, killed and restarted.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use environment::channel::Notify;
use environment::{Disk, Environment};
use futures::{FutureExt, select_biased};
use host::NativeApplication;
use machine::{Cluster, LEVEL_MAX, Level, Status};
use node::StartError;
use parking_lot::Mutex;
use server::assemble::{self, Assembled, Binary};
use server::config::{Config, Flags, Options, Settings};
use server::running::{Dependencies, Running};
use store::log::Log;
use store::state::Backend;

use crate::oracles::logged_errors;
use crate::script::Script;
use crate::workloads::{self, EndpointsFn};
use crate::world::{
    Disconnect, Host, Incarnation, IncarnationId, JournalBackend, NodeClock, Rng, SimBucket, SimDisk, SimNetwork, World,
};

/// The port on which every node serves clients.
pub const HTTP_PORT: u16 = 7070;
/// The port on which every node serves its peers.
pub const PEER_PORT: u16 = 7071;
/// The port for Kafka clients, if the script has the Kafka workload.
pub const KAFKA_PORT: u16 = 9092;

/// The retention window of a simulated backup. It is short, so that objects expire during a run.
pub const BACKUP_RETENTION: Duration = Duration::from_secs(20);
/// An old page of another cluster, which the bucket holds from the start.
pub const FOREIGN_OBJECT: &str = "00000000000000aa/1/log/00000000000000000002-1-1-0-0-0-0";

/// The number of a node's machine. It starts at 1, and is part of the machine's address.
pub type Number = u8;
/// The machine that founds the first cluster.
pub const FIRST: Number = 1;

/// The zones of the first cluster's initial voters and standbys, if it has standbys.
const REGIONS: [&str; 2] = ["east", "west"];

/// The state of a node that the simulator can observe from outside the simulated world.
#[derive(Default)]
pub struct Observed {
    /// The node's cluster handle, once it is serving.
    pub cluster: Option<Arc<dyn Cluster>>,
    /// The node's log, once it is serving.
    pub log: Option<Log>,
    /// The node's monitoring handle, once it is serving.
    pub node: Option<Arc<node::Observed>>,
    /// The number of times that the process has started serving, including internal restarts.
    pub starts: u64,
    /// The reason that the process exited, if it has.
    pub ended: Option<Exit>,
    /// The last warning that the process has logged.
    pub warning: Option<String>,
    /// The codes of the errors that the process has logged since it last started serving, and of any failed entry.
    pub error_codes: BTreeSet<String>,
}

/// The reason that a process exited.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Exit {
    /// It was asked to stop.
    Requested,
    /// It stopped without being asked, for the given reason.
    Unrequested(String),
    /// It could not join the cluster.
    JoinFailed(String),
    /// It stopped because it was removed from the cluster.
    Removed(String),
}

/// Size limits of a simulated node. They are small, so that rotations, snapshots and scans happen often.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// The size of a log segment in bytes.
    pub log_segment_bytes: u64,
    /// The log growth, in bytes, after which a snapshot is created.
    pub snapshot_log_bytes: u64,
    /// The number of entries retained before a snapshot's index.
    pub log_keep_entries: u64,
    /// Bytes of snapshots and log retained so that replay can span a change. With zero, nothing is retained and the log
    /// is purged often.
    pub replay_keep_bytes: u64,
    /// Seconds between two scans.
    pub scan_seconds: u64,
}

impl Default for Sizes {
    fn default() -> Self {
        Sizes {
            log_segment_bytes: 1 << 20,
            snapshot_log_bytes: 64 << 10,
            log_keep_entries: 50,
            replay_keep_bytes: 0,
            scan_seconds: 40,
        }
    }
}

/// A simulated machine and its process.
pub struct Machine {
    pub number: Number,
    /// The machine that founded this machine's cluster.
    pub founder: Number,
    /// The machine's disk, which outlives its processes.
    pub disk: SimDisk,
    pub clock: NodeClock,
    /// The running process, if there is one.
    pub incarnation: Option<Incarnation>,
    /// The observable state of the current process.
    pub observed: Arc<Mutex<Observed>>,
    /// Whether the machine is powered off.
    pub powered_off: bool,
    /// Whether the machine can never start again.
    pub is_destroyed: bool,
    /// Whether the last request was to start the node. It may still be stopping because of an earlier request.
    pub should_run: bool,
    /// The highest level that the machine's binary supports.
    level_max: Level,
    /// The simulated time that compiling a module takes.
    compile_time: Duration,
    /// The number of processes that have been started on the machine.
    pub incarnations: u64,
    /// The reason for the last exit that was not requested.
    last_exit: Option<String>,
    stop: Arc<Notify>,
    config: Config,
    options: Options,
    rng: Rng,
}

/// All simulated machines.
pub struct Fleet {
    world: World,
    network: SimNetwork,
    rng: Rng,
    sizes: Sizes,
    /// See [`Script::zones`].
    zones: Vec<String>,
    /// The highest level that the nodes supported when the run began.
    pub first_level: Level,
    /// Whether nodes open a Kafka port when they start.
    pub serves_kafka: bool,
    /// The endpoints that nodes may call, if a workload has a receiver.
    endpoints: Option<EndpointsFn>,
    /// The destination of the first cluster's backup, if it has one.
    pub bucket: Option<SimBucket>,
    /// The bucket of tiered storage, if the script enables it. Both clusters use it.
    pub tier: Option<SimBucket>,
    has_standbys: bool,
    /// The native applications that every node links.
    pub native: Vec<NativeApplication>,
    /// The machines, ordered by number. Invariant: machine `n` is at index `n - 1`.
    pub machines: Vec<Machine>,
}

impl Fleet {
    /// Creates the machines of the script's first and second cluster, without starting them.
    ///
    /// # Errors
    /// Fails if the configuration is invalid, which is a bug in the simulator.
    pub fn new(world: &World, network: &SimNetwork, script: &Script) -> anyhow::Result<Fleet> {
        let rng = Rng::new(script.seed, "nodes");
        let (nodes, sizes) = (script.nodes, script.sizes);
        let level_max = script.level.map_or(LEVEL_MAX, Level);
        let machines = (1..=script.machines()).map(|number| {
            let is_standby = number > nodes + script.second_nodes;
            let founder = if number <= nodes || is_standby {
                FIRST
            } else {
                nodes + 1
            };
            let mut machine = Machine::new(world, &rng, number, founder, sizes)?;
            machine.config.zone = zone(&script.zones, number);
            if script.founders > 0 && founder == FIRST {
                machine.set_founders(script.founders)?;
            }
            if script.standbys > 0 && founder == FIRST {
                REGIONS[usize::from(is_standby)].clone_into(&mut machine.config.zone);
                machine.options.founding.standby = is_standby;
            }
            Ok(Machine { level_max, ..machine })
        });
        Ok(Fleet {
            world: world.clone(),
            network: network.clone(),
            machines: machines.collect::<anyhow::Result<_>>()?,
            rng,
            sizes,
            zones: script.zones.clone(),
            first_level: level_max,
            serves_kafka: false,
            endpoints: workloads::endpoints(&script.workloads),
            bucket: script.backup.then(|| {
                let bucket = SimBucket::new(Rng::new(script.seed, "bucket"));
                bucket.state().objects.insert(FOREIGN_OBJECT.to_owned(), Vec::new());
                bucket
            }),
            tier: script.tiering.then(|| SimBucket::new(Rng::new(script.seed, "tier"))),
            has_standbys: script.standbys > 0,
            native: workloads::native_applications(&script.workloads, &script.steps()),
        })
    }

    /// Adds a machine to the first cluster without starting it, as a learner if `learner` is set. Returns `None` if the
    /// maximum number of machines has been reached.
    pub fn add(&mut self, learner: bool) -> Option<Number> {
        let number = Number::try_from(self.machines.len() + 1)
            .ok()
            .filter(|number| *number < 50)?;
        let mut machine = Machine::new(&self.world, &self.rng, number, FIRST, self.sizes).ok()?;
        machine.config.learner = learner;
        machine.config.zone = zone(&self.zones, number);
        self.machines.push(machine);
        Some(number)
    }

    /// Returns whether the first cluster began with standbys.
    #[must_use]
    pub fn has_standbys(&self) -> bool {
        self.has_standbys
    }

    /// Makes a node of the first cluster join through the other machines in `zone`, and as a standby if it is elsewhere.
    pub fn join_through(&mut self, number: Number, zone: &str) -> Option<()> {
        let voters = self
            .of_cluster(FIRST)
            .filter(|it| it.zone() == zone && it.number != number);
        let addresses = voters.map(|machine| Host(machine.number).address(PEER_PORT).to_string().parse().ok());
        let mut addresses = addresses.collect::<Option<Vec<_>>>()?.into_iter();
        let machine = self.machine_mut(number).filter(|machine| machine.founder == FIRST)?;
        machine.config.join = Some(addresses.next()?);
        machine.options.founding.further_addresses = addresses.collect();
        machine.options.founding.standby = machine.zone() != zone;
        Some(())
    }

    /// Passes `--rejoin` to a node, from its next start on.
    pub fn set_rejoin(&mut self, number: Number) -> Option<()> {
        self.machine_mut(number)
            .map(|machine| machine.options.founding.rejoin = true)
    }

    /// Returns the machine with the given number.
    #[must_use]
    pub fn machine(&self, number: Number) -> Option<&Machine> {
        self.machines.get(usize::from(number).checked_sub(1)?)
    }

    fn machine_mut(&mut self, number: Number) -> Option<&mut Machine> {
        self.machines.get_mut(usize::from(number).checked_sub(1)?)
    }

    /// Starts a node's process, unless it is already running.
    pub fn start(&mut self, number: Number) {
        if let Some(machine) = self.machine_mut(number) {
            machine.should_run = true;
        }
        let kafka = self.serves_kafka.then(|| Host(number).address(KAFKA_PORT).to_string());
        let (world, network, native) = (self.world.clone(), self.network.clone(), self.native.clone());
        let (bucket, tier, endpoints) = (self.bucket.clone(), self.tier.clone(), self.endpoints);
        let Some(machine) = self
            .machine_mut(number)
            .filter(|it| it.incarnation.is_none() && !it.is_destroyed)
        else {
            return;
        };
        machine.config.kafka = kafka.and_then(|address| address.parse().ok());
        machine.powered_off = false;
        network.set_powered_off(Host(number), false);
        machine.incarnations += 1;
        machine.stop = Arc::new(Notify::new());
        *machine.observed.lock() = Observed::default();
        let (rng, clock) = (machine.rng.split(machine.incarnations), machine.clock.clone());
        let incarnation = Incarnation::start(&world, &network, Host(number), &machine.disk, clock, rng);
        let level_max = machine.level_max;
        let backup = bucket
            .filter(|_| machine.founder == FIRST)
            .map(|bucket| node::backup::Options {
                store: bucket.client(Host(number), &incarnation.environment),
                destination: "sim://bucket".to_owned(),
                is_encrypted: false,
                retention: BACKUP_RETENTION,
                snapshot_interval: Duration::from_secs(12),
                snapshot_log_bytes_min: 32 << 10,
                scrub_bytes: 1 << 40,
                copies_offloaded: false,
            });
        // The cache is small, so that most reads of old events reach the bucket.
        let tiering = tier.map(|bucket| node::tiering::Options {
            store: bucket.client(Host(number), &incarnation.environment),
            cache_bytes: 2 << 10,
            block_bytes: 4 << 10,
            scrub_bytes: 1 << 40,
            deletion_delay: Duration::from_secs(3),
        });
        let process = process(
            Settings {
                config: machine.config.clone(),
                options: machine.options.clone(),
            },
            Binary {
                native,
                level_max,
                backup,
                tiering,
                endpoints: endpoints.map(|create| create(&incarnation.environment)),
            },
            crate::world::with_compile_time(&incarnation.environment, machine.compile_time),
            machine.observed.clone(),
            machine.stop.clone(),
        );
        incarnation.environment.spawn("process", process);
        machine.incarnation = Some(incarnation);
        world.trace(format_args!("start {number}"));
    }

    /// Kills a node's process, as with SIGKILL. Its writes are preserved, and its connections are reset.
    pub fn kill(&mut self, number: Number) {
        self.end(number, Disconnect::Reset);
    }

    /// Kills a node's process, and prevents any later start.
    pub fn destroy(&mut self, number: Number) {
        self.kill(number);
        if let Some(machine) = self.machine_mut(number) {
            machine.is_destroyed = true;
        }
    }

    /// Cuts a machine's power. Unsynced writes may be lost, and its peers are not notified.
    pub fn lose_power(&mut self, number: Number) {
        self.end(number, Disconnect::Silence);
        let network = self.network.clone();
        if let Some(machine) = self.machine_mut(number) {
            machine.disk.lose_power();
            machine.powered_off = true;
            network.set_powered_off(Host(number), true);
            network.schedule_keepalive(Host(number));
        }
    }

    fn end(&mut self, number: Number, disconnect: Disconnect) {
        let (world, network) = (self.world.clone(), self.network.clone());
        let Some(machine) = self.machine_mut(number) else {
            return;
        };
        let Some(incarnation) = machine.incarnation.take() else {
            return;
        };
        world.trace(format_args!("end {number} {disconnect:?}"));
        // An interrupted sync fails, but a real process would not live to log that.
        logged_errors::ignoring(|| incarnation.end());
        machine.last_exit = machine.unrequested_exit().or(machine.last_exit.take());
        network.close_all(incarnation.id, disconnect);
        machine.disk.release_locks();
        let observed = std::mem::take(&mut *machine.observed.lock());
        *machine.observed.lock() = Observed {
            ended: observed.ended.clone(),
            error_codes: observed.error_codes.clone(),
            ..Observed::default()
        };
        drop(observed);
    }

    /// Sets the highest level that a node's binary supports, starting with its next start.
    pub fn set_binary(&mut self, number: Number, level_max: Level) -> Option<()> {
        self.machine_mut(number).map(|machine| machine.level_max = level_max)
    }

    /// Sets how long compiling a module takes, from the node's next start on.
    pub fn set_compile_time(&mut self, number: Number, time: Duration) -> Option<()> {
        self.machine_mut(number).map(|machine| machine.compile_time = time)
    }

    /// Asks a node's process to stop, as with SIGTERM.
    pub fn request_stop(&mut self, number: Number) {
        if let Some(machine) = self.machine_mut(number) {
            machine.should_run = false;
            machine.stop.notify_one();
        }
    }

    /// Cleans up after the process `incarnation` if it has exited, or if its disk has triggered a power loss. In either case,
    /// returns its machine's number.
    pub fn reap(&mut self, incarnation: IncarnationId) -> Option<Number> {
        let machine = self.of_incarnation(incarnation)?;
        let number = machine.number;
        if machine.disk.take_power_loss() {
            self.lose_power(number);
            return Some(number);
        }
        let ended = machine.observed.lock().ended.is_some();
        if ended {
            self.kill(number);
        }
        ended.then_some(number)
    }

    /// Returns the machine on which the process `incarnation` runs.
    #[must_use]
    pub fn of_incarnation(&self, incarnation: IncarnationId) -> Option<&Machine> {
        let is_of = |machine: &&Machine| machine.incarnation.as_ref().is_some_and(|it| it.id == incarnation);
        self.machines.iter().find(is_of)
    }

    /// Returns the machines of a cluster.
    pub fn of_cluster(&self, founder: Number) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(move |machine| machine.founder == founder)
    }

    /// Returns the founder of each cluster.
    #[must_use]
    pub fn founders(&self) -> BTreeSet<Number> {
        self.machines.iter().map(|machine| machine.founder).collect()
    }

    /// Returns the node that considers itself the cluster's leader. If several do, returns the one with the highest
    /// term.
    #[must_use]
    pub fn leader(&self, founder: Number) -> Option<Number> {
        let leads = |machine: &Machine| {
            let status = machine.status()?;
            (status.role == machine::Role::Leader).then_some((status.term, machine.number))
        };
        self.of_cluster(founder)
            .filter_map(leads)
            .max()
            .map(|(_, number)| number)
    }

    /// Returns the client addresses of a cluster's nodes, ordered by number.
    #[must_use]
    pub fn addresses(&self, founder: Number) -> Vec<String> {
        let address = |machine: &Machine| Host(machine.number).address(HTTP_PORT).to_string();
        self.of_cluster(founder).map(address).collect()
    }
}

impl Machine {
    fn new(world: &World, rng: &Rng, number: Number, founder: Number, sizes: Sizes) -> anyhow::Result<Machine> {
        let mut rng = rng.split(number.into());
        let drift = i64::try_from(rng.between(0, 400)).unwrap_or_default() - 200;
        let host = Host(number);
        let flags = Flags {
            name: Some(name(number)),
            data: Some(data()),
            http: Some(host.address(HTTP_PORT).to_string()),
            peer: Some(host.address(PEER_PORT).to_string()),
            join: (number != founder).then(|| Host(founder).address(PEER_PORT).to_string()),
            ..Flags::default()
        };
        let mut config = Config::load(&flags)?;
        config.limits.log_segment_bytes = sizes.log_segment_bytes;
        config.limits.cache_bytes = 16 << 20;
        config.limits.snapshot_log_bytes = sizes.snapshot_log_bytes;
        config.limits.replay_keep_bytes = sizes.replay_keep_bytes;
        config.limits.log_keep_entries = sizes.log_keep_entries;
        config.limits.scan_seconds = sizes.scan_seconds;
        config.limits.disk_reserve_bytes = 32 << 20;
        Ok(Machine {
            number,
            founder,
            disk: SimDisk::new(world, rng.split(1)),
            clock: NodeClock::new(world.clone(), drift),
            incarnation: None,
            observed: Arc::default(),
            powered_off: false,
            is_destroyed: false,
            should_run: false,
            level_max: LEVEL_MAX,
            compile_time: Duration::ZERO,
            incarnations: 0,
            last_exit: None,
            stop: Arc::new(Notify::new()),
            config,
            options: Options {
                // Simulations share their compiled modules, and machine code differs between processors. Its size
                // would make a seed's disk usage depend on the machine.
                module_cache_bytes: 0,
                ..Options::default()
            },
            rng: rng.split(2),
        })
    }

    /// Configures `--bootstrap`, with the first `count` machines in `--join`.
    fn set_founders(&mut self, count: Number) -> anyhow::Result<()> {
        let mut founders = (FIRST..=count).map(|number| Host(number).address(PEER_PORT).to_string().parse());
        self.config.join = founders.next().transpose()?;
        self.options.founding.further_addresses = founders.collect::<Result<_, _>>()?;
        self.options.founding.bootstrap = true;
        Ok(())
    }

    /// Returns the node's zone, which is empty if the script has none.
    #[must_use]
    pub fn zone(&self) -> &str {
        &self.config.zone
    }

    /// Returns whether the node runs with `--bootstrap`.
    #[must_use]
    pub fn bootstraps(&self) -> bool {
        self.options.founding.bootstrap
    }

    /// Returns the node's cluster handle, if it is serving.
    #[must_use]
    pub fn cluster(&self) -> Option<Arc<dyn Cluster>> {
        self.observed.lock().cluster.clone()
    }

    /// Returns the node's records of offloaded segments, if it is serving.
    #[must_use]
    pub fn tiering(&self) -> Option<Arc<machine::tiering::State>> {
        self.observed.lock().node.as_ref().map(|node| node.tiering())
    }

    /// Returns the node's status, if it is serving.
    #[must_use]
    pub fn status(&self) -> Option<Status> {
        self.cluster().map(|cluster| cluster.status())
    }

    /// Returns the result of the node's own readiness check, if it is serving and the check need not wait.
    #[must_use]
    pub fn readiness(&self) -> Option<Result<(), machine::NotReady>> {
        self.cluster()?.readiness().now_or_never()
    }

    /// Returns the reason that the process exited, if it was not asked to.
    #[must_use]
    pub fn unrequested_exit(&self) -> Option<String> {
        match &self.observed.lock().ended {
            Some(Exit::Unrequested(reason) | Exit::JoinFailed(reason) | Exit::Removed(reason)) => Some(reason.clone()),
            Some(Exit::Requested) | None => None,
        }
    }

    /// Explains why the node is not serving, quoting its last warning and exit reason.
    #[must_use]
    pub fn reason_not_serving(&self) -> String {
        let state = if self.incarnation.is_some() {
            "it is starting"
        } else {
            "it is not running"
        };
        let warning = self.observed.lock().warning.clone();
        let warning = warning.map(|text| format!(", last warning: {text}"));
        let exit = self.last_exit.as_ref().map(|text| format!(", last exit: {text}"));
        format!("{state}{}{}", warning.unwrap_or_default(), exit.unwrap_or_default())
    }

    /// Returns whether the process exited because the node was removed from the cluster.
    #[must_use]
    pub fn was_removed(&self) -> bool {
        matches!(self.observed.lock().ended, Some(Exit::Removed(_)))
    }

    /// Returns whether the process exited because it could not join the cluster.
    #[must_use]
    pub fn failed_to_join(&self) -> bool {
        matches!(self.observed.lock().ended, Some(Exit::JoinFailed(_)))
    }

    /// Returns whether the process has logged an error with `code` since it last started serving.
    #[must_use]
    pub fn has_logged(&self, code: &str) -> bool {
        self.observed.lock().error_codes.contains(code)
    }

    /// Returns the disk as an operator can access it while no process is running.
    #[must_use]
    pub fn offline_disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.disk.for_process(Arc::default()))
    }
}

/// Returns a node's name: a, b, c, …
#[must_use]
pub fn name(number: Number) -> String {
    let letter = char::from(b'a' + number.saturating_sub(1) % 26);
    match number {
        ..=26 => letter.to_string(),
        _ => format!("{letter}{number}"),
    }
}

fn zone(zones: &[String], number: Number) -> String {
    let zone = zones.iter().cycle().nth(usize::from(number - 1));
    zone.cloned().unwrap_or_default()
}

/// Returns the path of the data directory, which is the same on every machine.
#[must_use]
pub fn data() -> PathBuf {
    PathBuf::from("/data")
}

/// The main function of a node's process. It behaves like `seachange serve`, but uses a different state store.
async fn process(
    settings: Settings,
    binary: Binary,
    environment: Environment,
    observed: Arc<Mutex<Observed>>,
    stop: Arc<Notify>,
) {
    let disk = environment.disk.clone();
    let state = move |directory: &Path| {
        let backend = JournalBackend::open(&disk, directory)?;
        Ok(Arc::new(backend) as Arc<dyn Backend>)
    };
    let show = observed.clone();
    let began = move |assembled: &Assembled| {
        let mut observed = show.lock();
        observed.cluster = Some(assembled.node().cluster());
        observed.log = Some(assembled.node().log());
        observed.node = Some(assembled.node().observed());
        observed.starts += 1;
        // An entry can fail while the node is still starting. That failure always ends the process.
        observed.error_codes.retain(|code| code == node::log_code::ENTRY_FAILED);
    };
    let over = Dependencies {
        state: Arc::new(state),
        began: Arc::new(began),
    };
    let started = select_biased! {
        started = Running::start_with_settings(settings, environment, binary, over).fuse() => started,
        () = stop.notified().fuse() => {
            observed.lock().ended = Some(Exit::Requested);
            return;
        }
    };
    let mut running = match started {
        Ok(running) => running,
        Err(error) => {
            let reason = error.to_string();
            observed.lock().ended = Some(match error {
                assemble::Error::Node(StartError::Removed(_)) => Exit::Removed(reason),
                assemble::Error::Node(StartError::Join { .. }) => Exit::JoinFailed(reason),
                _ => Exit::Unrequested(reason),
            });
            return;
        }
    };
    let reason = select_biased! {
        reason = running.stopped().fuse() => Some(reason),
        () = stop.notified().fuse() => None,
    };
    let ended = match reason {
        Some(reason) if running.was_removed() => Exit::Removed(reason),
        Some(reason) => Exit::Unrequested(reason),
        None => {
            running.shutdown().await;
            Exit::Requested
        }
    };
    observed.lock().ended = Some(ended);
}

/// Starts a process on a client machine. Its disk is irrelevant, and it is never killed.
#[must_use]
pub fn start_client_machine(world: &World, network: &SimNetwork, rng: &Rng, host: Host) -> Incarnation {
    let disk = SimDisk::new(world, rng.split(1));
    let clock = NodeClock::new(world.clone(), 0);
    Incarnation::start(world, network, host, &disk, clock, rng.split(2))
}
