//! Removal of remainders that are purged or have expired, and of stores that are no longer needed.

use super::{PurgeRemainders, Purpose, Store, Totals, stores};
use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin, WritePath};
use crate::state::catalog::UpgradeRecord;
use crate::state::machine::{Machine, World};
use crate::{Catalog, Conversion, Decision, Index, Misuse, StateError, StateRead, Stop, TableId, refused};

/// Returns whether the store holds a shape whose table still has rows to convert, according to `is_finished`.
fn is_converting(catalog: &Catalog, name: &str, store: &Store, is_finished: fn(&Conversion) -> bool) -> bool {
    let conversion = catalog.conversions.get(name).and_then(|it| it.get(&store.table));
    (store.shape().is_some() || store.is_closed_marker()) && !conversion.is_some_and(is_finished)
}

/// Returns whether the application has or had the table. Former tables count so that a purge can be repeated.
fn is_known_table(catalog: &Catalog, name: &str, table: &str) -> bool {
    let mut versions = catalog
        .applications
        .get(name)
        .into_iter()
        .flat_map(|it| it.versions.values());
    versions.any(|version| version.manifest.table(table).is_some())
        || catalog.retained_table(name, table).is_some()
        || catalog.stores(name).iter().any(|store| store.table == table)
}

impl Catalog {
    /// Returns the open change whose indexes or tables may contain copies of remainders: the one with a migration, or a
    /// reinstallation.
    pub(super) fn change_with_copies(&self, name: &str) -> Option<UpgradeRecord<'_>> {
        let installation = || {
            self.upcoming_change(name)
                .filter(|(.., upgrade)| upgrade.from.is_none())
        };
        self.migration_change(name).or_else(installation)
    }
}

impl Machine {
    /// Removes the stores that are empty or discarded. Their versions can then be retired, and writes to their tables
    /// have no additional cost.
    pub(crate) fn remove_idle_stores(&mut self, name: &str, state: &dyn StateRead) -> Result<(), StateError> {
        let catalog = self.catalog.clone();
        if catalog.stores(name).is_empty() || catalog.change_with_copies(name).is_some() {
            return Ok(());
        }
        let (mut empty, mut discarded, mut needed) = (Vec::new(), Vec::new(), Vec::new());
        for store in catalog.stores(name) {
            let is_open_marker = store.is_marker() && !store.is_closed_marker();
            let is_complete = |it: &Conversion| it.done.is_some() && it.failed == 0;
            let is_migrated = store.is_foreign || catalog.is_receiving(store);
            let is_running = store.step().is_some() && store.reverted_step().is_none();
            if is_running || is_migrated || is_open_marker || is_converting(&catalog, name, store, is_complete) {
                needed.push(store);
            } else if Totals::load(state, store.id)?.records == 0 {
                empty.push(store);
            } else if store.successor().is_some() {
                discarded.push(store);
            } else {
                needed.push(store);
            }
        }
        // The steps of one version generate keys for each other.
        let has_sibling = |store: &Store| {
            needed
                .iter()
                .any(|it| it.step().and(store.step()).is_some() && it.version == store.version)
        };
        let siblings: Vec<_> = empty.extract_if(.., |store| has_sibling(store)).collect();
        needed.extend(siblings);
        let displacing = stores::displacing_tables(needed.into_iter());
        empty.retain(|store| !store.is_displaced() || store.rows_of().is_none_or(|id| !displacing.contains_key(&id)));
        if !empty.is_empty() || !discarded.is_empty() {
            stores::remove(self.catalog_mut(), name, &|store| empty.contains(&store));
            stores::discard(self.catalog_mut(), name, &|store| discarded.contains(&store));
        }
        Ok(())
    }

