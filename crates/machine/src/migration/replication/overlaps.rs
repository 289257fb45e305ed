//! Finds the source rows whose values a reverse migration loses, because its map sends another row to the same field.
//!
//! A reverse migration has no provenance, so the forward map tells which source rows a local row consisted of. A row
//! counts as overwritten until the source changes or deletes it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::batch::{Batch, Fault, Update};
use super::ledger::{Output, RowId, SourceRecord, Status};
use super::sources::Claim;
use crate::command::buffer::attempt;
use crate::migration::model::journal::RowImage;
use crate::migration::model::mapping::{MappedRow, Patch, PatchedRow};
use crate::tables::model::remainders::patch::is_equal;
use crate::{Misuse, MoveProgram, StateError};

/// The position of a source table in the plan, and a key.
type Source = (usize, Bytes);

/// A part of a local row that an update writes or removes.
pub(super) struct Part {
    source: Source,
    patch: Option<Patch>,
    /// The new content, or `None` for a part that the source row had before the update.
    mapped: Option<MappedRow>,
    /// Whether the local row should have had the part before the update.
    was_stored: bool,
}

/// The parts that a round of updates changes, by local row.
pub(super) type Parts = BTreeMap<RowId, Vec<Part>>;

/// Returns whether two outputs of a map can write the same field. An output without a patch writes all fields.
pub(super) fn overlaps(one: Option<&Patch>, other: Option<&Patch>) -> bool {
    let is_within = |field: &String, parents: &[String]| {
        let mut rests = parents.iter().filter_map(|parent| field.strip_prefix(parent.as_str()));
        rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    match (one.map(|it| &it.program), other.map(|it| &it.program)) {
        (Some(MoveProgram::Pick { fields }), Some(MoveProgram::Pick { fields: others })) => {
            fields.iter().any(|it| is_within(it, others)) || others.iter().any(|it| is_within(it, fields))
        }
        (Some(MoveProgram::Pick { fields }), Some(MoveProgram::Keep { fields: excepted }))
        | (Some(MoveProgram::Keep { fields: excepted }), Some(MoveProgram::Pick { fields })) => {
            !fields.iter().all(|it| is_within(it, excepted))
        }
        _ => true,
    }
}

impl Batch<'_> {
    /// Adds the parts of an update, whose outputs change from `old` to `new`. `status` is that of the row before the
    /// update, after which it no longer counts as overwritten.
    pub(super) fn add_parts(
        &mut self,
        update: &Update,
        status: Option<Status>,
        (old, new): (&[Output], &[Claim]),
        parts: &mut Parts,
    ) {
        let (pass, position) = (self.pass, update.position);
        if !pass.inverse.as_ref().is_some_and(|it| it.checked.contains(&position)) {
            return;
        }
        let switch = pass.plan.since;
        let was_overwritten = status == Some(Status::Overwritten { switch });
        let state = &mut self.counters(position).0;
        state.overwritten = state.overwritten.saturating_sub(u64::from(was_overwritten));
        let old = old.iter().map(|output| (output, None));
        let new = new.iter().map(|claim| (&claim.output, Some(claim.mapped.clone())));
        for (output, mapped) in old.chain(new) {
            parts.entry(output.row.clone()).or_default().push(Part {
                source: (position, update.key.clone()),
                patch: output.patch.clone(),
                was_stored: mapped.is_none() && !was_overwritten,
                mapped,
            });
        }
    }

    /// Records each source row whose part overlaps a changed part of another row, and is missing from the result.
    pub(super) fn record_overwritten_rows(&mut self, parts: Parts, updates: &[Update]) -> Result<(), Fault> {
        let Some(first) = updates.first().filter(|_| !parts.is_empty()) else {
            return Ok(());
        };
        let fault = |misuse| Fault::of(first.position, &first.key, misuse);
        let updated: BTreeSet<Source> = updates.iter().map(|it| (it.position, it.key.clone())).collect();
        for (id, parts) in parts {
            let mut expected = self.unchanged_parts(&id, &parts, &updated).map_err(fault)?;
            expected.extend(
                parts
                    .iter()
                    .filter_map(|it| Some((it.source.clone(), it.mapped.clone()?))),
            );
            for (source, mapped) in expected {
                let mut others = parts.iter().filter(|it| it.source != source);
                if others.any(|it| overlaps(it.patch.as_ref(), mapped.patch.as_ref()))
                    && !self.has_part(&id, &mapped).map_err(fault)?
                {
                    self.mark_overwritten(source)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the parts of a local row that belong to source rows which are not `updated`.
    fn unchanged_parts(
        &mut self,
        id: &RowId,
        changed: &[Part],
        updated: &BTreeSet<Source>,
    ) -> Result<Vec<(Source, MappedRow)>, Misuse> {
        let (pass, mut parts) = (self.pass, Vec::new());
        let name = pass.origin.table_of(id.0);
        let forward = pass.inverse.as_ref().and_then(|inverse| inverse.table(name));
        let Some((forward, row)) = forward.zip(self.actual_image(id)?) else {
            return Ok(parts);
        };
        let outputs = attempt(self.imports.map_outputs(forward, &id.1, &row))?.unwrap_or_default();
        let outputs = outputs.into_iter().filter_map(|output| {
            let image = RowImage {
                shape: row.shape,
                document: output.document,
                expires_at: output.expires_at,
            };
            Some(((pass.position_named(output.table)?, output.key), image))
        });
        let sources: BTreeMap<Source, RowImage> = outputs.collect();
        // The source has stored this row under another key than the map gives it, so the outputs need not exist there.
        if changed
            .iter()
            .any(|it| it.was_stored && !sources.contains_key(&it.source))
        {
            return Ok(parts);
        }
        self.staged.compared += sources.len();
        for (source, image) in sources.iter().filter(|(source, _)| !updated.contains(*source)) {
            let rows = attempt(self.imports.map_row(pass.table(source.0), &source.1, image, &[]))?;
            let rows = rows.into_iter().flatten();
            let own = rows.filter(|it| it.table == name && it.key == id.1);
            parts.extend(own.map(|mapped| (source.clone(), mapped)));
        }
        Ok(parts)
    }

    /// Returns whether the pending document of a local row has exactly the values of a part.
    fn has_part(&mut self, id: &RowId, part: &MappedRow) -> Result<bool, Misuse> {
        let document = |row: &PatchedRow| row.image.as_ref().map(|image| image.document.clone());
        let row = self.rows.get(id).map(|local| local.row.clone()).unwrap_or_default();
        let pending = document(&row);
        let patched = attempt(self.imports.apply_patch(part, row))?;
        Ok(patched.is_some_and(|patched| is_equal(document(&patched).as_deref(), pending.as_deref())))
    }

    fn mark_overwritten(&mut self, (position, key): Source) -> Result<(), StateError> {
        let (id, own) = (self.pass.source_id(position, &key), self.pass.plan.since);
        let record = &mut self.record(&id)?.source;
        // The reverse migrations after other switches share the records.
        if let Some(Status::Overwritten { switch } | Status::LeftOut { switch, .. }) =
            record.as_ref().map(|it| it.status)
            && switch == own
        {
            return Ok(());
        }
        *record = Some(SourceRecord {
            status: Status::Overwritten { switch: own },
            ..SourceRecord::default()
        });
        let state = &mut self.counters(position).0;
        state.overwritten += 1;
        state.overlap_key = key;
        Ok(())
    }
}
