//! One run: executes a script in a new simulated world, checked by all oracles.

mod actions;
mod admission;
mod availability;
mod backup_check;
mod backup_copy;
mod backup_damage;
mod checks;
mod combined;
mod disk_checks;
mod feed_check;
mod final_checks;
mod founding;
mod members;
mod milestones;
mod recovery;
mod replay_check;
mod round_trips;
mod shows;
mod standby;
mod tiering;
mod topology;
mod triggers;
mod two_clusters;
mod workloads;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

pub use self::combined::OPEN_STATES;
use crate::clients::{REGISTERS_MIN, Sender, Shared};
use crate::fleet::{FIRST, Fleet, HTTP_PORT, Number, start_client_machine};
use crate::follower::Copied;
use crate::operator::Operator;
use crate::oracles::admission::Admissions;
use crate::oracles::durability::Durability;
use crate::oracles::one_cluster::OneCluster;
use crate::oracles::sessions::IssuedSessions;
use crate::oracles::staleness::Staleness;
use crate::oracles::tiering::Offloads;
use crate::oracles::tolerance::Tolerance;
use crate::oracles::watch::{Finding, Watch};
use crate::oracles::{Violation, logged_errors};
use crate::reader::{self, Consumed};
use crate::script::{Action, Condition, Event, Script, Statement};
use crate::workloads::{Operation, Workloads};
use crate::world::{Host, Incarnation, IncarnationId, Nanos, Rng, SECOND, SimNetwork, Step, Trace, World};

/// The operator's machine. The clients' machines have the following numbers.
const OPERATOR: Host = Host(100);
/// The machine of the consumer.
const READER: Host = Host(99);
/// The machine of the client that follows a table's change feed.
const FOLLOWER: Host = Host(98);
/// The machine of the burst clients.
const BURST: Host = Host(250);
/// The time limit for setting up the cluster.
const SET_UP_MAX: Nanos = 60 * SECOND;
/// The time limit for a condition that a script waits for.
const UNTIL_MAX: Nanos = 120 * SECOND;
/// The delay before a process that exited on its own is restarted, as a service manager would do.
const RESTART_DELAY: Nanos = 2 * SECOND;
/// The maximum number of task steps within one simulated second. More indicates an infinite loop.
const STEPS_MAX: u64 = 3_000_000;

