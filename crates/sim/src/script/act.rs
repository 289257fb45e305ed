use std::fmt;

use super::Event;
use super::write::Seconds;
use crate::fleet::Number;
use crate::world::{FileKind, Nanos};

/// A selector for one node. It is resolved when the action runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Who {
    /// The node with this number.
    Node(Number),
    /// The current leader.
    Leader,
    /// The first running node that is not the leader.
    Follower,
    /// The current leader of the second cluster.
    LeaderBeside,
    /// The node of the event that an `on` reacts to, or that the last `await` ended with.
    That,
    /// A node as of the last `mark`: 0 is the leader, and the other nodes follow in order.
    Marked(Number),
}

/// A category of files on a node's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Area {
    Log,
    State,
    Streams,
    Snapshots,
}

/// One of a node's listening ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    /// The port for connections from other nodes.
    Peers,
    /// The port for connections from clients.
    Clients,
}

/// A fault or an operator action that a script can perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Act {
    /// Kills the process. None of its writes are lost.
    Kill(Who),
    /// Cuts the machine's power. Unsynced writes may be lost, and peers are not notified.
    Power(Who),
    /// Cuts the machine's power during one of its next `n` writes and syncs.
    Die(Who, u64),
    /// Starts the process.
    Start(Who),
    /// Shuts the process down gracefully: it transfers leadership and drains its connections.
    Stop(Who),
    /// Suspends the process, as SIGSTOP does.
    Pause(Who),
    /// Resumes a suspended process.
    Resume(Who),
    /// Delays each task by up to this many milliseconds between its wakeup and its poll. 0 restores normal scheduling.
    Slow(Who, u64),
    /// Blocks all traffic from the first node to the second.
    Cut(Who, Who),
    /// Blocks log entries from the first node to the second. Votes, heartbeats and other messages still arrive.
    Withhold(Who, Who),
    /// Clears all faults on the link from the first node to the second.
    Mend(Who, Who),
    /// Drops this many packets per thousand from the first node to the second. Dropped packets are retransmitted later.
    Lossy(Who, Who, u64),
    /// Delays each packet from the first node to the second by a random time of up to this many milliseconds.
    Latency(Who, Who, u64),
    /// Everything from one node to another arrives this many milliseconds late.
    Delay(Who, Who, u64),
    /// Only the responses on append streams from one node to another arrive this many milliseconds late.
    DelayAcks(Who, Who, u64),
    /// Sets the round-trip time between all nodes to this many milliseconds, plus up to 20% jitter, and drops 1% of
    /// packets.
    Apart(u64),
    /// Stalls the existing connections between two nodes. New connections work.
    Hang(Who, Who),
    /// Makes the node unreachable for clients, but not for other nodes.
    Shut(Who),
    /// Replays the data that was sent to the node on one earlier connection.
    Repeat(Who, Port),
    /// Slows the disk down by this factor.
    DiskSlow(Who, u32),
    /// Limits the disk's free space to this many bytes.
    DiskFull(Who, u64),
    /// No sync of one kind of file ends within this many milliseconds. The rest of the disk works.
    Stall(Who, FileKind, u64),
    /// Makes syncs of the disk fail.
    SyncFails(Who),
    /// Clears all faults of the disk.
    DiskSound(Who),
    /// Flips one bit in a file.
    Flip(Who, Area),
    /// Deletes one category of files from the disk of a stopped node.
    Remove(Who, Area),
    /// Offsets the machine's wall clock by this many milliseconds.
    Date(Who, i64),
    /// Upgrades an application to a version. If the flag is set, the upgrade is finalized immediately.
    Upgrade(String, u32, bool),
    /// Upgrades an application to a version whose module is replaced by a different module while the upgrade is in
    /// progress.
    Replaced(String, u32),
    /// Reverts the application's latest change.
    Revert(String),
    /// Upgrades an application, with an automatic revert unless the upgrade is confirmed within this many seconds.
    UpgradeUnlessConfirmed(String, u32, u64),
    /// Upgrades an application after this many commands have been rehearsed on the new version.
    UpgradeOnceRehearsed(String, u32, u64),
    /// Allows the application's latest change to switch regardless of its rehearsal results.
    Approve(String),
    /// Confirms the application's latest change, so that it is not reverted automatically.
    Confirm(String),
    /// Finalizes the application's latest change.
    Finalize(String),
    /// Aborts the application's latest change.
    Abort(String),
    /// Sends a command that makes apply fail on every node.
    Poison,
    /// From now on, skips every entry at which nodes are parked because apply failed.
    Skip,
    /// Starts a client that follows the feed of the ledger's accounts and maintains a copy of them.
    Watch,
    /// Trims the events that the consumer has read.
    Trim,
    /// Requests a snapshot from the node, as a backup does.
    Snapshot(Who),
    /// Makes the node verify the data on its disk.
    Verify(Who),
    /// Orders a stopped node to rebuild its data from the other members.
    Rebuild(Who),
    /// From its next start on, the node runs a binary that supports levels up to this one.
    Binary(Who, u16),
    /// Raises the first cluster's level by one.
    Raise,
    /// Raises the second cluster's level by one.
    RaiseBeside,
    /// Starts a new node that joins the cluster.
    Join,
    /// Starts a new node that joins the cluster as a learner.
    Follow,
    /// Plans a membership change to exactly these voters.
    Vote(Vec<Number>),
    /// Plans a membership change that adds a voter that has not started yet.
    Expect,
    /// Aborts the membership change that is in progress.
    GiveUp,
    /// Transfers leadership to the node.
    Lead(Who),
    /// Drains the node in preparation for a shutdown.
    Drain(Who),
    /// Erases the disk of a stopped node. The node then joins again under the same name.
    Wipe(Who),
    /// Saves a copy of a stopped node's disk.
    Copy(Who),
    /// Replaces the node's disk with the saved copy.
    PutBack(Who),
    /// A node restarts: from that copy if the leader knows it to hold more entries than the copy does, and normally otherwise.
    PutBackIfDetectable(Who),
    /// A process is killed, and started again after this many milliseconds.
    Restart(Who, u64),
    /// From the node's next start on, compiling a module takes this many milliseconds.
    CompileTime(Who, u64),
    /// Partitions the two clusters from each other.
    Part,
    /// Makes the second cluster migrate and follow all data of the first cluster.
    Migrate,
    /// Starts a takeover by the cluster that is not serving. The serving cluster holds requests for at most this many
    /// milliseconds.
    Switch(u64),
    /// Makes the first cluster serve again because the second cluster is lost.
    Reopen,
    /// Sets a cluster setting.
    Set(String, u64),
    /// Recovers the cluster from the data of one stopped node, without the other members.
    Recover(Who),
    /// Stops every node and recovers the cluster without the listed nodes, provided that quorum is lost with them and
    /// that no data is lost.
    RecoverWithout(Vec<Number>),
    /// The operator stops every node, recovers from the founder even if it lags, and replaces the other nodes with empty ones.
    RecoverFounder,
    /// A client starts to open sessions continuously.
    OpenSessions,
    /// Clears all faults and starts every stopped node.
    Heal,
    /// Additional clients, each of which stays with one node. At each node, every second client writes and the rest read.
    Burst {
        /// The number of clients, which are spread over the nodes.
        clients: u64,
        /// The duration in milliseconds. Each client sends at least one request.
        ms: u64,
        /// The largest value that is written.
        value_bytes_max: u64,
    },
    /// Records the current leader and the other nodes for [`Who::Marked`].
    Mark,
    /// Performs an action once, right after the next such event.
    On(Event, Box<Act>),
    /// Performs an action after a delay.
    After(Nanos, Box<Act>),
}

