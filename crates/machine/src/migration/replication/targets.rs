//! Decides which source rows own a local row, and writes the local rows of a batch.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::batch::{Batch, Fault, Update};
use super::ledger::{Kind, Output, Owner, RowId, Status, TargetRecord};
use super::sources::Claim;
use crate::log::codec::Codec;
use crate::migration::journal::load_image;
use crate::migration::model::journal::RowImage;
use crate::migration::model::mapping::PatchedRow;
use crate::migration::model::replication::{TargetState, has_passed};
use crate::migration::rows::violation;
use crate::tables::model::remainders::patch::Item;
use crate::{Misuse, Row, RowViolation, StateError, TimeMs};

/// A local row that a batch affects.
pub(super) struct LocalRow {
    /// The row before the batch.
    pub(super) stored: Option<RowImage>,
    /// The hash in the row's record before the batch, or `None` if it had no record.
    recorded: Option<Option<u128>>,
    /// The row after the batch.
    pub(super) row: PatchedRow,
    /// The source row, if `row` is its conversion to another shape.
    pub(super) original: Option<Row>,
    /// The expiry times of the parts that the batch has written, if the row gets the latest of them.
    pub(super) part_times: Vec<Option<TimeMs>>,
    /// The positions of the source tables whose parts the batch has written or removed.
    pub(super) changed_parts: Vec<usize>,
    /// The local values that the batch overwrites.
    pub(super) displaced: Vec<Item>,
    /// Whether the batch has deleted the row, which ends its remainders even if the row is claimed again.
    pub(super) is_recreated: bool,
    /// Whether a source row in the batch maps to it.
    is_claimed: bool,
    /// Whether it becomes a target-only row, unless it is claimed.
    is_abandoned: bool,
    /// The table position and the key of the source row that is reported if the row cannot be written.
    source: (usize, Bytes),
}

