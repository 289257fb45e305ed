//! Reads in the layout of the application version that a client was built for. Apply never uses this module.

use std::collections::BTreeSet;

use crate::command::tables::Tables;
use crate::tables::model::schema::{Compatibility, compare};
use crate::tables::{moves, steps};
use crate::{
    Action, ArchivedVersion, Catalog, Contract, EXPIRY, ExpectedLayout, Manifest, Read, ReadError, Right, StateRead,
    TableIndex, Upgrade, Version,
};

/// A table, and optionally one of its indexes, as a version declares it.
struct Declared<'a> {
    manifest: &'a Manifest,
    contract: Option<&'a Contract>,
    table: &'a str,
    index: Option<&'a str>,
}

impl<'a> Declared<'a> {
    /// `name` is `TABLE` or `TABLE/INDEX`.
    fn new(manifest: &'a Manifest, contract: Option<&'a Contract>, name: &'a str) -> Declared<'a> {
        let (table, index) = name
            .split_once('/')
            .map_or((name, None), |(table, index)| (table, Some(index)));
        Declared {
            manifest,
            contract,
            table,
            index,
        }
    }

    fn index_in<'c>(&self, contract: Option<&'c Contract>) -> Option<&'c TableIndex> {
        contract?
            .indexes
            .iter()
            .find(|it| it.table == self.table && Some(it.name.as_str()) == self.index)
    }

    /// Returns the steps and moves that fill the table, either all declared ones or those that are due after `base`.
    fn fillers(&self, catalog: &Catalog, base: Option<Version>) -> BTreeSet<String> {
        let Some(contract) = self.contract.filter(|_| base != Some(self.manifest.version)) else {
            return BTreeSet::new();
        };
        let (steps, moves): (Vec<_>, Vec<_>) = match base {
            Some(base) => (
                steps::plan::unapplied(catalog, &self.manifest.application, base, Some(contract)).collect(),
                moves::due(catalog, base, self.manifest, &contract.moves),
            ),
            None => (contract.steps.iter().collect(), contract.moves.iter().collect()),
        };
        let steps = steps
            .into_iter()
            .filter(|it| it.to.contains_key(self.table))
            .map(|it| it.name.clone());
        let moves = moves
            .into_iter()
            .filter(|it| it.to == self.table)
            .map(|it| format!("{}/{}", it.from, it.since));
        steps.chain(moves).collect()
    }

    /// Returns whether a finalized move or step has replaced the table. A replaced or reverted version can have the same layout
    /// as the later version that finalized it.
    fn is_superseded(&self, catalog: &Catalog, state: &dyn StateRead) -> Result<bool, ReadError> {
        let name = &self.manifest.application;
        if catalog.steps.get(name).and_then(|it| it.vacated.get(self.table)) > Some(&self.manifest.version) {
            return Ok(true);
        }
        let first = catalog.moves.get(name).and_then(|it| it.first.get(self.table));
        let Some(first) = first.filter(|it| **it > self.manifest.version) else {
            return Ok(false);
        };
        let archived = load_archived(state, name, *first)?.and_then(|it| it.contract);
        let later = Declared {
            contract: catalog.contract(name, *first).or(archived.as_ref()),
            ..*self
        }
        .fillers(catalog, None);
        Ok(later.is_empty() || later != self.fillers(catalog, None))
    }

    /// Returns whether `serving` has this layout. `base` is the version that precedes the open migration.
    fn is_served_by(&self, catalog: &Catalog, serving: &Tables<'_>, base: Version) -> bool {
        let other = Declared {
            manifest: &serving.version.manifest,
            contract: serving.contract(),
            ..*self
        };
        let [expected, actual] = [self, &other].map(|it| {
            (
                it.manifest.table(it.table).map(|spec| spec.shape),
                it.fillers(catalog, Some(base)),
            )
        });
        let [reader, writer] = [self, &other].map(|it| it.contract?.row_schemas.get(it.table));
        let schemas = writer
            .zip(reader)
            .map(|(writer, reader)| compare(writer.parsed(), reader.parsed()));
        let [index, served] = [self, &other].map(|it| self.index_in(it.contract).map(|index| &index.fields));
        expected == actual
            && (index.is_none() || index == served)
            && !matches!(schemas, Some(Compatibility::Incompatible { .. }))
    }
}

fn load_archived(state: &dyn StateRead, name: &str, version: Version) -> Result<Option<ArchivedVersion>, ReadError> {
    ArchivedVersion::load(state, name, version).map_err(|it| ReadError::Unavailable(it.to_string()))
}

