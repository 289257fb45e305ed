//! Detects changes of the source's applications that a takeover would lose.
//!
//! Migrations copy rows and events, but not manifests. The check runs before the fence, and again after it. A fenced cluster accepts no
//! new plan, so the second result is final, provided that no earlier plan can still switch.

use client::wire::{ApplicationInfo, IndexSpec, VersionInfo};
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{ActiveConfig, Catalog, DOCUMENTS, Feature, Index, MigrationTable, TRANSFORM, Version};

use super::{Assessment, Inventory};

/// The JSON member in a collection's rules that marks the collection as dropped while its documents are being deleted.
const DROPPED: &str = "/dropped";

pub(super) fn findings(assessment: Assessment<'_>, source: &Inventory) -> Vec<Finding> {
    let catalog = assessment.catalog;
    let applications = source.applications.iter().filter(|it| it.name != TRANSFORM);
    let mut findings: Vec<_> = applications.filter_map(|it| pending_change(catalog, it)).collect();
    findings.extend(source.active().filter_map(|(it, _)| later_version(assessment, it)));
    findings.extend(source.held_applications.iter().map(|name| held_schedule(name)));
    for (id, migration) in assessment.following() {
        let name = &migration.plan.application;
        let Some(active) = source.active_version(name) else {
            let message = format!(
                "application {name} was removed at the source. Stop migration {id} and remove the application at the destination, \
                 or keep the copy with --exclude {name}"
            );
            findings.push(Finding::new(
                "removed_application",
                FindingStatus::Blocked,
                name,
                message,
            ));
            continue;
        };
        if !catalog.is_builtin_documents(name) {
            continue;
        }
        let config = catalog.active_config(DOCUMENTS);
        let mapping = catalog.replications.get(&id).map(|replication| &replication.mapping);
        let tables = migration.plan.tables.iter().enumerate();
        for (position, table) in tables.filter(|(_, table)| table.command.is_empty()) {
            let is_mapped = mapping.is_some_and(|mapping| !mapping.rules(position).map.is_empty());
            let difference = match dropped_collection(catalog, &config, table, active) {
                Some(dropped) => Some(dropped),
                // Transformed documents may need different rules from those at the source.
                None if is_mapped || !table.program.is_empty() => None,
                None => different_rules(assessment, &config, table, active),
            };
            findings.extend(difference);
        }
    }
    findings
}

/// Reports timers and calls that the source holds for review. A takeover does not copy the hold.
fn held_schedule(name: &str) -> Finding {
    let message = format!(
        "the source holds timers or calls of {name}, which would run after the switch. Run `seachange app timers \
         resume-held {name}` or `seachange app timers cancel-held {name}` there first"
    );
    Finding::new("held_timers", FindingStatus::Blocked, format!("{name}:held"), message)
}

/// Reports a change that could activate a version at the source that this cluster lacks.
fn pending_change(catalog: &Catalog, application: &ApplicationInfo) -> Option<Finding> {
    let (name, change) = (&application.name, application.change?);
    let own = catalog.active_version(name).map(|own| own.manifest.version);
    // Beside a switched change, only a replacement can be upcoming, and a reverted release is not one.
    let is_reverted = |version: u32| {
        let was_active = application.history.iter().any(|switch| switch.version == version);
        application.reversible == Some(change) && was_active && Some(version) != application.in_force
    };
    let versions = application
        .versions
        .iter()
        .filter(|it| !it.let_go)
        .map(|it| it.manifest.version);
    let newest = versions.filter(|it| !is_reverted(*it)).map(Version).max();
    // Each cluster numbers the versions of the built-in application itself.
    (catalog.is_builtin_documents(name) || own < newest).then(|| {
        let remedy = if application.reversible == Some(change) {
            "Revert it there, or make the same change at the destination"
        } else {
            "Wait until it has ended or abort it"
        };
        let message = format!("change {change} of {name} is in progress at the source. {remedy}, and try again");
        Finding::new("pending_change", FindingStatus::Blocked, name, message)
    })
}

/// Reports that the source runs a later version than this cluster.
pub(super) fn later_version(assessment: Assessment<'_>, application: &ApplicationInfo) -> Option<Finding> {
    let (catalog, name, version) = (assessment.catalog, &application.name, Version(application.in_force?));
    let own = catalog.active_version(name)?.manifest.version;
    if name == DOCUMENTS || own >= version {
        return None;
    }
    // A verified reverse migration converts the rows of the version that the source ran when it took over.
    let ran_at = |since: Index| {
        let earlier = application.history.iter().filter(|switch| switch.index <= since.0);
        let last = earlier.max_by_key(|switch| switch.index);
        application.history.is_empty() || last.is_some_and(|switch| switch.version == version.0)
    };
    // So does a migration that has replaced it, unless that version moves rows.
    let mut versions = application
        .versions
        .iter()
        .filter(|it| it.manifest.version == version.0);
    let has_moves = versions.any(|it| it.moves.iter().any(|one| one.since.is_none_or(|since| since > own.0)));
    let may_replace = assessment.is_revert() && !has_moves && catalog.has(Feature::Remainders);
    let is_converted = assessment.following().any(|(id, migration)| {
        let is_unchanged = migration.plan.since.map_or(may_replace, ran_at);
        migration.plan.application == *name && catalog.replications.contains_key(&id) && is_unchanged
    });
    let (status, message) = if is_converted {
        let message =
            format!("{name} returns from version {version} to version {own}, which may not support all commands");
        (FindingStatus::Warning, message)
    } else {
        let message = format!(
            "version {version} of {name} is active at the source, but this cluster has an earlier version \
             that may not support all commands: upgrade it in this cluster first"
        );
        (FindingStatus::Blocked, message)
    };
    Some(Finding::new(Finding::EARLIER_VERSION, status, name, message))
}