    /// Discards the selected remainders, or rejects the request.
    pub(crate) fn purge_remainders(
        &mut self,
        index: Index,
        purge: &PurgeRemainders,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let (catalog, name) = (self.catalog.clone(), &purge.application);
        if !catalog.applications.contains_key(name) {
            return Ok(refused("unknown_application", catalog.no_application(name).message()));
        }
        if let Some(table) = purge.table.as_ref().filter(|it| !is_known_table(&catalog, name, it)) {
            let reason = format!("cannot purge the remainders: application {name:?} has no table {table:?}");
            return Ok(refused("unknown_table", reason));
        }
        // The indexes and the target tables of the new version already contain copies of the values.
        if let Some((id, ..)) = catalog.change_with_copies(name) {
            let reason =
                format!("cannot purge the remainders of {name} while change {id} is open: end that change first");
            return Ok(refused("change_running", reason));
        }
        if catalog
            .open_steps(name)
            .flat_map(|it| &it.steps)
            .any(|it| purge.table.as_ref().is_none_or(|table| *table == it.bound.spec.name))
        {
            let reason = format!(
                "cannot purge the remainders of {name} while a conversion is open: end it first, or name another table"
            );
            return Ok(refused("change_running", reason));
        }
        let is_selected = |store: &Store| {
            purge.table.as_ref().is_none_or(|table| *table == store.table)
                && match catalog.purpose_of(name, store) {
                    // The values of a retained table may be those of the last version that declared it.
                    Some(Purpose::Reverted) => {
                        purge.reverted && store.rows_of().is_none_or(|id| !catalog.keeps_rows(name, id))
                    }
                    Some(Purpose::Displaced) => purge.displaced,
                    None if store.is_marker() => purge.reverted && !store.is_foreign,
                    Some(Purpose::Active | Purpose::Previous) | None => false,
                }
        };
        let mut selected = catalog.stores(name).iter().filter(|store| is_selected(store));
        if let Some(store) = selected.find(|store| is_converting(&catalog, name, store, |it| it.done.is_some())) {
            let reason = format!(
                "cannot purge the remainders of table {}, because its rows are still being converted: wait until \
                 `seachange app convert {name}` shows that the conversion is done",
                store.table
            );
            return Ok(refused("change_running", reason));
        }
        stores::discard(self.catalog_mut(), name, &is_selected);
        stores::reopen(self.catalog_mut(), name);
        stores::add_displaced_stores(self.catalog_mut(), name);
        self.remove_idle_stores(name, &*world.txn)?;
        Ok(Decision::Done { index })
    }

    /// Removes the groups of the first `count` rows of a table, which are about to be deleted.
    pub(crate) fn remove_groups(
        &mut self,
        name: &str,
        table: TableId,
        count: usize,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        if !self
            .catalog
            .stores(name)
            .iter()
            .any(|store| store.has_source(table) || store.has_reverted_step_from(table))
        {
            return Ok(());
        }
        let mut keys = Vec::new();
        world.txn.scan(table, b"", None, false, &mut |key, _| {
            keys.push(key.to_vec());
            keys.len() < count
        })?;
        self.write_remainders(name, world, &|path| {
            keys.iter().try_for_each(|key| {
                path.steps().remove_reverted_steps(table, key)?;
                path.groups().remove_reverted_groups(table, key)
            })
        })
    }

    /// Runs `write` outside a command, and commits its writes. Does nothing if the application has no active version.
    pub(super) fn write_remainders(
        &mut self,
        name: &str,
        world: &mut World<'_>,
        write: &dyn Fn(&mut WritePath<'_>) -> Result<(), Misuse>,
    ) -> Result<(), Stop> {
        let catalog = self.catalog.clone();
        let Some(tables) = Tables::of(&catalog, name) else {
            return Ok(());
        };
        let origin = WriteOrigin::of_entry(WriteCause::RemainderMaintenance, self.position.applied);
        let mut path = WritePath::new(&origin, &tables, &*world.txn, world.converter, self.position.time);
        if let Err(Misuse::Stop(stop)) = write(&mut path) {
            return Err(stop);
        }
        let mut writes = path.finish_batch()?;
        self.commit(&mut writes, &origin, &tables, world.txn)
    }

    /// Expires the record `key` if `table` is one of the application's stores.
    pub(crate) fn expire_remainder(
        &mut self,
        index: Index,
        name: &str,
        table: TableId,
        key: &[u8],
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let catalog = self.catalog.clone();
        let store = catalog.stores(name).iter().find(|store| store.id == table);
        let Some((store, tables)) = store.zip(Tables::of(&catalog, name)) else {
            return Ok(());
        };
        let origin = WriteOrigin::of_entry(WriteCause::RemainderMaintenance, index);
        let mut path = WritePath::new(&origin, &tables, &*world.txn, world.converter, self.position.time);
        let expired = match store.step() {
            Some(_) => path.steps().expire_step_remainder(table, key),
            None => path.groups().expire_group(store, key),
        };
        if let Err(Misuse::Stop(stop)) = expired {
            return Err(stop);
        }
        let mut writes = path.finish_batch()?;
        self.commit(&mut writes, &origin, &tables, world.txn)?;
        Ok(self.remove_idle_stores(name, &*world.txn)?)
    }
}
