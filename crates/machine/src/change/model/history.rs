//! The history of changes. Events are stored as data, except at level 1, which stores the text that `Display` produces.
//! The wording is therefore frozen (`history.txt`). To show an event, use [`ChangeEvent::message`].

use std::fmt;

use crate::apps::model::rehearsal::divergence_message;
use crate::log::codec::{Codec, Error, Reader, put_varint};
use crate::members::model::join_names;
use crate::{
    Break, ClusterId, Digest, Feature, Index, Level, NamedNode, RevertCause, RowTally, Sample, Tally, TimeMs, Version,
    record, translate, variants,
};

/// One event in a change's history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeEvent {
    /// The entry that caused the event.
    pub index: Index,
    /// The log time of that entry.
    pub time: TimeMs,
    /// The kind of event, with its details.
    pub kind: ChangeEventKind,
    /// The reason that the requester gave, or an empty string.
    pub reason: String,
}
record!(ChangeEvent {
    index,
    time,
    kind,
    reason
});

impl ChangeEvent {
    /// Returns the description for display.
    #[must_use]
    pub fn message(&self) -> String {
        let what = translate(&self.kind.to_string());
        match self.reason.as_str() {
            "" => what,
            reason => format!("{what} ({reason})"),
        }
    }
}

impl fmt::Display for ChangeEvent {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kind.fmt(formatter)?;
        match self.reason.as_str() {
            "" => Ok(()),
            reason => write!(formatter, " ({reason})"),
        }
    }
}

