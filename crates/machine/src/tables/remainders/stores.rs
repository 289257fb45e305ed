//! The effect of a change's steps on the stores of remainders. Each step takes constant time.
//!
//! Invariant: a table that has any store, or that is a source or target of a store's moves, has a store for displaced
//! values. Commands rely on it to skip all other tables.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Contents, Purpose, Store, fields};
use crate::tables::model::steps::spec::Layout;
use crate::{Catalog, Feature, RunningMoves, Shape, TableId, Upgrade, Version};

pub(crate) fn add(catalog: &mut Catalog, name: &str, table: &str, version: Version, contents: Contents) -> Store {
    let store = Store {
        id: catalog.table_next,
        table: table.to_owned(),
        version,
        contents,
        is_foreign: false,
        copied_from: None,
    };
    catalog.table_next.0 += 1;
    catalog
        .remainders
        .entry(name.to_owned())
        .or_default()
        .push(store.clone());
    store
}

pub(crate) fn stores_mut<'c>(catalog: &'c mut Catalog, name: &str) -> impl Iterator<Item = &'c mut Store> {
    catalog.remainders.get_mut(name).into_iter().flatten()
}

/// Removes the selected stores from the catalog, and returns their ids.
pub(super) fn remove(catalog: &mut Catalog, name: &str, is_selected: &dyn Fn(&Store) -> bool) -> Vec<TableId> {
    let Some(stores) = catalog.remainders.get_mut(name) else {
        return Vec::new();
    };
    let removed = stores.extract_if(.., |store| is_selected(store));
    let removed: Vec<TableId> = removed.map(|store| store.id).collect();
    catalog.remainders.retain(|_, stores| !stores.is_empty());
    catalog.written.retain(|id, _| !removed.contains(id));
    removed
}

/// Removes the selected stores, and has their rows deleted in the background.
pub(crate) fn discard(catalog: &mut Catalog, name: &str, is_selected: &dyn Fn(&Store) -> bool) {
    let mut removed = remove(catalog, name, is_selected);
    let is_dependent = |store: &Store| store.rows_of().is_some_and(|id| removed.contains(&id));
    let dependent = remove(catalog, name, &is_dependent);
    removed.extend(dependent);
    for id in removed {
        catalog.indexes.entry(name.to_owned()).or_default().dropped.insert(id);
    }
}

/// Returns the tables in which a write can displace a value of `stores`, with their names.
pub(super) fn displacing_tables<'s>(stores: impl Iterator<Item = &'s Store>) -> BTreeMap<TableId, String> {
    let mut tables = BTreeMap::new();
    for store in stores.filter(|store| !store.is_displaced()) {
        tables.extend(store.rows_of().or(store.target()).map(|id| (id, store.table.clone())));
        tables.extend(store.moves().map(|_| (store.id, store.table.clone())));
        let moves = store.moves().into_iter().flat_map(|moving| &moving.moves);
        tables.extend(moves.map(|one| (one.from, one.spec.from.clone())));
        if let Contents::Step { step, is_running } = &store.contents {
            let converted = step
                .converted(Layout::Old)
                .chain(step.converted(Layout::New).filter(|_| *is_running));
            tables.extend(converted.map(|(name, id)| (id, name.clone())));
            tables.insert(store.id, store.table.clone());
        }
    }
    tables
}

pub(crate) fn add_displaced_stores(catalog: &mut Catalog, name: &str) {
    for (rows_of, table) in displacing_tables(catalog.stores(name).iter()) {
        let contents = Contents::Displaced { rows_of };
        if catalog.stores(name).iter().all(|store| store.contents != contents) {
            add(catalog, name, &table, Version::default(), contents);
        }
    }
}

/// A table whose shape an upgrade changes in place.
pub(crate) struct Reshaped {
    pub(super) name: String,
    pub(crate) id: TableId,
    pub(super) from: Shape,
    to: Shape,
}

/// Returns the tables that an upgrade has reshaped. It must have switched.
pub(crate) fn reshaped(catalog: &Catalog, upgrade: &Upgrade) -> Vec<Reshaped> {
    let application = catalog.applications.get(&upgrade.application);
    let reshaped = upgrade.tables_before.iter().filter_map(|(name, id)| {
        let shape_in = |version| Some(application?.versions.get(&version)?.manifest.table(name)?.shape);
        let (from, to) = (shape_in(upgrade.from?)?, shape_in(upgrade.to)?);
        let is_reshaped = from != to && application?.tables.get(name) == Some(id);
        let (name, id) = (name.clone(), *id);
        is_reshaped.then_some(Reshaped { name, id, from, to })
    });
    reshaped.collect()
}

