use std::fmt;

use super::write::Seconds;
use super::{Event, StandbyAction};
use crate::fleet::Number;
use crate::workloads::{MigrationStep, Operation};
use crate::world::{FileKind, Nanos};

/// A selector for one node. It is resolved when the action runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeSelector {
    /// The node with this number.
    Node(Number),
    /// The current leader.
    Leader,
    /// The first running node that is not the leader.
    Follower,
    /// The current leader of the second cluster.
    SecondLeader,
    /// The node at which an event occurred: the event that triggered an `on` action, or the one that ended the last
    /// `await`.
    EventNode,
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
pub enum Action {
    /// Kills the process. None of its writes are lost.
    Kill(NodeSelector),
    /// Cuts the machine's power. Unsynced writes may be lost, and peers are not notified.
    PowerLoss(NodeSelector),
    /// Cuts the machine's power during one of its next `n` writes and syncs.
    PowerLossDuringIo(NodeSelector, u64),
    /// Starts the process.
    Start(NodeSelector),
    /// Shuts the process down gracefully: it transfers leadership and drains its connections.
    Stop(NodeSelector),
    /// Suspends the process, as SIGSTOP does.
    Pause(NodeSelector),
    /// Resumes a suspended process.
    Resume(NodeSelector),
    /// Delays each task by up to this many milliseconds between its wakeup and its poll. 0 restores normal scheduling.
    Slow(NodeSelector, u64),
    /// Blocks all traffic from the first node to the second.
    Cut(NodeSelector, NodeSelector),
    /// Blocks log entries from the first node to the second. Votes, heartbeats and other messages still arrive.
    Withhold(NodeSelector, NodeSelector),
    /// Clears all faults on the link from the first node to the second.
    HealLink(NodeSelector, NodeSelector),
    /// Drops this many packets per thousand from the first node to the second. Dropped packets are retransmitted later.
    Lossy(NodeSelector, NodeSelector, u64),
    /// Delays each packet from the first node to the second by a random time of up to this many milliseconds.
    Latency(NodeSelector, NodeSelector, u64),
    /// Delays all traffic from the first node to the second by this many milliseconds.
    Delay(NodeSelector, NodeSelector, u64),
    /// Delays only the responses on append streams from the first node to the second by this many milliseconds.
    DelayAcks(NodeSelector, NodeSelector, u64),
    /// Sets the round-trip time between all nodes to this many milliseconds, plus up to 20% jitter, and drops 1% of
    /// packets.
    WideArea(u64),
    /// Stalls the existing connections between two nodes. New connections work.
    Hang(NodeSelector, NodeSelector),
    /// Makes the node unreachable for clients, but not for other nodes.
    BlockClients(NodeSelector),
    /// Replays the data that was sent to the node on one earlier connection.
    Repeat(NodeSelector, Port),
    /// Slows the disk down by this factor.
    DiskSlow(NodeSelector, u32),
    /// Limits the disk's free space to this many bytes.
    DiskFull(NodeSelector, u64),
    /// Blocks all syncs of one kind of file for this many milliseconds. The rest of the disk is unaffected.
    Stall(NodeSelector, FileKind, u64),
    /// Makes reads of the disk hang.
    ReadsHang(NodeSelector),
    /// Truncates one file of a stopped node.
    Truncate(NodeSelector, Area),
    /// Deletes one file of a stopped node.
    Delete(NodeSelector, Area),
    /// Limits each connection from the first node to the second to this many kilobits per second.
    Bandwidth(NodeSelector, NodeSelector, u64),
    /// Declares that only this stopped node still has the last committed entries. It must keep them until it is rebuilt.
    OnlyCopy(NodeSelector),
    /// Makes syncs of the disk fail.
    SyncFails(NodeSelector),
    /// Clears all faults of the disk.
    HealDisk(NodeSelector),
    /// Flips one bit in a file.
    Flip(NodeSelector, Area),
    /// Deletes one category of files from the disk of a stopped node.
    Remove(NodeSelector, Area),
    /// Offsets the machine's wall clock by this many milliseconds.
    ClockSkew(NodeSelector, i64),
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
    /// Allows the application's latest change to take effect regardless of its rehearsal results.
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
    Snapshot(NodeSelector),
    /// Makes the node verify the data on its disk.
    Verify(NodeSelector),
    /// Orders a stopped node to rebuild its data from the other members.
    Rebuild(NodeSelector),
    /// From its next start on, the node runs a binary that supports levels up to this one.
    Binary(NodeSelector, u16),
    /// Raises the first cluster's level by one.
    Raise,
    /// Raises the second cluster's level by one.
    RaiseSecond,
    /// Starts a new node that joins the cluster.
    Join,
    /// Starts a new node that joins the cluster as a learner.
    JoinAsLearner,
    /// Plans a membership change to exactly these voters.
    Vote(Vec<Number>),
    /// Plans a membership change that adds a voter that has not started yet.
    Expect,
    /// Aborts the membership change that is in progress.
    AbortMembershipChange,
    /// Restricts joining to admitted names. In a script with this action, each node has a certificate for its name.
    RestrictJoining,
    /// Admits the name of the node with this number.
    Admit(Number),
    /// Transfers leadership to the node.
    Lead(NodeSelector),
    /// Drains the node in preparation for a shutdown.
    Drain(NodeSelector),
    /// Erases the disk of a stopped node. The node then joins again under the same name.
    Wipe(NodeSelector),
    /// Saves a copy of a stopped node's disk.
    Copy(NodeSelector),
    /// Replaces the node's disk with the saved copy.
    RestoreCopy(NodeSelector),
    /// Restarts a node from the saved copy of its disk if the leader knows that the node has acknowledged more entries
    /// than the copy holds. Otherwise, restarts the node normally.
    RestoreCopyIfDetectable(NodeSelector),
    /// Kills the process, and starts it again after this many milliseconds.
    Restart(NodeSelector, u64),
    /// From the node's next start on, compiling a module takes this many milliseconds.
    CompileTime(NodeSelector, u64),
    /// Partitions the two clusters from each other.
    PartitionClusters,
    /// Makes the second cluster migrate and follow all data of the first cluster.
    Migrate,
    /// Starts a takeover by the cluster that is not serving. The serving cluster delays requests for at most this many
    /// milliseconds.
    Switch(u64),
    /// Queues a step for the operator of the migration workload.
    Step(MigrationStep),
    /// Starts an operation of the combined suite.
    Operate(Operation),
    /// Makes the first cluster serve again because the second cluster is lost.
    Reopen,
    /// Sets a cluster setting.
    Set(String, u64),
    /// Sets the zones that are preferred for the leader.
    PreferZones(Vec<String>),
    /// Cuts the power of the first cluster's machines in a zone.
    LoseZone(String),
    /// Starts the first cluster's nodes in a zone.
    StartZone(String),
    /// Recovers the cluster from the data of one stopped node, without the other members.
    Recover(NodeSelector),
    /// Stops every node and recovers the cluster without the listed nodes, provided that the remaining nodes lack a
    /// quorum and that the recovery loses no data.
    RecoverWithout(Vec<Number>),
    /// Stops every node, recovers the cluster from the founder even if it lags, and replaces the other nodes with empty
    /// ones.
    RecoverFounder,
    /// Performs an action on the regions of a cluster with standbys.
    Standby(StandbyAction),
    /// Starts a client that opens sessions continuously.
    OpenSessions,
    /// Clears all faults and starts every stopped node.
    Heal,
    /// Starts additional clients, each of which sends all its requests to one node. At each node, every second client
    /// writes and the rest read.
    Burst {
        /// The number of clients, which are spread over the nodes.
        clients: u64,
        /// The duration in milliseconds. Each client sends at least one request.
        ms: u64,
        /// The largest value that is written.
        value_bytes_max: u64,
    },
    /// Sets the behavior of the bucket. `Sound` also ends every cut.
    Bucket(crate::world::BucketFault),
    /// Makes the bucket unreachable from one node.
    CutBucket(NodeSelector),
    /// Records the current leader and the other nodes for [`NodeSelector::Marked`].
    Mark,
    /// Performs an action once, immediately after the next occurrence of the event.
    On(Event, Box<Action>),
    /// Performs an action after a delay.
    After(Nanos, Box<Action>),
}

