//! Maps the rows of a reverse migration. It needs no provenance, because each change includes the previous row.
//!
//! If a table's keys change, its skipped rows are recorded, because their outputs may belong to other rows.

use bytes::Bytes;

use super::batch::{Batch, Fault, Update, UpdateCause};
use super::ledger::{Output, SourceRecord, Status};
use super::sources::Claim;
use crate::StateError;
use crate::migration::model::journal::SourceRow;

impl Batch<'_> {
    /// Replaces the outputs of each previous row with the outputs of the current one.
    pub(super) fn replace_outputs(&mut self, updates: &[Update]) -> Result<(), Fault> {
        let mut claims = Vec::with_capacity(updates.len());
        // Whether each claim needs a key that no other row has.
        let mut are_new = Vec::with_capacity(updates.len());
        for Update { position, key, cause } in updates {
            let pass = self.pass;
            let changes_keys = pass.state.mapping.changes_keys(&pass.plan.tables[*position], *position);
            let hash = |row: &Option<SourceRow>| row.as_ref().map(|row| row.hash);
            let (old_outputs, after) = match cause {
                UpdateCause::Changed { before, after } => {
                    self.counters(*position).0.consumed.replace(hash(before), hash(after));
                    let was_skipped = changes_keys && self.forget_skip(*position, key)?;
                    let before = before.as_ref().filter(|_| !was_skipped);
                    (self.previous_outputs(*position, key, before)?, after.as_ref())
                }
                UpdateCause::Scanned { row, .. } => {
                    self.counters(*position).0.consumed.replace(None, hash(row));
                    (self.possible_outputs(*position, key), row.as_ref())
                }
                // Only a duplicate that the operator has skipped is queued.
                UpdateCause::Queued => (self.possible_outputs(*position, key), None),
            };
            let first_claim = claims.len();
            if self.take_skip(*position, key) {
                let (source, progress) = self.counters(*position);
                source.skipped += 1;
                progress.left_out += 1;
                if changes_keys {
                    let status = self.skipped_status();
                    self.record(&pass.source_id(*position, key))?.source = Some(SourceRecord {
                        status,
                        ..SourceRecord::default()
                    });
                }
            } else if let Some(after) = after
                && !self.map_row(*position, key, &after.image, &[], &mut claims)?
            {
                let (source, progress) = self.counters(*position);
                source.filtered += 1;
                progress.left_out += 1;
            }
            let is_new = |claim: &Claim| changes_keys && !old_outputs.iter().any(|old| claim.output.replaces(old));
            are_new.extend(claims[first_claim..].iter().map(is_new));
            for old in old_outputs {
                if !claims[first_claim..].iter().any(|new| new.output.replaces(&old)) {
                    self.release(*position, key, &old)?;
                }
            }
        }
        for (claim, is_new) in claims.into_iter().zip(are_new) {
            if is_new {
                self.require_vacant(&claim)?;
            }
            self.claim(claim)?;
        }
        Ok(())
    }

    /// Returns the status of the rows that this migration skips. The reverse migrations after later switches share the
    /// records, and ignore this status.
    fn skipped_status(&self) -> Status {
        let rules = self.pass.plan.since.map_or(0, |since| since.0);
        Status::Skipped { rules }
    }

    /// Removes the record of a skipped row. Returns whether this migration had skipped it.
    fn forget_skip(&mut self, position: usize, key: &Bytes) -> Result<bool, StateError> {
        let (id, status) = (self.pass.source_id(position, key), self.skipped_status());
        let was_skipped = self.record(&id)?.source.take().is_some_and(|it| it.status == status);
        let source = &mut self.counters(position).0;
        source.skipped = source.skipped.saturating_sub(was_skipped.into());
        Ok(was_skipped)
    }

    fn previous_outputs(
        &mut self,
        position: usize,
        key: &Bytes,
        before: Option<&SourceRow>,
    ) -> Result<Vec<Output>, Fault> {
        let Some(before) = before else {
            return Ok(Vec::new());
        };
        let mut claims: Vec<Claim> = Vec::new();
        let transformed = self.counters(position).0.transformed;
        let mapped = self.map_row(position, key, &before.image, &[], &mut claims);
        let source = &mut self.counters(position).0;
        source.transformed = transformed;
        match mapped {
            Ok(true) => {}
            Ok(false) => source.filtered = source.filtered.saturating_sub(1),
            // The row has no outputs, because the operator skipped it when it arrived.
            Err(Fault::Stuck(..)) => source.skipped = source.skipped.saturating_sub(1),
            Err(stop @ Fault::Stop(_)) => return Err(stop),
        }
        Ok(claims.into_iter().map(|claim| claim.output).collect())
    }

    /// Returns every output that a row can have in a table that can be scanned again, and so does not change keys.
    fn possible_outputs(&self, position: usize, key: &Bytes) -> Vec<Output> {
        let state = &self.pass.state;
        let parts = state.mapping.parts_of(&self.pass.plan.tables[position].to, key);
        let output = |(table, patch)| {
            let row = (state.targets.get::<str>(table)?.space, key.clone());
            Some(Output { row, patch })
        };
        parts.into_iter().filter_map(output).collect()
    }
}
