//! Temporary provenance, with which a reverse migration can scan a table whose moves change keys or run programs.
//!
//! Before the scan, the moves run forward on the local rows to list the source rows that they came from. The scan consumes
//! that list, so it knows the earlier outputs of each row, and which rows the source has deleted.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::batch::{Batch, Update, UpdateCause};
use super::ledger::{Kind, Listed, Output, RowId};
use super::pass::Pass;
use super::sources::Claim;
use crate::command::imports::Imports;
use crate::command::tables::Tables;
use crate::command::write_path::WritePath;
use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::state::system::{ORIGIN_TABLE, decode};
use crate::tables::model::remainders::rows::{Group, RECORD};
use crate::{Index, Misuse, StateError, StateRead, Stop, TableId, limits, record};

/// The progress of the list for one source table.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Progress {
    /// The switch and the number of the resynchronization that the list belongs to.
    scan: (Option<Index>, u64),
    /// The local table or store that is being read. While this is `None`, the list of an earlier scan is being deleted.
    table: Option<TableId>,
    after: Bytes,
    is_complete: bool,
}
record!(Progress {
    scan,
    table,
    after,
    is_complete
});

/// Local rows by the key of their source row. The key is `None` if this cluster cannot compute it.
type Traced = BTreeMap<Option<Bytes>, Vec<RowId>>;

fn load<T: Codec>(state: &dyn StateRead, key: &[u8]) -> Result<Option<T>, StateError> {
    let row = state.get(ORIGIN_TABLE, key)?;
    row.map(|row| decode(key, &row.document)).transpose()
}

impl Pass<'_> {
    /// Returns the part of a local row that the source row `key` provides.
    fn output_in(&self, position: usize, key: &Bytes, row: RowId) -> Output {
        let mut parts = self
            .state
            .mapping
            .parts_of(&self.plan.tables[position].to, key)
            .into_iter();
        let part = parts.find(|(table, _)| *table == self.origin.table_of(row.0));
        let patch = part.and_then(|(_, patch)| patch);
        Output { row, patch }
    }

    fn unclaimed_key(&self, output: &Output) -> Vec<u8> {
        let suffix = (output.row.1.clone(), output.slot()).to_bytes();
        self.ledger.key(Kind::Unclaimed, output.row.0, &suffix)
    }

    fn unscanned_key(&self, position: usize, key: &[u8]) -> Vec<u8> {
        self.ledger
            .key(Kind::Unscanned, self.state.sources[position].space, key)
    }

    fn space_of(&self, table: TableId) -> Option<u64> {
        let mut targets = self.state.targets.values();
        targets.find(|it| it.table == Some(table)).map(|it| it.space)
    }
}