/// The result of a run.
#[derive(Debug, Clone)]
pub struct Report {
    /// The violated invariant, if any.
    pub violation: Option<Violation>,
    /// The script, with the output of its `show` statements filled in.
    pub script: Script,
    /// The hash and line count of the trace.
    pub trace: (u64, u64),
    /// The text of the trace, if it was requested.
    pub trace_text: String,
    /// The total simulated time.
    pub simulated: Nanos,
    /// The number of task steps.
    pub steps: u64,
    /// The number of acknowledged commands.
    pub acknowledged: u64,
    /// The script keywords of the actions that had an effect, and of the events that triggered actions.
    pub acted: Vec<String>,
    /// Each operation of the combined suite, with each of the [`OPEN_STATES`] in which it has started.
    pub overlaps: BTreeSet<(Operation, &'static str)>,
    /// The procedures that have followed the loss of a cluster.
    pub outcomes: Vec<&'static str>,
}

/// The state of a run in progress.
struct Run {
    world: World,
    network: SimNetwork,
    fleet: Fleet,
    operator: Operator,
    /// The operator's client for the second cluster.
    second_operator: Operator,
    /// The process in which the operator's tasks run.
    operator_process: Incarnation,
    shared: Arc<Shared>,
    clients: Vec<Incarnation>,
    workloads: Workloads,
    /// The consumer's progress.
    consumed: Arc<Mutex<Consumed>>,
    /// The feed follower's copy of the table, if the script starts a follower.
    copied: Option<Arc<Mutex<Copied>>>,
    /// The session ids that were issued since `open-sessions`.
    sessions: Arc<Mutex<IssuedSessions>>,
    /// The addresses at which external clients look for the cluster.
    addresses: Vec<String>,
    /// The observations of each cluster, by founder.
    watches: BTreeMap<Number, Watch>,
    staleness: Staleness,
    one_cluster: OneCluster,
    admissions: Arc<Mutex<Admissions>>,
    durability: Durability,
    offloads: Offloads,
    tolerance: Tolerance,
    /// The time at which `tolerance` next observes the nodes.
    conditions_due: Nanos,
    damage: checks::Damage,
    availability: availability::Availability,
    /// The node that alone has a committed entry, and that entry.
    only_copy: Option<(Number, (machine::Index, machine::Term))>,
    triggers: triggers::Triggers,
    standbys: standby::Standbys,
    /// The process of the burst clients, and their random number generator.
    bursts: (Incarnation, Rng),
    /// The last log index in the saved copy of each node's disk.
    copies: BTreeMap<Number, machine::Index>,
    /// Acknowledged commands as of the last check.
    acknowledged: u64,
    /// The time at which the cluster's setup finished.
    began: Nanos,
    /// The term at the last `show` of elections.
    term_shown: machine::Term,
    /// Nodes that have had a disk fault, and are therefore allowed to exit.
    excused: BTreeSet<Number>,
    /// Nodes that were removed from the cluster.
    removed: BTreeSet<Number>,
    /// Whether a command that crashes the server has been sent.
    poisoned: bool,
    /// Processes to restart, each with its restart time.
    to_start: Vec<(Nanos, Number)>,
    /// Whether the faults have ended, so that every node must be running.
    faults_ended: bool,
    acted: Vec<String>,
    overlaps: BTreeSet<(Operation, &'static str)>,
    /// The time and step count at the start of the current simulated second.
    second: (Nanos, u64),
}

/// Runs a script.
///
/// # Errors
/// Fails if the script's cluster cannot be configured.
pub fn run(script: &Script, keep_trace: bool) -> anyhow::Result<Report> {
    logged_errors::listen("off");
    drop(logged_errors::take());
    let mut run = Run::new(script, keep_trace)?;
    let mut script = script.clone();
    let outcome = run.execute(&mut script);
    let violation = outcome.err().map(|(oracle, what)| Violation {
        oracle,
        description: what,
        at: run.world.now().saturating_sub(run.began),
    });
    Ok(run.end(script, violation))
}

/// Returns the addresses at which the operator and the consumer look for the cluster. They include learners that the
/// script adds later, because those may replace all the original nodes.
fn known_addresses(script: &Script, fleet: &Fleet) -> Vec<String> {
    let follows = |statement: &&Statement| {
        matches!(
            statement,
            Statement::Now(Action::JoinAsLearner) | Statement::At(_, Action::JoinAsLearner)
        )
    };
    let later = (script.machines() + 1..).zip(script.statements.iter().filter(follows));
    let later = later.map(|(number, _)| Host(number).address(HTTP_PORT).to_string());
    fleet.addresses(FIRST).into_iter().chain(later).collect()
}

impl Run {
    fn new(script: &Script, keep_trace: bool) -> anyhow::Result<Run> {
        let world = World::new(script.seed, Trace::new(keep_trace));

        let network = SimNetwork::new(&world, Rng::new(script.seed, "network"));
        if admission::needs_certificates(script) {
            network.issue_certificates(crate::fleet::name);
        }
        let fleet = Fleet::new(&world, &network, script)?;
        let outside = start_client_machine(&world, &network, &Rng::new(script.seed, "operator"), OPERATOR);
        let operator = Operator::new(outside.environment.clone(), known_addresses(script, &fleet))?;
        let second_addresses = fleet.addresses(script.nodes + 1);
        let second_operator = if second_addresses.is_empty() {
            operator.clone()
        } else {
            Operator::new(outside.environment.clone(), second_addresses)?
        };
        let shared = Arc::new(Shared {
            world: world.clone(),
            history: Mutex::default(),
            stop: false.into(),
            addresses: fleet.addresses(FIRST),
            registers: script.clients.max(REGISTERS_MIN),
        });
        let addresses = known_addresses(script, &fleet);
        let rng = Rng::new(script.seed, "bursts");
        let bursts = (start_client_machine(&world, &network, &rng, BURST), rng);
        Ok(Run {
            world,
            network,
            fleet,
            operator,
            second_operator,
            operator_process: outside,
            shared,
            clients: Vec::new(),
            workloads: Workloads::default(),
            consumed: Arc::default(),
            copied: None,
            sessions: Arc::default(),
            addresses,
            watches: BTreeMap::new(),
            admissions: Arc::default(),
            staleness: Staleness::default(),
            one_cluster: OneCluster::default(),
            durability: Durability::default(),
            offloads: Offloads::default(),
            tolerance: Tolerance::default(),
            conditions_due: Nanos::MAX,
            damage: checks::Damage::default(),
            availability: Default::default(),
            only_copy: None,
            triggers: triggers::Triggers::default(),
            standbys: standby::Standbys::default(),
            bursts,
            copies: BTreeMap::new(),
            acknowledged: 0,
            began: 0,
            term_shown: machine::Term::default(),
            excused: BTreeSet::new(),
            removed: BTreeSet::new(),
            poisoned: false,
            to_start: Vec::new(),
            faults_ended: false,
            acted: Vec::new(),
            overlaps: BTreeSet::new(),
            second: (0, 0),
        })
    }

