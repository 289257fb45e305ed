//! Merges the changes of a reverse migration with the values that only this cluster's layout can represent.
//!
//! The values stay in their rows. A change replaces one only if the mapping gives another value for it than it gave for
//! the previous source row, and the replaced value is then displaced.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::batch::{Batch, Fault, Update, UpdateCause};
use super::ledger::{Output, RowId};
use super::sources::Claim;
use super::targets::has_expired;
use crate::Misuse;
use crate::command::buffer::attempt;
use crate::command::imports::ForeignWrite;
use crate::migration::model::journal::{RowImage, SourceRow};
use crate::migration::model::mapping::{MappedRow, Patch, PatchedRow};
use crate::tables::model::remainders::patch::{is_equal, split};

/// The state with which the new document of a local row is compared.
pub(super) struct Base {
    /// The local row before the batch, in the active shape.
    actual: Option<RowImage>,
    /// The result of applying the previous source rows to `actual`, or `None` if a program has failed.
    derived: Option<PatchedRow>,
    /// Whether every source row that affects it exists before and after the batch.
    is_update: bool,
    /// Whether its source row has another part in this cluster.
    has_sibling: bool,
    /// The table position and the key of the source row that is reported if the merge fails.
    source: (usize, Bytes),
}

/// The bases of a batch, by the key that each local row has afterwards.
pub(super) type Bases = BTreeMap<RowId, Base>;

