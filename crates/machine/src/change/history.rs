//! The history of changes. Events are stored as data and turned into text only for display, so rewording a message
//! cannot make nodes diverge. Level 1 is the exception: it stores the text.

use std::fmt;

use crate::codec::{Codec, Error, Reader, put_varint};
use crate::{
    Catalog, ChangeId, ClusterId, Digest, Feature, Index, Level, NodeId, RevertCause, Sample, TimeMs, Version, record,
    variants,
};

use super::application::{Break, RowTally, Tally, unlike};

/// One event in a change's history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeEvent {
    /// The entry that caused the event.
    pub index: Index,
    /// The log time of that entry.
    pub time: TimeMs,
    /// The kind of event, with its details.
    pub what: Happened,
    /// The reason that the requester gave, or an empty string.
    pub reason: String,
}
record!(ChangeEvent {
    index,
    time,
    what,
    reason
});

impl fmt::Display for ChangeEvent {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.what.fmt(formatter)?;
        match self.reason.as_str() {
            "" => Ok(()),
            reason => write!(formatter, " ({reason})"),
        }
    }
}

/// The kinds of events in a change's history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Happened {
    /// An event that is stored only as text, as all events are at level 1.
    Told {
        /// The human-readable description.
        text: String,
    },
    /// An application upgrade was planned.
    Planned {
        application: String,
        /// The version that was active, or `None` for an installation.
        from: Option<Version>,
        /// The target version.
        to: Version,
        /// The breaking changes.
        breaks: Vec<Break>,
        /// The operator's reason for allowing the breaking changes.
        allowed: String,
    },
    /// A node reported that it is ready for the change.
    NodeReady {
        node: Named,
        /// The digest of the instrumented module that the node will run.
        instrumented: Digest,
    },
    /// A node reported that it cannot run the change.
    NodeFailed {
        node: Named,
        /// The human-readable reason.
        reason: String,
    },
    /// Every required voter is ready.
    EveryVoterReady {
        /// Whether some voters were excluded.
        others: bool,
    },
    /// A voter that is not ready has joined.
    VoterJoined,
    /// The change proceeds without unreachable nodes.
    GoesOnWithout {
        /// The excluded nodes.
        nodes: Vec<Named>,
    },
    /// Two nodes rehearsed the same commands and got different results.
    RehearsedUnlike {
        /// The entry that opened the window.
        window: Index,
    },
    /// A rehearsal found its first difference.
    CameOutOtherwise {
        /// The command that differed, if the nodes retained a sample.
        sample: Option<Sample>,
    },
    /// A rehearsal reached its planned number of commands and duration.
    Rehearsed {
        /// The rehearsal's results.
        tally: Tally,
    },
    /// A node finished verifying the stored rows.
    RowsVerified {
        node: Named,
        /// The verification's results.
        tally: RowTally,
    },
    /// An operator approved the findings that blocked the change.
    Approved {
        /// Whether the rehearsal's differences were approved.
        rehearsal: bool,
        /// Whether rows that failed verification or a move were approved.
        rows: bool,
    },
    /// The new version became active.
    Switched {
        /// The new version.
        to: Version,
        /// The first entry that the new version applies.
        from_index: Index,
        /// Whether the change was finalized at the same time.
        finalized: bool,
    },
    /// The change was confirmed, which cancels its deadline.
    Confirmed,
    /// The change was finalized, and can no longer be reverted.
    Finalized {
        /// The version that is now permanent.
        to: Version,
    },
    /// The previous version became active again.
    Reverted {
        /// The restored version.
        to: Version,
        /// The first entry that the restored version applies.
        from_index: Index,
    },
    /// The change was reverted automatically.
    TakenBack {
        /// The safeguard that was triggered.
        trigger: Trigger,
        /// The detailed cause, if the plan records it.
        cause: Option<RevertCause>,
        /// The restored version.
        to: Version,
        /// The first entry that the restored version applies in full.
        from_index: Index,
        /// The position of the first command in the current entry that the restored version ran. It is 0 if that
        /// version ran the whole entry.
        place: u64,
    },
    /// The change was aborted before its switch.
    Aborted,
    /// The cluster's level was raised.
    LevelRaised {
        /// The new level.
        level: Level,
        /// The first entry to which the new level applies.
        from_index: Index,
        /// Members that need a newer binary before they can continue to apply entries.
        without: Vec<Named>,
    },
    /// A membership change was planned.
    MembersPlanned {
        /// The new voters.
        added: Vec<Named>,
        /// The members to remove.
        removed: Vec<Named>,
    },
    /// The Raft group started to change to the planned voters.
    MembersSwitched,
    /// The Raft group completed the change.
    MembersChanged,
    /// A migration from another cluster was planned.
    MigrationPlanned {
        /// The migrated application.
        application: String,
        /// The source cluster.
        cluster: ClusterId,
    },
    /// The initial copy of the rows finished.
    MigrationComplete {
        /// The number of rows written.
        rows: u64,
        /// Whether the migration continues to replicate the source's writes.
        follows: bool,
    },
    /// The migration was stopped.
    MigrationStopped,
    /// A takeover from another cluster was planned.
    TakeoverPlanned {
        /// The source cluster.
        cluster: ClusterId,
        /// The data that the takeover excludes.
        left_behind: Vec<String>,
    },
    /// The source cluster was fenced.
    OtherFenced {
        /// The index of the fence in the source cluster's log.
        fence: Index,
    },
    /// This cluster started to serve the source cluster's clients.
    TakenOver {
        /// The first entry at which this cluster serves them.
        from_index: Index,
        /// Whether the takeover was forced, without knowing whether the source cluster still serves.
        forced: bool,
    },
    /// An operator aborted the takeover. This has no effect if the source cluster has already handed over.
    TakeoverGivenUp,
    /// The takeover failed, and the source cluster continues to serve.
    TakeoverFailed { reason: String },
    /// The takeover was finalized, so writes are no longer replicated back.
    TakeoverFinalized {
        /// The former source cluster.
        cluster: ClusterId,
    },
    /// The former source cluster took over again.
    TakeoverReverted {
        /// The former source cluster.
        cluster: ClusterId,
    },
    /// A change of connection security was planned.
    SecurityPlanned {
        /// A human-readable description of the connections that nodes will accept.
        what: String,
    },
    /// A node is no longer ready, because a client or peer has appeared that could not connect under the planned
    /// settings.
    SecurityWaits,
    /// The planned security settings took effect.
    SecuritySwitched {
        /// Whether only TLS connections are accepted.
        tls_only: bool,
        /// Whether the change was finalized at the same time.
        finalized: bool,
    },
    /// The previous security settings were restored.
    SecurityReverted,
    /// The security change was finalized, and can no longer be reverted.
    SecurityFinalized,
}
variants!(Happened {
    1 Told { text },
    2 Planned { application, from, to, breaks, allowed },
    3 NodeReady { node, instrumented },
    4 NodeFailed { node, reason },
    5 EveryVoterReady { others },
    6 VoterJoined {},
    7 GoesOnWithout { nodes },
    8 RehearsedUnlike { window },
    9 CameOutOtherwise { sample },
    10 Rehearsed { tally },
    11 RowsVerified { node, tally },
    12 Approved { rehearsal, rows },
    13 Switched { to, from_index, finalized },
    14 Confirmed {},
    15 Finalized { to },
    16 Reverted { to, from_index },
    17 TakenBack { trigger, cause, to, from_index, place },
    18 Aborted {},
    19 LevelRaised { level, from_index, without },
    20 MembersPlanned { added, removed },
    21 MembersSwitched {},
    22 MembersChanged {},
    23 MigrationPlanned { application, cluster },
    24 MigrationComplete { rows, follows },
    25 MigrationStopped {},
    26 TakeoverPlanned { cluster, left_behind },
    27 OtherFenced { fence },
    28 TakenOver { from_index, forced },
    29 TakeoverGivenUp {},
    30 TakeoverFailed { reason },
    31 TakeoverFinalized { cluster },
    32 TakeoverReverted { cluster },
    33 SecurityPlanned { what },
    34 SecurityWaits {},
    35 SecuritySwitched { tls_only, finalized },
    36 SecurityReverted {},
    37 SecurityFinalized {},
});

