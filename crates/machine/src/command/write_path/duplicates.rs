//! Resolves the duplicates that restored values would cause in a unique index of the upcoming version.
//!
//! The indexes find them, and the remainders, moves or steps that have restored the values give them up.

use bytes::Bytes;

use super::WritePath;
use crate::command::buffer::RowId;
use crate::command::move_groups::DirectedMove;
use crate::{Misuse, RunningMoves, StoredIndex};

impl<'a> WritePath<'a> {
    /// Moves the rows of a backfill until `keys` ends, or the entry has written enough.
    pub(crate) fn move_stored_rows(
        &mut self,
        directed: DirectedMove<'a>,
        keys: &mut dyn Iterator<Item = &Bytes>,
    ) -> Result<(), Misuse> {
        self.moves().backfill_rows(directed, keys)?;
        self.resolve_duplicates(directed.moving)
    }

    /// Writes the target row of the group under `key` if it has no source row, through which a backfill would reach it.
    pub(crate) fn restore_orphan(&mut self, directed: DirectedMove<'a>, key: &[u8]) -> Result<(), Misuse> {
        if self.moves().write_orphan(directed, key)? {
            self.resolve_duplicates(directed.moving)?;
        }
        Ok(())
    }

    /// Displaces the restored values that violate a unique index of a target table, and moves their rows again.
    pub(super) fn resolve_duplicates(&mut self, moving: &'a RunningMoves) -> Result<(), Misuse> {
        if self.buffer.tables.propagates_back(moving) {
            return Ok(());
        }
        // Each round removes at least one value from a group.
        loop {
            self.displace_duplicates()?;
            if !self.moves().move_queued_row(moving)? {
                return Ok(());
            }
        }
    }

    /// Displaces each restored value that another row now has in a unique index.
    pub(super) fn displace_duplicates(&mut self) -> Result<(), Misuse> {
        while let Some((index, keys)) = self.indexes.next_restored_duplicate(&self.buffer)? {
            for (key, rival) in keys.iter().zip(keys.iter().rev()) {
                let at = RowId::new(&index.spec.table, index.rows_of, key);
                if self.buffer.row(at.id, key)?.is_some() && self.displace_indexed_fields(at, index, rival)? {
                    if let Some(row) = self.buffer.row(at.id, key)? {
                        self.indexes
                            .reindex_row(
                                &mut self.buffer,
                                &mut self.remainders,
                                &mut self.checks,
                                at.id,
                                key,
                                &row,
                            )
                            .map_err(Misuse::Stop)?;
                    }
                    break;
                }
            }
        }
        Ok(())
    }

    /// Displaces the restored values in which the row `at` equals the row `rival`. Returns whether it had any.
    fn displace_indexed_fields(&mut self, at: RowId<'_>, index: &StoredIndex, rival: &[u8]) -> Result<bool, Misuse> {
        let fields = &index.spec.fields;
        let has_displaced = match self
            .remainders
            .displace_fields(&mut self.buffer, at, index.shape, fields)?
        {
            Some(has_displaced) => has_displaced,
            None => self.moves().displace_moved_fields(at, fields, rival)?,
        };
        Ok(has_displaced || self.steps().displace_step_fields(at, fields, rival)?)
    }
}