/// The kinds of events in a change's history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeEventKind {
    /// An event that is stored only as text, as all events are at level 1.
    Text {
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
        node: NamedNode,
        /// The digest of the instrumented module that the node will run.
        instrumented: Digest,
    },
    /// A node reported that it cannot run the change.
    NodeFailed {
        node: NamedNode,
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
    ProceededWithout {
        /// The excluded nodes.
        nodes: Vec<NamedNode>,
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
        node: NamedNode,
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
    AutomaticallyReverted {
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
        position: u64,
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
        without: Vec<NamedNode>,
    },
    /// A membership change was planned.
    MembersPlanned {
        /// The new voters.
        added: Vec<NamedNode>,
        /// The members to remove.
        removed: Vec<NamedNode>,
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
    /// The topics of a migration from Kafka began to accept producers.
    TopicsOpened,
    /// A migration from Kafka stopped watching its source.
    MigrationFinalized,
    /// A takeover from another cluster was planned.
    TakeoverPlanned {
        /// The source cluster.
        cluster: ClusterId,
        /// The data that the takeover excludes.
        excluded: Vec<String>,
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
    TakeoverAbandoned,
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
        description: String,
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
variants!(ChangeEventKind {
    1 Text { text },
    2 Planned { application, from, to, breaks, allowed },
    3 NodeReady { node, instrumented },
    4 NodeFailed { node, reason },
    5 EveryVoterReady { others },
    6 VoterJoined {},
    7 ProceededWithout { nodes },
    8 RehearsedUnlike { window },
    9 CameOutOtherwise { sample },
    10 Rehearsed { tally },
    11 RowsVerified { node, tally },
    12 Approved { rehearsal, rows },
    13 Switched { to, from_index, finalized },
    14 Confirmed {},
    15 Finalized { to },
    16 Reverted { to, from_index },
    17 AutomaticallyReverted { trigger, cause, to, from_index, position },
    18 Aborted {},
    19 LevelRaised { level, from_index, without },
    20 MembersPlanned { added, removed },
    21 MembersSwitched {},
    22 MembersChanged {},
    23 MigrationPlanned { application, cluster },
    24 MigrationComplete { rows, follows },
    25 MigrationStopped {},
    26 TakeoverPlanned { cluster, excluded },
    27 OtherFenced { fence },
    28 TakenOver { from_index, forced },
    29 TakeoverAbandoned {},
    30 TakeoverFailed { reason },
    31 TakeoverFinalized { cluster },
    32 TakeoverReverted { cluster },
    33 SecurityPlanned { description },
    34 SecurityWaits {},
    35 SecuritySwitched { tls_only, finalized },
    36 SecurityReverted {},
    37 SecurityFinalized {},
    38 TopicsOpened {},
    39 MigrationFinalized {},
});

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

impl ChangeEventKind {
    /// Returns the stable code used in the public API.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            ChangeEventKind::Text { .. } => "told",
            ChangeEventKind::Planned { .. } => "planned",
            ChangeEventKind::NodeReady { .. } => "node_ready",
            ChangeEventKind::NodeFailed { .. } => "node_failed",
            ChangeEventKind::EveryVoterReady { .. } => "every_voter_ready",
            ChangeEventKind::VoterJoined => "voter_joined",
            ChangeEventKind::ProceededWithout { .. } => "goes_on_without",
            ChangeEventKind::RehearsedUnlike { .. } => "rehearsed_unlike",
            ChangeEventKind::CameOutOtherwise { .. } => "came_out_otherwise",
            ChangeEventKind::Rehearsed { .. } => "rehearsed",
            ChangeEventKind::RowsVerified { .. } => "rows_verified",
            ChangeEventKind::Approved { .. } => "approved",
            ChangeEventKind::Switched { .. } => "switched",
            ChangeEventKind::Confirmed => "confirmed",
            ChangeEventKind::Finalized { .. } => "finalized",
            ChangeEventKind::Reverted { .. } => "reverted",
            ChangeEventKind::AutomaticallyReverted { .. } => "taken_back",
            ChangeEventKind::Aborted => "aborted",
            ChangeEventKind::LevelRaised { .. } => "level_raised",
            ChangeEventKind::MembersPlanned { .. } => "members_planned",
            ChangeEventKind::MembersSwitched => "members_switched",
            ChangeEventKind::MembersChanged => "members_changed",
            ChangeEventKind::MigrationPlanned { .. } => "migration_planned",
            ChangeEventKind::MigrationComplete { .. } => "migration_complete",
            ChangeEventKind::MigrationStopped => "migration_stopped",
            ChangeEventKind::TopicsOpened => "topics_opened",
            ChangeEventKind::MigrationFinalized => "migration_finalized",
            ChangeEventKind::TakeoverPlanned { .. } => "takeover_planned",
            ChangeEventKind::OtherFenced { .. } => "other_fenced",
            ChangeEventKind::TakenOver { .. } => "taken_over",
            ChangeEventKind::TakeoverAbandoned => "takeover_given_up",
            ChangeEventKind::TakeoverFailed { .. } => "takeover_failed",
            ChangeEventKind::TakeoverFinalized { .. } => "takeover_finalized",
            ChangeEventKind::TakeoverReverted { .. } => "takeover_reverted",
            ChangeEventKind::SecurityPlanned { .. } => "security_planned",
            ChangeEventKind::SecurityWaits => "security_waits",
            ChangeEventKind::SecuritySwitched { .. } => "security_switched",
            ChangeEventKind::SecurityReverted => "security_reverted",
            ChangeEventKind::SecurityFinalized => "security_finalized",
        }
    }
}

impl fmt::Display for ChangeEventKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ChangeEventKind::Text { text } => formatter.write_str(text),
            ChangeEventKind::Planned {
                application,
                from,
                to,
                breaks,
                allowed,
            } => {
                planned(formatter, application, *from, *to)?;
                if breaks.is_empty() {
                    Ok(())
                } else {
                    write!(formatter, ", {} ({allowed})", Break::all(breaks))
                }
            }
            ChangeEventKind::NodeReady { node, instrumented } => {
                write!(formatter, "{node} is ready (runs {})", instrumented.short())
            }
            ChangeEventKind::NodeFailed { node, reason } => write!(formatter, "{node} cannot run it: {reason}"),
            ChangeEventKind::EveryVoterReady { others: false } => formatter.write_str("every voter is ready"),
            ChangeEventKind::EveryVoterReady { others: true } => formatter.write_str("every other voter is ready"),
            ChangeEventKind::VoterJoined => formatter.write_str("a voter that is not ready has joined"),
            ChangeEventKind::ProceededWithout { nodes } => write!(
                formatter,
                "goes on without {}, which cannot be reached: it makes itself ready before it applies on",
                join_names(nodes)
            ),
            ChangeEventKind::RehearsedUnlike { window } => {
                write!(formatter, "{}; it cannot switch", divergence_message(*window))
            }
            ChangeEventKind::CameOutOtherwise { sample } => write_difference(formatter, sample.as_ref()),
            ChangeEventKind::Rehearsed { tally } => write!(formatter, "rehearsed: {tally}"),
            ChangeEventKind::RowsVerified { node, tally } => write!(formatter, "{node} has brought {tally}"),
            ChangeEventKind::Approved { rehearsal, rows } => approved(formatter, *rehearsal, *rows),
            ChangeEventKind::Switched {
                to,
                from_index,
                finalized,
            } => switched(formatter, *to, *from_index, *finalized),
            ChangeEventKind::Confirmed => formatter.write_str("confirmed: it stays switched; the way back stays open"),
            ChangeEventKind::Finalized { to } => write!(formatter, "finalized: version {to} is here to stay"),
            ChangeEventKind::Reverted { to, from_index } => write_reverted(formatter, *to, *from_index),
            ChangeEventKind::AutomaticallyReverted {
                trigger,
                cause,
                to,
                from_index,
                position,
            } => {
                write_trigger(formatter, trigger, cause.as_ref())?;
                write_reverted(formatter, *to, *from_index)?;
                within_entry(formatter, *position)
            }
            ChangeEventKind::Aborted => formatter.write_str("aborted: nothing has changed"),
            ChangeEventKind::MembersPlanned { added, removed } => members(formatter, added, removed),
            ChangeEventKind::MembersSwitched => {
                formatter.write_str("whoever is to vote has caught up: the voters change")
            }
            ChangeEventKind::MembersChanged => formatter.write_str("done: whoever was taken out is no member any more"),
            ChangeEventKind::LevelRaised {
                level,
                from_index,
                without,
            } => raised(formatter, *level, *from_index, without),
            other => between_clusters(formatter, other),
        }
    }
}