impl fmt::Display for NodeSelector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeSelector::Node(number) => number.fmt(formatter),
            NodeSelector::Leader => formatter.write_str("leader"),
            NodeSelector::Follower => formatter.write_str("follower"),
            NodeSelector::SecondLeader => formatter.write_str("leader-beside"),
            NodeSelector::EventNode => formatter.write_str("that"),
            NodeSelector::Marked(0) => formatter.write_str("marked-leader"),
            NodeSelector::Marked(rank) => write!(formatter, "marked-{rank}"),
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

impl fmt::Display for Action {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::After(time, action) => write!(out, "after {} {action}", Seconds(*time)),
            Action::Standby(action) => action.fmt(out),
            Action::Mark => out.write_str("mark"),
            Action::Burst {
                clients,
                ms,
                value_bytes_max,
            } => write!(out, "burst {clients} {ms} {value_bytes_max}"),
            Action::Delay(from, to, ms) => write!(out, "delay {from} {to} {ms}"),
            Action::DelayAcks(from, to, ms) => write!(out, "delay-acks {from} {to} {ms}"),
            Action::Stall(who, kind, ms) => write!(out, "disk {who} stall {} {ms}", kind.name()),
            Action::RestoreCopyIfDetectable(who) => write!(out, "put-back {who} if-detectable"),
            Action::Kill(who) => write!(out, "kill {who}"),
            Action::PowerLoss(who) => write!(out, "power {who}"),
            Action::PowerLossDuringIo(who, operations) => write!(out, "die {who} {operations}"),
            Action::Start(who) => write!(out, "start {who}"),
            Action::Stop(who) => write!(out, "stop {who}"),
            Action::Pause(who) => write!(out, "pause {who}"),
            Action::Resume(who) => write!(out, "resume {who}"),
            Action::Slow(who, ms) => write!(out, "slow {who} {ms}"),
            Action::Cut(from, to) => write!(out, "cut {from} {to}"),
            Action::Withhold(from, to) => write!(out, "withhold {from} {to}"),
            Action::HealLink(from, to) => write!(out, "heal {from} {to}"),
            Action::Lossy(from, to, per_mille) => write!(out, "lossy {from} {to} {per_mille}"),
            Action::Latency(from, to, ms) => write!(out, "latency {from} {to} {ms}"),
            Action::WideArea(ms) => write!(out, "apart {ms}"),
            Action::Hang(one, other) => write!(out, "hang {one} {other}"),
            Action::BlockClients(who) => write!(out, "shut {who}"),
            Action::Repeat(who, port) => write!(out, "repeat {who} {}", port.name()),
            Action::DiskSlow(who, times) => write!(out, "disk {who} slow {times}"),
            Action::DiskFull(who, bytes) => write!(out, "disk {who} full {bytes}"),
            Action::ReadsHang(who) => write!(out, "disk {who} reads-hang"),
            Action::Truncate(who, area) => write!(out, "truncate {who} {}", area.name()),
            Action::Delete(who, area) => write!(out, "delete {who} {}", area.name()),
            Action::Bandwidth(from, to, kilobits) => write!(out, "bandwidth {from} {to} {kilobits}"),
            Action::OnlyCopy(who) => write!(out, "only-copy {who}"),
            Action::SyncFails(who) => write!(out, "disk {who} sync-fails"),
            Action::HealDisk(who) => write!(out, "disk {who} sound"),
            Action::Flip(who, area) => write!(out, "flip {who} {}", area.name()),
            Action::Remove(who, area) => write!(out, "remove {who} {}", area.name()),
            Action::ClockSkew(who, ms) => write!(out, "date {who} {ms}"),
            operation => operation.write_operation(out),
        }
    }
}