/// Creates the markers of the application's newest revertible change, and the stores for both shapes of each table that
/// its open migration has reshaped.
pub(crate) fn open_shapes(catalog: &mut Catalog, name: &str) {
    let change = catalog.applications.get(name).and_then(|it| it.reversible);
    let upgrade = change.and_then(|change| catalog.upgrade(change));
    let Some(newest) = upgrade.filter(|_| catalog.has(Feature::Remainders)).cloned() else {
        return;
    };
    open_upgrade(catalog, &newest);
    // A later release writes the migration's new layout too.
    if let Some((.., migration)) = catalog.switched_migration(name).filter(|(id, ..)| Some(*id) != change) {
        let to = newest.to;
        open_upgrade(
            catalog,
            &Upgrade {
                to,
                ..migration.clone()
            },
        );
    }
}

/// Creates the markers of all revertible changes again, after a finalization or a purge may have removed them.
pub(crate) fn reopen(catalog: &mut Catalog, name: &str) {
    let switched = catalog.switched_changes(name).map(|(.., upgrade)| upgrade.clone());
    for upgrade in Vec::from_iter(switched) {
        fields::open(catalog, &upgrade);
    }
    open_shapes(catalog, name);
}

fn open_upgrade(catalog: &mut Catalog, upgrade: &Upgrade) {
    let name = &upgrade.application;
    fields::open(catalog, upgrade);
    for table in reshaped(catalog, upgrade) {
        for (shape, version) in [(table.from, upgrade.from.unwrap_or_default()), (table.to, upgrade.to)] {
            let (rows_of, successor) = (table.id, None);
            let contents = Contents::Shape {
                rows_of,
                shape,
                successor,
            };
            let known = stores_mut(catalog, name).find(|store| store.contents == contents);
            match known {
                Some(store) => (store.version, store.copied_from) = (version, None),
                None => drop(add(catalog, name, &table.name, version, contents)),
            }
        }
    }
    add_displaced_stores(catalog, name);
}

/// Discards the values of the shapes that a finalized upgrade has replaced.
pub(crate) fn close_shapes(catalog: &mut Catalog, upgrade: &Upgrade) {
    fields::close(catalog, upgrade);
    for table in reshaped(catalog, upgrade) {
        for store in stores_mut(catalog, &upgrade.application).filter(|store| !store.is_foreign) {
            if let Contents::Shape {
                rows_of,
                shape,
                successor,
            } = &mut store.contents
                && (*rows_of, *shape) == (table.id, table.from)
            {
                successor.get_or_insert(table.to);
            }
        }
    }
}

/// Returns the moves into one table, without their progress.
fn moves_into(moving: &RunningMoves, table: TableId) -> RunningMoves {
    let mut moving = moving.clone();
    moving.moves.retain(|one| one.to == table);
    for one in &mut moving.moves {
        one.reached.clear();
        one.samples.clear();
    }
    moving
}

/// Returns what identifies a target table's layout. It excludes the programs and `since`, so that a corrected version
/// finds the values of the version that it replaces.
fn layout(moving: &RunningMoves) -> BTreeMap<TableId, (&str, Shape, bool)> {
    let moves = moving.moves.iter();
    moves
        .map(|one| (one.from, (one.spec.to.as_str(), one.to_shape, one.is_main_part())))
        .collect()
}

impl Store {
    /// Returns whether this is the store for the values that `contents` describes.
    pub(super) fn has_same_values(&self, contents: &Contents) -> bool {
        match (self.moves(), contents) {
            (Some(known), Contents::Moved { moves, .. }) => layout(known) == layout(moves),
            _ => self.contents == *contents,
        }
    }
}

/// Gives each target table of moves that are beginning the store of an earlier attempt, or a new one.
pub(crate) fn open_moves(catalog: &mut Catalog, name: &str, moving: &RunningMoves) {
    if !catalog.has(Feature::Remainders) {
        return;
    }
    for one in &moving.moves {
        let moves = moves_into(moving, one.to);
        let is_same = |store: &&mut Store| store.moves().is_some_and(|known| layout(known) == layout(&moves));
        let known = stores_mut(catalog, name).find(is_same).map(|store| &mut store.contents);
        if let Some(Contents::Moved { target, restored, .. }) = known {
            (*target, *restored) = (Some(one.to), Bytes::new());
        } else {
            let (target, restored) = (Some(one.to), Bytes::new());
            add(
                catalog,
                name,
                &one.spec.to,
                moving.to,
                Contents::Moved {
                    moves,
                    target,
                    restored,
                },
            );
        }
    }
    add_displaced_stores(catalog, name);
}