/// Formats the events of migrations and takeovers.
fn between_clusters(formatter: &mut fmt::Formatter<'_>, what: &ChangeEventKind) -> fmt::Result {
    match what {
        ChangeEventKind::MigrationPlanned {
            application,
            cluster: ClusterId(0),
        } if application == crate::migration::model::topics::TOPICS => {
            formatter.write_str("planned: copy the topics of a Kafka cluster")
        }
        ChangeEventKind::TopicsOpened => formatter.write_str("switched: the topics accept producers"),
        ChangeEventKind::MigrationFinalized => {
            formatter.write_str("finalized: the source is no longer checked for new records")
        }
        ChangeEventKind::MigrationPlanned { application, cluster } => {
            let cluster = cluster.name();
            write!(formatter, "planned: rows of {application} come from cluster {cluster}")
        }
        ChangeEventKind::MigrationComplete { rows, follows: true } => write!(
            formatter,
            "{rows} rows were written; what changes there comes from now on"
        ),
        ChangeEventKind::MigrationComplete { rows, follows: false } => {
            write!(formatter, "done: {rows} rows were written")
        }
        ChangeEventKind::MigrationStopped => formatter.write_str("stopped: what has come stays"),
        ChangeEventKind::TakeoverPlanned { cluster, excluded } => takes_over(formatter, *cluster, excluded),
        ChangeEventKind::OtherFenced { fence } => {
            write!(formatter, "the other cluster has stopped at its entry {fence}")
        }
        ChangeEventKind::TakenOver { from_index, forced } => {
            let forced = if *forced { ", by force" } else { "" };
            write!(
                formatter,
                "switched: this cluster serves from entry {from_index} on{forced}"
            )
        }
        ChangeEventKind::TakeoverAbandoned => {
            formatter.write_str("given up, unless the other cluster has handed over already")
        }
        ChangeEventKind::TakeoverFailed { reason } => write!(formatter, "the other cluster serves on: {reason}"),
        ChangeEventKind::TakeoverFinalized { cluster } => {
            write!(
                formatter,
                "finalized: cluster {} cannot take over again",
                cluster.name()
            )
        }
        ChangeEventKind::TakeoverReverted { cluster } => {
            write!(formatter, "reverted: cluster {} serves again", cluster.name())
        }
        other => write_security_event(formatter, other),
    }
}

