//! Tracks the rows of a split table that a revert would restore with a part missing. See
//! [`crate::tables::moves::partial`].

use bytes::Bytes;

use super::Moves;
use crate::command::move_groups::DirectedMove;
use crate::tables::model::moves::links;
use crate::{Feature, Misuse, RowViolation, RunningMoves};

/// The effect of a command on one part of a split row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PartChange {
    Written,
    Deleted,
    Unchanged,
}

impl<'a> Moves<'_, 'a> {
    /// Records that the part under `key` is being propagated back to the row `place` of the original table.
    pub(super) fn record_part(
        &mut self,
        directed: DirectedMove<'a>,
        key: &[u8],
        place: &[u8],
        exists: bool,
    ) -> Result<(), Misuse> {
        let DirectedMove { moving, number, back } = directed;
        if !back || !moving.switched || !moving.is_part(number) || !self.tables.catalog.has(Feature::PartialRows) {
            return Ok(());
        }
        let change = if exists {
            PartChange::Written
        } else if self.buffer.stored().get(directed.stored_move().to, key)?.is_some() {
            PartChange::Deleted
        } else {
            PartChange::Unchanged
        };
        let parts = &mut self.state.work.get_or_insert_default().parts;
        parts.insert((number, Bytes::copy_from_slice(place)), change);
        Ok(())
    }

    /// Checks the recorded rows. This must run after all writes were propagated back, because a command deletes parts
    /// one by one.
    pub(super) fn check_parts(&mut self, moving: &'a RunningMoves) -> Result<(), Misuse> {
        let parts = self.state.work.as_mut().map(|it| std::mem::take(&mut it.parts));
        for ((number, place), change) in parts.into_iter().flatten() {
            let back = true;
            self.check_row(DirectedMove { moving, number, back }, &place, change)?;
        }
        Ok(())
    }

    /// Checks a row of the original table that was last written before partial rows were tracked.
    pub(crate) fn check_stored_row(&mut self, directed: DirectedMove<'a>, place: &Bytes) -> Result<(), Misuse> {
        self.check_row(directed, place, PartChange::Unchanged)
    }

    fn check_row(&mut self, directed: DirectedMove<'a>, place: &Bytes, change: PartChange) -> Result<(), Misuse> {
        let (moving, original) = (directed.moving, directed.stored_move().from);
        let parts = || (0..moving.moves.len()).filter(|it| moving.moves[*it].from == original && moving.is_part(*it));
        let main = parts().find(|number| moving.moves[*number].is_main_part());
        let mut has_main = false;
        if let Some(main) = main.map(|number| directed.with(number)) {
            has_main = self.buffer.row(main.stored_move().to, place)?.is_some();
            // Removing a document's last field deletes the original row. That row must still exist if its main part
            // does, even if the main part is empty, so propagate the main part again.
            if has_main && self.buffer.row(original, place)?.is_none() {
                self.propagate_batch(main, [place])?;
            }
        }
        let exists = self.buffer.row(original, place)?.is_some();
        for number in parts() {
            let is_missing = if !exists {
                false
            } else if Some(number) == main {
                !has_main
            } else if number == directed.number && change != PartChange::Unchanged {
                change == PartChange::Deleted
            } else {
                continue;
            };
            self.mark_partial(directed.with(number), place, is_missing)?;
        }
        Ok(())
    }

    pub(super) fn mark_partial(
        &mut self,
        directed: DirectedMove<'a>,
        place: &Bytes,
        is_missing: bool,
    ) -> Result<(), Misuse> {
        let mark = links::partial(directed.number, place);
        if self.buffer.row(directed.moving.links, &mark)?.is_some() == is_missing {
            return Ok(());
        }
        self.record_link(directed.moving.links, &mark, is_missing);
        let work = self.state.work.get_or_insert_default();
        let delta = work.deltas.entry(directed.number).or_default();
        if is_missing {
            delta.failed += 1;
            delta.add_sample(RowViolation {
                key: place.clone(),
                duplicate_of: None,
                reason: format!("its part in table {} is missing", directed.stored_move().spec.to),
            });
        } else {
            delta.failed -= 1;
            delta.forget(place);
        }
        Ok(())
    }
}
