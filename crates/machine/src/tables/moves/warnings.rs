//! The warnings of an upgrade's dry run about its moves.

use std::collections::BTreeSet;

use super::{joins_unchanged_table, performed};
use crate::tables::model::remainders::listing::Purpose;
use crate::{Catalog, Manifest, PlanApplication, Safeguards, TableMove};

/// Returns the warnings for an upgrade from the version `before`.
pub(crate) fn warnings(
    catalog: &Catalog,
    before: &Manifest,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> impl Iterator<Item = String> {
    let moved = performed(catalog, plan, safeguards);
    let conversion = |one: &&TableMove| foreign_conversion(catalog, before, (plan, safeguards), one, &moved);
    let mut warnings: BTreeSet<String> = moved.iter().filter_map(conversion).collect();
    if plan.finalize {
        warnings.extend(displacements(catalog, &plan.manifest, &moved));
    }
    warnings.into_iter()
}

/// Warns if a merge converts the rows of one table with the conversion that another table has for its own rows.
fn foreign_conversion(
    catalog: &Catalog,
    before: &Manifest,
    (plan, safeguards): (&PlanApplication, &Safeguards),
    one: &TableMove,
    moved: &[&TableMove],
) -> Option<String> {
    let (source, own, target) = (
        before.table(&one.from)?,
        before.table(&one.to)?,
        plan.manifest.table(&one.to)?,
    );
    let is_converted = target.converts_from(safeguards.contract.as_deref(), source.shape)
        && !joins_unchanged_table(catalog, one, moved, own.shape == target.shape);
    let (from, to, shape) = (&one.from, &one.to, source.shape);
    (is_converted && !one.is_whole() && from != to).then(|| {
        format!(
            "the rows of table {from} have shape {shape}, so they pass through the conversion of table {to} from shape \
             {shape} before they are merged. If that conversion is only for the rows of {to}, give {from} the shape {} \
             first, or change the shape of {to} in a separate upgrade",
            target.shape
        )
    })
}

/// Warns about the values of reverted versions that the moves displace when they are finalized.
fn displacements(catalog: &Catalog, after: &Manifest, moved: &[&TableMove]) -> Vec<String> {
    let name = &after.application;
    let tables = catalog.applications.get(name).map(|it| &it.tables);
    let sources: Vec<_> = moved.iter().filter_map(|one| tables?.get(&one.from)).collect();
    let displaced = catalog.stores(name).iter().filter(|store| {
        let is_repeated = |one: &crate::StoredMove| {
            moved.iter().any(|it| it.has_tables_of(&one.spec))
                && after.table(&one.spec.to).is_some_and(|it| it.shape == one.to_shape)
        };
        catalog.purpose_of(name, store) == Some(Purpose::Reverted)
            && (sources.iter()).any(|id| store.rows_of() == Some(**id) || store.has_source(**id))
            && !store.moves().is_some_and(|it| it.moves.iter().all(is_repeated))
    });
    let warnings = displaced.map(|store| {
        format!(
            "the move displaces any values that the reverted version {} left in table {}. No later upgrade restores \
             them, but `seachange app remainders {name}` still lists them",
            store.version, store.table
        )
    });
    warnings.collect()
}