fn has_table(source: &VersionInfo, name: &str) -> bool {
    source.manifest.tables.iter().any(|table| table.name == name)
}

/// Reports a collection that only one of the clusters still has.
fn dropped_collection(
    catalog: &Catalog,
    config: &ActiveConfig,
    table: &MigrationTable,
    source: &VersionInfo,
) -> Option<Finding> {
    let MigrationTable { from, to, .. } = table;
    let own = catalog.active_version(DOCUMENTS).and_then(|own| own.manifest.table(to));
    let exists_here = own.is_some() && config.get(to).is_none_or(|rules| rules.get(DROPPED).is_none());
    let name = format!("{DOCUMENTS}.{from}");
    let (code, message) = match (has_table(source, from), exists_here) {
        (false, false) | (true, true) => return None,
        (false, true) => (
            Finding::DROPPED_COLLECTION,
            format!(
                "collection {from} was dropped at the source. Drop it at the destination too (DELETE /v1/collections/{to} with the \
                 header Seachange-Here: 1), or keep the copy with --exclude {name}"
            ),
        ),
        (true, false) => (
            "missing_collection",
            format!(
                "collection {to} was dropped at the destination. Create it again, or give it up with --exclude {name}"
            ),
        ),
    };
    Some(Finding::new(code, FindingStatus::Blocked, name, message))
}

fn different_rules(
    assessment: Assessment<'_>,
    config: &ActiveConfig,
    table: &MigrationTable,
    source: &VersionInfo,
) -> Option<Finding> {
    let (catalog, MigrationTable { from, to, .. }) = (assessment.catalog, table);
    if !has_table(source, from) {
        return None;
    }
    let IndexDifferences { missing, additional } =
        index_differences(catalog, to, source.indexes.get(from).map_or(&[], Vec::as_slice));
    let only_adds = missing.is_empty() && config.includes_rules(to, source.config.get(from));
    let mut differences = [missing, additional].concat();
    if !config.matches(to, source.config.get(from)) {
        differences.push("set the source's schema, version retention and expiry rule".to_owned());
    }
    if differences.is_empty() {
        return None;
    }
    let (name, differences) = (format!("{DOCUMENTS}.{from}"), differences.join(", "));
    // If the operator selected the tables, the operator may also have set their rules, so those are not replaced.
    let is_whole = (assessment.following()).any(|(_, it)| it.plan.application == DOCUMENTS && it.plan.whole);
    let is_copied = is_whole || catalog.cluster.service.successor().is_some();
    let (status, message) = if is_copied && !assessment.is_planned && !assessment.excludes(&name) {
        let message = format!("the switch changes the rules of collection {to}: {differences}");
        (FindingStatus::Change, message)
    } else if only_adds && !is_copied && !assessment.excludes(&name) {
        let message = format!(
            "collection {to} has additional rules at the destination, which may reject writes that the source accepts, \
             or retain more versions. If that is not intended, change them at the destination: {differences}"
        );
        (FindingStatus::Warning, message)
    } else {
        let message = format!(
            "the rules of collection {from} differ between the clusters. If they changed during the switch, try again. If the \
             migration was started with --table or --no-events, first change them at the destination: {differences}"
        );
        (FindingStatus::Blocked, message)
    };
    Some(Finding::new("collection_rules", status, name, message))
}

/// Descriptions of the changes that give a collection the source's indexes.
struct IndexDifferences {
    /// The changes for the source's indexes that this cluster lacks or defines differently.
    missing: Vec<String>,
    /// The changes for the unique indexes that only this cluster has.
    additional: Vec<String>,
}

fn index_differences(catalog: &Catalog, collection: &str, source: &[IndexSpec]) -> IndexDifferences {
    let active = catalog.active_version(DOCUMENTS);
    let contract = active.and_then(|active| catalog.contract(DOCUMENTS, active.manifest.version));
    let own = contract.into_iter().flat_map(|contract| &contract.indexes);
    let own: Vec<_> = own.filter(|index| index.table == collection).collect();
    let pointers = |fields: &[String]| -> Vec<String> {
        let pointer = |field: &String| field.strip_prefix('/').unwrap_or(field).to_owned();
        fields.iter().map(pointer).collect()
    };
    let missing = source.iter().filter_map(|index| {
        let Some(own) = own.iter().find(|own| own.name == index.name) else {
            return Some(format!("add index {}", index.name));
        };
        let is_same = own.unique == index.unique && pointers(&own.fields) == pointers(&index.fields);
        (!is_same).then(|| format!("redefine index {}", index.name))
    });
    let additional = own
        .iter()
        .filter(|own| own.unique && source.iter().all(|index| index.name != own.name));
    let additional = additional.map(|own| format!("remove the unique index {}", own.name));
    IndexDifferences {
        missing: missing.collect(),
        additional: additional.collect(),
    }
}