    fn execute(&mut self, script: &mut Script) -> Result<(), Finding> {
        if script.founders == 0 {
            self.set_up(script)?;
        }
        let mut verdict = false;
        for at in 0..script.statements.len() {
            let statement = script.statements[at].clone();
            match statement {
                Statement::Comment(_) => {}
                Statement::SetUp => {
                    self.triggers.cancel();
                    self.heal();
                    self.set_up(script)?;
                }
                Statement::At(time, action) => {
                    self.advance(self.began + time)?;
                    self.act(&action);
                }
                Statement::Now(action) => self.act(&action),
                Statement::Wait(time) => self.advance(self.world.now() + time)?,
                Statement::Await(event, limit) => self.await_event(event, limit)?,
                Statement::Until(condition) => {
                    if condition == Condition::Standbys {
                        self.triggers.cancel();
                        self.heal();
                        self.conclude_standbys()?;
                    }
                    if !self.until(UNTIL_MAX, |run| run.is_met(&condition))? {
                        let what = format!("timed out waiting for: {condition}. {}", self.workloads.describe());
                        return Err(("liveness", what));
                    }
                }
                Statement::Show(topic, _) => {
                    verdict |= topic == crate::script::Topic::Verdict;
                    let lines = self.show(&topic)?;
                    script.statements[at] = Statement::Show(topic, lines);
                }
            }
        }
        if verdict { Ok(()) } else { self.settle_and_check() }
    }

    fn set_up(&mut self, script: &Script) -> Result<(), Finding> {
        self.fleet.serves_kafka = script.workloads.iter().any(|workload| workload.uses_kafka());
        for number in 1..=script.machines() {
            self.fleet.start(number);
            // The first node of each cluster founds it, and the others join through that node.
            self.advance(self.world.now() + SECOND / 10)?;
        }
        let operator = self.operator.clone();
        let voters = usize::from(script.nodes);
        let (second_operator, second_voters) = (self.second_operator.clone(), usize::from(script.second_nodes));
        let is_combined = script.workloads.iter().any(|it| it.is_combined());
        let set_up = async move {
            if is_combined {
                operator.wait_for_voters(voters).await;
                second_operator.wait_for_voters(second_voters).await;
                return Ok(());
            }
            operator.set_up(voters).await?;
            match second_voters {
                0 => Ok(()),
                count => second_operator.install(count).await,
            }
        };
        match self.run_as_operator(SET_UP_MAX, set_up)? {
            Some(Ok(())) => {}
            Some(Err(error)) => return Err(("set-up", format!("{error:#}"))),
            None => return Err(("set-up", "the cluster was not set up in time".to_owned())),
        }
        self.await_standbys()?;
        self.start_workloads(script)?;
        if !is_combined {
            self.start_clients(script)?;
        }
        self.began = self.world.now();
        self.conditions_due = self.began;
        self.term_shown = self.term();
        // A cutover holds commands on purpose.
        if script.clients > 0 && script.second_nodes == 0 {
            self.availability.start(self.began);
        }
        Ok(())
    }

