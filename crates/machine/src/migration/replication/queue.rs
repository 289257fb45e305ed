//! Deferred work: mapping the dependents of changed rows again, and checking unique indexes.

use bytes::Bytes;

use super::batch::{Fault, Update, UpdateCause};
use super::ledger::{Kind, Listed, RowId};
use super::pass::Pass;
use super::targets::{duplicate_of, has_expired};
use crate::log::codec::{Codec, Reader};
use crate::migration::journal::load_image;
use crate::state::machine::{Machine, World};
use crate::state::system::decode;
use crate::{StateError, StateRead, TableId, limits};

/// The number of rows with the same value that are examined to find two that have not expired. Changing it requires a
/// new level.
const DUPLICATES_EXAMINED: usize = 64;

impl Machine {
    /// Processes queued items until the entry's budget is used up. Unique indexes are checked last, when all rows are
    /// current.
    pub(super) fn work_off_queue(&mut self, pass: &mut Pass<'_>, world: &mut World<'_>) -> Result<(), Fault> {
        // The page's own rows must not starve the queue.
        pass.budget = pass.budget.max(limits::MIGRATION_WORK_ROWS_MAX / 2);
        while pass.state.has_queue && pass.budget > 0 {
            let Some((kind, space, items)) = next_items(pass, &*world.txn)? else {
                pass.state.has_queue = false;
                break;
            };
            pass.budget = pass.budget.saturating_sub(items.len());
            match (kind, pass.position_of(space)) {
                (Kind::Remap, Some(position)) => {
                    let updates: Vec<Update> = items.into_iter().map(|(key, _)| queued(position, key)).collect();
                    self.apply_each(pass, &updates, world)?;
                }
                (Kind::Fanout, _) => {
                    for (key, after) in items {
                        self.queue_dependents(pass, &(space, key), &after, world)?;
                    }
                }
                _ => {
                    for (suffix, _) in items {
                        self.check_value(pass, space, &suffix, world)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Queues the next rows that look up `row`.
    fn queue_dependents(
        &mut self,
        pass: &mut Pass<'_>,
        row: &RowId,
        after: &[u8],
        world: &mut World<'_>,
    ) -> Result<(), StateError> {
        let listed = pass.ledger.dependents(&*world.txn, row, after, pass.budget)?;
        pass.budget = pass.budget.saturating_sub(listed.rows.len());
        for (dependent, _) in &listed.rows {
            let (space, key): RowId = decode(&row.1, dependent)?;
            if pass.position_of(space).is_some() {
                self.put_origin(
                    &pass.ledger.key(Kind::Remap, space, &key),
                    Some(Bytes::new()),
                    world.txn,
                )?;
            }
        }
        let item = pass.ledger.key(Kind::Fanout, row.0, &row.1);
        self.put_origin(&item, listed.cut_at().cloned(), world.txn)
    }

    /// Fails if a migrated row still shares a value in a unique index, unless the operator has chosen to skip that row.
    fn check_value(
        &mut self,
        pass: &mut Pass<'_>,
        space: u64,
        suffix: &[u8],
        world: &mut World<'_>,
    ) -> Result<(), Fault> {
        let (index, keys) = self.rows_with_value(pass, suffix, &*world.txn)?;
        for (number, key) in keys.iter().enumerate().rev().filter(|_| keys.len() > 1) {
            let Some((position, mut source_key)) = source_of(pass, &(space, key.clone()), &*world.txn)? else {
                continue;
            };
            if pass.listed.contains(&position) {
                source_key = self.trace_duplicate(pass, position, (space, key.clone()), world)?;
            }
            if pass.is_skipped(position, &source_key) {
                // The item stays queued, because further rows may have the value.
                return self.apply_batch(pass, &[queued(position, source_key)], world);
            }
            let rows = (key.clone(), keys[usize::from(number == 0)].clone());
            return Err(Fault::Stuck(position, duplicate_of(&source_key, &index, &rows)));
        }
        Ok(self.put_origin(&pass.ledger.key(Kind::Unique, space, suffix), None, world.txn)?)
    }

    /// Returns the name of the index in a [`Kind::Unique`] item, and the keys of unexpired rows that have the value.
    fn rows_with_value(
        &self,
        pass: &Pass<'_>,
        suffix: &[u8],
        state: &dyn StateRead,
    ) -> Result<(String, Vec<Bytes>), StateError> {
        let (application, mut reader) = (&pass.plan.application, Reader::new(suffix));
        let indexes = self.catalog.indexes.get(application);
        let id = TableId::decode(&mut reader).ok();
        let Some((id, index)) = id.and_then(|id| Some((id, indexes?.stored.get(&id)?))) else {
            return Ok((String::new(), Vec::new()));
        };
        let mut keys = Vec::new();
        for (key, _) in Listed::scan(state, id, &suffix[reader.at()..], (&[], None), DUPLICATES_EXAMINED)?.rows {
            let image = load_image(state, application, index.rows_of, &key)?;
            if image.is_some_and(|image| !has_expired(&image, pass.time)) {
                keys.push(key);
            }
        }
        Ok((index.spec.name.clone(), keys))
    }
}

fn queued(position: usize, key: Bytes) -> Update {
    let cause = UpdateCause::Queued;
    Update { position, key, cause }
}

/// Queued items of one kind in one space, with their suffixes and values.
type Items = (Kind, u64, Vec<(Bytes, Bytes)>);

fn next_items(pass: &Pass<'_>, state: &dyn StateRead) -> Result<Option<Items>, StateError> {
    let sources = || pass.state.sources.iter().map(|source| source.space);
    let remaps = sources().map(|space| (Kind::Remap, space));
    let fanouts = sources().map(|space| (Kind::Fanout, space));
    let values = pass.state.targets.values().map(|target| (Kind::Unique, target.space));
    for (kind, space) in remaps.chain(fanouts).chain(values) {
        let listed = pass.ledger.list(state, (kind, space), (&[], None), pass.budget)?;
        if !listed.rows.is_empty() {
            return Ok(Some((kind, space, listed.rows)));
        }
    }
    Ok(None)
}

/// Returns the table position and the key of a source row that a local row is derived from.
fn source_of(pass: &Pass<'_>, row: &RowId, state: &dyn StateRead) -> Result<Option<(usize, Bytes)>, StateError> {
    if pass.is_reverse() {
        // A reverse migration has no provenance, so the caller must trace a key that a move has changed.
        let (table, mut specs) = (pass.origin.table_of(row.0), pass.plan.tables.iter().enumerate());
        let position = specs.position(|(at, spec)| pass.state.mapping.targets_of(spec, at).contains(table));
        return Ok(position.map(|position| (position, row.1.clone())));
    }
    let owners = pass.ledger.load(state, row)?.target.unwrap_or_default().owners;
    Ok(owners
        .into_iter()
        .find_map(|owner| Some((pass.position_of(owner.row.0)?, owner.row.1))))
}
