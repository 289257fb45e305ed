//! Maps the rows of a reverse migration. It needs no provenance, because each change includes the previous row.

use bytes::Bytes;

use super::batch::{Batch, Fault, Update, UpdateCause};
use super::ledger::Output;
use super::sources::Claim;
use crate::migration::model::journal::SourceRow;

impl Batch<'_> {
    /// Replaces the outputs of each previous row with the outputs of the current one.
    pub(super) fn replace_outputs(&mut self, updates: &[Update]) -> Result<(), Fault> {
        let mut claims = Vec::with_capacity(updates.len());
        for Update { position, key, cause } in updates {
            let hash = |row: &Option<SourceRow>| row.as_ref().map(|row| row.hash);
            let (old_outputs, after) = match cause {
                UpdateCause::Changed { before, after } => {
                    self.counters(*position).0.consumed.replace(hash(before), hash(after));
                    (self.previous_outputs(*position, key, before.as_ref())?, after.as_ref())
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
            } else if let Some(after) = after
                && !self.map_row(*position, key, &after.image, &[], &mut claims)?
            {
                let (source, progress) = self.counters(*position);
                source.filtered += 1;
                progress.left_out += 1;
            }
            for old in old_outputs {
                if !claims[first_claim..].iter().any(|new| new.output.replaces(&old)) {
                    self.release(*position, key, &old)?;
                }
            }
        }
        claims.into_iter().try_for_each(|claim| self.claim(claim))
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
