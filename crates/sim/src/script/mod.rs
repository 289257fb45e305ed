//! Simulation scripts, which list the faults and operator actions of a run, one statement per line. Both the plan
//! generated from a seed and the stored scenarios are scripts.
//!
//! ```text
//! # A comment.
//! seed 7
//! nodes 3
//! clients 2
//! ---
//! at 4.5 kill leader
//! wait 2
//! until leader
//! show versions
//!   1: ledger 1
//! ```
//!
//! The header above `---` configures the cluster, and the statements follow it. The expected output of a `show`
//! statement is recorded below that statement, indented.

mod action;
mod event;
mod read;
mod standby;
mod write;

pub use action::{Action, Area, NodeSelector, Port};
pub use event::Event;
pub use read::Error;
pub use standby::StandbyAction;

use crate::fleet::{Number, Sizes};
use crate::workloads::{MigrationStep, Workload};
use crate::world::Nanos;

/// A parsed script: the cluster's configuration and the statements to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    /// The comments in the header, without the leading `#`.
    pub comments: Vec<String>,
    /// The seed for all random choices in the run.
    pub seed: u64,
    /// The initial number of nodes.
    pub nodes: Number,
    /// The number of nodes in the second cluster, which may take over. They are numbered after the nodes of the first
    /// cluster.
    pub second_nodes: Number,
    /// The number of standbys of the first cluster. They are numbered after the nodes of both clusters.
    pub standbys: Number,
    /// The number of founders. If it is not 0, every node has the same configuration, with `--bootstrap` and the first
    /// nodes in `--join`. The statements before [`Statement::SetUp`] then run while the cluster forms.
    pub founders: Number,
    /// The zones of the nodes. Node 1 is in the first, node 2 in the second, and so on, repeating the list.
    pub zones: Vec<String>,
    /// The highest level that the initial binaries support. `None` means every level of this build.
    pub level: Option<u16>,
    /// The number of clients that send requests.
    pub clients: u64,
    /// The longest pause between two requests of a client, in milliseconds.
    pub rest_ms: u64,
    /// The workloads that run in addition to the clients.
    pub workloads: Vec<Workload>,
    /// The storage settings of the nodes.
    pub sizes: Sizes,
    /// Whether the first cluster writes a continuous backup to a simulated bucket.
    pub backup: bool,
    /// Whether the clusters offload their segments to a simulated bucket.
    pub tiering: bool,
    /// The statements, in execution order.
    pub statements: Vec<Statement>,
}

/// One statement in the body of a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement {
    /// Performs an action at the given time after the cluster was set up.
    At(Nanos, Action),
    /// Performs an action immediately.
    Now(Action),
    /// Lets the given time pass.
    Wait(Nanos),
    /// Waits for a condition, with a timeout.
    Until(Condition),
    /// Waits for the next occurrence of the event. If it does not occur within the time limit, the script continues.
    Await(Event, Nanos),
    /// Prints a report, and compares it with the recorded lines.
    Show(Topic, Vec<String>),
    /// Ends the founding phase of a script with founders: clears all faults, starts every node, and sets up the
    /// applications and clients.
    SetUp,
    /// A comment.
    Comment(String),
}

/// A condition that an `until` statement waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    /// The cluster has a leader.
    Leader,
    /// The node is serving.
    Serving(NodeSelector),
    /// The node is parked.
    Parked(NodeSelector),
    /// The node is not parked, and applies the available entries.
    Applying(NodeSelector),
    /// The node's process has exited on its own.
    Stopped(NodeSelector),
    /// The node is ready, and votes.
    Repaired(NodeSelector),
    /// The application's latest change has reached the given stage.
    Change(String, client::wire::Stage),
    /// Every running node has the same state as the other nodes of its cluster.
    Agreement,
    /// The second cluster (`true`) or the first cluster (`false`) serves the clients.
    ServedBySecond(bool),
    /// All migrations from the other cluster have reached the phase in which they follow its writes.
    Following,
    /// This many additional commands have been acknowledged.
    Acknowledged(u64),
    /// Every workload has completed this many operations since the run began.
    Workloads(u64),
    /// The migration workload has performed and verified every queued step.
    Steps,
    /// Any outage has ended with its promotion, and the other region has counted standbys. Unlike the other conditions,
    /// this one makes the operator act, and ends all faults.
    Standbys,
}

/// A report that a `show` statement prints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Topic {
    /// The active version of each application on each node.
    Versions,
    /// The parked nodes, with their reasons.
    Parked,
    /// The processes that have exited on their own, with their reasons.
    Stopped,
    /// The processes that are running but not serving, with their last warnings.
    Waiting,
    /// The stage and blockers of the application's latest change.
    Change(String),
    /// Whether each stream is complete on each node.
    Streams,
    /// Whether a running node is the leader.
    Leader,
    /// The outcome of the latest takeover, as seen by the cluster that attempted it.
    Takeovers,
    /// Whether there was an election since this was last shown, or since the cluster was set up.
    Elections,
    /// The cluster's level as seen by each node.
    Levels,
    /// The zones of the voters, of the spares and of the leader.
    Topology,
    /// The kinds of errors that clients received.
    Errors,
    /// The kinds of errors that clients received for commands.
    CommandErrors,
    /// The problems that `seachange status --check` reports.
    Status,
    /// The restorable ranges of the continuous backup, once it has caught up and passed its checks.
    Backup,
    /// Whether events were offloaded and objects deleted, once every node is within its local retention.
    Tiering,
    /// The epoch, the voters and the counted standbys.
    Standbys,
    /// The verdict of the oracles. The cluster is quiesced first.
    Verdict,
    /// Checks that a command succeeds within this time.
    Command(Nanos),
    /// Checks the latency of concurrent commands and reads, given the round trip between the nodes.
    RoundTrips(Nanos),
    /// Checks that a command fails at once with `disk_full`, and that a trim succeeds.
    FullQuorum,
    /// Checks that the node of [`Action::OnlyCopy`] stops serving, and keeps its entries.
    OnlyCopy,
}

impl Script {
    /// Returns the initial number of machines.
    #[must_use]
    pub fn machines(&self) -> Number {
        self.nodes + self.second_nodes + self.standbys
    }

    /// Returns the steps that the script queues for the migration workload.
    #[must_use]
    pub fn steps(&self) -> Vec<MigrationStep> {
        fn step(action: &Action) -> Option<MigrationStep> {
            match action {
                Action::Step(step) => Some(*step),
                Action::On(_, action) | Action::After(_, action) => step(action),
                _ => None,
            }
        }
        let steps = self.statements.iter().filter_map(|statement| match statement {
            Statement::At(_, action) | Statement::Now(action) => step(action),
            _ => None,
        });
        steps.collect()
    }
}

impl Default for Script {
    fn default() -> Self {
        Script {
            comments: Vec::new(),
            seed: 1,
            nodes: 3,
            second_nodes: 0,
            standbys: 0,
            founders: 0,
            zones: Vec::new(),
            level: None,
            clients: 3,
            rest_ms: 200,
            workloads: Vec::new(),
            sizes: Sizes::default(),
            backup: false,
            tiering: false,
            statements: Vec::new(),
        }
    }
}