/// A node, with the name that it had at the time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Named {
    pub node: NodeId,
    pub name: String,
}
record!(Named { node, name });

impl fmt::Display for Named {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name)
    }
}

/// The safeguard that caused an automatic revert.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trigger {
    /// The change was not confirmed in time.
    Unconfirmed,
    /// The new version failed on a command, and the old one did not.
    Failed {
        /// The new version.
        new: Version,
        /// The old version.
        old: Version,
        /// The command's name.
        command: String,
        /// The entry that contains the command.
        index: Index,
    },
    /// The new version refused too many commands that the old one would have applied.
    Refused {
        /// The new version.
        new: Version,
        /// The old version.
        old: Version,
        /// The number of such refusals.
        refusals: u64,
        /// The name of the last refused command.
        command: String,
        /// The entry that contains that command.
        index: Index,
    },
}
variants!(Trigger {
    1 Unconfirmed {},
    2 Failed { new, old, command, index },
    3 Refused { new, old, refusals, command, index },
});

impl Happened {
    /// Returns the stable code used in the public API.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Happened::Told { .. } => "told",
            Happened::Planned { .. } => "planned",
            Happened::NodeReady { .. } => "node_ready",
            Happened::NodeFailed { .. } => "node_failed",
            Happened::EveryVoterReady { .. } => "every_voter_ready",
            Happened::VoterJoined => "voter_joined",
            Happened::GoesOnWithout { .. } => "goes_on_without",
            Happened::RehearsedUnlike { .. } => "rehearsed_unlike",
            Happened::CameOutOtherwise { .. } => "came_out_otherwise",
            Happened::Rehearsed { .. } => "rehearsed",
            Happened::RowsVerified { .. } => "rows_verified",
            Happened::Approved { .. } => "approved",
            Happened::Switched { .. } => "switched",
            Happened::Confirmed => "confirmed",
            Happened::Finalized { .. } => "finalized",
            Happened::Reverted { .. } => "reverted",
            Happened::TakenBack { .. } => "taken_back",
            Happened::Aborted => "aborted",
            Happened::LevelRaised { .. } => "level_raised",
            Happened::MembersPlanned { .. } => "members_planned",
            Happened::MembersSwitched => "members_switched",
            Happened::MembersChanged => "members_changed",
            Happened::MigrationPlanned { .. } => "migration_planned",
            Happened::MigrationComplete { .. } => "migration_complete",
            Happened::MigrationStopped => "migration_stopped",
            Happened::TakeoverPlanned { .. } => "takeover_planned",
            Happened::OtherFenced { .. } => "other_fenced",
            Happened::TakenOver { .. } => "taken_over",
            Happened::TakeoverGivenUp => "takeover_given_up",
            Happened::TakeoverFailed { .. } => "takeover_failed",
            Happened::TakeoverFinalized { .. } => "takeover_finalized",
            Happened::TakeoverReverted { .. } => "takeover_reverted",
            Happened::SecurityPlanned { .. } => "security_planned",
            Happened::SecurityWaits => "security_waits",
            Happened::SecuritySwitched { .. } => "security_switched",
            Happened::SecurityReverted => "security_reverted",
            Happened::SecurityFinalized => "security_finalized",
        }
    }
}