    /// Starts the clients of the ledger, and the consumer of its events.
    fn start_clients(&mut self, script: &Script) -> Result<(), Finding> {
        self.start_tiering();
        for number in 0..script.clients {
            let host = Host(OPERATOR.0 + 1 + u8::try_from(number).unwrap_or(u8::MAX) % 100);
            let rng = Rng::new(script.seed, "clients").split(number);
            let incarnation = start_client_machine(&self.world, &self.network, &rng, host);
            let rest = Duration::from_millis(script.rest_ms);
            let environment = incarnation.environment.clone();
            let sender = Sender::new(&self.shared, environment, number, rng.split(3), rest);
            let sender = sender.map_err(|error| ("set-up", error.to_string()))?;
            incarnation.environment.spawn("client", sender.run());
            self.clients.push(incarnation);
        }
        let incarnation = start_client_machine(&self.world, &self.network, &Rng::new(script.seed, "reader"), READER);
        let addresses = known_addresses(script, &self.fleet);
        let reading = reader::read(&incarnation.environment, addresses, self.consumed.clone());
        let reading = reading.map_err(|error| ("set-up", error.to_string()))?;
        incarnation.environment.spawn("reader", reading);
        self.clients.push(incarnation);
        Ok(())
    }

    /// Runs the simulation until time `end`.
    fn advance(&mut self, end: Nanos) -> Result<(), Finding> {
        while self.step(end)? {}
        Ok(())
    }

    /// Runs the simulation until `met` is true, or for at most `limit`. Returns whether the condition was met.
    fn until(&mut self, limit: Nanos, mut met: impl FnMut(&Run) -> bool) -> Result<bool, Finding> {
        let end = self.world.now() + limit;
        let mut next_check = 0;
        loop {
            // Evaluating the condition costs more than a step, so do it only ten times per simulated second.
            if self.world.now() >= next_check {
                if met(self) {
                    return Ok(true);
                }
                next_check = self.world.now() + SECOND / 10;
            }
            if !self.step(end.min(next_check))? && self.world.now() >= end {
                return Ok(met(self));
            }
        }
    }

    /// Runs a future as the operator, and returns its output, or `None` if it takes longer than `limit`.
    fn run_as_operator<T, F>(&mut self, limit: Nanos, future: F) -> Result<Option<T>, Finding>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let result = Arc::new(Mutex::new(None));
        let slot = result.clone();
        self.operator_process.environment.spawn("operator", async move {
            let output = future.await;
            *slot.lock() = Some(output);
        });
        let end = self.world.now() + limit;
        while result.lock().is_none() && self.step(end)? {}
        Ok(result.lock().take())
    }

    /// Runs one step. Returns `false` if there is no step before `end`.
    fn step(&mut self, end: Nanos) -> Result<bool, Finding> {
        let due = self.to_start.iter().map(|(at, _)| *at).min().unwrap_or(Nanos::MAX);
        let stepped = self.world.step(end.min(due).min(self.triggers.due()));
        if due <= self.world.now() {
            self.start_due();
        }
        if let Some(panic) = self.world.take_panics().into_iter().next() {
            return Err(("no panic", panic));
        }
        if let Step::Ran(incarnation, name) = stepped {
            self.check_after_step(incarnation, name)?;
        }
        self.run_due_actions();
        self.observe_conditions();
        self.check_availability()?;
        Ok(stepped != Step::Nothing || self.world.now() < end)
    }

