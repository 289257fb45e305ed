//! Maps source rows, and records their provenance.

use std::collections::BTreeSet;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::batch::{Batch, Fault, Update, UpdateCause};
use super::ledger::{Kind, Output, RowId, SourceRecord, Status};
use crate::StateError;
use crate::log::codec::Codec;
use crate::migration::model::journal::{RowImage, SourceRow};
use crate::migration::model::mapping::MappedRow;
use crate::state::system::decode;

/// A local row, or a part of one, that a source row is about to provide.
pub(super) struct Claim {
    /// The source table's position in the plan.
    pub(super) position: usize,
    /// The source row's key.
    pub(super) key: Bytes,
    pub(super) output: Output,
    pub(super) mapped: MappedRow,
}

impl Batch<'_> {
    /// Maps the updated rows and their dependents.
    ///
    /// All documents are recorded before any is looked up, and all outputs are released before any is claimed, so the
    /// order of the updates does not matter.
    pub(super) fn map_sources(&mut self, updates: &[Update]) -> Result<(), Fault> {
        let mut dependents = BTreeSet::new();
        let mut images = Vec::with_capacity(updates.len());
        for Update { position, key, cause } in updates {
            let id = self.pass.source_id(*position, key);
            let row = match cause {
                UpdateCause::Changed { after, .. } => after,
                UpdateCause::Scanned { row, is_unrecorded } => {
                    if *is_unrecorded {
                        self.assume_unrecorded(id.clone());
                    }
                    row
                }
                UpdateCause::Queued => {
                    let item = self.pass.ledger.key(Kind::Remap, id.0, key);
                    self.staged.writes.insert(item, None);
                    images.push(None);
                    continue;
                }
            };
            if self.record_source(*position, &id, row.as_ref())? && self.pass.is_looked_up(*position) {
                self.collect_dependents(*position, &id, &mut dependents)?;
            }
            images.push(row.as_ref().map(|row| &row.image));
        }
        let mut claims = Vec::with_capacity(updates.len());
        for (Update { position, key, cause }, image) in updates.iter().zip(images) {
            if !dependents.is_empty() {
                dependents.remove(&(*position, key.clone()));
            }
            // The source has not deleted a row that an earlier migration selected and this one does not.
            let retains_copy =
                self.pass.state.sources[*position].has_new_selection && !matches!(cause, UpdateCause::Changed { .. });
            self.map_source(*position, key, image, retains_copy, &mut claims)?;
        }
        for (position, key) in dependents {
            self.map_source(position, &key, None, false, &mut claims)?;
        }
        claims.into_iter().try_for_each(|claim| self.claim(claim))
    }

    /// Records a source row's new state, or removes the record of a deleted row. Returns whether the row differs from
    /// its record.
    fn record_source(&mut self, position: usize, id: &RowId, row: Option<&SourceRow>) -> Result<bool, Fault> {
        let old = self.record(id)?.source.take();
        let (old_hash, hash) = (old.as_ref().map(|old| old.hash), row.map(|row| row.hash));
        self.counters(position).0.consumed.replace(old_hash, hash);
        let Some(row) = row else {
            if let Some(old) = old {
                self.remove_source(position, id, old)?;
            }
            return Ok(old_hash.is_some());
        };
        let mut source = old.unwrap_or_default();
        let image = self.pass.retains_rows(position).then(|| row.image.clone());
        let is_changed = old_hash != hash || source.image != image;
        if old_hash != hash {
            self.set_status(position, &mut source, Status::Pending);
        }
        (source.hash, source.image) = (row.hash, image);
        self.record(id)?.source = Some(source);
        Ok(is_changed)
    }

    fn remove_source(&mut self, position: usize, id: &RowId, mut source: SourceRecord) -> Result<(), Fault> {
        self.set_status(position, &mut source, Status::Pending);
        self.set_lookups(id, &mut source, Vec::new());
        for output in &source.outputs {
            self.release(position, &id.1, output)?;
        }
        let is_skipped = self.take_skip(position, &id.1);
        if source.sent.is_some() && !is_skipped {
            self.send_deletion(position, &id.1)?;
        }
        Ok(())
    }

    /// Adds the rows that look up a changed row to `dependents`, or queues them if the entry has no capacity left.
    fn collect_dependents(
        &mut self,
        position: usize,
        id: &RowId,
        dependents: &mut BTreeSet<(usize, Bytes)>,
    ) -> Result<(), StateError> {
        let pass = self.pass;
        // A batch with a command must not write rows, because the command would not see them.
        let capacity = if pass.has_command(position) {
            0
        } else {
            pass.budget.saturating_sub(self.staged.remapped)
        };
        let listed = pass.ledger.dependents(self.state, id, &[], capacity)?;
        if listed.is_truncated || listed.rows.len() > capacity {
            self.staged.remapped += capacity;
            self.enqueue(Kind::Fanout, id.0, &id.1);
            return Ok(());
        }
        self.staged.remapped += listed.rows.len();
        for (dependent, _) in listed.rows {
            let (space, key): RowId = decode(&id.1, &dependent)?;
            match pass.position_of(space) {
                Some(position) if pass.has_command(position) => self.enqueue(Kind::Remap, space, &key),
                Some(position) => drop(dependents.insert((position, key))),
                None => {}
            }
        }
        Ok(())
    }

    /// Maps a recorded source row, and releases the outputs that it no longer has. Without `image`, it uses the
    /// retained row. If `retains_copy` is set, the earlier outputs of a filtered row become target-only rows.
    fn map_source(
        &mut self,
        position: usize,
        key: &Bytes,
        image: Option<&RowImage>,
        retains_copy: bool,
        claims: &mut Vec<Claim>,
    ) -> Result<(), Fault> {
        let (pass, id) = (self.pass, self.pass.source_id(position, key));
        let Some(mut source) = self.record(&id)?.source.clone() else {
            return Ok(());
        };
        if !pass.covers(position, key) {
            return self.leave_alone(position, &id, source);
        }
        let first_claim = claims.len();
        let status = if self.take_skip(position, key) {
            self.set_lookups(&id, &mut source, Vec::new());
            let rules = pass.rules_hash(position);
            Status::Skipped { rules }
        } else if matches!(source.status, Status::Skipped { rules } if rules == pass.rules_hash(position)) {
            return Ok(());
        } else if let Some(fault) = image.and_then(|image| self.wrong_shape(position, key, image)) {
            return Err(fault);
        } else if pass.awaits_lookups(position) {
            self.enqueue(Kind::Remap, id.0, key);
            self.set_status(position, &mut source, Status::Pending);
            self.record(&id)?.source = Some(source);
            return Ok(());
        } else if let Some(image) = image.or(source.image.as_ref()).cloned() {
            let looked_up = self.look_up(position, &id, &image, &mut source)?;
            let has_output = if pass.has_command(position) {
                self.send(position, key, &image, &looked_up, retains_copy, &mut source)?
            } else {
                self.map_row(position, key, &image, &looked_up, claims)?
            };
            // A table without a target is read only for lookups, so its rows are no loss.
            let is_filtered = !has_output && (pass.has_command(position) || !pass.plan.tables[position].to.is_empty());
            if is_filtered {
                Status::Filtered
            } else if self.leads_back(position, key, &claims[first_claim..])? {
                Status::Copied
            } else {
                self.counters(position).0.irreversible_key = key.clone();
                Status::Irreversible
            }
        } else {
            return Ok(());
        };
        self.counters(position).1.left_out += u64::from(!matches!(status, Status::Copied | Status::Irreversible));
        self.set_status(position, &mut source, status);
        let outputs = claims[first_claim..].iter().map(|claim| claim.output.clone()).collect();
        for old in std::mem::replace(&mut source.outputs, outputs) {
            if retains_copy && status == Status::Filtered {
                self.abandon(position, key, &old)?;
            } else if !source.outputs.iter().any(|new| new.replaces(&old)) {
                self.release(position, key, &old)?;
            }
        }
        self.record(&id)?.source = Some(source);
        Ok(())
    }

    /// Counts a row outside the scope as filtered. It retains the outputs that an earlier migration gave it.
    fn leave_alone(&mut self, position: usize, id: &RowId, mut source: SourceRecord) -> Result<(), Fault> {
        for output in &source.outputs {
            let target = self.record(&output.row)?.target.as_ref();
            if target.is_some_and(|target| target.owners.iter().any(|owner| owner.row == *id)) {
                // This adds the row to the batch, which makes it target-only if this cluster has changed it.
                self.was_stored(&output.row, position, &id.1)?;
            }
        }
        self.counters(position).1.left_out += 1;
        self.set_status(position, &mut source, Status::Filtered);
        self.record(id)?.source = Some(source);
        Ok(())
    }

    /// Returns a fault if the source could not convert a row to the shape that programs and commands expect.
    fn wrong_shape(&self, position: usize, key: &Bytes, image: &RowImage) -> Option<Fault> {
        let (state, spec) = (&self.pass.state, &self.pass.plan.tables[position]);
        let shape = state.sources[position].shape.filter(|shape| *shape != image.shape)?;
        let reason = format!(
            "the source cannot convert it from shape {} to shape {shape}",
            image.shape
        );
        (state.mapping.reads_documents(spec, position)).then(|| Fault::stuck(position, key, reason))
    }

    /// Adds the outputs of a source row to `claims`. Returns whether it has any.
    pub(super) fn map_row(
        &mut self,
        position: usize,
        key: &Bytes,
        image: &RowImage,
        looked_up: &[Option<Bytes>],
        claims: &mut Vec<Claim>,
    ) -> Result<bool, Fault> {
        let pass = self.pass;
        let rows = self.imports.map_row(pass.table(position), key, image, looked_up);
        let rows = rows.map_err(|misuse| Fault::of(position, key, misuse))?;
        self.counters(position).0.transformed += u64::from(rows.iter().any(|row| row.is_transformed));
        let has_output = !rows.is_empty();
        for mapped in rows {
            let Some(target) = pass.state.targets.get(&mapped.table) else {
                let reason = format!("it maps to table {}, which the migration does not fill", mapped.table);
                return Err(Fault::stuck(position, key, reason));
            };
            let output = Output {
                row: (target.space, mapped.key.clone()),
                patch: mapped.patch.clone(),
            };
            claims.push(Claim {
                position,
                key: key.clone(),
                output,
                mapped,
            });
        }
        Ok(has_output)
    }

    /// Returns the documents that a row looks up, and records the dependencies.
    fn look_up(
        &mut self,
        position: usize,
        id: &RowId,
        image: &RowImage,
        source: &mut SourceRecord,
    ) -> Result<Vec<Option<Bytes>>, Fault> {
        let pass = self.pass;
        let rules = &pass.state.mapping.rules(position).lookups;
        let (mut documents, mut lookups) = (Vec::new(), Vec::new());
        if !rules.is_empty() {
            let keys = self.imports.lookup_keys(pass.table(position), &id.1, image);
            let keys = keys.map_err(|misuse| Fault::of(position, &id.1, misuse))?;
            for (rule, key) in rules.iter().zip(keys) {
                let Some((other, key)) = pass.position_named(&rule.table).zip(key) else {
                    documents.push(None);
                    continue;
                };
                let other = pass.source_id(other, &key);
                let found = self.record(&other)?.source.as_ref();
                documents.push(found.and_then(|found| Some(found.image.as_ref()?.document.clone())));
                lookups.push((other, found.map(|found| found.hash)));
            }
        }
        self.set_lookups(id, source, lookups);
        Ok(documents)
    }

    fn set_lookups(&mut self, id: &RowId, source: &mut SourceRecord, lookups: Vec<(RowId, Option<u128>)>) {
        for (rows, others, value) in [
            (&source.lookups, &lookups, None),
            (&lookups, &source.lookups, Some(Bytes::new())),
        ] {
            for (row, _) in rows
                .iter()
                .filter(|(row, _)| others.iter().all(|(other, _)| other != row))
            {
                let key = self.pass.ledger.dependency_key(row, id);
                self.staged.writes.insert(key, value.clone());
            }
        }
        source.lookups = lookups;
    }

    fn set_status(&mut self, position: usize, source: &mut SourceRecord, status: Status) {
        let counters = &mut self.counters(position).0;
        for (status, step) in [(source.status, -1), (status, 1)] {
            match status {
                Status::Filtered => counters.filtered = counters.filtered.saturating_add_signed(step),
                Status::Skipped { .. } => counters.skipped = counters.skipped.saturating_add_signed(step),
                Status::Irreversible => counters.irreversible = counters.irreversible.saturating_add_signed(step),
                Status::Pending | Status::Copied | Status::LeftOut { .. } | Status::Overwritten { .. } => {}
            }
        }
        source.status = status;
    }

    /// Prepares the command for a row, unless the application has already received the same documents. Returns false if
    /// the row is filtered.
    fn send(
        &mut self,
        position: usize,
        key: &Bytes,
        image: &RowImage,
        looked_up: &[Option<Bytes>],
        retains_copy: bool,
        source: &mut SourceRecord,
    ) -> Result<bool, Fault> {
        let table = self.pass.table(position);
        let payload = self.imports.command_payload(table, key, Some(image), looked_up);
        let Some(payload) = payload.map_err(|misuse| Fault::of(position, key, misuse))? else {
            if !retains_copy && source.sent.take().is_some() {
                self.send_deletion(position, key)?;
            }
            return Ok(false);
        };
        // A new expiry time changes the row's hash, but is no reason to repeat the command.
        let documents = xxh3_128(&(image.document.clone(), looked_up.to_vec()).to_bytes());
        if source.sent.replace(documents) != Some(documents) {
            self.staged.command = Some(payload);
            self.counters(position).1.written += 1;
        }
        Ok(true)
    }

    fn send_deletion(&mut self, position: usize, key: &Bytes) -> Result<(), Fault> {
        let pass = self.pass;
        let looked_up = vec![None; pass.state.mapping.rules(position).lookups.len()];
        let payload = self
            .imports
            .command_payload(pass.table(position), key, None, &looked_up);
        self.staged.command = payload.map_err(|misuse| Fault::of(position, key, misuse))?;
        self.counters(position).1.deleted += u64::from(self.staged.command.is_some());
        Ok(())
    }
}
