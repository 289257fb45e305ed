//! Checks that the reverse mapping leads from a source row's outputs back to that row.
//!
//! A reverse migration has no provenance. If a table changes keys, it replaces the rows that the reverse mapping outputs
//! for the previous state of a changed row, so it would never update a row that the reverse mapping omits.

use bytes::Bytes;

use super::batch::Batch;
use super::request::Running;
use super::sources::Claim;
use crate::migration::model::mapping::{MappedRow, MappedTable, Mapping, PatchedRow};
use crate::{MigrationTable, Misuse, Stop};

/// The migration that would run in the opposite direction after a switch.
pub(super) struct Inverse {
    tables: Vec<MigrationTable>,
    mapping: Mapping,
    /// The positions in the forward plan of the tables whose rows are checked.
    checked: Vec<usize>,
}

impl Inverse {
    /// Returns `None` for a reverse migration, if no reversible table changes keys, or if the mapping has no inverse.
    pub(super) fn of(running: Running<'_>) -> Option<Inverse> {
        let (forward, tables) = (&running.state.mapping, &running.migration.plan.tables);
        let is_reversible =
            |(position, spec): &(usize, &MigrationTable)| forward.irreversible_table(spec, *position).is_none();
        let changes_keys = |(position, spec): &(usize, &MigrationTable)| {
            !forward.rules(*position).map.is_empty() || forward.key_moves().any(|source| source == spec.to)
        };
        let checked = tables.iter().enumerate().filter(changes_keys).filter(is_reversible);
        let checked: Vec<usize> = checked.map(|(position, _)| position).collect();
        if checked.is_empty() || running.origin.is_reverse {
            return None;
        }
        let reversible = tables.iter().enumerate().filter(is_reversible);
        let (tables, mapping) = forward.reverse_tables(reversible).ok()?;
        Some(Inverse {
            tables,
            mapping,
            checked,
        })
    }

    fn table(&self, name: &str) -> Option<MappedTable<'_>> {
        let position = self.tables.iter().position(|table| table.from == name)?;
        Some(MappedTable {
            mapping: &self.mapping,
            spec: &self.tables[position],
            position,
            may_omit_fields: false,
        })
    }
}

impl Mapping {
    /// Returns the source table of each move that has a key program in either direction.
    pub(crate) fn key_moves(&self) -> impl Iterator<Item = &str> {
        let moves = self.moves.iter().zip(self.directed_moves());
        let moves = moves.filter(|(one, _)| one.forward.key.is_some() || one.back.key.is_some());
        moves.map(|(_, directed)| directed.source)
    }
}

impl Batch<'_> {
    /// Returns whether some output of a source row leads back to it, and no whole-row output leads to another row. A
    /// reverse program that fails makes the row irreversible, and does not block the migration.
    pub(super) fn leads_back(&mut self, position: usize, key: &Bytes, outputs: &[Claim]) -> Result<bool, Stop> {
        let pass = self.pass;
        let Some(inverse) = pass.inverse.as_ref().filter(|it| it.checked.contains(&position)) else {
            return Ok(true);
        };
        let own = (pass.plan.tables[position].from.as_str(), key.clone());
        let (mut has_rows, mut is_found) = (false, false);
        for Claim { mapped, .. } in outputs {
            let rows = match self.reverse_keys(inverse, mapped) {
                Ok(Some(rows)) => rows,
                Ok(None) => continue,
                Err(Misuse::Failed(_)) => return Ok(false),
                Err(Misuse::Stop(stop)) => return Err(stop),
            };
            // A row that consists of parts also leads to the source rows of its other parts.
            if mapped.patch.is_none() && rows.iter().any(|row| *row != own) {
                return Ok(false);
            }
            has_rows = true;
            is_found |= rows.contains(&own);
        }
        Ok(is_found || !has_rows)
    }

    /// Returns the source rows that an output maps back to, or `None` if it is an empty part. A part is mapped without
    /// the row's other parts, so that the result does not depend on the order in which they arrive.
    fn reverse_keys<'i>(
        &mut self,
        inverse: &'i Inverse,
        output: &MappedRow,
    ) -> Result<Option<Vec<(&'i str, Bytes)>>, Misuse> {
        let row = self.imports.apply_patch(output, PatchedRow::default())?;
        let reversed = inverse.table(&output.table).zip(row.image);
        let keys = reversed.map(|(table, image)| self.imports.map_keys(table, &output.key, &image));
        keys.transpose()
    }
}