impl Batch<'_> {
    /// Adds the bases of an update, whose outputs change from `old` to `new`.
    pub(super) fn add_bases(
        &mut self,
        update: &Update,
        (old, new): (&[Output], &[Claim]),
        bases: &mut Bases,
    ) -> Result<(), Misuse> {
        let (pass, position) = (self.pass, update.position);
        let spec = &pass.plan.tables[position];
        // The source may have been upgraded to this cluster's shape, which has not given it this cluster's values.
        let was_converted = |claim: &Claim| self.imports.has_foreign_shape(&claim.mapped.table);
        let has_other_layout = pass.state.mapping.consumes(&spec.to) || new.iter().any(was_converted);
        if !pass.retains_values || !has_other_layout || !pass.state.mapping.changes_only_layout(spec, position) {
            return Ok(());
        }
        let actual = old.iter().map(|output| self.actual_image(&output.row));
        let actual: Vec<_> = actual.collect::<Result<_, _>>()?;
        let (before, exists) = match &update.cause {
            UpdateCause::Changed { is_recreated: true, .. } | UpdateCause::Queued => return Ok(()),
            UpdateCause::Changed { before, after, .. } => {
                (Some(before.as_ref().map(|it| it.image.clone())), after.is_some())
            }
            UpdateCause::Scanned { row: None, .. } => return Ok(()),
            UpdateCause::Scanned { row: Some(row), .. } => (attempt(self.previous_row(update, row, old))?, true),
        };
        let is_update = exists && before != Some(None);
        let previous = match before {
            Some(Some(before)) => attempt(self.imports.map_row(pass.table(position), &update.key, &before, &[]))?,
            Some(None) => Some(Vec::new()),
            None => None,
        };
        let has_sibling = old.len() > 1 && actual.iter().any(Option::is_some);
        for (output, actual) in old.iter().zip(actual) {
            let is_whole = output.patch.as_ref().is_none_or(|patch| patch.is_only_part);
            // A part that has outlived an earlier source row is displaced by the new one.
            let has_outlived = exists && actual.is_some() && old.len() > 1 && !pass.state.mapping.moves_backward;
            if is_whole && !is_update && !has_outlived {
                continue;
            }
            let rekeyed = new.iter().find(|it| is_whole && it.output.row.0 == output.row.0);
            let base = bases.entry(rekeyed.map_or(output, |it| &it.output).row.clone());
            let base = base.or_insert_with(|| Base {
                derived: Some(PatchedRow {
                    image: actual.clone(),
                    lacks_main_part: false,
                }),
                actual,
                is_update,
                has_sibling,
                source: (position, update.key.clone()),
            });
            base.is_update &= is_update;
            base.derived = match previous.as_deref().zip(base.derived.take()) {
                Some((previous, derived)) => attempt(self.apply_previous(output, previous, derived))?,
                None => None,
            };
        }
        Ok(())
    }

    /// Returns a local row as it was before the batch, in the active shape. It includes a row that has expired, because
    /// this cluster may lag behind the write that has extended its life.
    pub(super) fn actual_image(&mut self, id: &RowId) -> Result<Option<RowImage>, Misuse> {
        let Some(stored) = self.stored_image(id)? else {
            return Ok(None);
        };
        let converted = attempt(self.imports.as_written(self.pass.origin.table_of(id.0), &id.1, &stored))?;
        let expires_at = stored.expires_at;
        Ok(converted.map(|image| RowImage { expires_at, ..image }))
    }

    /// Derives the previous state of a scanned row from its local rows, because the journal no longer has it.
    fn previous_row(&mut self, update: &Update, row: &SourceRow, old: &[Output]) -> Result<Option<RowImage>, Misuse> {
        let (table, shape) = (self.pass.table(update.position), row.image.shape);
        // An expiry time that no local row has is a change.
        let mut times = Vec::new();
        for output in old {
            times.extend(self.stored_image(&output.row)?.map(|it| it.expires_at));
        }
        let expires_at = match times.first() {
            Some(first) if !times.contains(&row.image.expires_at) => *first,
            Some(_) | None => row.image.expires_at,
        };
        let pass = self.pass;
        let rows = old.iter().map(|it| (pass.origin.table_of(it.row.0), &it.row.1[..]));
        let rows: Vec<_> = rows.collect();
        let document = self.imports.unmap_row(table, pass.plan.cluster, &rows, shape)?;
        Ok(document.map(|document| RowImage {
            shape,
            document,
            expires_at,
        }))
    }

    /// Returns `row` with the part that the previous source row provided for `output`.
    fn apply_previous(
        &mut self,
        output: &Output,
        previous: &[MappedRow],
        row: PatchedRow,
    ) -> Result<PatchedRow, Misuse> {
        let (table, key) = (self.pass.origin.table_of(output.row.0), &output.row.1);
        let is_output =
            |it: &&MappedRow| it.table == table && it.key == key && it.patch.as_ref().map(Patch::slot) == output.slot();
        match (previous.iter().find(is_output), &output.patch) {
            (Some(part), _) => self.imports.apply_patch(part, row),
            (None, Some(patch)) => self.imports.remove_patch(table, key, patch, row),
            (None, None) => Ok(PatchedRow::default()),
        }
    }

    /// Restores the local values in the rows that the batch is about to write.
    pub(super) fn merge(&mut self, bases: Bases) -> Result<(), Fault> {
        for (id, base) in bases {
            let merged = self.merge_row(&id, &base);
            merged.map_err(|misuse| Fault::of(base.source.0, &base.source.1, misuse))?;
        }
        Ok(())
    }

    /// Deletes the selected merged rows that have lost their last part, and so have only fields that no move lists.
    pub(super) fn delete_emptied_rows(&mut self, is_selected: &dyn Fn(&RowId) -> bool) {
        let (pass, mapping) = (self.pass, &self.pass.state.mapping);
        if !pass.retains_values || mapping.moves_backward {
            return;
        }
        for (id, local) in self.rows.iter_mut().filter(|(id, _)| is_selected(id)) {
            let table = pass.origin.table_of(id.0);
            let parts = |row: &Option<RowImage>| mapping.listed_parts(table, &row.as_ref()?.document);
            let is_merged = mapping.directed_moves().filter(|one| one.target == table).count() > 1;
            if is_merged && parts(&local.stored) > Some(0) && parts(&local.row.image) == Some(0) {
                local.row = PatchedRow::default();
            }
        }
    }

    fn merge_row(&mut self, id: &RowId, base: &Base) -> Result<(), Misuse> {
        let local = self.rows.get_mut(id);
        let Some(local) = local.filter(|local| base.is_update || !local.is_recreated) else {
            return Ok(());
        };
        let before = base.derived.as_ref().map(|derived| derived.image.as_ref());
        let after = local.row.image.as_ref();
        // `before` has the time of only one part.
        let is_joined = self.pass.state.mapping.moves_backward && !local.part_times.is_empty();
        let has_new_time = is_joined
            && base
                .actual
                .as_ref()
                .zip(after)
                .is_some_and(|(old, new)| old.expires_at != new.expires_at);
        let is_unchanged = base.is_update && !has_new_time && before.is_some_and(|before| is_same(before, after));
        let is_due = |row: Option<&RowImage>| row.is_some_and(|row| has_expired(row, self.pass.time));
        match (&base.actual, after) {
            (Some(_), _) if is_unchanged => local.row.image.clone_from(&base.actual),
            // This cluster's version has deleted the part, or has never had it.
            (None, Some(_)) if is_unchanged && base.has_sibling && !is_due(after) => local.row.image = None,
            // The row has ended with an expiry time that only this cluster's version knows.
            (Some(actual), Some(_)) if is_due(Some(actual)) && !is_due(before.flatten()) => {}
            // A row that had no source row is displaced as a whole, as in the other cluster.
            (Some(actual), Some(after)) if before == Some(None) => {
                local.displaced = split(Some(&actual.document), None, Some(&after.document)).displaced;
            }
            (Some(actual), Some(after)) => {
                let (document, displaced) = self.imports.merge_foreign(&ForeignWrite {
                    table: self.pass.origin.table_of(id.0),
                    key: &id.1,
                    actual: &actual.document,
                    before: before.flatten().map(|before| &before.document[..]),
                    after: &after.document,
                    foreign_shape: local.original.as_ref().map(|original| original.shape),
                })?;
                local.row.image = Some(RowImage { document, ..*after });
                local.displaced = displaced;
            }
            (Some(_) | None, _) => {}
        }
        Ok(())
    }
}

/// Returns whether two rows have equal documents and expiry times.
fn is_same(one: Option<&RowImage>, other: Option<&RowImage>) -> bool {
    let [documents, others] = [one, other].map(|row| row.map(|row| &row.document[..]));
    is_equal(documents, others) && one.map(|row| row.expires_at) == other.map(|row| row.expires_at)
}
