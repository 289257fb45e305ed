//! Inverts a mapping, so that the target's writes can be replicated back to the source.

use crate::migration::model::mapping::{Mapping, TableMapping};
use crate::{MigrationTable, MoveProgram, TableMove};

/// A source table of the reverse migration, with its rules.
type Reversed = (MigrationTable, TableMapping);

impl Mapping {
    /// Returns the tables and the mapping of the migration in the opposite direction. Reversing the result restores the
    /// original rules.
    ///
    /// # Errors
    /// Returns every reason why there is no inverse.
    pub fn reverse(&self, tables: &[MigrationTable]) -> Result<(Vec<MigrationTable>, Mapping), Vec<String>> {
        self.reverse_tables(tables.iter().enumerate())
    }

    /// Like [`Mapping::reverse`], but only for the given tables, each with its position in the plan.
    pub(crate) fn reverse_tables<'t>(
        &self,
        tables: impl Iterator<Item = (usize, &'t MigrationTable)>,
    ) -> Result<(Vec<MigrationTable>, Mapping), Vec<String>> {
        let mut reasons = if self.moves_backward {
            Vec::new()
        } else {
            self.irreversible_moves()
        };
        let mut reversed: Vec<Reversed> = Vec::new();
        for (position, spec) in tables {
            if let Some(reason) = self.irreversible_table(spec, position) {
                reasons.push(format!("table {} {reason}", spec.from));
                continue;
            }
            for table in self.reverse_table(spec, position) {
                reasons.extend(merge(&mut reversed, table).err());
            }
        }
        if !reasons.is_empty() {
            return Err(reasons);
        }
        let (tables, mut rules): (Vec<_>, Vec<_>) = reversed.into_iter().unzip();
        if rules.iter().all(|rules| *rules == TableMapping::default()) {
            rules.clear();
        }
        let mapping = Mapping {
            tables: rules,
            moves: self.moves.clone(),
            moves_backward: !self.moves_backward && !self.moves.is_empty(),
            converted_moves: self.converted_moves.clone(),
            new_table_filter: String::new(),
        };
        Ok((tables, mapping))
    }

    /// Returns the reasons why the cluster with the earlier version cannot run the moves backward.
    pub(super) fn irreversible_moves(&self) -> Vec<String> {
        let all: Vec<&TableMove> = self.moves.iter().collect();
        let reason = |(position, one): (u64, &TableMove)| {
            let mut programs = one.back.key.iter().chain(&one.back.document).peekable();
            let reason = if let Some(missing) = one.missing_reverse(&all) {
                missing
            } else if programs.peek().is_some() && self.converted_moves.contains(&position) {
                "it combines a shape conversion with fields or programs, which requires the later version's code"
            } else if programs.any(|program| matches!(program, MoveProgram::Query { .. })) {
                "it runs a query, which requires the later version's code; use a jq program instead"
            } else {
                return None;
            };
            Some(format!(
                "the move from table {} to table {} cannot run backward: {reason}",
                one.from, one.to
            ))
        };
        (0..).zip(&self.moves).filter_map(reason).collect()
    }

    /// Returns the reason why a table's rules have no inverse, as the predicate of a sentence about the table.
    pub(crate) fn irreversible_table(&self, spec: &MigrationTable, position: usize) -> Option<&'static str> {
        let rules = self.rules(position);
        let programs = [&spec.program, &spec.undo, &rules.map, &rules.reverse_map];
        let is_plain = programs.iter().all(|program| program.is_empty()) && spec.from == spec.to;
        let is_moved = |table: &str| {
            self.directed_moves()
                .any(|one| one.source == table || one.target == table)
        };
        let outputs = || self.outputs_of(spec, position);
        if !spec.command.is_empty() {
            Some("is imported with a command (--as-command), which has no inverse")
        } else if !spec.program.is_empty() && spec.undo.is_empty() {
            Some("has a transform without an inverse (--undo)")
        } else if !rules.map.is_empty() && rules.reverse_map.is_empty() {
            Some("has a map without an inverse (--reverse-map)")
        } else if !rules.reverse_lookups.is_empty() {
            Some("needs lookups in the opposite direction, which a reverse migration does not support")
        } else if outputs().any(is_moved) && !(is_plain && self.consumes(&spec.to)) {
            Some("is renamed, transformed or copied into a table that a move also reads or writes")
        } else {
            None
        }
    }

    /// Returns the tables from which a source table's rows are replicated back.
    fn reverse_table(&self, spec: &MigrationTable, position: usize) -> Vec<Reversed> {
        let rules = self.rules(position);
        let reversed = |from: &str, to: &str| {
            let table = MigrationTable {
                from: from.to_owned(),
                to: to.to_owned(),
                program: spec.undo.clone(),
                undo: spec.program.clone(),
                command: String::new(),
            };
            let rules = TableMapping {
                filter: rules.reverse_filter.clone(),
                map: rules.reverse_map.clone(),
                reverse_map: rules.map.clone(),
                reverse_filter: rules.filter.clone(),
                reverse_lookups: rules.lookups.clone(),
                scope: rules.reverse_scope.clone(),
                reverse_scope: rules.scope.clone(),
                ..TableMapping::default()
            };
            (table, rules)
        };
        if self.consumes(&spec.to) {
            let moves = self.moves_from(&spec.to);
            moves.map(|one| reversed(one.target, one.target)).collect()
        } else {
            let outputs = self.outputs_of(spec, position);
            outputs.map(|output| reversed(output, &spec.from)).collect()
        }
    }
}

/// Adds a table to the reverse migration. If its source table is already present, both must have the same rules.
fn merge(reversed: &mut Vec<Reversed>, (table, mut rules): Reversed) -> Result<(), String> {
    let Some((known, known_rules)) = reversed.iter_mut().find(|(known, _)| known.from == table.from) else {
        reversed.push((table, rules));
        return Ok(());
    };
    rules.targets.clone_from(&known_rules.targets);
    if *known_rules != rules || (*known != table && rules.map.is_empty()) {
        return Err(format!(
            "table {} receives rows from several source tables, and its rows cannot be assigned to one of them",
            table.from
        ));
    }
    if known.to != table.to && !known_rules.targets.contains(&table.to) {
        known_rules.targets.push(table.to);
    }
    Ok(())
}
