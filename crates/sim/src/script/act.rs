use std::fmt;

use super::Event;
use super::write::Seconds;
use crate::fleet::Number;
use crate::world::{FileKind, Nanos};

/// One of the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Who {
    /// The one of that number.
    Node(Number),
    /// Whoever leads then.
    Leader,
    /// The first that runs and does not lead then.
    Follower,
    /// Whoever leads the other cluster then.
    LeaderBeside,
    /// The node of the event that an `on` reacts to, or that the last `await` ended with.
    That,
    /// A node as of the last `mark`: 0 is the leader, and the other nodes follow in order.
    Marked(Number),
}

/// A part of what lies on a node's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Area {
    /// The log.
    Log,
    /// The state's rows.
    State,
    /// The streams.
    Streams,
    /// The snapshots.
    Snapshots,
}

/// Whose connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    /// Of other nodes.
    Peers,
    /// Of clients.
    Clients,
}

/// Something that happens to the cluster: the whole menu of faults, the operator's acts among them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Act {
    /// A process is killed; nothing that it wrote is lost.
    Kill(Who),
    /// A machine loses its power; what was not synced may be lost, and nobody is told.
    Power(Who),
    /// A machine loses its power in the middle of one of the next so many writes and syncs.
    Die(Who, u64),
    /// A process is started.
    Start(Who),
    /// A process is asked to stop: it hands over and drains.
    Stop(Who),
    /// A process is held as by SIGSTOP.
    Pause(Who),
    /// It goes on.
    Resume(Who),
    /// Between a wake and its step there are up to so many milliseconds; 0: as usual.
    Slow(Who, u64),
    /// Nothing comes from one node to another.
    Cut(Who, Who),
    /// Entries of the log do not get from one node to another; votes, heartbeats and all else do.
    Withhold(Who, Who),
    /// All is well on that link again.
    Mend(Who, Who),
    /// So many pieces in a thousand are lost on the way from one node to another, and sent again later.
    Lossy(Who, Who, u64),
    /// The way from one node to another takes up to so many milliseconds, each piece another time.
    Latency(Who, Who, u64),
    /// Everything from one node to another arrives this many milliseconds late.
    Delay(Who, Who, u64),
    /// Only the responses on append streams from one node to another arrive this many milliseconds late.
    DelayAcks(Who, Who, u64),
    /// A round trip between any two nodes takes so many milliseconds, or up to a fifth more, and one piece in a hundred is lost.
    Apart(u64),
    /// The connections that there are between two nodes hang; new ones work.
    Hang(Who, Who),
    /// Clients do not reach a node any more; the other nodes do.
    Shut(Who),
    /// What was sent to a node long ago, on one connection, comes once more.
    Repeat(Who, Port),
    /// A disk is so many times as slow.
    DiskSlow(Who, u32),
    /// So many bytes are left on a disk.
    DiskFull(Who, u64),
    /// No sync of one kind of file ends within this many milliseconds. The rest of the disk works.
    Stall(Who, FileKind, u64),
    /// Syncs of a disk fail.
    SyncFails(Who),
    /// A disk is sound again.
    DiskSound(Who),
    /// A bit flips in a file.
    Flip(Who, Area),
    /// A part of what lies on the disk of a node that does not run is removed.
    Remove(Who, Area),
    /// A machine's date is off by so many milliseconds.
    Date(Who, i64),
    /// The operator brings in a version, and finalizes it at once or not.
    Upgrade(String, u32, bool),
    /// The operator brings in a version, whose module is replaced by another one on the way.
    Replaced(String, u32),
    /// The operator takes the last change of an application back.
    Revert(String),
    /// The operator brings in a version that goes back by itself unless it is confirmed within so many seconds.
    UpgradeUnlessConfirmed(String, u32, u64),
    /// The operator brings in a version once so many commands were rehearsed on it.
    UpgradeOnceRehearsed(String, u32, u64),
    /// The operator lets the last change of an application switch whatever its rehearsal found.
    Approve(String),
    /// The operator lets the last change of an application stay.
    Confirm(String),
    /// The operator finalizes it.
    Finalize(String),
    /// The operator gives it up.
    Abort(String),
    /// Somebody sends a command at which the program fails, on every node.
    Poison,
    /// From now on the operator skips every entry that nodes stand before because the program fails there.
    Skip,
    /// Somebody begins to follow the ledger's accounts, and keeps a copy of them.
    Watch,
    /// The operator lets go of the events that the consumer has read.
    Trim,
    /// The operator asks a node for a snapshot, as a backup does.
    Snapshot(Who),
    /// The operator lets a node read its disk again.
    Verify(Who),
    /// The operator orders a node that has stopped to take everything from the others.
    Rebuild(Who),
    /// From its next start on, a node runs a binary that knows levels up to that one.
    Binary(Who, u16),
    /// The operator raises the cluster's level by one.
    Raise,
    /// The same, of the other cluster.
    RaiseBeside,
    /// A further node joins.
    Join,
    /// A further node joins, and follows without a vote.
    Follow,
    /// The operator names all that are to vote.
    Vote(Vec<Number>),
    /// The operator gives a further node a vote that does not run yet.
    Expect,
    /// The operator gives up the change of the members that is under way.
    GiveUp,
    /// The operator has a node lead.
    Lead(Who),
    /// The operator says that a node is about to be stopped.
    Drain(Who),
    /// All that lies on the disk of a node that does not run is gone: it joins anew under its name.
    Wipe(Who),
    /// A copy is taken of all that lies on the disk of a node that does not run.
    Copy(Who),
    /// That copy takes the place of what lies there now.
    PutBack(Who),
    /// A node restarts: from that copy if the leader knows it to hold more entries than the copy does, and normally otherwise.
    PutBackIfDetectable(Who),
    /// A process is killed, and started again after this many milliseconds.
    Restart(Who, u64),
    /// From the node's next start on, compiling a module takes this many milliseconds.
    CompileTime(Who, u64),
    /// Nothing comes from one of the two clusters to the other.
    Part,
    /// The operator has the other cluster follow all that the first one has.
    Migrate,
    /// The operator has the cluster take over that does not serve; the other one stops for so many milliseconds at most.
    Switch(u64),
    /// The operator has the first cluster serve again, since the other one is lost.
    Reopen,
    /// The operator gives a setting of the cluster a value.
    Set(String, u64),
    /// The operator lets the cluster go on from what a node holds that does not run, without all others.
    Recover(Who),
    /// The operator stops every node, and lets the cluster go on without those, if a majority is gone with them and nothing is lost.
    RecoverWithout(Vec<Number>),
    /// The operator stops every node, recovers from the founder even if it lags, and replaces the other nodes with empty ones.
    RecoverFounder,
    /// A client starts to open sessions continuously.
    OpenSessions,
    /// Every fault ends, and every node runs.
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
    /// Performs an act once, right after the next such event.
    On(Event, Box<Act>),
    /// Performs an act after a delay.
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
    /// In scripts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Area::Log => "log",
            Area::State => "state",
            Area::Streams => "streams",
            Area::Snapshots => "snapshots",
        }
    }

    /// All of them.
    pub const ALL: [Area; 4] = [Area::Log, Area::State, Area::Streams, Area::Snapshots];
}

impl Port {
    /// In scripts.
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
    /// Writes an act that is not a fault.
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
