//! Scripts: what happens to a cluster, a verb a line. A seed's plan is one, and so is each scenario.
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
//! Above the line stands what the cluster is, below it what happens. What a `show` printed is recorded under it, indented.

mod act;
mod event;
mod read;
mod write;

pub use act::{Act, Area, Port, Who};
pub use event::Event;
pub use read::Error;

use crate::fleet::{Number, Sizes};
use crate::workloads::Workload;
use crate::world::Nanos;

/// A whole script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    /// Comments at its head, without their signs.
    pub comments: Vec<String>,
    /// Decides all that the script leaves to chance.
    pub seed: u64,
    /// How many nodes the cluster begins with.
    pub nodes: Number,
    /// How many nodes another cluster has, which may take over; their numbers come behind those.
    pub beside: Number,
    /// The highest level that the first binaries know, if not all that this one does.
    pub level: Option<u16>,
    /// How many clients send.
    pub clients: u64,
    /// Milliseconds that a client rests between two requests, at most.
    pub rest_ms: u64,
    /// The workloads that run in addition to the clients.
    pub workloads: Vec<Workload>,
    /// Sizes of the nodes.
    pub sizes: Sizes,
    /// What happens, in order.
    pub statements: Vec<Statement>,
}

/// One line of what happens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement {
    /// Something happens, so long after the cluster was set up.
    At(Nanos, Act),
    /// Something happens now.
    Now(Act),
    /// So long nothing is done.
    Wait(Nanos),
    /// Waits for something, for a limited time.
    Until(Condition),
    /// Waits for the next such event. The script continues after the time limit if there is none.
    Await(Event, Nanos),
    /// Prints something, and compares it with what is recorded.
    Show(Topic, Vec<String>),
    /// A comment.
    Comment(String),
}

/// What can be waited for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    /// Somebody leads.
    Leader,
    /// That node serves.
    Serving(Who),
    /// That node is parked.
    Parked(Who),
    /// That node is not parked, and applies what there is.
    Applying(Who),
    /// That node's process has ended by itself.
    Stopped(Who),
    /// The last change of an application has come to that stage.
    Change(String, client::wire::Stage),
    /// All nodes that run hold what the others of their cluster do.
    Agreement,
    /// Another cluster serves the clients of the first one; or it does itself.
    ServedBeside(bool),
    /// All that comes from another cluster comes as it changes there.
    Following,
    /// So many commands more were acknowledged.
    Acknowledged(u64),
    /// Every workload has completed this many operations since the run began.
    Workloads(u64),
}

/// What can be shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Topic {
    /// Which version of each application is in force at each node.
    Versions,
    /// Which nodes are parked, and why.
    Parked,
    /// Which processes have ended by themselves, and why.
    Stopped,
    /// The last change of an application: its stage, and what it waits for.
    Change(String),
    /// Whether each stream holds all its events, at each node.
    Streams,
    /// Whether a node that is alive leads.
    Leader,
    /// What came last of the clusters taking over from each other, at the one that did.
    Takeovers,
    /// Whether there was an election since this was last shown, or since the cluster was set up.
    Elections,
    /// The cluster's level, as each node has it.
    Levels,
    /// The kinds of errors that clients were told.
    Errors,
    /// What `seachange status --check` finds wrong.
    Status,
    /// What the oracles say of it all; brings the cluster to rest first.
    Verdict,
}

impl Default for Script {
    fn default() -> Self {
        Script {
            comments: Vec::new(),
            seed: 1,
            nodes: 3,
            beside: 0,
            level: None,
            clients: 3,
            rest_ms: 200,
            workloads: Vec::new(),
            sizes: Sizes::default(),
            statements: Vec::new(),
        }
    }
}
