//! Retains the values that only the source's later version can represent, as a revert within this cluster would.
//!
//! They arrive with the rows, so the takeover has no additional work. The source computes the values of a shape, because
//! only it has the conversions. This cluster computes those of a move from the mapping.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::batch::{Batch, Fault, Update, UpdateCause};
use super::ledger::RowId;
use super::pass::Pass;
use crate::command::imports::CopiedRow;
use crate::migration::model::journal::SourceRow;
use crate::state::machine::Machine;
use crate::tables::model::remainders::rows::Source;
use crate::tables::model::remainders::{Contents, Store};
use crate::tables::remainders::transfer::active_table;
use crate::{Catalog, ChangeId, PlanMigration, RunningMoves, Shape, StoredMove, TableId, TimeMs, Version};

impl Update {
    /// Returns the source row, or `Some(None)` if it was deleted.
    fn state(&self) -> Option<Option<&SourceRow>> {
        match &self.cause {
            UpdateCause::Changed { after: row, .. } | UpdateCause::Scanned { row, .. } => Some(row.as_ref()),
            UpdateCause::Queued => None,
        }
    }
}

impl Pass<'_> {
    fn copies_later_values(&self, position: usize) -> bool {
        let (mapping, spec) = (&self.state.mapping, &self.plan.tables[position]);
        (self.retains_values && mapping.changes_only_layout(spec, position))
            && (mapping.moves_backward || !mapping.consumes(&spec.to))
    }

    /// Returns the moves into a table of the source, as this cluster's upgrade to that layout would run them.
    fn moves_into(&self, catalog: &Catalog, table: &str, to_shape: Shape, is_converted: bool) -> Option<RunningMoves> {
        let declared = self.state.mapping.moves.iter().filter(|one| one.to == table);
        let is_union = declared.clone().filter(|one| one.is_whole()).count() > 1;
        let moves = declared.map(|spec| {
            let (from, from_shape) = active_table(catalog, &self.plan.application, &spec.from)?;
            Some(StoredMove {
                spec: spec.clone(),
                from,
                from_shape,
                to: TableId(0),
                to_shape,
                is_converted,
                is_linked: spec.forward.key.is_some() || (spec.is_whole() && is_union),
                reached: Bytes::new(),
                scanned: 0,
                since: TimeMs(0),
                done: None,
                clashes: 0,
                failed: 0,
                samples: Vec::new(),
            })
        });
        Some(RunningMoves {
            change: ChangeId(0),
            to: Version::default(),
            moves: moves.collect::<Option<_>>()?,
            links: TableId(0),
            switched: true,
            approved: false,
            paused: false,
            rate: 0,
        })
    }

    /// Describes the store for a source table. `later` is its shape in the source, if the source converts its rows.
    fn later_contents(&self, catalog: &Catalog, position: usize, later: Option<Shape>) -> Option<Contents> {
        let table = &self.plan.tables[position].to;
        if self.state.mapping.consumes(table) {
            let shape = later.or(self.state.sources[position].shape)?;
            return Some(Contents::Moved {
                moves: self.moves_into(catalog, table, shape, later.is_some())?,
                target: None,
                restored: Bytes::new(),
            });
        }
        let (shape, successor) = (later?, None);
        let (rows_of, active) = active_table(catalog, &self.plan.application, table)?;
        (shape > active).then_some(Contents::Shape {
            rows_of,
            shape,
            successor,
        })
    }
}

impl Catalog {
    /// Returns the stores with the groups of a source table, of which each of its shapes has one.
    pub(super) fn copied_groups<'c>(
        &'c self,
        plan: &'c PlanMigration,
        position: usize,
    ) -> impl Iterator<Item = &'c Store> {
        self.stores(&plan.application).iter().filter(move |store| {
            store.copied_from == Some(plan.cluster)
                && store.moves().is_some()
                && store.table == plan.tables[position].to
        })
    }
}

