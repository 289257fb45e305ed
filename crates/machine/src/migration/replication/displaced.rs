//! Adopts the displaced values of a table that a migration renames, filters or moves, during a takeover.

use bytes::Bytes;

use super::ledger::Ledger;
use super::request::Running;
use crate::command::buffer::RowId;
use crate::command::imports::Imports;
use crate::command::tables::Tables;
use crate::command::write_path::WritePath;
use crate::migration::model::journal::RowImage;
use crate::migration::model::mapping::MappedTable;
use crate::state::machine::{Machine, World};
use crate::tables::model::remainders::rows::Group;
use crate::tables::remainders::transfer::{self, SentDisplaced};
use crate::{Catalog, ClientStateRow, ClusterId, Feature, Misuse, Stop, TableId};

impl Catalog {
    /// Returns whether a takeover from `source` can find the local rows for a table's displaced values.
    #[must_use]
    pub fn maps_displaced_values(&self, source: ClusterId, name: &str, table: &str) -> bool {
        self.layout_migration(source, name, table).is_some()
    }

    /// Returns the migration that follows a table without transforming it, and the table's position in its plan. A
    /// transform may remove fields on purpose, which displaced values would bypass.
    fn layout_migration(&self, source: ClusterId, name: &str, table: &str) -> Option<(Running<'_>, usize)> {
        // The other version's tables were filled without the values.
        if self.moving(name).is_some() {
            return None;
        }
        self.migrations_from(source).find_map(|(id, _, migration)| {
            let running = self.running_replication(id)?;
            let mut tables = migration.plan.tables.iter().enumerate();
            let (position, _) =
                tables.find(|(at, it)| it.from == table && running.state.mapping.changes_only_layout(it, *at))?;
            (running.retains_values() && migration.plan.application == name).then_some((running, position))
        })
    }
}

impl Machine {
    /// Checks that the programs with which a takeover computes keys are available.
    pub(crate) fn require_key_programs(&self, world: &mut World<'_>) -> Result<(), Stop> {
        let migrations = self.catalog.migrations();
        let mut running = migrations.filter_map(|(id, ..)| self.catalog.running_replication(id));
        running.try_for_each(|running| {
            if self.catalog.has(Feature::Remainders) && running.state.mapping.key_moves().next().is_some() {
                self.require_mapping_code(running, world)?;
            }
            Ok(())
        })
    }

    /// Stores a displaced value with the first local row that its source row maps to. Other client state is ignored.
    pub(in crate::migration) fn adopt_mapped_value(
        &mut self,
        source: ClusterId,
        row: &ClientStateRow,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let catalog = self.catalog.clone();
        let Some((name, table, sent)) = transfer::displaced_value(row) else {
            return Ok(());
        };
        let is_mapped = catalog.shape_for_remainders(source, name, table).is_err();
        let Some((running, position)) = catalog.layout_migration(source, name, table).filter(|_| is_mapped) else {
            return Ok(());
        };
        let Some((table, rows_of, key)) = self.holder(running, position, &sent, world)? else {
            return Ok(());
        };
        self.adopt_displaced(name, RowId::new(table, rows_of, &key), &sent.displaced, world)
    }

    /// Returns the table's name and id and the key of the local row, or of the retained row, for a displaced value.
    fn holder<'c>(
        &self,
        running: Running<'c>,
        position: usize,
        sent: &SentDisplaced,
        world: &mut World<'_>,
    ) -> Result<Option<(&'c str, TableId, Bytes)>, Stop> {
        let mut outputs = self.outputs(running, position, sent, world)?;
        // A value returns to the table that it came from, where it replaces its own copy.
        outputs.sort_by_key(|(table, _)| *table != sent.displaced.table);
        let mut groups = vec![Group::orphan_key(&sent.key)];
        for (table, key) in outputs {
            let Some(id) = running.table_id(table) else { continue };
            if world.txn.get(id, &key)?.is_some() {
                return Ok(Some((table, id, key)));
            }
            groups.push(Group::source_key(id, &key));
        }
        let plan = &running.migration.plan;
        for store in running.catalog.copied_groups(plan, position) {
            for group in &groups {
                if world.txn.get(store.id, group)?.is_some() {
                    return Ok(Some((&store.table, store.id, sent.key.clone())));
                }
            }
        }
        Ok(None)
    }

    /// Returns the tables and keys to which the row of a displaced value maps.
    fn outputs<'c>(
        &self,
        running: Running<'c>,
        position: usize,
        sent: &SentDisplaced,
        world: &mut World<'_>,
    ) -> Result<Vec<(&'c str, Bytes)>, Stop> {
        let (plan, state, origin) = (&running.migration.plan, running.state, running.origin);
        let (mapping, spec) = (&state.mapping, &plan.tables[position]);
        if !origin.is_reverse {
            let record = Ledger(state.origin).load(&*world.txn, &(state.sources[position].space, sent.key.clone()))?;
            let outputs = record.source.into_iter().flat_map(|source| source.outputs);
            return Ok(outputs.map(|it| (origin.table_of(it.row.0), it.row.1)).collect());
        }
        if !mapping.changes_keys(spec, position) {
            let parts = mapping.parts_of(&spec.to, &sent.key).into_iter();
            return Ok(parts.map(|(table, _)| (table, sent.key.clone())).collect());
        }
        let Some(((shape, document), tables)) = sent.row.clone().zip(Tables::of(running.catalog, &plan.application))
        else {
            return Ok(Vec::new());
        };
        let (time, index) = (self.position.time, self.position.applied);
        let table = MappedTable {
            mapping,
            spec,
            position,
            may_omit_fields: true,
        };
        let image = RowImage {
            shape,
            document,
            expires_at: None,
        };
        let mut imports = Imports::new(WritePath::read_only(&tables, &*world.txn, world.converter, time, index));
        match imports.map_keys(table, &sent.key, &image) {
            Ok(keys) => Ok(keys),
            // The migration has run the same programs on this row, so an operator has skipped it.
            Err(Misuse::Failed(_)) => Ok(Vec::new()),
            Err(Misuse::Stop(stop)) => Err(stop),
        }
    }
}