/// Formats the events of security changes.
fn write_security_event(formatter: &mut fmt::Formatter<'_>, what: &ChangeEventKind) -> fmt::Result {
    let back = |finalized| if finalized { "" } else { "; there is a way back" };
    match what {
        ChangeEventKind::SecurityPlanned { description } => write!(formatter, "planned: nodes take {description}"),
        ChangeEventKind::SecurityWaits => formatter.write_str("somebody has come again who could not do with it"),
        ChangeEventKind::SecuritySwitched {
            tls_only: true,
            finalized,
        } => write!(formatter, "switched: nothing but TLS is taken{}", back(*finalized)),
        ChangeEventKind::SecuritySwitched { finalized, .. } => write!(formatter, "switched{}", back(*finalized)),
        ChangeEventKind::SecurityReverted => formatter.write_str("reverted: connections are secured as before"),
        ChangeEventKind::SecurityFinalized => formatter.write_str("finalized: it is here to stay"),
        other => formatter.write_str(other.code()),
    }
}

fn planned(formatter: &mut fmt::Formatter<'_>, application: &str, from: Option<Version>, to: Version) -> fmt::Result {
    match from {
        Some(from) => write!(formatter, "planned: {application} from version {from} to version {to}"),
        None => write!(formatter, "planned: install {application} version {to}"),
    }
}