/// Records the last group that the backfill has restored to the table `table`.
pub(crate) fn advance(catalog: &mut Catalog, name: &str, table: TableId, key: &Bytes) {
    for store in stores_mut(catalog, name).filter(|store| store.target() == Some(table)) {
        if let Contents::Moved { restored, .. } = &mut store.contents {
            restored.clone_from(key);
        }
    }
}

/// Makes the stores use the programs of the version that has just become active.
pub(crate) fn switch_moves(catalog: &mut Catalog, name: &str, moving: &RunningMoves) {
    for store in stores_mut(catalog, name) {
        if let Contents::Moved {
            moves,
            target: Some(target),
            ..
        } = &mut store.contents
        {
            (*moves, store.version) = (moves_into(moving, *target), moving.to);
            store.copied_from = None;
        }
    }
}

/// Discards the stores of the tables that are deleted when moves end.
pub(crate) fn close_moves(catalog: &mut Catalog, name: &str, moving: &RunningMoves, is_finalized: bool) {
    discard(catalog, name, &|store| match store.rows_of() {
        Some(table) => moving.is_source(table, !is_finalized),
        None => is_finalized && store.target().is_some(),
    });
    for store in stores_mut(catalog, name) {
        if let Contents::Moved { target, .. } = &mut store.contents {
            *target = None;
        }
    }
}

impl Catalog {
    /// Returns the stores of reverted versions whose values become displaced if the running moves and steps are finalized.
    pub fn displaced_by_moves(&self, name: &str) -> impl Iterator<Item = &Store> {
        self.stores(name).iter().filter(move |store| {
            let moves = self
                .moving(name)
                .into_iter()
                .flat_map(|it| &it.moves)
                .map(|it| (it.from, it.copies_unlisted_fields()));
            let steps = self
                .stepping(name)
                .into_iter()
                .flat_map(|it| it.converted(Layout::Old))
                .map(|(_, id)| (id, true));
            moves.chain(steps).any(|(from, copies_fields)| {
                let is_source =
                    store.rows_of() == Some(from) || store.has_source(from) || store.has_reverted_step_from(from);
                let is_reverted = if store.is_marker() {
                    !copies_fields
                } else {
                    self.purpose_of(name, store) == Some(Purpose::Reverted)
                };
                is_source && is_reverted
            })
        })
    }

    /// Returns why a store is retained. Returns `None` if its values are discarded, or are copies that a running move
    /// maintains for the other version.
    #[must_use]
    pub fn purpose_of(&self, name: &str, store: &Store) -> Option<Purpose> {
        let moving = self.moving(name);
        match store.contents {
            Contents::Shape { successor: Some(_), .. } | Contents::Fields { .. } => None,
            Contents::Shape { rows_of, shape, .. } => {
                let application = self.applications.get(name)?;
                let reads = |version: Option<Version>| {
                    let spec = version.and_then(|it| application.versions.get(&it)?.manifest.table(&store.table));
                    let table = version.and_then(|it| self.table_of(name, it, &store.table));
                    spec.is_some_and(|spec| spec.shape == shape) && table == Some(rows_of)
                };
                Some(if reads(application.history.last().map(|(_, version)| *version)) {
                    Purpose::Active
                } else if store.is_foreign || reads(self.switched_migration(name).and_then(|(.., it)| it.from)) {
                    Purpose::Previous
                } else {
                    Purpose::Reverted
                })
            }
            Contents::Moved { target: Some(_), .. } if moving?.switched => Some(Purpose::Active),
            Contents::Step { .. } if self.has_switched_step(name, store.id) => Some(Purpose::Active),
            Contents::Moved { .. } | Contents::Step { .. } => Some(Purpose::Reverted),
            Contents::Displaced { rows_of } => {
                let is_running = |store: &Store| store.id == rows_of && store.target().is_some();
                let is_copy = moving.is_some_and(|moving| {
                    moving.is_source(rows_of, !moving.switched)
                        || (moving.switched && self.stores(name).iter().any(is_running))
                });
                let is_inactive = |it: &crate::RunningSteps| {
                    it.name_in(if it.switched { Layout::Old } else { Layout::New }, rows_of)
                        .is_some()
                };
                (!is_copy && !self.has_switched_step(name, rows_of) && !self.open_steps(name).any(is_inactive))
                    .then_some(Purpose::Displaced)
            }
        }
    }
}
