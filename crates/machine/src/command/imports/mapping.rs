//! Derives target rows from a source row. The result depends only on the row, the rows that it looks up, and the plan.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::programs::{Output, key_of};
use super::{Imports, RowName, metadata};
use crate::command::move_groups::{is_echo, run_query};
use crate::command::transform::program_input;
use crate::migration::model::journal::RowImage;
use crate::migration::model::mapping::{MappedMove, MappedRow, MappedTable, Mapping, Patch};
use crate::tables::model::json;
use crate::tables::model::moves::fields::with_fields_of;
use crate::tables::model::moves::{ambiguity, dropped_field};
use crate::{Feature, Misuse, MoveProgram, Row, TransformFailure, limits};

impl Imports<'_> {
    /// Returns the target rows of a source row. `looked_up` has the document of each of the table's lookups.
    pub(crate) fn map_row(
        &mut self,
        table: MappedTable<'_>,
        key: &[u8],
        row: &RowImage,
        looked_up: &[Option<Bytes>],
    ) -> Result<Vec<MappedRow>, Misuse> {
        let (mapping, name) = (table.mapping, RowName::of(table.spec, key));
        let mut rows = Vec::new();
        if table.spec.to.is_empty() {
            return Ok(rows);
        }
        for mut output in self.run_programs(table, key, row, looked_up)? {
            if output.shape.is_none() && output.patch.is_none() && self.has_collections() {
                output.document = metadata::complete_output(output.document, &row.document);
            }
            if !mapping.consumes(output.table) {
                rows.push(self.in_target_shape(output)?);
            } else if output.patch.is_some() {
                let reason = format!("table {} is moved, so a map must write whole rows to it", output.table);
                return Err(name.invalid(reason));
            } else {
                for one in mapping.moves_from(output.table) {
                    rows.extend(self.move_row(table, one, &output)?);
                }
            }
            if rows.len() > limits::MAPPED_ROWS_MAX {
                let max = limits::MAPPED_ROWS_MAX;
                return Err(name.invalid(format!("it maps to more than {max} rows")));
            }
        }
        check_rows(name, &rows)?;
        Ok(rows)
    }

    /// Returns the table and key of each target row of a source row. Unlike [`Self::map_row`], it converts no
    /// documents, so the target tables need not exist in this cluster.
    pub(crate) fn map_keys<'m>(
        &mut self,
        table: MappedTable<'m>,
        key: &[u8],
        row: &RowImage,
    ) -> Result<Vec<(&'m str, Bytes)>, Misuse> {
        let outputs = self.map_outputs(table, key, row)?;
        Ok(outputs.into_iter().map(|output| (output.table, output.key)).collect())
    }

    /// Like [`Self::map_keys`], but also returns the documents and parts that the programs output. A move changes only
    /// their tables and keys.
    pub(crate) fn map_outputs<'m>(
        &mut self,
        table: MappedTable<'m>,
        key: &[u8],
        row: &RowImage,
    ) -> Result<Vec<Output<'m>>, Misuse> {
        let mut outputs = Vec::new();
        for output in self.run_programs(table, key, row, &[])? {
            if !table.mapping.consumes(output.table) {
                outputs.push(output);
                continue;
            }
            for one in table.mapping.moves_from(output.table) {
                let key = self.moved_key(one, &output.key, &output.document)?;
                outputs.extend(key.map(|key| Output {
                    table: one.target,
                    key,
                    document: output.document.clone(),
                    shape: output.shape,
                    expires_at: output.expires_at,
                    patch: None,
                }));
            }
        }
        Ok(outputs)
    }

    fn in_target_shape(&mut self, output: Output<'_>) -> Result<MappedRow, Misuse> {
        let (_, shape) = self.tables.find(output.table)?;
        let from = output.shape.filter(|from| *from != shape);
        let original = from.map(|from| Row::new(from, output.document.clone()));
        let document = match from {
            Some(from) => self.convert_copy(output.table, &output.key, &output.document, (from, shape))?,
            None => output.document,
        };
        Ok(MappedRow {
            table: output.table.to_owned(),
            key: output.key,
            image: RowImage {
                shape,
                document,
                expires_at: output.expires_at,
            },
            patch: output.patch,
            is_transformed: output.shape != Some(shape),
            original,
        })
    }

    /// Runs one move on a row, as an upgrade or a revert within one cluster would.
    fn move_row(
        &mut self,
        table: MappedTable<'_>,
        one: MappedMove<'_>,
        row: &Output<'_>,
    ) -> Result<Option<MappedRow>, Misuse> {
        let (mapping, name) = (table.mapping, RowName::of_move(one, &row.key));
        let (_, shape) = self.tables.find(one.target)?;
        let program = one.direction.document.as_ref();
        let is_created = matches!(program, Some(MoveProgram::Jq { .. } | MoveProgram::Query { .. }));
        let spec = self.tables.version.manifest.table(one.target);
        let contract = self.tables.contract();
        let converts = |from| !mapping.moves_backward && spec.is_some_and(|spec| spec.converts_from(contract, from));
        let from = (row.shape).filter(|from| *from != shape && (!is_created || converts(*from)));
        let original = (from.filter(|_| program.is_none())).map(|from| Row::new(from, row.document.clone()));
        let document = match from {
            Some(from) => {
                self.path
                    .buffer
                    .convert(self.tables.version, one.target, &row.key, &row.document, from, shape)?
            }
            None => row.document.clone(),
        };
        let Some(key) = self.moved_key(one, &row.key, &document)? else {
            return Ok(None);
        };
        let siblings = || mapping.moves_from(one.source).map(|other| other.direction);
        let dropped = dropped_field(siblings(), &document).map_err(|_| name.not_an_object())?;
        if let Some(field) = dropped.filter(|_| !table.may_omit_fields) {
            return Err(name.invalid(format!("no move copies its field {field}")));
        }
        if self.tables.catalog.has(Feature::RepeatedFields)
            && !table.may_omit_fields
            && let Some(reason) = ambiguity(siblings(), &document)
        {
            return Err(name.invalid(reason));
        }
        let mut patch = program.and_then(|program| patch_of(mapping, one, program, &row.key));
        if let Some(patch) = patch.as_mut().filter(|_| self.tables.catalog.has(Feature::Remainders)) {
            // Without a main part, nothing else would carry a change of the expiry time back.
            patch.sets_expiry |= !patch.has_main_part;
        }
        let document = match program.filter(|_| patch.is_none()) {
            None => Some(document),
            Some(program) => self.combine(name, program, Some(&document), None)?,
        };
        Ok(document.map(|document| MappedRow {
            table: one.target.to_owned(),
            key,
            image: RowImage {
                shape,
                document,
                expires_at: row.expires_at,
            },
            patch,
            is_transformed: true,
            original,
        }))
    }

    /// Returns a row's key in a move's target table, or `None` if the move does not apply to the row.
    pub(super) fn moved_key(
        &mut self,
        one: MappedMove<'_>,
        key: &Bytes,
        document: &[u8],
    ) -> Result<Option<Bytes>, Misuse> {
        let Some(program) = &one.direction.key else {
            return Ok(Some(key.clone()));
        };
        let name = RowName::of_move(one, key);
        let output = self.run_move_program(name, program, Some(document), None)?;
        let moved = output.map(|output| key_of(&output)).transpose();
        moved.map_err(|reason| name.invalid(reason))
    }

    /// Combines a part, which is `None` if it was deleted, with the `existing` target document. Returns `None` if the
    /// result is no document.
    pub(super) fn combine(
        &mut self,
        name: RowName<'_>,
        program: &MoveProgram,
        part: Option<&[u8]>,
        existing: Option<&[u8]>,
    ) -> Result<Option<Bytes>, Misuse> {
        let (result, may_be_empty) = match program {
            MoveProgram::Pick { fields } => (with_fields_of(existing, part, fields, true), false),
            MoveProgram::Keep { fields } => (with_fields_of(part, existing, fields, false), part.is_some()),
            MoveProgram::Jq { .. } | MoveProgram::Query { .. } => {
                return self.run_move_program(name, program, part, Some(existing));
            }
        };
        let document = result.map_err(|_| name.not_an_object())?;
        Ok((may_be_empty || document != b"{}").then(|| document.into()))
    }

    /// Runs a move's jq program or query. Returns `None` if the output is null.
    fn run_move_program(
        &mut self,
        name: RowName<'_>,
        program: &MoveProgram,
        document: Option<&[u8]>,
        target: Option<Option<&[u8]>>,
    ) -> Result<Option<Bytes>, Misuse> {
        let input = program_input(name.key, document, target).ok_or_else(|| name.unreadable())?;
        let output = match program {
            MoveProgram::Jq { text } => self.run_jq(name, text, &input)?,
            MoveProgram::Query { name: query } => {
                run_query(self.tables.version, self.path.buffer.converter, query, &input)
                    .map_err(|error| name.program_error(error))?
            }
            MoveProgram::Pick { .. } | MoveProgram::Keep { .. } => {
                return Err(name.invalid("a list of fields cannot compute a key"));
            }
        };
        if is_echo(&output) {
            return Err(name.invalid("the move's program returns its whole input; the row is `.document` of that"));
        }
        Ok((output.trim_ascii() != b"null").then_some(output))
    }
}