fn write_difference(formatter: &mut fmt::Formatter<'_>, sample: Option<&Sample>) -> fmt::Result {
    match sample {
        Some(sample) => write!(
            formatter,
            "rehearsal: command {} of entry {} comes out otherwise: {}",
            sample.command, sample.index, sample.description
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

fn raised(formatter: &mut fmt::Formatter<'_>, level: Level, from_index: Index, without: &[NamedNode]) -> fmt::Result {
    write!(formatter, "switched: level {level} counts from entry {from_index} on")?;
    if without.is_empty() {
        Ok(())
    } else {
        write!(formatter, "; without {}", join_names(without))
    }
}

fn members(formatter: &mut fmt::Formatter<'_>, added: &[NamedNode], removed: &[NamedNode]) -> fmt::Result {
    match (added.is_empty(), removed.is_empty()) {
        (true, _) => write!(formatter, "planned: without {}", join_names(removed)),
        (false, true) => write!(formatter, "planned: with {}", join_names(added)),
        (false, false) => write!(
            formatter,
            "planned: {} in the place of {}",
            join_names(added),
            join_names(removed)
        ),
    }
}

fn takes_over(formatter: &mut fmt::Formatter<'_>, cluster: ClusterId, excluded: &[String]) -> fmt::Result {
    write!(
        formatter,
        "planned: the clients of cluster {} come here",
        cluster.name()
    )?;
    if excluded.is_empty() {
        Ok(())
    } else {
        write!(formatter, ", without {}", excluded.join(", "))
    }
}

fn write_trigger(formatter: &mut fmt::Formatter<'_>, trigger: &Trigger, cause: Option<&RevertCause>) -> fmt::Result {
    match cause {
        Some(cause) => write!(formatter, "{trigger} ({cause}); "),
        None => write!(formatter, "{trigger}; "),
    }
}

fn within_entry(formatter: &mut fmt::Formatter<'_>, position: u64) -> fmt::Result {
    match position {
        0 => Ok(()),
        position => write!(
            formatter,
            ", and for what is left of this entry from command {position} on"
        ),
    }
}

fn write_reverted(formatter: &mut fmt::Formatter<'_>, to: Version, from_index: Index) -> fmt::Result {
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

/// An event in the level 1 format, which stores only text.
pub(crate) struct TextEvent {
    index: Index,
    time: TimeMs,
    text: String,
}
record!(TextEvent { index, time, text });

impl TextEvent {
    pub(crate) fn of(event: &ChangeEvent) -> TextEvent {
        TextEvent {
            index: event.index,
            time: event.time,
            text: event.to_string(),
        }
    }
}

impl From<TextEvent> for ChangeEvent {
    fn from(event: TextEvent) -> ChangeEvent {
        let TextEvent { index, time, text } = event;
        ChangeEvent {
            index,
            time,
            kind: ChangeEventKind::Text { text },
            reason: String::new(),
        }
    }
}

/// Encodes a history in the format of `level`.
pub(crate) fn encode(history: &[ChangeEvent], level: Level, out: &mut Vec<u8>) {
    if level >= Feature::WordlessDigests.level() {
        put_varint(history.len() as u64, out);
        history.iter().for_each(|event| event.encode(out));
    } else {
        history.iter().map(TextEvent::of).collect::<Vec<_>>().encode(out)
    }
}

/// Decodes a history in the format of `level`.
///
/// # Errors
/// See [`Error`].
pub(crate) fn decode(reader: &mut Reader<'_>, level: Level) -> Result<Vec<ChangeEvent>, Error> {
    if level >= Feature::WordlessDigests.level() {
        Codec::decode(reader)
    } else {
        Ok(Vec::<TextEvent>::decode(reader)?
            .into_iter()
            .map(ChangeEvent::from)
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{Break, Catalog, Failure, FailureCode, NodeId, Unconverted};

    fn one_of_each() -> Vec<ChangeEventKind> {
        let node = NamedNode {
            node: NodeId(2),
            name: "b".into(),
        };
        let (new, old, command, index) = (Version(2), Version(1), "put".to_owned(), Index(7));
        let sample = Sample {
            index,
            position: 0,
            command: command.clone(),
            description: "reply:put: 1 → 2".into(),
        };
        let reverted = |trigger, cause, place| ChangeEventKind::AutomaticallyReverted {
            trigger,
            cause,
            to: old,
            from_index: index,
            position: place,
        };
        vec![
            ChangeEventKind::Text { text: "planned".into() },
            ChangeEventKind::Planned {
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
            ChangeEventKind::NodeReady {
                node: node.clone(),
                instrumented: Digest([1; 32]),
            },
            ChangeEventKind::NodeFailed {
                node: node.clone(),
                reason: "no room".into(),
            },
            ChangeEventKind::EveryVoterReady { others: true },
            ChangeEventKind::VoterJoined,
            ChangeEventKind::ProceededWithout {
                nodes: vec![node.clone()],
            },
            ChangeEventKind::RehearsedUnlike { window: index },
            ChangeEventKind::CameOutOtherwise { sample: Some(sample) },
            ChangeEventKind::Rehearsed {
                tally: Tally {
                    commands: 9,
                    differed: 2,
                    expected: 1,
                    trapped: 1,
                    thorough: true,
                },
            },
            ChangeEventKind::RowsVerified {
                node: node.clone(),
                tally: RowTally {
                    rows: 3,
                    failed: 1,
                    first: Some(Unconverted::new(b"k"[..].into(), "no".into())),
                },
            },
            ChangeEventKind::Approved {
                rehearsal: true,
                rows: true,
            },
            ChangeEventKind::Switched {
                to: new,
                from_index: index,
                finalized: true,
            },
            ChangeEventKind::Confirmed,
            ChangeEventKind::Finalized { to: new },
            ChangeEventKind::Reverted {
                to: old,
                from_index: index,
            },
            reverted(Trigger::Unconfirmed, Some(RevertCause::Unconfirmed(5_000)), 0),
            reverted(
                Trigger::Failed {
                    new,
                    old,
                    command: command.clone(),
                    index,
                },
                Some(RevertCause::failed("put", Failure::new(FailureCode::Trapped, "out"))),
                1,
            ),
            reverted(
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
            ChangeEventKind::Aborted,
            ChangeEventKind::LevelRaised {
                level: Level(2),
                from_index: index,
                without: vec![node.clone()],
            },
            ChangeEventKind::MembersPlanned {
                added: vec![node.clone()],
                removed: vec![node],
            },
            ChangeEventKind::MembersSwitched,
            ChangeEventKind::MembersChanged,
        ]
    }

    /// Returns the events and variations that `one_of_each` omits.
    fn other_events() -> Vec<ChangeEventKind> {
        let (cluster, from_index) = (ClusterId(0xab), Index(7));
        let nodes = || {
            let (node, name) = (NodeId(2), "b".into());
            vec![NamedNode { node, name }]
        };
        let members = |added, removed| ChangeEventKind::MembersPlanned { added, removed };
        let secured = |tls_only, finalized| ChangeEventKind::SecuritySwitched { tls_only, finalized };
        let pinned = Break::Consumer {
            consumer: "mail".into(),
            stream: "notes.all".into(),
            pin: 1,
            version: 2,
        };
        vec![
            ChangeEventKind::Planned {
                application: "notes".into(),
                from: Some(Version(1)),
                to: Version(2),
                breaks: vec![pinned.clone(), pinned],
                allowed: "unused".into(),
            },
            ChangeEventKind::CameOutOtherwise { sample: None },
            members(nodes(), Vec::new()),
            members(Vec::new(), nodes()),
            ChangeEventKind::MigrationPlanned {
                application: "notes".into(),
                cluster,
            },
            ChangeEventKind::MigrationComplete { rows: 3, follows: true },
            ChangeEventKind::MigrationStopped,
            ChangeEventKind::TakeoverPlanned {
                cluster,
                excluded: vec!["notes".into()],
            },
            ChangeEventKind::OtherFenced { fence: from_index },
            ChangeEventKind::TakenOver {
                from_index,
                forced: true,
            },
            ChangeEventKind::TakeoverAbandoned,
            ChangeEventKind::TakeoverFailed { reason: "slow".into() },
            ChangeEventKind::TakeoverFinalized { cluster },
            ChangeEventKind::TakeoverReverted { cluster },
            ChangeEventKind::SecurityPlanned {
                description: "TLS alone, the authority 0a too, no longer the authority 0b".into(),
            },
            ChangeEventKind::SecurityWaits,
            secured(true, false),
            secured(false, false),
            ChangeEventKind::SecurityReverted,
            ChangeEventKind::SecurityFinalized,
        ]
    }

    /// The `stored` lines of the expected file must never change.
    #[test]
    fn frozen_events_are_displayed_in_current_wording() {
        let mut lines = String::new();
        for what in one_of_each().into_iter().chain(other_events()) {
            let event = |level| catalog(level).event((Index(9), TimeMs(5)), what.clone(), "");
            assert_eq!(event(1).message(), event(2).message());
            lines += &format!("stored:    {}\ndisplayed: {}\n\n", event(1), event(1).message());
        }
        expect_test::expect_file!["history.txt"].assert_eq(&lines);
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
            let (message, retained) = [&old, &new]
                .map(|catalog| catalog.event((Index(9), TimeMs(5)), what.clone(), "so it was asked"))
                .into();
            assert_eq!(message.to_string(), retained.to_string());
            assert_eq!(
                message.kind,
                ChangeEventKind::Text {
                    text: message.to_string()
                }
            );
            assert_eq!(retained.kind, what);
            for (event, level) in [(message, Level(1)), (retained.clone(), Level(2))] {
                let mut bytes = Vec::new();
                encode(std::slice::from_ref(&event), level, &mut bytes);
                assert_eq!(decode(&mut Reader::new(&bytes), level), Ok(vec![event]));
            }
        }
        assert_eq!(codes.len(), 22, "each event has a distinct code");
    }

    #[test]
    fn level_1_encoding_matches_first_release() {
        let event = catalog(1).event((Index(9), TimeMs(5)), ChangeEventKind::Aborted, "late");
        let mut bytes = Vec::new();
        encode(&[event], Level(1), &mut bytes);
        let text = b"aborted: nothing has changed (late)";
        assert_eq!(bytes, [&[1, 9, 5, text.len() as u8][..], text].concat());
    }
}
