//! Detects the breaking changes of a planned version: dropped commands, and events that existing consumers cannot read.

use std::fmt;

use super::preconditions::active_manifest;
use crate::tables::moves;
use crate::{Catalog, Contract, PlanApplication, Safeguards, TimeMs, variants};

/// The maximum number of event incompatibilities that are reported.
const REPORTED_MAX: usize = 8;

/// One breaking change of a version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Break {
    /// The version no longer accepts a command.
    Command {
        /// The command's name.
        name: String,
        /// The payload version.
        version: u16,
    },
    /// A pinned consumer could no longer be served.
    Consumer {
        /// The consumer's name.
        consumer: String,
        /// The stream that the consumer reads.
        stream: String,
        /// The event version that the consumer is pinned to.
        pin: u16,
        /// The event version that would be emitted.
        version: u16,
    },
    /// A stream's event version would decrease.
    Stream {
        stream: String,
        /// The current event version.
        before: u16,
        /// The planned event version.
        after: u16,
    },
}
variants!(Break {
    1 Command { name, version },
    2 Consumer { consumer, stream, pin, version },
    3 Stream { stream, before, after },
});

/// The text is stored in change history, so it is frozen. Show it with [`crate::translate`].
impl fmt::Display for Break {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Break::Command { name, version } => write!(formatter, "{name} (payload version {version})"),
            Break::Consumer {
                consumer,
                stream,
                pin,
                version,
            } => write!(
                formatter,
                "consumer {consumer} of {stream} is pinned to version {pin}, and nothing brings version {version} down to it"
            ),
            Break::Stream { stream, before, after } => write!(
                formatter,
                "events of {stream} are emitted in version {before} now, and would be in {after}"
            ),
        }
    }
}

impl Break {
    /// Formats all breaking changes, for appending to the description of their plan.
    pub(crate) fn all(breaks: &[Break]) -> String {
        let is_command = |one: &&Break| matches!(one, Break::Command { .. });
        let commands: Vec<&Break> = breaks.iter().filter(is_command).collect();
        let commands = (!commands.is_empty()).then(|| format!("which drops {}", listed(commands, ", ")));
        let events = breaks.iter().filter(|one| !is_command(one)).map(Break::to_string);
        commands.into_iter().chain(events).collect::<Vec<_>>().join("; ")
    }

    /// Formats a list of dropped commands.
    pub(super) fn commands(dropped: &[Break]) -> String {
        listed(dropped, ", ")
    }
}

fn listed<'b>(breaks: impl IntoIterator<Item = &'b Break>, between: &str) -> String {
    let breaks: Vec<String> = breaks.into_iter().map(Break::to_string).collect();
    breaks.join(between)
}

/// Returns the ways in which the planned version breaks event consumers.
pub(super) fn broken_events(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Vec<Break> {
    let manifest = &plan.manifest;
    let nothing = Contract::default();
    let events = &safeguards.contract.as_deref().unwrap_or(&nothing).events;
    let unserved = catalog.unserved(manifest, events);
    let unserved = unserved.map(|(stream, consumer, pin)| Break::Consumer {
        consumer: consumer.to_owned(),
        stream: stream.to_owned(),
        pin,
        version: events.version_of(stream),
    });
    let backwards = manifest.streams.iter().filter_map(|stream| {
        let (before, after) = (catalog.event_version(stream), events.version_of(stream));
        (after < before).then(|| Break::Stream {
            stream: stream.clone(),
            before,
            after,
        })
    });
    unserved.chain(backwards).take(REPORTED_MAX).collect()
}

/// Returns the commands and payload versions that the active version accepts and the planned version does not.
pub(super) fn dropped_commands(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Vec<Break> {
    let dropped = dropped(catalog, plan, safeguards).into_iter();
    let dropped = dropped.map(|(name, version)| Break::Command {
        name: name.to_owned(),
        version,
    });
    dropped.collect()
}

/// Returns the tables that a plan drops without moving their rows, each with the hour of its last write, if any.
#[must_use]
pub fn tables_dropped<'c>(
    catalog: &'c Catalog,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Vec<(&'c str, Option<TimeMs>)> {
    let moved = moves::planned(catalog, plan, safeguards.moves());
    let ids = catalog.applications.get(&plan.manifest.application);
    let tables = active_manifest(catalog, plan)
        .into_iter()
        .flat_map(|before| &before.tables);
    let dropped = tables.filter(|table| {
        let name = &table.name;
        plan.manifest.table(name).is_none() && !moved.iter().any(|one| one.from == *name)
    });
    let written = |name: &str| catalog.written.get(ids?.tables.get(name)?).copied();
    dropped
        .map(|table| (table.name.as_str(), written(&table.name)))
        .collect()
}

/// Returns the name and payload version of every command that clients can send now, but not after the planned upgrade.
#[must_use]
pub fn dropped<'c>(catalog: &'c Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Vec<(&'c str, u16)> {
    let Some(active) = active_manifest(catalog, plan) else {
        return Vec::new();
    };
    let nothing = Contract::default();
    let after = safeguards.contract.as_deref().unwrap_or(&nothing);
    let before = catalog.contract(&active.application, active.version);
    let becomes_internal =
        |name: &str| after.internal.contains(name) && !before.unwrap_or(&nothing).internal.contains(name);
    let taken =
        |name: &str, version: u16| after.upcasts_of(&plan.manifest, name, version).is_some() && !becomes_internal(name);
    let as_they_are = active
        .commands
        .iter()
        .flat_map(|command| command.versions.iter().map(|version| (command.name.as_str(), *version)));
    let upcast_versions = before.into_iter().flat_map(|before| &before.upcasts);
    as_they_are
        .chain(upcast_versions.map(|upcast| (upcast.command.as_str(), upcast.from)))
        .filter(|(name, version)| !taken(name, *version))
        .collect()
}