impl Catalog {
    /// Returns the tables that serve a read in the expected layout. This decides the layout of every row, expiry time, scan,
    /// index scan and feed.
    pub(crate) fn tables_for_read<'c>(
        &'c self,
        active: Tables<'c>,
        read: &Read,
        expected: &ExpectedLayout,
        state: &dyn StateRead,
    ) -> Result<Tables<'c>, ReadError> {
        match read {
            Read::Get { table, .. } => {
                self.tables_in_layout(active, table.strip_prefix(EXPIRY).unwrap_or(table), expected, state)
            }
            Read::Scan { table, .. } => self.tables_in_layout(active, table, expected, state),
            Read::Feed { application, table, .. } => {
                let version = active.version.manifest.version;
                let tables = self.tables_in_layout(active, table, expected, state)?;
                // After a move or a step, the old table still has its rows, but its name's feed records the new table.
                if tables.version.manifest.version == version || self.can_follow(application, table, tables.id(table)) {
                    return Ok(tables);
                }
                Err(ReadError::LayoutUnavailable {
                    name: table.clone(),
                    version: expected.version,
                    active: version,
                })
            }
            Read::InLayout { .. }
            | Read::RequestKey { .. }
            | Read::Usage { .. }
            | Read::Remainders { .. }
            | Read::FailedImports { .. }
            | Read::Query { .. }
            | Read::QueryWithRetainedTable { .. } => Ok(active),
        }
    }

    /// Returns the tables that serve `name` in the expected layout. The active version serves the clients of a version that
    /// this cluster has never stored, and a table that the client's version does not declare.
    fn tables_in_layout<'c>(
        &'c self,
        active: Tables<'c>,
        name: &str,
        expected: &ExpectedLayout,
        state: &dyn StateRead,
    ) -> Result<Tables<'c>, ReadError> {
        let (application, version) = (&active.version.manifest.application, expected.version);
        let stored = self
            .applications
            .get(application)
            .and_then(|it| it.versions.get(&version));
        let archived = match stored {
            Some(_) => None,
            None => load_archived(state, application, version)?,
        };
        let declared = match (stored, &archived) {
            (Some(stored), _) => Declared::new(&stored.manifest, self.contract_of(stored), name),
            (None, Some(archived)) => Declared::new(&archived.version.manifest, archived.contract.as_ref(), name),
            (None, None) => return Ok(active),
        };
        if version == active.version.manifest.version || declared.manifest.table(declared.table).is_none() {
            return Ok(active);
        }
        let migration = self
            .switched_migration(application)
            .and_then(|(.., upgrade)| upgrade.from);
        let base = migration.unwrap_or(active.version.manifest.version);
        let exists = !declared.is_superseded(self, state)?;
        if exists && declared.is_served_by(self, &active, base) {
            return Ok(active);
        }
        let targets = self.switched_changes(application).rev();
        let mut targets = targets.filter_map(|(id, ..)| Tables::before(self, id));
        let Some(previous) = targets.find(|it| exists && declared.is_served_by(self, it, base)) else {
            let (name, active) = (name.to_owned(), active.version.manifest.version);
            return Err(ReadError::LayoutUnavailable { name, version, active });
        };
        let is_denied = |table: &&String| {
            !self.allows(
                expected.caller.as_ref(),
                &Action::within(Right::Read, application, table),
            )
        };
        match self.sources_of(application, declared.table).find(is_denied) {
            Some(table) => Err(ReadError::SourceDenied {
                application: application.clone(),
                table: table.clone(),
            }),
            None => Ok(previous),
        }
    }

    /// Returns the active version's tables from which a table of the previous version gets its data.
    fn sources_of<'c>(&'c self, application: &str, table: &'c str) -> impl Iterator<Item = &'c String> {
        let moves = self
            .moving(application)
            .into_iter()
            .flat_map(|it| &it.moves)
            .map(|it| &it.spec);
        let moves = moves.chain(self.renames_of(application).iter().map(|it| &it.spec));
        let steps = self
            .stepping(application)
            .into_iter()
            .flat_map(|it| &it.steps)
            .map(|it| &it.bound.spec);
        let steps = steps.filter(move |it| it.from.contains_key(table));
        (moves.filter(move |it| it.from == table).map(|it| &it.to))
            .chain(steps.flat_map(|it| it.to.keys().chain(it.reads.keys())))
    }

    /// Returns whether finalizing a switched upgrade, with the earlier ones, ends a layout of `name`, which is `TABLE` or
    /// `TABLE/INDEX`.
    #[must_use]
    pub fn ends_layout(&self, upgrade: &Upgrade, name: &str) -> bool {
        let Some(active) = Tables::of(self, &upgrade.application) else {
            return false;
        };
        let switched = self.switched_changes(&upgrade.application);
        let finalized = switched.filter(|(.., earlier)| earlier.from <= upgrade.from);
        let mut targets = finalized.filter_map(|(id, ..)| Tables::before(self, id));
        targets.any(|previous| {
            let declared = Declared::new(&previous.version.manifest, previous.contract(), name);
            declared.manifest.table(declared.table).is_some()
                && !declared.is_served_by(self, &active, declared.manifest.version)
        })
    }
}