impl fmt::Display for Who {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Who::Node(number) => number.fmt(formatter),
            Who::Leader => formatter.write_str("leader"),
            Who::Follower => formatter.write_str("follower"),
            Who::LeaderBeside => formatter.write_str("leader-beside"),
            Who::That => formatter.write_str("that"),
            Who::Marked(0) => formatter.write_str("marked-leader"),
            Who::Marked(rank) => write!(formatter, "marked-{rank}"),
        }
    }
}

impl Area {
    /// Returns the keyword used in scripts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Area::Log => "log",
            Area::State => "state",
            Area::Streams => "streams",
            Area::Snapshots => "snapshots",
        }
    }

    /// All variants.
    pub const ALL: [Area; 4] = [Area::Log, Area::State, Area::Streams, Area::Snapshots];
}

impl Port {
    /// Returns the keyword used in scripts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Port::Peers => "peers",
            Port::Clients => "clients",
        }
    }
}

fn list(out: &mut fmt::Formatter<'_>, verb: &str, nodes: &[Number]) -> fmt::Result {
    out.write_str(verb)?;
    nodes.iter().try_for_each(|node| write!(out, " {node}"))
}

impl fmt::Display for Act {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Act::After(time, act) => write!(out, "after {} {act}", Seconds(*time)),
            Act::Mark => out.write_str("mark"),
            Act::Burst {
                clients,
                ms,
                value_bytes_max,
            } => write!(out, "burst {clients} {ms} {value_bytes_max}"),
            Act::Delay(from, to, ms) => write!(out, "delay {from} {to} {ms}"),
            Act::DelayAcks(from, to, ms) => write!(out, "delay-acks {from} {to} {ms}"),
            Act::Stall(who, kind, ms) => write!(out, "disk {who} stall {} {ms}", kind.name()),
            Act::PutBackIfDetectable(who) => write!(out, "put-back {who} if-detectable"),
            Act::Kill(who) => write!(out, "kill {who}"),
            Act::Power(who) => write!(out, "power {who}"),
            Act::Die(who, operations) => write!(out, "die {who} {operations}"),
            Act::Start(who) => write!(out, "start {who}"),
            Act::Stop(who) => write!(out, "stop {who}"),
            Act::Pause(who) => write!(out, "pause {who}"),
            Act::Resume(who) => write!(out, "resume {who}"),
            Act::Slow(who, ms) => write!(out, "slow {who} {ms}"),
            Act::Cut(from, to) => write!(out, "cut {from} {to}"),
            Act::Withhold(from, to) => write!(out, "withhold {from} {to}"),
            Act::Mend(from, to) => write!(out, "mend {from} {to}"),
            Act::Lossy(from, to, per_mille) => write!(out, "lossy {from} {to} {per_mille}"),
            Act::Latency(from, to, ms) => write!(out, "latency {from} {to} {ms}"),
            Act::Apart(ms) => write!(out, "apart {ms}"),
            Act::Hang(one, other) => write!(out, "hang {one} {other}"),
            Act::Shut(who) => write!(out, "shut {who}"),
            Act::Repeat(who, port) => write!(out, "repeat {who} {}", port.name()),
            Act::DiskSlow(who, times) => write!(out, "disk {who} slow {times}"),
            Act::DiskFull(who, bytes) => write!(out, "disk {who} full {bytes}"),
            Act::SyncFails(who) => write!(out, "disk {who} sync-fails"),
            Act::DiskSound(who) => write!(out, "disk {who} sound"),
            Act::Flip(who, area) => write!(out, "flip {who} {}", area.name()),
            Act::Remove(who, area) => write!(out, "remove {who} {}", area.name()),
            Act::Date(who, ms) => write!(out, "date {who} {ms}"),
            operation => operation.write_operation(out),
        }
    }
}

