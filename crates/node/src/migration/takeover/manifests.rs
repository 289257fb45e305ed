//! Detects changes of the source's applications that a takeover would lose.
//!
//! Migrations copy rows and events, but not manifests. The check runs before the fence, and again after it. A fenced cluster accepts no
//! new plan, so the second result is final, provided that no earlier plan can still switch.

use client::wire::{ApplicationInfo, IndexSpec, VersionInfo};
use machine::{ActiveConfig, Catalog, MigrationTable, TRANSFORM, Takeover, Version};

use super::coverage::DOCUMENTS;

/// The JSON member in a collection's rules that marks the collection as dropped while its documents are being deleted.
const DROPPED: &str = "/dropped";

/// Returns the reason to refuse the takeover, if there is one. `source` lists the other cluster's applications.
pub(super) fn difference(catalog: &Catalog, takeover: &Takeover, source: &[ApplicationInfo]) -> Option<String> {
    let is_left = |name: &String| takeover.plan.excluded.contains(name);
    let mut applications = source.iter().filter(|it| it.name != TRANSFORM && !is_left(&it.name));
    if let Some(reason) = applications.find_map(|application| pending_change(catalog, application)) {
        return Some(reason);
    }
    let migrations = catalog.migrations_from(takeover.plan.cluster);
    let mut migrations = migrations.filter(|(.., it)| it.plan.follow && !is_left(&it.plan.application));
    migrations.find_map(|(id, _, migration)| {
        let name = &migration.plan.application;
        let Some(active) = source.iter().find(|it| it.name == *name).and_then(active_version) else {
            return Some(format!(
                "application {name} was removed at the source. Stop migration {id} and remove the application at the destination, \
                 or keep the copy with --leave {name}"
            ));
        };
        if !catalog.is_builtin_documents(name) {
            return None;
        }
        let config = catalog.active_config(DOCUMENTS);
        let tables = migration.plan.tables.iter();
        let mut tables = tables.filter(|table| table.command.is_empty() && !is_left(&format!("{name}.{}", table.from)));
        tables.find_map(|table| collection_difference(catalog, &config, table, active))
    })
}

fn active_version(application: &ApplicationInfo) -> Option<&VersionInfo> {
    let mut versions = application.versions.iter();
    versions.find(|version| Some(version.manifest.version) == application.in_force)
}

/// Reports a change that could activate a version at the source that this cluster lacks.
fn pending_change(catalog: &Catalog, application: &ApplicationInfo) -> Option<String> {
    let (name, change) = (&application.name, application.change?);
    let own = catalog.active_version(name).map(|own| own.manifest.version);
    let newest = application.versions.iter().map(|it| Version(it.manifest.version)).max();
    // Each cluster numbers the versions of the built-in application itself.
    (catalog.is_builtin_documents(name) || own < newest).then(|| {
        format!(
            "change {change} of {name} is in progress at the source. Wait until it has ended or abort it, and try again"
        )
    })
}

fn collection_difference(
    catalog: &Catalog,
    config: &ActiveConfig,
    table: &MigrationTable,
    source: &VersionInfo,
) -> Option<String> {
    let MigrationTable { from, to, .. } = table;
    let rules = config.get(to);
    let own = catalog.active_version(DOCUMENTS).and_then(|own| own.manifest.table(to));
    let exists_here = own.is_some() && rules.is_none_or(|rules| rules.get(DROPPED).is_none());
    match (source.manifest.tables.iter().any(|it| it.name == *from), exists_here) {
        (false, false) => None,
        (false, true) => Some(format!(
            "collection {from} was dropped at the source. Drop it at the destination too (DELETE /v1/collections/{to} with the \
             header Seachange-Here: 1), or keep the copy with --leave {DOCUMENTS}.{from}"
        )),
        (true, false) => Some(format!(
            "collection {to} was dropped at the destination. Create it again, or give it up with --leave {DOCUMENTS}.{from}"
        )),
        // Do not compare the rules, because transformed documents may need different rules from those at the source.
        (true, true) if !table.program.is_empty() => None,
        (true, true) => {
            let indexes = source.indexes.get(from).map_or(&[][..], Vec::as_slice);
            (!config.matches(to, source.config.get(from)) || !has_indexes(catalog, to, indexes)).then(|| {
                format!(
                    "the rules of collection {from} differ between the clusters. If they changed during the switch, try again. If the \
                     migration was started with --table or --no-events, first give both collections the same rules"
                )
            })
        }
    }
}

/// Returns whether a collection has all of the source's indexes, and no additional unique index.
fn has_indexes(catalog: &Catalog, collection: &str, source: &[IndexSpec]) -> bool {
    let active = catalog.active_version(DOCUMENTS);
    let contract = active.and_then(|active| catalog.contract(DOCUMENTS, active.manifest.version));
    let own = contract.into_iter().flat_map(|contract| &contract.indexes);
    let own: Vec<_> = own.filter(|index| index.table == collection).collect();
    let pointers = |fields: &[String]| -> Vec<String> {
        let pointer = |field: &String| field.strip_prefix('/').unwrap_or(field).to_owned();
        fields.iter().map(pointer).collect()
    };
    let is_here = |index: &IndexSpec| {
        let same = own.iter().find(|own| own.name == index.name);
        same.is_some_and(|own| own.unique == index.unique && pointers(&own.fields) == pointers(&index.fields))
    };
    let mut unique = own.iter().filter(|own| own.unique);
    source.iter().all(is_here) && unique.all(|own| source.iter().any(|index| index.name == own.name))
}
