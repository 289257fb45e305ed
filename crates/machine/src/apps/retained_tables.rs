//! Retained tables, which the active version does not declare. Their rows remain under the table's name until an
//! operator purges them.
//!
//! From level 2, a name always identifies the same table of an application, even if some versions do not declare it. At
//! level 1, a dropped table's rows became unreachable when the change was finalized, and a later table with the same
//! name started empty.

use std::collections::BTreeMap;

use super::preconditions;
use crate::manifest::TableSpec;
use crate::state::catalog::UpgradeRecord;
use crate::state::machine::{Machine, World};
use crate::tables::model::steps::spec::Layout;
use crate::{
    Catalog, Change, Decision, Feature, Index, Manifest, PurgeTable, Read, Stage, Stop, TableId, Upgrade, Version,
    limits, refused,
};

/// The prefix with which [`Read::QueryWithRetainedTable`] names the inactive table of a detached step.
pub const INACTIVE: &str = "inactive.";

/// Table ids by name.
pub(crate) type TableIds = BTreeMap<String, TableId>;

impl Catalog {
    /// Returns the application's retained tables, which hold rows of earlier versions and are not declared by the
    /// active one.
    pub fn retained_tables(&self, application: &str) -> impl Iterator<Item = (&str, TableId)> {
        let retained = self.retained_tables.get(application).into_iter().flatten();
        retained.map(|(name, id)| (name.as_str(), *id))
    }

    /// If `read` needs a retained table, returns a copy of the catalog in which the active version declares that table.
    pub(crate) fn with_retained_table(&self, read: &Read) -> Option<Catalog> {
        let Read::QueryWithRetainedTable {
            application,
            table,
            shape,
            ..
        } = read
        else {
            return None;
        };
        let id = match table.strip_prefix(INACTIVE) {
            Some(table) => self.inactive_table(application, table)?,
            None => self.retained_table(application, table)?,
        };
        let mut catalog = self.clone();
        let application = catalog.applications.get_mut(application)?;
        application.tables.insert(table.clone(), id);
        let active = application.versions.get_mut(&application.active?)?;
        active.manifest.tables.push(TableSpec {
            name: table.clone(),
            shape: *shape,
            converts: Vec::new(),
        });
        Some(catalog)
    }

    /// Returns an open change that may need a retained table.
    fn change_using(&self, application: &str, table: TableId) -> Option<UpgradeRecord<'_>> {
        let declares = |(.., upgrade): &UpgradeRecord<'_>| upgrade.tables_before.values().any(|id| *id == table);
        self.migration_change(application)
            .or_else(|| self.upcoming_change(application))
            .or_else(|| self.switched_changes(application).rfind(declares))
    }

    /// Returns the most recently active version that declares a table.
    pub(crate) fn last_with_table(&self, application: &str, table: &str) -> Option<Version> {
        let archived = self.archived_shapes(application, table).map(|(_, version)| version);
        let application = self.applications.get(application)?;
        let mut versions = application.history.iter().rev().map(|(_, version)| *version);
        let last = versions.find(|number| {
            let version = application.versions.get(number);
            version.is_some_and(|version| self.spec_in(&version.manifest, table).is_some())
        });
        last.or_else(|| archived.max())
    }

    /// Returns the last version that declared a table, if the retained history shows that it was reverted.
    pub(crate) fn reverted_owner(&self, application: &str, table: &str) -> Option<Version> {
        let last = self.last_with_table(application, table)?;
        let history = self.applications.get(application)?.history.iter();
        let mut later = history.map(|(_, version)| *version).skip_while(|it| *it != last);
        let is_reverted = |(_, change, upgrade): (_, &Change, &Upgrade)| {
            upgrade.application == application && upgrade.to == last && change.stage == Stage::Reverted
        };
        (later.any(|it| it < last) || self.upgrades().any(is_reverted)).then_some(last)
    }

    /// Updates the retained tables after a switch or revert. Tables in `before` are retained unless the active version
    /// declares them.
    pub(crate) fn keep_tables(&mut self, application: &str, before: &TableIds) {
        if !self.has(Feature::KeptTables) {
            return;
        }
        let now = self
            .applications
            .get(application)
            .map(|application| &application.tables);
        let is_named = |name: &String| now.is_some_and(|now| now.contains_key(name));
        let mut retained = self.retained_tables.remove(application).unwrap_or_default();
        retained.extend(before.iter().map(|(name, id)| (name.clone(), *id)));
        let is_renamed = |id: &TableId| self.renames_of(application).iter().any(|it| it.table == *id);
        retained.retain(|name, id| !is_named(name) && !is_renamed(id));
        if !retained.is_empty() {
            self.retained_tables.insert(application.to_owned(), retained);
        }
    }

    /// Returns a version's declaration of a table. A table that was recovered as `NAME-ID` is declared as `NAME` by
    /// level 1 versions.
    pub(crate) fn spec_in<'m>(&self, manifest: &'m Manifest, table: &str) -> Option<&'m TableSpec> {
        if self.had_other(&manifest.application, manifest.version, table) {
            return None;
        }
        let by_old_name = || manifest.table(self.old_name(&manifest.application, table)?);
        manifest.table(table).or_else(by_old_name)
    }
}