impl Act {
    /// Writes an action that is not a fault.
    fn write_operation(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Act::Upgrade(name, version, false) => write!(out, "upgrade {name} {version}"),
            Act::Upgrade(name, version, true) => write!(out, "upgrade {name} {version} finalize"),
            Act::Replaced(name, version) => write!(out, "replaced {name} {version}"),
            Act::Revert(name) => write!(out, "revert {name}"),
            Act::UpgradeUnlessConfirmed(name, version, seconds) => {
                write!(out, "upgrade {name} {version} confirm-within {seconds}")
            }
            Act::UpgradeOnceRehearsed(name, version, commands) => {
                write!(out, "upgrade {name} {version} rehearse {commands}")
            }
            Act::Approve(name) => write!(out, "approve {name}"),
            Act::Confirm(name) => write!(out, "confirm {name}"),
            Act::Finalize(name) => write!(out, "finalize {name}"),
            Act::Abort(name) => write!(out, "abort {name}"),
            Act::Snapshot(who) => write!(out, "snapshot {who}"),
            Act::Verify(who) => write!(out, "verify {who}"),
            Act::Rebuild(who) => write!(out, "rebuild {who}"),
            Act::Binary(who, level) => write!(out, "binary {who} {level}"),
            Act::Raise => out.write_str("raise"),
            Act::RaiseBeside => out.write_str("raise-beside"),
            Act::Poison => out.write_str("poison"),
            Act::Skip => out.write_str("skip"),
            Act::Watch => out.write_str("watch"),
            Act::Trim => out.write_str("trim"),
            Act::Join => out.write_str("join"),
            Act::Follow => out.write_str("follow"),
            Act::Vote(nodes) => list(out, "vote", nodes),
            Act::Expect => out.write_str("expect"),
            Act::GiveUp => out.write_str("give-up"),
            Act::Lead(who) => write!(out, "lead {who}"),
            Act::Drain(who) => write!(out, "drain {who}"),
            Act::Wipe(who) => write!(out, "wipe {who}"),
            Act::Copy(who) => write!(out, "copy {who}"),
            Act::PutBack(who) => write!(out, "put-back {who}"),
            Act::On(event, act) => write!(out, "on {event} {act}"),
            Act::Restart(who, ms) => write!(out, "restart {who} {ms}"),
            Act::CompileTime(who, ms) => write!(out, "compile-time {who} {ms}"),
            Act::Part => out.write_str("part"),
            Act::Migrate => out.write_str("migrate"),
            Act::Switch(ms) => write!(out, "switch {ms}"),
            Act::Reopen => out.write_str("reopen"),
            Act::Set(name, value) => write!(out, "set {name} {value}"),
            Act::Recover(who) => write!(out, "recover {who}"),
            Act::RecoverWithout(nodes) => list(out, "recover without", nodes),
            Act::RecoverFounder => out.write_str("recover-founder"),
            Act::OpenSessions => out.write_str("open-sessions"),
            Act::Heal => out.write_str("heal"),
            _ => unreachable!("{self:?} has no syntax"),
        }
    }
}