impl fmt::Display for Happened {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Happened::Told { text } => formatter.write_str(text),
            Happened::Planned {
                application,
                from,
                to,
                breaks,
                allowed,
            } => {
                planned(formatter, application, *from, *to)?;
                match breaks.is_empty() {
                    true => Ok(()),
                    false => write!(formatter, ", {} ({allowed})", Break::all(breaks)),
                }
            }
            Happened::NodeReady { node, instrumented } => {
                write!(formatter, "{node} is ready (runs {})", instrumented.short())
            }
            Happened::NodeFailed { node, reason } => write!(formatter, "{node} cannot run it: {reason}"),
            Happened::EveryVoterReady { others: false } => formatter.write_str("every voter is ready"),
            Happened::EveryVoterReady { others: true } => formatter.write_str("every other voter is ready"),
            Happened::VoterJoined => formatter.write_str("a voter that is not ready has joined"),
            Happened::GoesOnWithout { nodes } => write!(
                formatter,
                "goes on without {}, which cannot be reached: it makes itself ready before it applies on",
                all(nodes)
            ),
            Happened::RehearsedUnlike { window } => write!(formatter, "{}; it cannot switch", unlike(*window)),
            Happened::CameOutOtherwise { sample } => came_out_otherwise(formatter, sample.as_ref()),
            Happened::Rehearsed { tally } => write!(formatter, "rehearsed: {tally}"),
            Happened::RowsVerified { node, tally } => write!(formatter, "{node} has brought {tally}"),
            Happened::Approved { rehearsal, rows } => approved(formatter, *rehearsal, *rows),
            Happened::Switched {
                to,
                from_index,
                finalized,
            } => switched(formatter, *to, *from_index, *finalized),
            Happened::Confirmed => formatter.write_str("confirmed: it stays switched; the way back stays open"),
            Happened::Finalized { to } => write!(formatter, "finalized: version {to} is here to stay"),
            Happened::Reverted { to, from_index } => answers_again(formatter, *to, *from_index),
            Happened::TakenBack {
                trigger,
                cause,
                to,
                from_index,
                place,
            } => {
                taken_back(formatter, trigger, cause.as_ref())?;
                answers_again(formatter, *to, *from_index)?;
                within_entry(formatter, *place)
            }
            Happened::Aborted => formatter.write_str("aborted: nothing has changed"),
            Happened::MembersPlanned { added, removed } => members(formatter, added, removed),
            Happened::MembersSwitched => formatter.write_str("whoever is to vote has caught up: the voters change"),
            Happened::MembersChanged => formatter.write_str("done: whoever was taken out is no member any more"),
            Happened::LevelRaised {
                level,
                from_index,
                without,
            } => raised(formatter, *level, *from_index, without),
            other => between_clusters(formatter, other),
        }
    }
}