    fn start_due(&mut self) {
        let now = self.world.now();
        for (_, number) in self.to_start.extract_if(.., |(at, _)| *at <= now) {
            self.fleet.start(number);
        }
    }

    /// Checks the process whose task has just run.
    fn check_after_step(&mut self, incarnation: IncarnationId, name: &'static str) -> Result<(), Finding> {
        self.check_messages()?;
        self.check_logged_errors(incarnation)?;
        self.check_offloads(incarnation)?;
        self.check_expired_snapshots(incarnation)?;
        if let Some(number) = self.fleet.reap(incarnation) {
            self.triggers.fire(Event::Exit, || Some(number));
            return self.handle_exit(number);
        }
        // Other tasks do not change the state that these oracles check.
        match name {
            "applier" | "raft" | "process" => self.check_node(incarnation, name == "raft")?,
            "sessions" => self.sessions.lock().check()?,
            "client" => self.check_client()?,
            _ => {}
        }
        self.check_standbys(incarnation, name)?;
        self.workloads.check()?;
        self.check_progress()
    }

    fn check_progress(&mut self) -> Result<(), Finding> {
        let (now, steps) = (self.world.now(), self.world.steps());
        // The subtraction saturates, because the recorded time can be later than `now`: a task that blocks without
        // yielding runs ahead of the world's clock during its step.
        if now.saturating_sub(self.second.0) >= SECOND {
            self.second = (now, steps);
        }
        if steps - self.second.1 > STEPS_MAX {
            return Err(("no endless loop", format!("{STEPS_MAX} steps within one second")));
        }
        Ok(())
    }

    /// Handles a process that has exited, or whose machine has lost power.
    fn handle_exit(&mut self, number: Number) -> Result<(), Finding> {
        let Some(machine) = self.fleet.machine(number) else {
            return Ok(());
        };
        if machine.was_removed() && self.fleet.has_standbys() && machine.founder == FIRST {
            return self.rejoin(number);
        }
        if machine.was_removed() {
            self.removed.insert(number);
            self.record_removal(number);
            return Ok(());
        }
        let reason = machine.unrequested_exit();
        // A node that cannot join, because no member can admit it, exits and is restarted.
        let is_expected = machine.failed_to_join()
            || (self.poisoned && machine.has_logged(node::log_code::ENTRY_FAILED))
            || self.excused.contains(&number);
        if let Some(reason) = reason.as_ref().filter(|_| !is_expected) {
            let what = format!("node {number} exited unexpectedly: {reason}");
            return Err(("no unexpected exits", what));
        }
        // A node that was still stopping when it was started, or when the faults ended, must be restarted too.
        if reason.is_some() || machine.powered_off || machine.should_run || self.faults_ended {
            self.to_start.push((self.world.now() + RESTART_DELAY, number));
        }
        if machine.failed_to_join() {
            self.update_join(number);
        }
        // Only a node that has lost its vote at level 1 asks for an operator.
        if reason.is_some_and(|reason| reason.contains("seachange rebuild")) {
            self.rebuild(number);
        }
        Ok(())
    }

    fn end(mut self, script: Script, violation: Option<Violation>) -> Report {
        let (sum, text) = self.world.with_trace(|trace| (trace.sum(), trace.text().to_owned()));
        for machine in self.numbers() {
            self.fleet.kill(machine);
        }
        for incarnation in self.clients.drain(..) {
            incarnation.end();
        }
        self.operator_process.end();
        self.bursts.0.end();
        let report = Report {
            violation,
            script,
            trace: sum,
            trace_text: text,
            simulated: self.world.now(),
            steps: self.world.steps(),
            acknowledged: self.shared.history.lock().acknowledged + self.workloads.witnessed(),
            acted: std::mem::take(&mut self.acted),
            overlaps: std::mem::take(&mut self.overlaps),
            outcomes: self.workloads.outcomes(),
        };
        self.world.clear();
        report
    }
}
