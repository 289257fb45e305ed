//! Describes what happens to the values that only one of the clusters' layouts can represent.

use std::collections::BTreeSet;

use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::migration::model::replication::Replication;
use machine::remainders::{Contents, Store};
use machine::{Catalog, ChangeId, DOCUMENTS, Feature, Index, Level, Migration, Version};

use super::{Assessment, Inventory};

/// The versions and levels of a takeover's source and destination.
#[derive(Clone, Copy)]
struct Sides {
    versions: (Version, Version),
    levels: (Level, Level),
    /// Whether a move runs a program or a table has a row schema. Each cluster must then retain its own values.
    needs_both: bool,
    /// Whether the destination has been able to store remainders since it first copied from the source.
    has_copies: bool,
}

pub(super) fn findings(
    assessment: Assessment<'_>,
    id: ChangeId,
    migration: &Migration,
    source: &Inventory,
    level: Level,
) -> Vec<Finding> {
    let (catalog, name) = (assessment.catalog, &migration.plan.application);
    let (Some(state), Some(own), Some(theirs)) = (
        catalog.replications.get(&id),
        catalog.active_version(name),
        source.active_version(name),
    ) else {
        return Vec::new();
    };
    let (mapping, mut tables) = (&state.mapping, BTreeSet::new());
    let (versions, levels) = (
        (Version(theirs.manifest.version), own.manifest.version),
        (level, catalog.cluster.level),
    );
    let mut needs_both = mapping.moves.iter().any(|one| !one.is_whole());
    for (position, spec) in migration.plan.tables.iter().enumerate() {
        let sent = theirs.manifest.tables.iter().find(|it| it.name == spec.from);
        let shapes = sent.zip(own.manifest.table(&spec.to));
        let is_reshaped = shapes.is_some_and(|(sent, own)| sent.shape != own.shape.0);
        let has_schema = catalog.row_schema(name, versions.1, &spec.to).is_some();
        let is_unprotected =
            has_schema && !is_reshaped && versions.0 != versions.1 && level < Feature::RowSchemas.level();
        if mapping.changes_only_layout(spec, position) && (is_reshaped || is_unprotected || mapping.consumes(&spec.to))
        {
            needs_both |= is_unprotected;
            tables.insert(spec.from.as_str());
        }
    }
    let sides = Sides {
        versions,
        levels,
        needs_both,
        has_copies: has_copies(catalog, state),
    };
    let tables = Vec::from_iter(tables).join(", ");
    let mut findings = Vec::from_iter(values(name, &tables, sides).filter(|_| !tables.is_empty()));
    let was_earlier = |store: &Store| store.is_foreign && matches!(store.contents, Contents::Shape { .. });
    let is_upgraded = versions.0 == versions.1 && catalog.stores(name).iter().any(was_earlier);
    if is_upgraded && migration.plan.since.is_some() {
        let message = format!(
            "the source has upgraded {name} since the revert. If it has purged or never received values that version {} \
             wrote before the revert, they become visible again, unless the source has changed them",
            versions.1
        );
        findings.push(Finding::new(
            Finding::LATER_VALUES,
            FindingStatus::Warning,
            name,
            message,
        ));
    }
    findings.extend(transformed(migration, state, versions));
    findings.extend(merged_expiry(catalog, name, state));
    findings
}

/// Returns whether this cluster was at level 4 during a migration and all earlier ones that it continues.
pub(super) fn has_copies(catalog: &Catalog, state: &Replication) -> bool {
    catalog.has_had_since(Feature::Remainders, Some(Index(state.origin.0)))
}

/// Reports the tables of a later version that an operator's program maps, and whose values are therefore not retained.
fn transformed(migration: &Migration, state: &Replication, (theirs, own): (Version, Version)) -> Option<Finding> {
    let (name, tables) = (&migration.plan.application, migration.plan.tables.iter().enumerate());
    let tables = tables.filter(|(position, spec)| !state.mapping.changes_only_layout(spec, *position));
    let tables = Vec::from_iter(tables.map(|(_, spec)| spec.from.as_str())).join(", ");
    (theirs > own && name != DOCUMENTS && !tables.is_empty()).then(|| {
        let message = format!(
            "any values of version {theirs} of {name} that the migration's reverse programs drop stay in the source. \
             Affected tables: {tables}"
        );
        Finding::new(Finding::LATER_VALUES, FindingStatus::Warning, name, message)
    })
}