impl Machine {
    /// Opens the stores that a batch needs.
    pub(super) fn open_later_stores(&mut self, pass: &Pass<'_>, updates: &[Update]) {
        let shapes = updates
            .iter()
            .filter_map(|it| Some((it.position, it.state()??.later.as_ref()?.shape)));
        let shapes: BTreeMap<usize, Shape> = shapes.collect();
        let has_later_layout = pass.state.mapping.moves_backward || !shapes.is_empty();
        let Some((version, _)) = pass.state.versions.filter(|_| has_later_layout) else {
            return;
        };
        for (position, spec) in pass.plan.tables.iter().enumerate() {
            if pass.copies_later_values(position)
                && let Some(contents) = pass.later_contents(&self.catalog, position, shapes.get(&position).copied())
            {
                self.open_copied_store(&pass.plan.application, &spec.to, (pass.plan.cluster, version), contents);
            }
        }
    }
}

impl<'b> Batch<'b> {
    /// Writes the batch's local rows, and replaces the later values of the source rows that they come from.
    pub(super) fn write_with_later_values(&mut self, catalog: &'b Catalog, updates: &[Update]) -> Result<(), Fault> {
        let pass = self.pass;
        let has_stores = catalog
            .stores(&pass.plan.application)
            .iter()
            .any(|it| it.copied_from.is_some());
        let Some(first) = updates.first().filter(|_| has_stores) else {
            return self.write_rows();
        };
        let fault = |misuse| Fault::of(first.position, &first.key, misuse);
        let written: Vec<Source> = self.rows.keys().filter_map(|id| self.location(id)).collect();
        let (mut shapes, mut groups) = (Vec::new(), Vec::new());
        for position in (0..pass.plan.tables.len()).filter(|position| pass.copies_later_values(*position)) {
            let table = &pass.plan.tables[position].to;
            if pass.state.mapping.consumes(table) {
                for store in catalog.copied_groups(pass.plan, position) {
                    let rows = self.copied_rows(position, updates);
                    groups.push((
                        store,
                        self.imports.detach_groups(store, &rows, &written).map_err(fault)?,
                        rows,
                    ));
                }
                continue;
            }
            for (key, copied) in self.copied_rows(position, updates) {
                if let Some(later) = copied.row.and_then(|row| row.later.as_ref()) {
                    self.imports.remove_later_values(table, &key, later).map_err(fault)?;
                    shapes.push((table, key, later));
                }
            }
        }
        self.write_rows()?;
        for (table, key, later) in shapes {
            self.imports.store_later_values(table, &key, later).map_err(fault)?;
        }
        for (store, detached, rows) in groups {
            self.imports
                .attach_groups(store, &rows, &written, detached)
                .map_err(fault)?;
        }
        Ok(())
    }

    fn location(&self, id: &RowId) -> Option<Source> {
        Some((self.pass.target(id.0)?.table?, id.1.clone()))
    }

    /// Returns the updated rows of a source table. A filtered or skipped row counts as deleted.
    fn copied_rows<'u>(&self, position: usize, updates: &'u [Update]) -> BTreeMap<Bytes, CopiedRow<'u>> {
        let pass = self.pass;
        let retains_unmapped = pass
            .state
            .mapping
            .retains_unmapped_rows(&pass.plan.tables[position], position);
        let updates = updates
            .iter()
            .filter(|it| it.position == position && pass.covers(position, &it.key));
        let rows = updates.filter_map(|update @ Update { key, .. }| {
            let claimed = self.claimed.get(&(position, key.clone())).into_iter().flatten();
            let sources: Vec<Source> = claimed.filter_map(|id| self.location(id)).collect();
            let is_copied = !sources.is_empty() || (retains_unmapped && !pass.is_skipped(position, key));
            let row = update.state()?.filter(|_| is_copied);
            Some((key.clone(), CopiedRow { row, sources }))
        });
        rows.collect()
    }
}