impl Action {
    /// Writes an action that is not a fault.
    fn write_operation(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Upgrade(name, version, false) => write!(out, "upgrade {name} {version}"),
            Action::Upgrade(name, version, true) => write!(out, "upgrade {name} {version} finalize"),
            Action::Replaced(name, version) => write!(out, "replaced {name} {version}"),
            Action::Revert(name) => write!(out, "revert {name}"),
            Action::UpgradeUnlessConfirmed(name, version, seconds) => {
                write!(out, "upgrade {name} {version} confirm-within {seconds}")
            }
            Action::UpgradeOnceRehearsed(name, version, commands) => {
                write!(out, "upgrade {name} {version} rehearse {commands}")
            }
            Action::Approve(name) => write!(out, "approve {name}"),
            Action::Confirm(name) => write!(out, "confirm {name}"),
            Action::Finalize(name) => write!(out, "finalize {name}"),
            Action::Abort(name) => write!(out, "abort {name}"),
            Action::Snapshot(who) => write!(out, "snapshot {who}"),
            Action::Verify(who) => write!(out, "verify {who}"),
            Action::Rebuild(who) => write!(out, "rebuild {who}"),
            Action::Binary(who, level) => write!(out, "binary {who} {level}"),
            Action::Raise => out.write_str("raise"),
            Action::RaiseSecond => out.write_str("raise-beside"),
            Action::Poison => out.write_str("poison"),
            Action::Skip => out.write_str("skip"),
            Action::Watch => out.write_str("watch"),
            Action::Trim => out.write_str("trim"),
            Action::Join => out.write_str("join"),
            Action::JoinAsLearner => out.write_str("follow"),
            Action::Vote(nodes) => list(out, "vote", nodes),
            Action::Expect => out.write_str("expect"),
            Action::AbortMembershipChange => out.write_str("give-up"),
            Action::RestrictJoining => out.write_str("restrict-joining"),
            Action::Admit(number) => write!(out, "admit {number}"),
            Action::Lead(who) => write!(out, "lead {who}"),
            Action::Drain(who) => write!(out, "drain {who}"),
            Action::Wipe(who) => write!(out, "wipe {who}"),
            Action::Copy(who) => write!(out, "copy {who}"),
            Action::RestoreCopy(who) => write!(out, "put-back {who}"),
            Action::On(event, action) => write!(out, "on {event} {action}"),
            Action::Restart(who, ms) => write!(out, "restart {who} {ms}"),
            Action::CompileTime(who, ms) => write!(out, "compile-time {who} {ms}"),
            Action::PartitionClusters => out.write_str("part"),
            Action::Migrate => out.write_str("migrate"),
            Action::Switch(ms) => write!(out, "switch {ms}"),
            Action::Operate(operation) => write!(out, "operate {}", operation.name()),
            Action::Step(step) => write!(out, "step {}", step.name()),
            Action::Reopen => out.write_str("reopen"),
            Action::Set(name, value) => write!(out, "set {name} {value}"),
            Action::PreferZones(zones) => write!(out, "prefer-zones {}", zones.join(" ")),
            Action::LoseZone(zone) => write!(out, "lose-zone {zone}"),
            Action::StartZone(zone) => write!(out, "start-zone {zone}"),
            Action::Recover(who) => write!(out, "recover {who}"),
            Action::RecoverWithout(nodes) => list(out, "recover without", nodes),
            Action::RecoverFounder => out.write_str("recover-founder"),
            Action::OpenSessions => out.write_str("open-sessions"),
            Action::Bucket(fault) => write!(out, "bucket {}", fault.name()),
            Action::CutBucket(who) => write!(out, "bucket cut {who}"),
            Action::Heal => out.write_str("heal"),
            _ => unreachable!("{self:?} has no syntax"),
        }
    }
}
