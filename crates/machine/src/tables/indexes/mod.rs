//! Secondary indexes, which order a table's rows by fields of their documents.
//!
//! A version declares its indexes. Each index is stored in its own table, which only the host writes. The table has two
//! entries for each row: one keyed by the indexed values, for scans, and one keyed by the row's key, so that the first
//! can be removed without reading the old document. An index over array elements has one entry of the first kind for
//! each distinct element. The command that writes a row also updates its indexes
//! (`command::indexes`). The indexes of an upcoming version are backfilled before its switch (`backfill.rs`), while the
//! active version keeps serving.

mod backfill;
mod recompute;

use bytes::Bytes;

use super::{checks, moves};
use crate::{Catalog, ChangeId, Shape, Stage, StoredIndex, TableId, TableIndex, TimeMs, Version};

pub(crate) use backfill::{blockers, rescan_incomplete};
pub use backfill::{next_drop, next_fill};

/// Returns the name that refers to an index wherever a table name is expected. It cannot collide with a table name.
#[must_use]
pub fn name_of(table: &str, index: &str) -> String {
    format!("{table}/{index}")
}

/// An index that some version needs.
struct Needed<'c> {
    spec: &'c TableIndex,
    rows_of: TableId,
    shape: Shape,
    ahead: Option<ChangeId>,
}

/// The `empty` argument of [`settle`] that marks no table as empty.
pub(crate) const NONE_EMPTY: TableId = TableId(u32::MAX);

/// Reconciles an application's tables and indexes with the needs of its active version, the versions that a revert
/// can restore, and its upcoming versions. Anything else is dropped. Tables with an id of at least `empty` are known
/// to have no rows.
pub(crate) fn settle(catalog: &mut Catalog, name: &str, time: TimeMs, empty: TableId) {
    // Rows that are moved into new tables are indexed as they are written, so those tables need no backfill.
    let empty = empty.min(catalog.table_next);
    moves::settle(catalog, name, time);
    super::steps::settle(catalog, name, time);
    checks::settle(catalog, name, empty);
    let known = catalog.indexes.get(name);
    let mut settled = known.cloned().unwrap_or_default();
    let mut before = std::mem::take(&mut settled.stored);
    let mut table_next = catalog.table_next;
    for Needed {
        spec,
        rows_of,
        shape,
        ahead,
    } in needed(catalog, name)
    {
        if settled.find(spec, rows_of, shape).is_some() {
            continue;
        }
        let existing = known.and_then(|known| known.find(spec, rows_of, shape));
        let existing = existing.and_then(|id| Some((id, before.remove(&id)?)));
        let (id, mut index) = existing.unwrap_or_else(|| {
            let id = table_next;
            table_next.0 += 1;
            let index = StoredIndex {
                rows_of,
                spec: spec.clone(),
                shape,
                pending_change: ahead,
                reached: Bytes::new(),
                scanned: 0,
                since: time,
                done: (rows_of >= empty).then_some(time),
                duplicates: 0,
                failed: 0,
                samples: Vec::new(),
            };
            (id, index)
        });
        index.pending_change = ahead;
        settled.stored.insert(id, index);
    }
    settled.dropped.extend(before.into_keys());
    catalog.table_next = table_next;
    if settled.stored.is_empty() && settled.dropped.is_empty() && catalog.checks_of(name).next().is_none() {
        catalog.indexes.remove(name);
    } else {
        catalog.indexes.insert(name.to_owned(), settled);
    }
    catalog.forget_ended_scans();
}

/// Returns the indexes that the application's versions need. The active version comes first, so that an index it needs
/// is not attributed to a pending change.
fn needed<'c>(catalog: &'c Catalog, name: &str) -> Vec<Needed<'c>> {
    let Some(application) = catalog.applications.get(name) else {
        return Vec::new();
    };
    let before = catalog
        .switched_changes(name)
        .rev()
        .filter_map(|(.., upgrade)| upgrade.from);
    // The newest change switches first, so it must wait for an index that both need.
    let upcoming = catalog
        .upcoming_changes(name)
        .rev()
        .filter(|(_, change, _)| change.stage == Stage::Ready);
    let upcoming = upcoming.map(|(id, _, upgrade)| (upgrade.to, Some(id)));
    let versions = application
        .active
        .into_iter()
        .chain(before)
        .map(|version| (version, None));
    let version_needs = |(number, ahead): (Version, Option<ChangeId>)| {
        let version = application.versions.get(&number);
        let declared = catalog.contract(name, number).into_iter();
        declared.flat_map(|contract| &contract.indexes).filter_map(move |spec| {
            Some(Needed {
                spec,
                rows_of: catalog.table_of(name, number, &spec.table)?,
                shape: version?.manifest.table(&spec.table)?.shape,
                ahead,
            })
        })
    };
    // The old table of a detached step keeps its indexes, so that a revert builds none.
    let detached = catalog.steps.get(name).into_iter().flat_map(|it| it.detached.values());
    let detached = detached
        .filter(|it| it.switched)
        .flat_map(|it| &it.steps)
        .flat_map(|step| {
            let declared = catalog
                .contract(name, step.bound.version)
                .into_iter()
                .flat_map(|it| &it.indexes);
            declared.filter_map(|spec| {
                let (rows_of, shape) = *step.bound.old.get(&spec.table)?;
                Some(Needed {
                    spec,
                    rows_of,
                    shape,
                    ahead: None,
                })
            })
        });
    let upcoming = upcoming.flat_map(version_needs);
    versions
        .flat_map(version_needs)
        .chain(detached)
        .chain(upcoming)
        .collect()
}
