//! Moves that only rename a table. The new name refers to the existing table, so nothing is copied.

use crate::tables::remainders::Store;
use crate::tables::remainders::stores::stores_mut;
use crate::{Catalog, Contract, Feature, Manifest, PlanApplication, Safeguards, TableId, TableMove};

/// Returns the table of a move that only renames it. Conversions, reverted values and journals refer to a table by its name,
/// so a table that has any of them is copied.
pub(super) fn renamed_table(
    catalog: &Catalog,
    one: &TableMove,
    due: &[&TableMove],
    after: &Manifest,
    contract: Option<&Contract>,
) -> Option<TableId> {
    let name = &after.application;
    let (before, target) = (&catalog.active_version(name)?.manifest, after.table(&one.to)?);
    let id = *catalog.applications.get(name)?.tables.get(&one.from)?;
    let is_related = |other: &&&TableMove| {
        [&other.from, &other.to]
            .iter()
            .any(|it| [&one.from, &one.to].contains(it))
    };
    let is_rename = one.is_verbatim()
        && one.forward.key.is_none()
        && one.back.key.is_none()
        && due.iter().filter(is_related).count() == 1
        && catalog
            .shapes_stored(name, &one.from, None)
            .into_iter()
            .eq([target.shape])
        && catalog.row_schema(name, before.version, &one.from) == contract.and_then(|it| it.row_schemas.get(&one.to));
    let is_affected = |it: &Store| {
        !it.is_displaced() && (it.rows_of() == Some(id) || it.has_source(id) || it.has_reverted_step_from(id))
    };
    let is_referenced = catalog
        .stores(name)
        .iter()
        .any(|it| it.table == one.to || is_affected(it))
        || catalog.journals.contains_key(name);
    (catalog.has(Feature::Steps) && is_rename && !is_referenced).then_some(id)
}

/// Returns the moves of a plan that would rename their table, and those that would copy it.
pub(crate) fn partition<'s>(
    catalog: &'s Catalog,
    plan: &PlanApplication,
    safeguards: &'s Safeguards,
) -> (Vec<&'s TableMove>, Vec<&'s TableMove>) {
    let due = super::performed(catalog, plan, safeguards);
    due.iter()
        .partition(|one| renamed_table(catalog, one, &due, &plan.manifest, safeguards.contract.as_deref()).is_some())
}

/// Ends the renames of a change. The table keeps the name that the active version uses.
pub(super) fn end(catalog: &mut Catalog, name: &str) {
    for rename in catalog.renames.remove(name).unwrap_or_default() {
        let is_final = catalog
            .changes
            .get(&rename.change)
            .is_some_and(|it| it.stage == crate::Stage::Finalized);
        let (kept, other) = if is_final {
            (&rename.spec.to, &rename.spec.from)
        } else {
            (&rename.spec.from, &rename.spec.to)
        };
        if let Some(version) = catalog.upgrade(rename.change).filter(|_| is_final).map(|it| it.to) {
            catalog
                .moves
                .entry(name.to_owned())
                .or_default()
                .first
                .insert(kept.clone(), version);
        }
        let indexes = catalog
            .indexes
            .get_mut(name)
            .into_iter()
            .flat_map(|it| it.stored.values_mut());
        indexes
            .filter(|it| it.rows_of == rename.table)
            .for_each(|it| it.spec.table.clone_from(kept));
        for store in stores_mut(catalog, name).filter(|it| it.rows_of() == Some(rename.table)) {
            store.table.clone_from(kept);
        }
        if let Some(feeds) = catalog.feeds.get_mut(name) {
            feeds.retain(|_, feed| feed.table != *other);
            if let Some(feed) = feeds.remove(&rename.feed) {
                feeds.insert(rename.table, feed);
            }
        }
        catalog.feeds.retain(|_, feeds| !feeds.is_empty());
    }
}