/// Reports the merged tables whose rows expire.
fn merged_expiry(catalog: &Catalog, name: &str, state: &Replication) -> Vec<Finding> {
    let (mapping, mut findings) = (&state.mapping, Vec::new());
    for (table, target) in state.targets.iter().filter(|_| !mapping.moves_backward) {
        let parts = mapping.moves.iter().filter(|one| one.to == *table && !one.is_whole());
        if parts.count() > 1 && target.table.is_some_and(|id| catalog.expiring.contains(&id)) {
            let name = format!("{name}.{table}");
            let effect = if catalog.has(Feature::Remainders) {
                "gets the latest expiry time of its parts, so the other parts live longer"
            } else {
                "has the expiry time of the part that was copied last, and its expiry deletes all of its parts"
            };
            let message = format!(
                "a row of table {name} {effect}. If the parts of a row can have different expiry times, upgrade within \
                 one cluster instead"
            );
            findings.push(Finding::new("merged_expiry", FindingStatus::Warning, name, message));
        }
    }
    findings
}

/// Reports the values of `tables` that a revert can lose or leaves in the other cluster.
fn values(name: &str, tables: &str, sides: Sides) -> Option<Finding> {
    let ((theirs, own), required) = (sides.versions, Feature::Remainders.level());
    let (source, destination) = sides.levels;
    // The cluster with the later version has the conversions.
    let lacking = [
        ("source", source, theirs > own),
        ("destination", destination, theirs < own),
    ];
    let mut lacking = lacking.into_iter();
    let lacking = lacking.find(|(_, level, is_later)| *level < required && (*is_later || sides.needs_both));
    let (code, message) = match lacking {
        Some((cluster, level, _)) => (
            Finding::LOSSY_LAYOUTS,
            format!(
                "values of {name} that only version {theirs} or only version {own} can represent are lost when the other \
                 version writes their row, because the {cluster} is at level {level}. A new field that no move lists can \
                 also block a revert. Raise that cluster to level {required} before \
                 the first switch. Affected tables: {tables}"
            ),
        ),
        None if theirs > own && !sides.has_copies => (
            Finding::LATER_VALUES,
            format!(
                "values of {name} that only version {theirs} can represent stay in the source, because the destination \
                 was below level {required} when it copied their rows. Switching to the source \
                 again restores them, but an upgrade of the destination or a new migration does not, so keep the source \
                 and do not finalize while you need them. Affected tables: {tables}"
            ),
        ),
        None if source < required => (
            Finding::LOSSY_LAYOUTS,
            format!(
                "if the source serves {name} again, a row that it deletes and creates again within one log entry keeps the \
                 values that only version {own} can represent, because the source is at level {source}. Affected tables: \
                 {tables}"
            ),
        ),
        None => return None,
    };
    Some(Finding::new(code, FindingStatus::Warning, name, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_depends_on_the_converting_cluster() {
        for (versions, levels, needs_both, expected) in [
            ((1, 2), (4, 4), true, None),
            ((1, 2), (3, 4), false, Some("lossy_layouts")),
            ((1, 2), (3, 4), true, Some("lossy_layouts")),
            ((1, 2), (4, 3), false, Some("lossy_layouts")),
            ((2, 1), (4, 4), true, None),
            ((2, 1), (4, 3), false, Some("later_values")),
            ((2, 1), (3, 4), false, Some("lossy_layouts")),
        ] {
            let sides = Sides {
                versions: (Version(versions.0), Version(versions.1)),
                levels: (Level(levels.0), Level(levels.1)),
                needs_both,
                has_copies: levels.1 == 4,
            };
            assert_eq!(values("shop", "orders", sides).map(|it| it.code), expected);
        }
    }
}