impl Machine {
    /// Continues the lists of the tables whose scan has not begun, and returns whether all are complete. No scan may run
    /// before then, because it could remove the fields from which another table's keys are computed.
    pub(super) fn list_unscanned(&mut self, pass: &mut Pass<'_>, world: &mut World<'_>) -> Result<bool, Stop> {
        let scan = (pass.plan.since, pass.state.resynchronizations);
        for position in pass.listed.clone() {
            let source = &pass.state.sources[position];
            if source.scan != Some(Bytes::new()) {
                continue;
            }
            let key = pass.ledger.key(Kind::Listing, source.space, &[]);
            let known = load::<Progress>(&*world.txn, &key)?.filter(|it| it.scan == scan);
            let mut progress = Progress {
                scan,
                ..known.unwrap_or_default()
            };
            while !progress.is_complete && pass.budget > 0 {
                self.list_batch(pass, position, &mut progress, world)?;
            }
            self.put_origin(&key, Some(progress.to_bytes().into()), world.txn)?;
            if !progress.is_complete {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn list_batch(
        &mut self,
        pass: &mut Pass<'_>,
        position: usize,
        progress: &mut Progress,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let (table, prefix) = match progress.table {
            None => (ORIGIN_TABLE, pass.unscanned_key(position, &[])),
            Some(table) if pass.space_of(table).is_some() => (table, Vec::new()),
            Some(store) => (store, vec![RECORD]),
        };
        let listed = Listed::scan(&*world.txn, table, &prefix, (&progress.after, None), pass.budget)?;
        if progress.table.is_some() {
            let traced = self.trace(pass, position, table, &listed, world)?;
            self.add_unscanned(pass, position, traced, world)?;
        } else {
            for (key, rows) in &listed.rows {
                for row in decode::<Vec<RowId>>(key, rows)? {
                    self.put_origin(
                        &pass.unclaimed_key(&pass.output_in(position, key, row)),
                        None,
                        world.txn,
                    )?;
                }
                self.put_origin(&pass.unscanned_key(position, key), None, world.txn)?;
            }
        }
        progress.after = listed.cut_at().cloned().unwrap_or_default();
        if listed.is_truncated {
            pass.budget = 0;
            return Ok(());
        }
        pass.budget = pass.budget.saturating_sub(listed.rows.len());
        let targets = pass.state.mapping.targets_of(&pass.plan.tables[position], position);
        let tables = targets.iter().filter_map(|name| pass.state.targets.get(name)?.table);
        let stores = self.catalog.copied_groups(pass.plan, position).map(|store| store.id);
        progress.table = tables.chain(stores).filter(|id| Some(*id) > progress.table).min();
        progress.is_complete = progress.table.is_none();
        Ok(())
    }

    /// Finds the source rows of local rows, or of groups. A group overrides the moves.
    fn trace(
        &self,
        pass: &Pass<'_>,
        position: usize,
        table: TableId,
        listed: &Listed,
        world: &mut World<'_>,
    ) -> Result<Traced, Stop> {
        let mut traced = Traced::new();
        let Some(tables) = Tables::of(&self.catalog, &pass.plan.application) else {
            return Ok(traced);
        };
        let mut imports = Imports::new(WritePath::read_only(
            &tables,
            &*world.txn,
            world.converter,
            pass.time,
            pass.index,
        ));
        let is_store = self.catalog.copied_groups(pass.plan, position).any(|it| it.id == table);
        for (key, value) in &listed.rows {
            if is_store {
                let group: Group = decode(key, value)?;
                if group.copied_from == Some(pass.plan.cluster) && !group.is_absent() {
                    let rows = group.sources.into_iter();
                    let rows = rows.filter_map(|(table, key)| Some((pass.space_of(table)?, key)));
                    traced.entry(Some(group.key)).or_default().extend(rows);
                }
            } else if let Some(space) = pass.space_of(table) {
                let local = pass.origin.table_of(space);
                let source = match imports.unmap_key(pass.table(position), pass.plan.cluster, local, key) {
                    Ok(None) => continue,
                    Ok(source) => source,
                    Err(Misuse::Failed(_)) => None,
                    Err(Misuse::Stop(stop)) => return Err(stop),
                };
                traced.entry(source).or_default().push((space, key.clone()));
            }
        }
        Ok(traced)
    }

    /// Returns the key of a local row's source row. If an operator has skipped that row, it is listed again, so that
    /// [`UpdateCause::Queued`] removes the local row.
    pub(super) fn trace_duplicate(
        &mut self,
        pass: &mut Pass<'_>,
        position: usize,
        row: RowId,
        world: &mut World<'_>,
    ) -> Result<Bytes, Stop> {
        let listed = Listed {
            rows: vec![(row.1.clone(), Bytes::new())],
            is_truncated: false,
        };
        let table = pass.target(row.0).and_then(|target| target.table);
        let traced = table
            .map(|table| self.trace(pass, position, table, &listed, world))
            .transpose()?;
        let key = traced
            .and_then(|it| it.into_keys().next()?)
            .unwrap_or_else(|| row.1.clone());
        if pass.is_skipped(position, &key) {
            self.add_unscanned(pass, position, [(Some(key.clone()), vec![row])].into(), world)?;
        }
        Ok(key)
    }

    fn add_unscanned(
        &mut self,
        pass: &mut Pass<'_>,
        position: usize,
        traced: Traced,
        world: &mut World<'_>,
    ) -> Result<(), StateError> {
        for (source, rows) in traced {
            let key = source.clone().unwrap_or_default();
            for row in rows.iter().cloned() {
                let output = pass.output_in(position, &key, row);
                self.put_origin(
                    &pass.unclaimed_key(&output),
                    Some(source.is_some().to_bytes().into()),
                    world.txn,
                )?;
            }
            if source.is_none() {
                pass.state.sources[position].untraced += rows.len() as u64;
                continue;
            }
            let key = pass.unscanned_key(position, &key);
            let mut all: Vec<RowId> = load(&*world.txn, &key)?.unwrap_or_default();
            for row in rows {
                if all.len() >= limits::MAPPED_ROWS_MAX {
                    pass.state.sources[position].untraced += 1;
                } else if !all.contains(&row) {
                    all.push(row);
                }
            }
            self.put_origin(&key, Some(all.to_bytes().into()), world.txn)?;
        }
        Ok(())
    }
}

impl Batch<'_> {
    /// Removes a source row from the list, and returns the earlier outputs that `claims` replace or that must be removed.
    pub(super) fn take_unscanned(&mut self, update: &Update, claims: &[Claim]) -> Result<Vec<Output>, StateError> {
        let (pass, Update { position, key, cause }) = (self.pass, update);
        let (item, mut outputs) = (pass.unscanned_key(*position, key), Vec::new());
        let rows = load::<Vec<RowId>>(self.state, &item)?;
        self.staged.writes.extend(rows.is_some().then_some((item, None)));
        let rows = rows.unwrap_or_default();
        for row in &rows {
            let output = pass.output_in(*position, key, row.clone());
            // A row that was left behind at the switch can have the key of another source row.
            let was_copied = matches!(cause, UpdateCause::Queued)
                || claims.iter().any(|claim| claim.output.replaces(&output))
                || (pass.state.options.mirrors_source && rows.iter().filter(|it| it.0 == row.0).count() == 1);
            if !was_copied {
                self.counters(*position).0.untraced += 1;
            } else if self.take_unclaimed(&output)? {
                // The local values follow the row to its new key, although the source may have replaced that row.
                let is_moved = claims
                    .iter()
                    .any(|it| it.output.row.0 == row.0 && it.output.row != *row);
                self.counters(*position).0.untraced += u64::from(is_moved);
                outputs.push(output);
            }
        }
        for Claim { output, .. } in claims.iter().filter(|_| rows.is_empty()) {
            let is_listed = load::<bool>(self.state, &pass.unclaimed_key(output))?;
            if is_listed == Some(false) && self.take_unclaimed(output)? {
                let untraced = &mut self.counters(*position).0.untraced;
                *untraced = untraced.saturating_sub(1);
                outputs.push(output.clone());
            }
        }
        Ok(outputs)
    }

    fn take_unclaimed(&mut self, output: &Output) -> Result<bool, StateError> {
        let key = self.pass.unclaimed_key(output);
        Ok(self.state.get(ORIGIN_TABLE, &key)?.is_some() && self.staged.writes.insert(key, None).is_none())
    }

    /// Frees the key of a claim if it belonged to a row that the scan has not reached. That row may have moved to another
    /// key, so the local document is displaced instead of deleted.
    pub(super) fn evict_unscanned(&mut self, claim: &Claim) -> Result<(), StateError> {
        let pass = self.pass;
        let is_whole = claim.output.patch.as_ref().is_none_or(|it| it.is_only_part);
        if pass.listed.contains(&claim.position)
            && pass.state.is_scanning()
            && self.take_unclaimed(&claim.output)?
            && is_whole
        {
            let id = &claim.output.row;
            let evicted = std::mem::take(&mut self.local_row(id, claim.position, &claim.key)?.row);
            (self.displaced_parts).extend(evicted.image.map(|it| (id.clone(), id.0, it.document)));
        }
        Ok(())
    }
}