/// Formats the events of migrations and takeovers.
fn between_clusters(formatter: &mut fmt::Formatter<'_>, what: &Happened) -> fmt::Result {
    match what {
        Happened::MigrationPlanned { application, cluster } => arriving(formatter, application, *cluster),
        Happened::MigrationComplete { rows, follows } => arrived(formatter, *rows, *follows),
        Happened::MigrationStopped => formatter.write_str("stopped: what has come stays"),
        Happened::TakeoverPlanned { cluster, left_behind } => takes_over(formatter, *cluster, left_behind),
        Happened::OtherFenced { fence } => write!(formatter, "the other cluster has stopped at its entry {fence}"),
        Happened::TakenOver { from_index, forced } => taken_over(formatter, *from_index, *forced),
        Happened::TakeoverGivenUp => formatter.write_str("given up, unless the other cluster has handed over already"),
        Happened::TakeoverFailed { reason } => write!(formatter, "the other cluster serves on: {reason}"),
        Happened::TakeoverFinalized { cluster } => {
            write!(
                formatter,
                "finalized: cluster {:016x} cannot take over again",
                cluster.0
            )
        }
        Happened::TakeoverReverted { cluster } => {
            write!(formatter, "reverted: cluster {:016x} serves again", cluster.0)
        }
        other => of_connections(formatter, other),
    }
}

/// Formats the events of security changes.
fn of_connections(formatter: &mut fmt::Formatter<'_>, what: &Happened) -> fmt::Result {
    let back = |finalized| if finalized { "" } else { "; there is a way back" };
    match what {
        Happened::SecurityPlanned { what } => write!(formatter, "planned: nodes take {what}"),
        Happened::SecurityWaits => formatter.write_str("somebody has come again who could not do with it"),
        Happened::SecuritySwitched {
            tls_only: true,
            finalized,
        } => write!(formatter, "switched: nothing but TLS is taken{}", back(*finalized)),
        Happened::SecuritySwitched { finalized, .. } => write!(formatter, "switched{}", back(*finalized)),
        Happened::SecurityReverted => formatter.write_str("reverted: connections are secured as before"),
        Happened::SecurityFinalized => formatter.write_str("finalized: it is here to stay"),
        other => formatter.write_str(other.code()),
    }
}