impl Machine {
    /// Deletes a batch of a retained table's rows. The last batch also releases the table's name.
    pub(crate) fn purge_table(
        &mut self,
        index: Index,
        purge: &PurgeTable,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let PurgeTable { application, table } = purge;
        let Some(id) = self.catalog.retained_table(application, table) else {
            return Ok(refused("table_not_kept", not_retained(&self.catalog, purge)));
        };
        if let Some((id, running, upgrade)) = self.catalog.change_using(application, id) {
            return Ok(preconditions::change_running(id, running, upgrade));
        }
        crate::tables::remainders::stores::discard(self.catalog_mut(), application, &|store| {
            store.rows_of() == Some(id)
                || store.has_source(id)
                || store
                    .step()
                    .is_some_and(|it| it.converted(Layout::Old).any(|(_, old)| old == id))
        });
        if self.delete_rows(id, limits::PURGE_ROWS_MAX, world)? < limits::PURGE_ROWS_MAX {
            let catalog = self.catalog_mut();
            if let Some(last) = catalog
                .last_with_table(application, table)
                .filter(|_| catalog.has(Feature::Steps))
            {
                let steps = catalog.steps.entry(application.clone()).or_default();
                steps.vacated.insert(table.clone(), Version(last.0.saturating_add(1)));
            }
            if let Some(retained) = catalog.retained_tables.get_mut(application) {
                retained.remove(table);
            }
            catalog.retained_tables.retain(|_, retained| !retained.is_empty());
            // A later table with the same name is a different table, so the feed must not continue.
            self.close_feed(application, table);
            if self.catalog.is_builtin_documents(application) {
                self.purge_replies(index, application, Some(table));
                self.purge_keys(limits::PURGE_ROWS_MAX, world.txn)?;
            }
        }
        Ok(Decision::Done { index })
    }
}

/// Returns the message that explains why a table cannot be purged.
fn not_retained(catalog: &Catalog, purge: &PurgeTable) -> String {
    let PurgeTable { application, table } = purge;
    let active = catalog.active_version(application).map(|version| &version.manifest);
    let others: Vec<&str> = catalog.retained_tables(application).map(|(name, _)| name).collect();
    match active {
        Some(manifest) if manifest.table(table).is_some() => format!(
            "version {} of {application} uses table {table}: a table can be purged only if the active version does \
             not declare it",
            manifest.version
        ),
        None if !catalog.applications.contains_key(application) => catalog.no_application(application).message(),
        Some(_) | None if others.is_empty() => {
            format!("{application} has no retained table {table}: there is nothing to purge")
        }
        Some(_) | None => format!(
            "{application} has no retained table {table}; its retained tables are {}",
            others.join(", ")
        ),
    }
}
