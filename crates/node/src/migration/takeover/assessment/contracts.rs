//! Checks that this cluster's versions serve the source's clients, as an upgrade does.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::{ConsumerRecord, VersionInfo};
use client::{Admin, Error};
use machine::change::{dropped_between, narrows_payload};
use machine::manifest::CommandSpec;
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{Contract, Manifest};

use super::{Assessment, Inventory, formats};
use crate::migration::formats::SourceFormats;

/// The parts of the source's contracts that its list of applications omits.
#[derive(Default)]
pub(in crate::migration::takeover) struct Details {
    internal: BTreeMap<String, BTreeSet<String>>,
    consumers: Vec<ConsumerRecord>,
    formats: Vec<(String, SourceFormats)>,
}

/// Returns the source's and this cluster's version of each migrated application.
fn pairs<'a>(
    assessment: Assessment<'a>,
    source: &'a Inventory,
) -> Vec<(&'a VersionInfo, &'a Manifest, Option<&'a Contract>)> {
    let catalog = assessment.catalog;
    let names: BTreeSet<&String> = assessment.following().map(|(_, it)| &it.plan.application).collect();
    let pairs = names
        .into_iter()
        .filter(|name| !catalog.is_builtin_documents(name))
        .filter_map(|name| {
            let own = &catalog.active_version(name)?.manifest;
            Some((source.active_version(name)?, own, catalog.contract(name, own.version)))
        });
    pairs.collect()
}

/// Requests the details that this cluster's contracts make relevant.
pub(super) async fn details(
    assessment: Assessment<'_>,
    inventory: &Inventory,
    source: &Admin,
) -> Result<Details, Error> {
    let (mut details, mut has_event_versions) = (Details::default(), false);
    for (theirs, own, contract) in pairs(assessment, inventory) {
        has_event_versions |= contract.is_some_and(|it| !it.events.versions.is_empty());
        if contract.is_some_and(|it| !it.internal.is_empty()) {
            let internal = source
                .internal_commands(&own.application)
                .await?
                .versions
                .remove(&theirs.manifest.version);
            details
                .internal
                .insert(own.application.clone(), internal.unwrap_or_default());
        }
    }
    if has_event_versions {
        details.consumers = source.stream_consumers().await?.consumers;
    }
    details.formats = formats::read(assessment, inventory, source).await?;
    Ok(details)
}

pub(super) fn findings(assessment: Assessment<'_>, source: &Inventory) -> Vec<Finding> {
    let (mut findings, nothing) = (
        formats::findings(assessment, &source.contracts.formats),
        Contract::default(),
    );
    for (theirs, own, contract) in pairs(assessment, source) {
        let (contract, subject) = (
            contract.unwrap_or(&nothing),
            format!("version {} of {} at the destination", own.version, own.application),
        );
        for (name, effect) in commands(theirs, &source.contracts, own, contract)
            .into_iter()
            .chain(events(
                theirs,
                &source.contracts,
                own,
                contract,
                assessment.catalog.has(machine::Feature::StreamFormats),
            ))
        {
            // A revert must remain possible.
            let (status, advice) = if assessment.is_revert() {
                (FindingStatus::Warning, String::new())
            } else {
                (
                    FindingStatus::Blocked,
                    format!(". Deploy a compatible version there, or accept this with --exclude {name}"),
                )
            };
            findings.push(Finding::new(
                "breaking_change",
                status,
                name,
                format!("{subject} {effect}{advice}"),
            ));
        }
        for query in theirs
            .manifest
            .queries
            .iter()
            .filter(|it| !own.queries.contains(&it.name))
        {
            let message = format!("{subject} has no query {}, so that query will fail", query.name);
            findings.push(Finding::new(
                "removed_query",
                FindingStatus::Warning,
                &own.application,
                message,
            ));
        }
    }
    findings
}

/// Returns the name and the effect of each incompatible command.
fn commands(theirs: &VersionInfo, details: &Details, own: &Manifest, contract: &Contract) -> Vec<(String, String)> {
    let (name, declared) = (
        |command: &str| format!("{}.{command}:command", own.application),
        &theirs.manifest.commands,
    );
    let accepted = declared.iter().map(|it| CommandSpec {
        name: it.name.clone(),
        versions: it
            .versions
            .iter()
            .copied()
            .chain(it.upcasts.iter().map(|cast| cast.from))
            .collect(),
    });
    let before = Manifest {
        commands: accepted.collect(),
        ..own.clone()
    };
    let internal = Contract {
        internal: details.internal.get(&own.application).cloned().unwrap_or_default(),
        ..Contract::default()
    };
    let mut found = Vec::new();
    for (command, version) in dropped_between((&before, Some(&internal)), (own, contract)) {
        let senders = if contract.upcasts_of(own, command, version).is_some() {
            "clients"
        } else {
            "clients, timers and calls"
        };
        found.push((
            name(command),
            format!("does not accept {command} (payload version {version}) from {senders}"),
        ));
    }
    for (command, schema) in declared
        .iter()
        .flat_map(|it| it.schemas.iter().map(|schema| (&it.name, schema)))
    {
        if contract
            .schema(command, schema.version)
            .is_some_and(|own| narrows_payload(&schema.schema.to_string(), &own.schema))
        {
            found.push((
                name(command),
                format!(
                    "has an incompatible schema for {command} (payload version {})",
                    schema.version
                ),
            ));
        }
    }
    found
}

/// Returns the name and the effect of each incompatible stream.
fn events(
    theirs: &VersionInfo,
    details: &Details,
    own: &Manifest,
    contract: &Contract,
    has_formats: bool,
) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for spec in theirs
        .manifest
        .streams
        .iter()
        .filter(|it| own.streams.contains(&it.name))
    {
        let (stream, before, after) = (&spec.name, spec.event_version, contract.events.version_of(&spec.name));
        let mut add = |effect| found.push((format!("{stream}:events"), effect));
        if after < before {
            add(format!("lowers the event version of {stream} from {before} to {after}"));
        }
        let consumers = details.consumers.iter().filter(|it| it.stream == *stream);
        let pinned = consumers.filter_map(|it| Some((&it.name, it.event_version?)));
        let formats = details.formats.iter().filter(|(name, _)| name == stream);
        let current = formats.clone().filter_map(|(_, it)| it.imported.ranges.last()).next();
        let inherits = |version| has_formats && current.is_some_and(|it| it.chains.contains_key(&(after, version)));
        let groups = formats
            .flat_map(|(_, it)| &it.readers)
            .map(|(name, version)| (name, *version));
        for (name, version) in BTreeSet::from_iter(pinned.chain(groups)) {
            if version < after && !inherits(version) && contract.events.downcasts_of(stream, after, version).is_none() {
                add(format!(
                    "has no downcast of {stream} to version {version}, which consumer {name} reads"
                ));
            }
        }
    }
    found
}