fn planned(formatter: &mut fmt::Formatter<'_>, application: &str, from: Option<Version>, to: Version) -> fmt::Result {
    match from {
        Some(from) => write!(formatter, "planned: {application} from version {from} to version {to}"),
        None => write!(formatter, "planned: install {application} version {to}"),
    }
}

fn came_out_otherwise(formatter: &mut fmt::Formatter<'_>, sample: Option<&Sample>) -> fmt::Result {
    match sample {
        Some(sample) => write!(
            formatter,
            "rehearsal: command {} of entry {} comes out otherwise: {}",
            sample.command, sample.index, sample.what
        ),
        None => formatter.write_str("rehearsal: a command comes out otherwise"),
    }
}

fn approved(formatter: &mut fmt::Formatter<'_>, rehearsal: bool, rows: bool) -> fmt::Result {
    let parts = [
        (rehearsal, "what comes out otherwise in its rehearsal"),
        (rows, "rows that do not come through"),
    ];
    let parts: Vec<&str> = parts
        .into_iter()
        .filter_map(|(is_one, what)| is_one.then_some(what))
        .collect();
    write!(formatter, "approved: {}", parts.join(", and "))
}

fn switched(formatter: &mut fmt::Formatter<'_>, to: Version, from_index: Index, finalized: bool) -> fmt::Result {
    let last = if finalized { "; finalized" } else { "" };
    write!(
        formatter,
        "switched: version {to} answers from entry {from_index} on{last}"
    )
}

fn raised(formatter: &mut fmt::Formatter<'_>, level: Level, from_index: Index, without: &[Named]) -> fmt::Result {
    write!(formatter, "switched: level {level} counts from entry {from_index} on")?;
    match without.is_empty() {
        true => Ok(()),
        false => write!(formatter, "; without {}", all(without)),
    }
}

fn members(formatter: &mut fmt::Formatter<'_>, added: &[Named], removed: &[Named]) -> fmt::Result {
    match (added.is_empty(), removed.is_empty()) {
        (true, _) => write!(formatter, "planned: without {}", all(removed)),
        (false, true) => write!(formatter, "planned: with {}", all(added)),
        (false, false) => write!(formatter, "planned: {} in the place of {}", all(added), all(removed)),
    }
}

fn arriving(formatter: &mut fmt::Formatter<'_>, application: &str, cluster: ClusterId) -> fmt::Result {
    write!(
        formatter,
        "planned: rows of {application} come from cluster {:016x}",
        cluster.0
    )
}

fn arrived(formatter: &mut fmt::Formatter<'_>, rows: u64, follows: bool) -> fmt::Result {
    match follows {
        true => write!(
            formatter,
            "{rows} rows were written; what changes there comes from now on"
        ),
        false => write!(formatter, "done: {rows} rows were written"),
    }
}

fn takes_over(formatter: &mut fmt::Formatter<'_>, cluster: ClusterId, left_behind: &[String]) -> fmt::Result {
    write!(
        formatter,
        "planned: the clients of cluster {:016x} come here",
        cluster.0
    )?;
    match left_behind.is_empty() {
        true => Ok(()),
        false => write!(formatter, ", without {}", left_behind.join(", ")),
    }
}

fn taken_over(formatter: &mut fmt::Formatter<'_>, from_index: Index, forced: bool) -> fmt::Result {
    let forced = if forced { ", by force" } else { "" };
    write!(
        formatter,
        "switched: this cluster serves from entry {from_index} on{forced}"
    )
}

fn taken_back(formatter: &mut fmt::Formatter<'_>, trigger: &Trigger, cause: Option<&RevertCause>) -> fmt::Result {
    match cause {
        Some(cause) => write!(formatter, "{trigger} ({cause}); "),
        None => write!(formatter, "{trigger}; "),
    }
}

fn within_entry(formatter: &mut fmt::Formatter<'_>, place: u64) -> fmt::Result {
    match place {
        0 => Ok(()),
        place => write!(
            formatter,
            ", and for what is left of this entry from command {place} on"
        ),
    }
}

