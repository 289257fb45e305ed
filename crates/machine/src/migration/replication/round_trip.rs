//! Checks that the reverse mapping leads from a source row's outputs back to that row.
//!
//! A reverse migration has no provenance. If a table changes keys, it replaces the rows that the reverse mapping outputs
//! for the previous state of a changed row, so it would never update a row that the reverse mapping omits.

use bytes::Bytes;

use super::batch::Batch;
use super::overlaps::overlaps;
use super::request::Running;
use super::sources::Claim;
use crate::command::imports::MapOutput;
use crate::migration::model::mapping::{MappedRow, MappedTable, Mapping, PatchedRow};
use crate::{Feature, MigrationTable, Misuse, Stop};

/// The migration that would run in the opposite direction after a switch.
pub(super) struct Inverse {
    tables: Vec<MigrationTable>,
    mapping: Mapping,
    /// The positions in the running plan of the tables whose rows are checked.
    pub(super) checked: Vec<usize>,
    reports_overlaps: bool,
}

impl Inverse {
    /// Returns `None` if no rows must be checked: no reversible table changes keys, or the mapping has no inverse.
    pub(super) fn of(running: Running<'_>) -> Option<Inverse> {
        let reports_overlaps = running.catalog.has(Feature::MapOverlaps);
        if running.origin.is_reverse {
            return reports_overlaps.then(|| Inverse::of_reverse(running)).flatten();
        }
        let (forward, tables) = (&running.state.mapping, &running.migration.plan.tables);
        let is_reversible =
            |(position, spec): &(usize, &MigrationTable)| forward.irreversible_table(spec, *position).is_none();
        let changes_keys = |(position, spec): &(usize, &MigrationTable)| {
            !forward.rules(*position).map.is_empty() || forward.key_moves().any(|source| source == spec.to)
        };
        let checked = tables.iter().enumerate().filter(changes_keys).filter(is_reversible);
        let checked: Vec<usize> = checked.map(|(position, _)| position).collect();
        if checked.is_empty() {
            return None;
        }
        let reversible = tables.iter().enumerate().filter(is_reversible);
        let (tables, mapping) = forward.reverse_tables(reversible).ok()?;
        Some(Inverse {
            tables,
            mapping,
            checked,
            reports_overlaps,
        })
    }

    /// Returns the maps of the migration that a reverse migration reverses, or `None` if it has no map itself. Those
    /// with lookups are omitted, because the looked-up rows are not available.
    fn of_reverse(running: Running<'_>) -> Option<Inverse> {
        let (own, specs) = (&running.state.mapping, &running.migration.plan.tables);
        let checked: Vec<usize> = (0..specs.len()).filter(|at| !own.rules(*at).map.is_empty()).collect();
        if checked.is_empty() {
            return None;
        }
        let mapped = checked.iter().map(|at| (*at, &specs[*at]));
        let reversible = mapped.filter(|(at, spec)| own.irreversible_table(spec, *at).is_none());
        let (tables, mut mapping) = own.reverse_tables(reversible).unwrap_or_default();
        // Rows that were written after the switch need not match the filter.
        mapping.tables.iter_mut().for_each(|rules| rules.filter.clear());
        Some(Inverse {
            tables,
            mapping,
            checked,
            reports_overlaps: true,
        })
    }

    pub(super) fn table(&self, name: &str) -> Option<MappedTable<'_>> {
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
    ///
    /// It also records the row's key if several outputs lead back to the same field.
    pub(super) fn leads_back(&mut self, position: usize, key: &Bytes, outputs: &[Claim]) -> Result<bool, Stop> {
        let pass = self.pass;
        let Some(inverse) = pass.inverse.as_ref().filter(|it| it.checked.contains(&position)) else {
            return Ok(true);
        };
        let own = (pass.plan.tables[position].from.as_str(), key.clone());
        let is_own = |row: &MapOutput<'_>| (row.table, &row.key) == (own.0, &own.1);
        let (mut has_rows, mut parts) = (false, Vec::new());
        for Claim { mapped, output, .. } in outputs {
            let rows = match self.reverse_outputs(inverse, mapped) {
                Ok(Some(rows)) => rows,
                Ok(None) => continue,
                Err(Misuse::Failed(_)) => return Ok(false),
                Err(Misuse::Stop(stop)) => return Err(stop),
            };
            // A row that consists of parts also leads to the source rows of its other parts.
            if mapped.patch.is_none() && !rows.iter().all(is_own) {
                return Ok(false);
            }
            has_rows = true;
            parts.extend(rows.into_iter().filter(is_own).map(|row| (&output.row, row.patch)));
        }
        if inverse.reports_overlaps && !pass.state.mapping.rules(position).map.is_empty() {
            let has_overlap = parts.iter().enumerate().any(|(at, (row, patch))| {
                let mut others = parts[..at].iter().filter(|(other, _)| other != row);
                others.any(|(_, other)| overlaps(patch.as_ref(), other.as_ref()))
            });
            if has_overlap {
                self.counters(position).0.overlap_key = key.clone();
            }
        }
        Ok(!parts.is_empty() || !has_rows)
    }

    /// Returns the source rows that an output maps back to, or `None` if it is an empty part. A part is mapped without
    /// the row's other parts, so that the result does not depend on the order in which they arrive.
    fn reverse_outputs<'i>(
        &mut self,
        inverse: &'i Inverse,
        output: &MappedRow,
    ) -> Result<Option<Vec<MapOutput<'i>>>, Misuse> {
        let row = self.imports.apply_patch(output, PatchedRow::default())?;
        let reversed = inverse.table(&output.table).zip(row.image);
        let rows = reversed.map(|(table, image)| self.imports.map_outputs(table, &output.key, &image));
        rows.transpose()
    }
}
