//! Determines the revert targets that a release ends.
//!
//! Two targets always remain: the version that precedes the release, and the one that precedes the open migration.

use std::fmt;

use super::Release;
use super::migrations::{Migrations, has_migration};
use crate::apps::row_schemas::{incompatibility, origin};
use crate::{Catalog, ChangeId, Version, limits};

/// The version that precedes a migration, and the migration's conversions.
type Base<'a> = Option<(Version, &'a Migrations<'a>)>;

/// A revert target that a release ends.
pub(in crate::apps) struct EndedTarget {
    /// The change whose revert would restore the version.
    pub(super) change: ChangeId,
    version: Version,
    cause: Cause,
}

enum Cause {
    /// The release is finalized at its switch.
    Finalized,
    Limit,
    /// The target needs this index.
    Index(String),
    /// The target cannot read the release's rows, for this reason.
    Rows(String),
}

impl EndedTarget {
    /// Returns whether the target ends only because there are enough newer ones.
    pub(in crate::apps) fn is_routine(&self) -> bool {
        matches!(self.cause, Cause::Limit)
    }
}

/// The result is stored in change history, so it is frozen.
impl fmt::Display for EndedTarget {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "version {} is no longer a revert target, because ",
            self.version
        )?;
        match &self.cause {
            Cause::Finalized => formatter.write_str("the upgrade is finalized at its switch"),
            Cause::Limit => write!(formatter, "at most {} are retained", limits::REVERT_TARGETS_MAX),
            Cause::Index(index) => write!(formatter, "its {index} is no longer maintained"),
            Cause::Rows(problem) => write!(formatter, "it cannot read the new rows ({problem})"),
        }
    }
}

/// Returns the targets that end when the release switches, oldest first.
pub(in crate::apps) fn ended(catalog: &Catalog, release: Release<'_>) -> Vec<EndedTarget> {
    let name = release.application();
    let switched = catalog.switched_changes(name);
    let mut older = Vec::from_iter(switched.filter_map(|(id, _, upgrade)| Some((id, upgrade.from?))));
    let active = catalog
        .applications
        .get(name)
        .and_then(|application| application.active);
    let replaced = older.pop_if(|_| release.replace).map(|(_, version)| version);
    let Some(predecessor) = replaced.or(active).filter(|_| !older.is_empty()) else {
        return Vec::new();
    };
    let migration = match catalog.switched_migration(name) {
        Some((id, _, upgrade)) => upgrade.from.zip(Migrations::running(catalog, id)),
        None => has_migration(catalog, predecessor, release)
            .then(|| (predecessor, Migrations::due(catalog, predecessor, release))),
    };
    let base = migration.as_ref().map(|(version, migrations)| (*version, migrations));
    let is_base = |version: Version| base.is_some_and(|(base, _)| base == version);
    let cause_of = |version: Version| {
        let rows = || unreadable_rows(catalog, release, version, base).map(Cause::Rows);
        let index = || unmaintained_index(catalog, (release, predecessor), version, base).map(Cause::Index);
        release
            .finalize
            .then_some(Cause::Finalized)
            .or_else(rows)
            .or_else(index)
    };
    let causes = Vec::from_iter(older.iter().map(|(_, it)| cause_of(*it).filter(|_| !is_base(*it))));
    let remaining = causes.iter().filter(|cause| cause.is_none()).count() + 1;
    let mut excess = remaining.saturating_sub(limits::REVERT_TARGETS_MAX);
    let mut ended = Vec::new();
    for ((change, version), mut cause) in older.into_iter().zip(causes) {
        if cause.is_none() && excess > 0 && !is_base(version) {
            cause = Some(Cause::Limit);
            excess -= 1;
        }
        ended.extend(cause.map(|cause| EndedTarget { change, version, cause }));
    }
    ended
}

/// Describes a table in which `target` could not read the rows that the release writes.
///
/// A table that the migration converts is not compared. Each write to it is converted for the migration's base, and
/// every earlier target can read the base's rows.
pub(super) fn unreadable_rows(
    catalog: &Catalog,
    release: Release<'_>,
    target: Version,
    base: Base<'_>,
) -> Option<String> {
    let name = release.application();
    let reader = Release::of_version(catalog, name, target)?;
    let none = Migrations::default();
    let base = base.filter(|(base, _)| target <= *base);
    let migrations = base.map_or(&none, |(_, migrations)| migrations);
    let base = base.and_then(|(base, _)| Release::of_version(catalog, name, base));
    release.manifest.tables.iter().find_map(|table| {
        let name = &table.name;
        if migrations.steps.iter().any(|step| step.to.contains_key(name)) {
            return None;
        }
        let Some(source) = origin(reader.manifest, &migrations.moves, release.contract, table) else {
            let is_converted = migrations.fills(name) || base.is_some_and(|base| base.shape(name).is_some());
            return (reader.shape(name).is_some() && !is_converted).then(|| format!("table {name} has another shape"));
        };
        let problem = incompatibility(release.schema(name)?, reader.schema(&source.name)?)?;
        Some(format!("table {name}: {problem}"))
    })
}

/// Names an index of `target` that neither the release, its predecessor nor the migration's base declares.
fn unmaintained_index(
    catalog: &Catalog,
    (release, predecessor): (Release<'_>, Version),
    target: Version,
    base: Base<'_>,
) -> Option<String> {
    let stored = |version| Release::of_version(catalog, release.application(), version);
    let reader = stored(target)?;
    let maintained = [
        Some(release),
        stored(predecessor),
        base.and_then(|(base, _)| stored(base)),
    ];
    // A move or a step gives a name to another table.
    let is_same_table = |other: Release<'_>, table: &str| {
        base.is_none_or(|(base, migrations)| {
            (other.version() > base) == (target > base) || !(migrations.fills(table) || migrations.empties(table))
        })
    };
    let index = reader.indexes().iter().find(|index| {
        let table = index.table.as_str();
        let mut others = maintained.iter().flatten();
        !others.any(|it| it.has_index(index) && it.shape(table) == reader.shape(table) && is_same_table(*it, table))
    })?;
    Some(format!("index {} of table {}", index.name, index.table))
}