fn answers_again(formatter: &mut fmt::Formatter<'_>, to: Version, from_index: Index) -> fmt::Result {
    write!(formatter, "reverted: version {to} answers from entry {from_index} on")
}

impl fmt::Display for Trigger {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trigger::Unconfirmed => formatter.write_str("nobody has confirmed it in time"),
            Trigger::Failed {
                new,
                old,
                command,
                index,
            } => write!(
                formatter,
                "taken back by itself: version {new} trapped on command {command} of entry {index}, and version {old} did not"
            ),
            Trigger::Refused {
                new,
                old,
                refusals,
                command,
                index,
            } => write!(
                formatter,
                "taken back by itself: version {new} has refused {refusals} commands that version {old} would have applied, the \
                 last one command {command} of entry {index}"
            ),
        }
    }
}

/// Joins node names with "and", for use in a sentence.
pub(super) fn all(nodes: &[Named]) -> String {
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    names.join(" and ")
}

impl Catalog {
    /// Returns a node with its current name.
    pub(crate) fn named(&self, node: NodeId) -> Named {
        let name = self.node_name(node);
        Named { node, name }
    }

    /// Builds an event in the form that the cluster's level stores.
    pub(super) fn event(&self, (index, time): (Index, TimeMs), what: Happened, reason: &str) -> ChangeEvent {
        let event = ChangeEvent {
            index,
            time,
            what,
            reason: reason.to_owned(),
        };
        match self.has(Feature::WordlessDigests) {
            true => event,
            false => Told::of(&event).into(),
        }
    }

    /// Appends an event to a change's history.
    pub(crate) fn note(&mut self, id: ChangeId, at: (Index, TimeMs), what: Happened) {
        self.note_with(id, at, what, "");
    }

    /// Appends an event to a change's history, with the requester's reason.
    pub(super) fn note_with(&mut self, id: ChangeId, at: (Index, TimeMs), what: Happened, reason: &str) {
        let event = self.event(at, what, reason);
        if let Some(change) = self.changes.get_mut(&id) {
            change.history.push(event);
        }
    }
}

/// An event in the level 1 format, which stores only text.
struct Told {
    index: Index,
    time: TimeMs,
    text: String,
}
record!(Told { index, time, text });

impl Told {
    fn of(event: &ChangeEvent) -> Told {
        Told {
            index: event.index,
            time: event.time,
            text: event.to_string(),
        }
    }
}

impl From<Told> for ChangeEvent {
    fn from(told: Told) -> ChangeEvent {
        let Told { index, time, text } = told;
        ChangeEvent {
            index,
            time,
            what: Happened::Told { text },
            reason: String::new(),
        }
    }
}

/// Encodes a history in the format of `level`.
pub(super) fn encode(history: &[ChangeEvent], level: Level, out: &mut Vec<u8>) {
    match level >= Feature::WordlessDigests.level() {
        true => {
            put_varint(history.len() as u64, out);
            history.iter().for_each(|event| event.encode(out));
        }
        false => history.iter().map(Told::of).collect::<Vec<_>>().encode(out),
    }
}

