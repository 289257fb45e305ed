//! Maps the rows of a reverse migration, which has no provenance.
//!
//! The local rows that correspond to a source row need not be its outputs: before the switch, the source row may have
//! been derived from them instead. If a table retains its keys, they are the rows with the same key. Otherwise, they are
//! presumed to be the outputs of the previous row, and the change counts as untraced if that finds nothing.
//!
//! Filtered and skipped rows are recorded, because they are known to have no local rows.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::batch::{Batch, Fault, Update, UpdateCause};
use super::ledger::{Output, SourceRecord, Status};
use super::merge::Bases;
use super::overlaps::Parts;
use super::sources::Claim;
use super::targets::has_expired;
use crate::migration::model::journal::SourceRow;
use crate::migration::model::mapping::Patch;
use crate::{MoveProgram, StateError};

impl Batch<'_> {
    /// Replaces the local rows that correspond to each source row with the outputs of its current state.
    pub(super) fn replace_outputs(&mut self, updates: &[Update]) -> Result<(), Fault> {
        let mut claims = Vec::with_capacity(updates.len());
        // Whether each claim needs a key that no other row has.
        let mut are_new = Vec::with_capacity(updates.len());
        let (mut bases, mut recreated, mut parts) = (Bases::new(), BTreeSet::new(), Parts::new());
        for update @ Update { position, key, cause } in updates {
            let pass = self.pass;
            let changes_keys = pass.state.mapping.changes_keys(&pass.plan.tables[*position], *position);
            let is_covered = pass.covers(*position, key);
            let hash = |row: &Option<SourceRow>| row.as_ref().map(|row| row.hash);
            let status = self.record(&pass.source_id(*position, key))?.source.take();
            let status = status.map(|source| source.status);
            let (old_outputs, after) = match cause {
                UpdateCause::Changed { before, after, .. } => {
                    self.counters(*position).0.consumed.replace(hash(before), hash(after));
                    let was_left_out = self.uncount(*position, status, before.is_some());
                    let old_outputs = match before {
                        _ if !changes_keys => self.possible_outputs(*position, key),
                        Some(before) if is_covered && !was_left_out => self.previous_outputs(*position, key, before)?,
                        Some(_) | None => Vec::new(),
                    };
                    (Some(old_outputs), after.as_ref())
                }
                UpdateCause::Scanned { row, .. } => {
                    self.counters(*position).0.consumed.replace(None, hash(row));
                    (None, row.as_ref())
                }
                // Only a duplicate that the operator has skipped is queued.
                UpdateCause::Queued => (None, None),
            };
            let first_claim = claims.len();
            let is_mapped = self.map_or_leave_out(*position, key, after, &mut claims)?;
            let old_outputs = match old_outputs {
                Some(known) => known,
                None => self.scanned_outputs(update, &claims[first_claim..])?,
            };
            self.add_parts(update, status, (&old_outputs, &claims[first_claim..]), &mut parts);
            if is_mapped {
                let added = self.add_bases(update, (&old_outputs, &claims[first_claim..]), &mut bases);
                added.map_err(|misuse| Fault::of(*position, key, misuse))?;
            }
            let is_new = |claim: &Claim| changes_keys && !old_outputs.iter().any(|old| claim.output.replaces(old));
            are_new.extend(claims[first_claim..].iter().map(is_new));
            let is_recreated = matches!(cause, UpdateCause::Changed { is_recreated: true, .. });
            for old in old_outputs {
                let is_replaced = !is_recreated && claims[first_claim..].iter().any(|new| new.output.replaces(&old));
                if !is_replaced && !self.outlives_source(update, &old)? {
                    self.release(*position, key, &old)?;
                    recreated.extend(is_recreated.then_some(old.row));
                }
            }
        }
        self.delete_emptied_rows(&|id| recreated.contains(id));
        for (claim, is_new) in claims.into_iter().zip(are_new) {
            self.evict_unscanned(&claim)?;
            if is_new {
                self.require_vacant(&claim)?;
            }
            self.claim(claim)?;
        }
        if self.pass.retains_values && self.pass.state.mapping.moves_backward {
            self.join_expiry_times()?;
        } else {
            self.combine_expiry_times()?;
        }
        self.merge(bases)?;
        self.delete_emptied_rows(&|_| true);
        self.record_overwritten_rows(parts, updates)
    }

    /// Adds the outputs of a row to `claims`. Returns `false` if the row is skipped or filtered.
    fn map_or_leave_out(
        &mut self,
        position: usize,
        key: &Bytes,
        row: Option<&SourceRow>,
        claims: &mut Vec<Claim>,
    ) -> Result<bool, Fault> {
        let is_skipped = self.take_skip(position, key);
        let is_mapped = match row {
            _ if is_skipped => false,
            Some(row) => self.pass.covers(position, key) && self.map_row(position, key, &row.image, &[], claims)?,
            None => true,
        };
        if !is_mapped {
            self.leave_out(position, key, is_skipped)?;
        }
        Ok(is_mapped)
    }

    /// Counts and records a skipped or filtered row.
    fn leave_out(&mut self, position: usize, key: &Bytes, is_skipped: bool) -> Result<(), StateError> {
        let (source, progress) = self.counters(position);
        source.skipped += u64::from(is_skipped);
        source.filtered += u64::from(!is_skipped);
        progress.left_out += 1;
        let (id, switch) = (self.pass.source_id(position, key), self.pass.plan.since);
        self.record(&id)?.source = Some(SourceRecord {
            status: Status::LeftOut { switch, is_skipped },
            ..SourceRecord::default()
        });
        Ok(())
    }

    /// Removes a changed row from the counts. Returns whether this migration had left it out. The reverse migrations
    /// after other switches share the records.
    fn uncount(&mut self, position: usize, status: Option<Status>, existed: bool) -> bool {
        let Some(Status::LeftOut { switch, is_skipped }) = status else {
            return false;
        };
        // A scan resets the counts, and does not remove the record of a filtered row that the source has deleted.
        let is_counted = switch == self.pass.plan.since && (existed || is_skipped);
        let source = &mut self.counters(position).0;
        source.skipped = source.skipped.saturating_sub(u64::from(is_counted && is_skipped));
        source.filtered = source.filtered.saturating_sub(u64::from(is_counted && !is_skipped));
        is_counted
    }

    /// Returns the outputs of a row before its change. Counts the change as untraced if there are none, or if one of
    /// them does not exist here.
    fn previous_outputs(&mut self, position: usize, key: &Bytes, before: &SourceRow) -> Result<Vec<Output>, Fault> {
        let mut claims: Vec<Claim> = Vec::new();
        let transformed = self.counters(position).0.transformed;
        let mut is_traced = match self.map_row(position, key, &before.image, &[], &mut claims) {
            Ok(has_output) => {
                has_output
                    || self
                        .imports
                        .has_copied_orphan(&self.pass.plan.tables[position].to, key)?
            }
            Err(Fault::Stuck(..)) => false,
            Err(stop @ Fault::Stop(_)) => return Err(stop),
        };
        // Other parts can be empty, and can outlive their row.
        let creates_row = |patch: &Patch| patch.is_only_part || matches!(patch.program, MoveProgram::Keep { .. });
        for Claim { output, mapped, .. } in &claims {
            if output.patch.as_ref().is_none_or(creates_row) && !has_expired(&mapped.image, self.pass.time) {
                is_traced &= self.was_stored(&output.row, position, key)?;
            }
        }
        let source = &mut self.counters(position).0;
        source.transformed = transformed;
        source.untraced += u64::from(!is_traced);
        Ok(claims.into_iter().map(|claim| claim.output).collect())
    }

    /// Returns the outputs that a scanned or queued row had before it was mapped to `claims`.
    fn scanned_outputs(&mut self, update: &Update, claims: &[Claim]) -> Result<Vec<Output>, StateError> {
        if self.pass.listed.contains(&update.position) {
            return self.take_unscanned(update, claims);
        }
        let mut outputs = self.possible_outputs(update.position, &update.key);
        // If rows were left behind at the switch, the source may never have had this one.
        let is_missing = matches!(update.cause, UpdateCause::Scanned { row: None, .. });
        if is_missing && !outputs.is_empty() && !self.pass.state.options.mirrors_source {
            self.counters(update.position).0.untraced += 1;
            outputs.clear();
        }
        Ok(outputs)
    }

    /// Returns every output that a row can have in a table that does not change keys. A row outside the scope has none.
    fn possible_outputs(&self, position: usize, key: &Bytes) -> Vec<Output> {
        if !self.pass.covers(position, key) {
            return Vec::new();
        }
        let state = &self.pass.state;
        let parts = state.mapping.parts_of(&self.pass.plan.tables[position].to, key);
        let output = |(table, patch)| {
            let row = (state.targets.get::<str>(table)?.space, key.clone());
            Some(Output { row, patch })
        };
        parts.into_iter().filter_map(output).collect()
    }
}