impl<'r> RowName<'r> {
    pub(super) fn of_move(one: MappedMove<'r>, key: &'r [u8]) -> RowName<'r> {
        RowName {
            from: one.source,
            to: one.target,
            key,
        }
    }
}

impl Mapping {
    /// Returns the tables and patches that a row of `table` can provide under its own key, whatever its document is.
    pub(crate) fn parts_of<'m>(&'m self, table: &'m str, key: &Bytes) -> Vec<(&'m str, Option<Patch>)> {
        if !self.consumes(table) {
            return vec![(table, None)];
        }
        let part = |one: MappedMove<'m>| {
            let program = one.direction.document.as_ref();
            (
                one.target,
                program.and_then(|program| patch_of(self, one, program, key)),
            )
        };
        self.moves_from(table).map(part).collect()
    }
}

/// Returns a move's patch, or `None` if the move alone determines the target row. A backward program may always read
/// the target row, to retain data that the later version no longer stores.
fn patch_of(mapping: &Mapping, one: MappedMove<'_>, program: &MoveProgram, key: &Bytes) -> Option<Patch> {
    let parts = || mapping.directed_moves().filter(|other| other.target == one.target);
    let is_only_part = parts().count() == 1;
    let reads_key = matches!(program, MoveProgram::Jq { .. } | MoveProgram::Query { .. });
    (mapping.moves_backward || !is_only_part).then(|| Patch {
        program: program.clone(),
        source_key: if reads_key { key.clone() } else { Bytes::new() },
        is_only_part,
        has_main_part: parts().any(|part| matches!(part.direction.document, Some(MoveProgram::Keep { .. }))),
        sets_expiry: !(mapping.moves_backward && matches!(program, MoveProgram::Pick { .. })),
    })
}

