//! Detects the breaking changes of a planned version: dropped commands, and events that existing consumers cannot read.

use super::preconditions::active_manifest;
use crate::Manifest;
use crate::tables::model::schema::{Compatibility, Schema, compare_payloads};
use crate::tables::moves;
use crate::{Break, Catalog, Contract, PlanApplication, Safeguards, TimeMs};

/// The maximum number of event incompatibilities that are reported.
const REPORTED_MAX: usize = 8;

/// Returns the ways in which the planned version breaks event consumers.
pub(super) fn broken_events(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Vec<Break> {
    let manifest = &plan.manifest;
    let nothing = Contract::default();
    let events = &safeguards.contract.as_deref().unwrap_or(&nothing).events;
    let unserved = manifest.streams.iter().flat_map(|stream| {
        let version = events.version_of(stream);
        let is_served = move |wanted: u16| {
            wanted >= version
                || events.downcasts_of(stream, version, wanted).is_some()
                || catalog
                    .inheritable_chains(stream, version)
                    .any(|((_, to), _)| *to == wanted)
        };
        let readers = catalog
            .versioned_readers(stream)
            .filter(move |reader| !is_served(reader.version));
        readers.map(move |reader| {
            let (name, stream) = (reader.name.to_owned(), stream.clone());
            if reader.is_pinned {
                Break::Consumer {
                    consumer: name,
                    stream,
                    pin: reader.version,
                    version,
                }
            } else {
                Break::Group {
                    group: name,
                    stream,
                    reads: reader.version,
                    version,
                }
            }
        })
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
    let steps = crate::planned_steps(catalog, plan, safeguards);
    let ids = catalog.applications.get(&plan.manifest.application);
    let tables = active_manifest(catalog, plan)
        .into_iter()
        .flat_map(|before| &before.tables);
    let dropped = tables.filter(|table| {
        let name = &table.name;
        plan.manifest.table(name).is_none()
            && !moved.iter().any(|one| one.from == *name)
            && !steps.iter().any(|it| it.from.contains_key(name))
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
    dropped_between(
        (active, catalog.contract(&active.application, active.version)),
        (&plan.manifest, after),
    )
}

/// Returns the name and payload version of every command that clients can send to one version, but not to the next.
#[must_use]
pub fn dropped_between<'c>(
    (active, before): (&'c Manifest, Option<&'c Contract>),
    (manifest, after): (&Manifest, &Contract),
) -> Vec<(&'c str, u16)> {
    let nothing = Contract::default();
    let becomes_internal =
        |name: &str| after.internal.contains(name) && !before.unwrap_or(&nothing).internal.contains(name);
    let taken =
        |name: &str, version: u16| after.upcasts_of(manifest, name, version).is_some() && !becomes_internal(name);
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

/// Returns whether the payload schema `after` is known to reject a payload that `before` accepts.
#[must_use]
pub fn narrows_payload(before: &str, after: &str) -> bool {
    let [before, after] = [before, after].map(|it| Schema::parse(it.as_bytes()));
    matches!(compare_payloads(&before, &after), Compatibility::Incompatible { .. })
}