/// Decodes a history in the format of `level`.
///
/// # Errors
/// See [`Error`].
pub(super) fn decode(reader: &mut Reader<'_>, level: Level) -> Result<Vec<ChangeEvent>, Error> {
    match level >= Feature::WordlessDigests.level() {
        true => Codec::decode(reader),
        false => Ok(Vec::<Told>::decode(reader)?
            .into_iter()
            .map(ChangeEvent::from)
            .collect()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{Break, Failure, FailureCode, Unconverted};

    fn one_of_each() -> Vec<Happened> {
        let node = Named {
            node: NodeId(2),
            name: "b".into(),
        };
        let (new, old, command, index) = (Version(2), Version(1), "put".to_owned(), Index(7));
        let sample = Sample {
            index,
            place: 0,
            command: command.clone(),
            what: "reply:put: 1 → 2".into(),
        };
        let taken_back = |trigger, cause, place| Happened::TakenBack {
            trigger,
            cause,
            to: old,
            from_index: index,
            place,
        };
        vec![
            Happened::Told { text: "planned".into() },
            Happened::Planned {
                application: "notes".into(),
                from: Some(old),
                to: new,
                breaks: vec![
                    Break::Command {
                        name: command.clone(),
                        version: 1,
                    },
                    Break::Stream {
                        stream: "notes.all".into(),
                        before: 2,
                        after: 1,
                    },
                ],
                allowed: "nobody reads it".into(),
            },
            Happened::NodeReady {
                node: node.clone(),
                instrumented: Digest([1; 32]),
            },
            Happened::NodeFailed {
                node: node.clone(),
                reason: "no room".into(),
            },
            Happened::EveryVoterReady { others: true },
            Happened::VoterJoined,
            Happened::GoesOnWithout {
                nodes: vec![node.clone()],
            },
            Happened::RehearsedUnlike { window: index },
            Happened::CameOutOtherwise { sample: Some(sample) },
            Happened::Rehearsed {
                tally: Tally {
                    commands: 9,
                    differed: 2,
                    expected: 1,
                    trapped: 1,
                    thorough: true,
                },
            },
            Happened::RowsVerified {
                node: node.clone(),
                tally: RowTally {
                    rows: 3,
                    failed: 1,
                    first: Some(Unconverted::new(b"k"[..].into(), "no".into())),
                },
            },
            Happened::Approved {
                rehearsal: true,
                rows: true,
            },
            Happened::Switched {
                to: new,
                from_index: index,
                finalized: true,
            },
            Happened::Confirmed,
            Happened::Finalized { to: new },
            Happened::Reverted {
                to: old,
                from_index: index,
            },
            taken_back(Trigger::Unconfirmed, Some(RevertCause::Unconfirmed(5_000)), 0),
            taken_back(
                Trigger::Failed {
                    new,
                    old,
                    command: command.clone(),
                    index,
                },
                Some(RevertCause::failed("put", Failure::new(FailureCode::Trapped, "out"))),
                1,
            ),
            taken_back(
                Trigger::Refused {
                    new,
                    old,
                    refusals: 3,
                    command,
                    index,
                },
                None,
                0,
            ),
            Happened::Aborted,
            Happened::LevelRaised {
                level: Level(2),
                from_index: index,
                without: vec![node.clone()],
            },
            Happened::MembersPlanned {
                added: vec![node.clone()],
                removed: vec![node],
            },
            Happened::MembersSwitched,
            Happened::MembersChanged,
        ]
    }

    fn catalog(level: u16) -> Catalog {
        Catalog {
            cluster: crate::ClusterCatalog {
                level: Level(level),
                ..crate::ClusterCatalog::default()
            },
            ..Catalog::default()
        }
    }

    #[test]
    fn events_are_text_only_at_level_1() {
        let (old, new) = (catalog(1), catalog(2));
        let mut codes = BTreeSet::new();
        for what in one_of_each() {
            codes.insert(what.code());
            let (told, kept) = [&old, &new]
                .map(|catalog| catalog.event((Index(9), TimeMs(5)), what.clone(), "so it was asked"))
                .into();
            assert_eq!(told.to_string(), kept.to_string());
            assert_eq!(told.what, Happened::Told { text: told.to_string() });
            assert_eq!(kept.what, what);
            for (event, level) in [(told, Level(1)), (kept.clone(), Level(2))] {
                let mut bytes = Vec::new();
                encode(std::slice::from_ref(&event), level, &mut bytes);
                assert_eq!(decode(&mut Reader::new(&bytes), level), Ok(vec![event]));
            }
        }
        assert_eq!(codes.len(), 22, "each has a name of its own");
    }

    #[test]
    fn level_1_encoding_matches_first_release() {
        let event = catalog(1).event((Index(9), TimeMs(5)), Happened::Aborted, "late");
        let mut bytes = Vec::new();
        encode(&[event], Level(1), &mut bytes);
        let text = b"aborted: nothing has changed (late)";
        assert_eq!(bytes, [&[1, 9, 5, text.len() as u8][..], text].concat());
    }
}