/// Checks the sizes of a source row's results, and that they do not overwrite each other.
fn check_rows(name: RowName<'_>, rows: &[MappedRow]) -> Result<(), Misuse> {
    let mut seen = BTreeSet::<(&String, &Bytes, Option<u64>)>::new();
    for row in rows {
        if row.key.is_empty() || row.key.len() > limits::KEY_BYTES_MAX {
            let (bytes, max) = (row.key.len(), limits::KEY_BYTES_MAX);
            return Err(name.invalid(format!("its target key has {bytes} bytes, but 1 to {max} are allowed")));
        }
        if row.image.document.len() > limits::DOCUMENT_BYTES_MAX {
            let bytes = row.image.document.len() as u64;
            return Err(name.failed(TransformFailure::TooLarge { bytes }));
        }
        let is_field_patch =
            |patch: &Patch| matches!(patch.program, MoveProgram::Pick { .. } | MoveProgram::Keep { .. });
        if row.patch.as_ref().is_some_and(is_field_patch) && !json::is_object(&row.image.document) {
            return Err(name.not_an_object());
        }
        if rows.len() == 1 {
            break;
        }
        let place = |slot| (&row.table, &row.key, slot);
        let slot = row.patch.as_ref().map(Patch::slot);
        let mut others = seen.range(place(None)..=place(Some(u64::MAX)));
        if others.any(|(.., other)| slot.is_none() || other.is_none() || *other == slot) {
            let (key, table) = (String::from_utf8_lossy(&row.key), &row.table);
            return Err(name.invalid(format!("it maps to row {key:?} of table {table} more than once")));
        }
        seen.insert(place(slot));
    }
    Ok(())
}