impl Batch<'_> {
    /// Returns the pending state of a local row, and attributes it to a source row.
    pub(super) fn local_row(&mut self, id: &RowId, position: usize, key: &Bytes) -> Result<&mut LocalRow, StateError> {
        let source = (position, key.clone());
        let mut local = match self.rows.remove(id) {
            Some(known) => known,
            None => self.load_row(id, source.clone())?,
        };
        local.source = source;
        Ok(self.rows.entry(id.clone()).or_insert(local))
    }

    /// Returns a local row as it was before the current round of the batch.
    pub(super) fn stored_image(&self, id: &RowId) -> Result<Option<RowImage>, StateError> {
        if let Some(written) = self.written.get(id) {
            return Ok(written.clone());
        }
        match self.pass.target(id.0).and_then(|target| target.table) {
            Some(table) => load_image(self.state, &self.pass.plan.application, table, &id.1),
            None => Ok(None),
        }
    }

    fn load_row(&mut self, id: &RowId, source: (usize, Bytes)) -> Result<LocalRow, StateError> {
        let pass = self.pass;
        let stored = self.stored_image(id)?;
        let record = if pass.has_records() {
            self.record(id)?.target.as_ref()
        } else {
            None
        };
        let row = PatchedRow {
            image: stored.clone(),
            lacks_main_part: stored.is_some() && record.is_some_and(|record| record.lacks_main_part),
        };
        Ok(LocalRow {
            stored,
            recorded: record.map(|record| record.hash),
            row,
            original: None,
            part_times: Vec::new(),
            changed_parts: Vec::new(),
            displaced: Vec::new(),
            is_recreated: false,
            is_claimed: false,
            is_abandoned: false,
            source,
        })
    }

    /// Removes an output of a source row, unless another source row has taken it over.
    pub(super) fn release(&mut self, position: usize, key: &Bytes, output: &Output) -> Result<(), Fault> {
        let pass = self.pass;
        let mut has_other_parts = true;
        if !pass.is_reverse() {
            let (row, slot) = (pass.source_id(position, key), output.slot());
            let owner = Owner { row, slot };
            let target = self.record(&output.row)?.target.as_mut();
            let Some(target) = target.filter(|target| target.owners.contains(&owner)) else {
                return Ok(());
            };
            target.owners.retain(|other| *other != owner);
            has_other_parts = !target.owners.is_empty();
        }
        let local = self.local_row(&output.row, position, key)?;
        local.changed_parts.extend(output.patch.as_ref().map(|_| position));
        let before = std::mem::take(&mut local.row);
        let Some(patch) = output.patch.as_ref().filter(|_| has_other_parts) else {
            return Ok(());
        };
        let table = pass.origin.table_of(output.row.0);
        self.local_row(&output.row, position, key)?.row =
            match self.imports.remove_patch(table, &output.row.1, patch, before.clone()) {
                Ok(after) => after,
                Err(Misuse::Failed(_)) if pass.is_skipped(position, key) => before,
                Err(misuse) => return Err(Fault::of(position, key, misuse)),
            };
        Ok(())
    }

    /// Like [`Batch::release`], but retains a local row that has no other owner.
    pub(super) fn abandon(&mut self, position: usize, key: &Bytes, output: &Output) -> Result<(), Fault> {
        let (row, slot) = (self.pass.source_id(position, key), output.slot());
        let owners = [Owner { row, slot }];
        let target = self.record(&output.row)?.target.as_mut();
        let Some(target) = target.filter(|target| target.owners == owners) else {
            return self.release(position, key, output);
        };
        target.owners.clear();
        self.local_row(&output.row, position, key)?.is_abandoned = true;
        Ok(())
    }

    /// Returns whether a local row existed before the batch.
    pub(super) fn was_stored(&mut self, id: &RowId, position: usize, key: &Bytes) -> Result<bool, StateError> {
        Ok(self.local_row(id, position, key)?.stored.is_some())
    }

    /// Fails if a claim would replace an existing row. A reverse migration has no owners, so it calls this for each
    /// output that a source row did not have before.
    pub(super) fn require_vacant(&mut self, claim: &Claim) -> Result<(), Fault> {
        let (pass, id) = (self.pass, &claim.output.row);
        let is_whole = claim.output.patch.as_ref().is_none_or(|patch| patch.is_only_part);
        let existing = self.local_row(id, claim.position, &claim.key)?.row.image.as_ref();
        if is_whole && existing.is_some_and(|image| !has_expired(image, pass.time)) {
            let reason = format!(
                "it maps to key {:?} of table {}, which belongs to another row",
                String::from_utf8_lossy(&id.1),
                pass.origin.table_of(id.0)
            );
            return Err(Fault::stuck(claim.position, &claim.key, reason));
        }
        Ok(())
    }

    /// Fails if the application cannot read a row that the operator's program has produced, or that an earlier version
    /// has written.
    ///
    /// Other unreadable rows are only reported. The same version cannot read them in the source either, a part or a
    /// lookup can be incomplete until other rows arrive, and a reverse migration must stay ready for a revert.
    fn require_readable(&mut self, claim: &Claim) -> Result<(), Fault> {
        let (pass, position, id) = (self.pass, claim.position, &claim.output.row);
        let mapping = &pass.state.mapping;
        if pass.is_reverse()
            || claim.mapped.patch.is_some()
            || !mapping.rules(position).lookups.is_empty()
            || mapping.changes_only_layout(&pass.plan.tables[position], position) && !pass.is_upgrade()
        {
            return Ok(());
        }
        self.imports
            .require_readable_image(pass.origin.table_of(id.0), &id.1, &claim.mapped.image)
            .map_err(|misuse| Fault::of(position, &claim.key, misuse))
    }

    /// Makes a source row the owner of its output.
    pub(super) fn claim(&mut self, claim: Claim) -> Result<(), Fault> {
        self.require_readable(&claim)?;
        let (position, key, id) = (claim.position, &claim.key, &claim.output.row);
        let (retains_values, shares_expiry) = (self.pass.retains_values, self.shares_expiry(&claim));
        if retains_values {
            self.claimed
                .entry((position, key.clone()))
                .or_default()
                .push(id.clone());
        }
        let local = self.local_row(id, position, key)?;
        local.is_claimed = true;
        local.changed_parts.extend(shares_expiry.then_some(position));
        (local.part_times).extend(shares_expiry.then_some(claim.mapped.image.expires_at));
        local.original.clone_from(&claim.mapped.original);
        local.is_recreated |= retains_values && local.row.image.is_none() && local.stored.is_some();
        let mut before = std::mem::take(&mut local.row);
        if !self.pass.is_reverse() && self.add_owner(&claim)? {
            before = PatchedRow::default();
        }
        // A row can expire here although the source extends it in time, because of the lag or the clocks.
        if claim.mapped.patch.as_ref().is_some_and(|patch| patch.sets_expiry)
            && !self.pass.is_reverse()
            && !has_expired(&claim.mapped.image, self.pass.time)
        {
            let target = self.record(id)?.target.as_mut();
            let has_lost_parts = target.is_some_and(|target| std::mem::take(&mut target.has_lost_parts));
            self.staged.needs_rescan |= has_lost_parts;
        }
        let after = if claim.mapped.patch.is_some() {
            let patched = self.imports.apply_patch(&claim.mapped, before);
            patched.map_err(|misuse| Fault::of(position, key, misuse))?
        } else {
            PatchedRow {
                image: Some(claim.mapped.image),
                lacks_main_part: false,
            }
        };
        if let Some(local) = self.rows.get_mut(id) {
            local.row = after;
        }
        Ok(())
    }

    /// Adds a row's new owner, in place of an outdated one. Returns whether that one provided the whole row.
    fn add_owner(&mut self, claim: &Claim) -> Result<bool, Fault> {
        let (pass, id) = (self.pass, &claim.output.row);
        let (row, slot) = (pass.source_id(claim.position, &claim.key), claim.output.slot());
        let owner = Owner { row, slot };
        let owners = &mut self.record(id)?.target.get_or_insert_default().owners;
        if owners.contains(&owner) {
            return Ok(false);
        }
        let collides = |other: &mut Owner| other.slot.is_none() || slot.is_none() || other.slot == slot;
        let rivals: Vec<Owner> = owners.extract_if(.., collides).collect();
        owners.push(owner);
        for Owner { row: rival, .. } in &rivals {
            let Some(position) = pass.position_of(rival.0).filter(|at| pass.covers(*at, &rival.1)) else {
                continue;
            };
            if !self.will_be_remapped(position, rival)? {
                let reason = format!(
                    "it maps to key {:?} of table {}, as does row {:?} of source table {}",
                    String::from_utf8_lossy(&id.1),
                    pass.origin.table_of(id.0),
                    String::from_utf8_lossy(&rival.1),
                    pass.plan.tables[position].from
                );
                return Err(Fault::stuck(claim.position, &claim.key, reason));
            }
        }
        Ok(rivals.iter().any(|rival| rival.slot.is_none()))
    }

    /// Returns whether a source row's outputs may be outdated. If so, the row is mapped again before the copy is
    /// consistent, which reveals whether it still needs them.
    fn will_be_remapped(&mut self, position: usize, id: &RowId) -> Result<bool, StateError> {
        if !has_passed(self.counters(position).0.scan.as_ref(), &id.1) {
            return Ok(true);
        }
        let Some(source) = self.record(id)?.source.clone() else {
            return Ok(true);
        };
        let mut is_outdated = source.status == Status::Pending || self.pass.awaits_lookups(position);
        for (other, hash) in &source.lookups {
            is_outdated |= self.record(other)?.source.as_ref().map(|other| other.hash) != *hash;
        }
        if is_outdated {
            self.enqueue(Kind::Remap, id.0, &id.1);
        }
        Ok(is_outdated)
    }

    /// Writes all affected rows. [`Batch::index_rows`] must follow.
    pub(super) fn write_rows(&mut self) -> Result<(), Fault> {
        let rows = std::mem::take(&mut self.rows);
        for (id, local) in &rows {
            if self.pass.is_reverse() {
                self.overwrite_row(id, local)?;
            } else {
                self.write_owned_row(id, local)?;
            }
        }
        self.rows = rows;
        Ok(())
    }

    /// Updates the indexes once for all written rows.
    pub(super) fn index_rows(&mut self, updates: &[Update]) -> Result<(), Fault> {
        let (pass, rows) = (self.pass, std::mem::take(&mut self.rows));
        let unskipped = updates.iter().find(|one| !pass.is_skipped(one.position, &one.key));
        match unskipped.or(updates.first()) {
            Some(first) => self.check_indexes(&rows, first),
            None => Ok(()),
        }
    }

    fn write_owned_row(&mut self, id: &RowId, local: &LocalRow) -> Result<(), Fault> {
        let (pass, (position, key)) = (self.pass, &local.source);
        let stored_hash = local.stored.as_ref().map(|stored| stored.hash(&id.1));
        let live = local.stored.as_ref().filter(|stored| !has_expired(stored, pass.time));
        let foreign = live.filter(|_| local.recorded != Some(stored_hash));
        let (is_owned, hash) = match foreign {
            _ if local.is_abandoned && !local.is_claimed => (false, None),
            // The source no longer has the row, but this cluster has changed it.
            Some(_) if !local.is_claimed => (false, None),
            Some(stored) if !pass.state.options.overwrite && !self.can_adopt(id, stored, local)? => {
                let reason = format!(
                    "row {:?} of table {} differs from the source's, and was written in this cluster or copied by an \
                     earlier release; to replace all such rows, resume with --overwrite",
                    String::from_utf8_lossy(&id.1),
                    pass.origin.table_of(id.0)
                );
                return Err(Fault::stuck(*position, key, reason));
            }
            Some(_) | None => (true, self.store(id, local)?),
        };
        let record = self.record(id)?;
        record.target = record
            .target
            .take()
            .filter(|target| is_owned && !target.owners.is_empty());
        if let Some(target) = &mut record.target {
            (target.hash, target.lacks_main_part) = (hash, local.row.lacks_main_part);
        }
        if let Some(target) = self.totals(id.0) {
            target.produced.replace(local.recorded.flatten(), hash);
            if has_passed(target.audit.as_ref(), &id.1) {
                let before = stored_hash.filter(|_| local.recorded.is_none());
                target.target_only.replace(before, stored_hash.filter(|_| !is_owned));
            }
        }
        Ok(())
    }

    /// Writes a row of a reverse migration, for which every local row counts as produced.
    fn overwrite_row(&mut self, id: &RowId, local: &LocalRow) -> Result<(), Fault> {
        let hash = self.store(id, local)?;
        if self.pass.has_records() {
            let target = &mut self.record(id)?.target;
            let survivor = target
                .take()
                .filter(|it| it.has_lost_parts && it.hash == hash && !local.is_claimed);
            let partial = local.row.lacks_main_part.then(|| TargetRecord {
                lacks_main_part: true,
                ..TargetRecord::default()
            });
            *target = partial.or(survivor);
        }
        if let Some(target) = self.totals(id.0) {
            let before = local.stored.as_ref().map(|stored| stored.hash(&id.1));
            target.produced.replace(before, hash);
        }
        Ok(())
    }

    fn totals(&mut self, space: u64) -> Option<&mut TargetState> {
        let current = self.pass.target(space)?;
        Some(self.staged.targets.entry(space).or_insert_with(|| current.clone()))
    }

    /// Returns whether a row that the migration did not write already has the content that it is to get.
    fn can_adopt(&mut self, id: &RowId, stored: &RowImage, local: &LocalRow) -> Result<bool, Fault> {
        let Some(image) = &local.row.image else {
            return Ok(false);
        };
        let table = self.pass.origin.table_of(id.0);
        let [stored, image] = [stored, image].map(|image| self.imports.as_written(table, &id.1, image));
        match (stored, image) {
            (Ok(stored), Ok(image)) => Ok(stored == image),
            (Err(Misuse::Stop(stop)), _) | (_, Err(Misuse::Stop(stop))) => Err(Fault::Stop(stop)),
            (Err(Misuse::Failed(_)), _) | (_, Err(Misuse::Failed(_))) => Ok(false),
        }
    }

    /// Writes or deletes a row, unless that would change nothing. Returns the hash of the resulting row.
    fn store(&mut self, id: &RowId, local: &LocalRow) -> Result<Option<u128>, Fault> {
        let (position, key) = &local.source;
        let is_changed = local.row.image != local.stored || local.is_recreated;
        let written = self.store_with_remainders(id, local, is_changed);
        let written = written.map_err(|misuse| Fault::of(*position, key, misuse))?;
        if is_changed && self.pass.replays_commands {
            self.written.insert(id.clone(), written.clone());
        }
        if is_changed {
            let progress = &mut self.counters(*position).1;
            match written {
                Some(_) => progress.written += 1,
                None => progress.deleted += 1,
            }
        }
        Ok(written.map(|written| written.hash(&id.1)))
    }

    fn store_with_remainders(
        &mut self,
        id: &RowId,
        local: &LocalRow,
        is_changed: bool,
    ) -> Result<Option<RowImage>, Misuse> {
        let (table, key) = (self.pass.origin.table_of(id.0), &id.1[..]);
        let mut written = local.stored.clone();
        if is_changed {
            if local.is_recreated {
                self.imports.write_image(table, key, None)?;
            } else if let Some(original) = &local.original {
                self.imports.retain_original(table, key, original.shape, None)?;
            }
            written = self.imports.write_image(table, key, local.row.image.as_ref())?;
        }
        if let Some(Row { shape, document }) = &local.original {
            self.imports.retain_original(table, key, *shape, Some(document))?;
        }
        if !local.displaced.is_empty() {
            self.imports.displace_own(table, key, table, &local.displaced)?;
        }
        for (_, space, part) in self.displaced_parts.iter().filter(|(main, ..)| main == id) {
            let (origin, part) = (self.pass.origin.table_of(*space), Item::whole(Some(part.clone())));
            self.imports.displace_own(table, key, origin, &[part])?;
        }
        Ok(written)
    }

    /// Updates the indexes. A new duplicate in a unique index fails the batch if the copy is consistent. Otherwise, the
    /// other row may be outdated, so the value is checked again later.
    fn check_indexes(&mut self, rows: &BTreeMap<RowId, LocalRow>, first: &Update) -> Result<(), Fault> {
        let pass = self.pass;
        let duplicates = self.imports.finish_replication();
        let is_consistent = !pass.state.is_scanning() && !pass.state.has_queue && !self.staged.has_queue;
        for duplicate in duplicates.map_err(|misuse| Fault::of(first.position, &first.key, misuse))? {
            let mut targets = pass.state.targets.values();
            let space = targets
                .find(|target| target.table == Some(duplicate.table))
                .map(|it| it.space);
            if let Some(space) = space.filter(|_| !is_consistent) {
                let suffix = [duplicate.index.to_bytes(), duplicate.value].concat();
                self.enqueue(Kind::Unique, space, &suffix);
                continue;
            }
            let local = space.and_then(|space| rows.get(&(space, duplicate.rows.0.clone())));
            let (position, key) = local.map_or((first.position, &first.key), |it| (it.source.0, &it.source.1));
            return Err(Fault::Stuck(
                position,
                duplicate_of(key, &duplicate.name, &duplicate.rows),
            ));
        }
        Ok(())
    }
}

/// Describes a source row whose output, the first of `rows`, has the same value as the second in a unique index.
pub(super) fn duplicate_of(key: &Bytes, index: &str, rows: &(Bytes, Bytes)) -> RowViolation {
    let [row, other] = [&rows.0, &rows.1].map(|key| String::from_utf8_lossy(key));
    violation(
        key,
        format!("rows {row:?} and {other:?} have the same values in unique index {index}"),
    )
}

pub(super) fn has_expired(image: &RowImage, now: TimeMs) -> bool {
    image.expires_at.is_some_and(|at| at <= now)
}
