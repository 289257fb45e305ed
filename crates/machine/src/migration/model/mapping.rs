//! The rules that derive the target cluster's rows from the source cluster's rows.

use std::collections::BTreeSet;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::journal::RowImage;
use crate::log::codec::Codec;
use crate::{Direction, Manifest, MigrationTable, MoveProgram, PlanMigration, Row, Shape, TableMove, record};

/// The mapping of a migration. It supplements the programs in [`crate::MigrationTable`].
///
/// A source row passes through its table's filter, then through the table's program or map, and then through the moves.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Mapping {
    /// The rules for each table, in the plan's order. Empty if no table has any.
    pub tables: Vec<TableMapping>,
    /// The moves between the source's and the target's version of the application.
    pub moves: Vec<TableMove>,
    /// Whether the source runs the later version, so that the moves run backward.
    pub moves_backward: bool,
    /// The positions of the moves whose rows the later version also converts to another shape.
    pub converted_moves: Vec<u64>,
    /// The filter for tables that the source gains after the migration was planned.
    pub new_table_filter: String,
}
record!(Mapping {
    tables,
    moves,
    moves_backward,
    converted_moves,
    new_table_filter
});

/// The rules for one source table. An empty program is absent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TableMapping {
    /// A jq program that selects the source rows to migrate.
    pub filter: String,
    /// A jq program that outputs any number of target rows for a source row.
    pub map: String,
    /// The inverse of `map`, which is used to replicate rows back to the source.
    pub reverse_map: String,
    /// The other source rows that the programs receive.
    pub lookups: Vec<Lookup>,
    /// The tables that `map` may write in addition to [`MigrationTable::to`].
    pub targets: Vec<String>,
    /// In a reverse migration, the filter of the migration that it reverses.
    pub reverse_filter: String,
    /// In a reverse migration, the lookups of the migration that it reverses.
    pub reverse_lookups: Vec<Lookup>,
    /// The key prefixes of the rows to migrate, or `None` for all rows. Other rows count as filtered, but unlike a filter,
    /// the scope does not remove their existing copies.
    pub scope: Option<Vec<String>>,
    /// The scope in the opposite direction.
    pub reverse_scope: Option<Vec<String>>,
}
record!(TableMapping {
    filter,
    map,
    reverse_map,
    lookups,
    targets,
    reverse_filter,
    reverse_lookups,
    scope,
    reverse_scope
});

impl TableMapping {
    /// Returns whether a source row is in the [scope](TableMapping::scope).
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        let scope = self.scope.as_ref();
        scope.is_none_or(|prefixes| prefixes.iter().any(|prefix| key.starts_with(prefix.as_bytes())))
    }
}

static NO_RULES: TableMapping = TableMapping {
    filter: String::new(),
    map: String::new(),
    reverse_map: String::new(),
    lookups: Vec::new(),
    targets: Vec::new(),
    reverse_filter: String::new(),
    reverse_lookups: Vec::new(),
    scope: None,
    reverse_scope: None,
};

/// A source row that is looked up for each row of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lookup {
    /// The name under which the programs receive the document.
    pub name: String,
    /// The source table.
    pub table: String,
    /// A jq program that computes the key.
    pub key: String,
}
record!(Lookup { name, table, key });

/// A move in the direction in which a mapping runs it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MappedMove<'m> {
    pub(crate) source: &'m str,
    pub(crate) target: &'m str,
    pub(crate) direction: &'m Direction,
    pub(crate) opposite: &'m Direction,
}

impl Mapping {
    /// Returns the rules for the table at a position in the plan.
    #[must_use]
    pub fn rules(&self, position: usize) -> &TableMapping {
        self.tables.get(position).unwrap_or(&NO_RULES)
    }

    /// Returns the mapping for a further migration of `count` tables that the source has gained.
    #[must_use]
    pub fn for_new_tables(&self, count: usize) -> Mapping {
        let rules = TableMapping {
            filter: self.new_table_filter.clone(),
            ..TableMapping::default()
        };
        let count = if rules.filter.is_empty() { 0 } else { count };
        Mapping {
            tables: vec![rules; count],
            ..self.clone()
        }
    }

    pub(crate) fn directed_moves(&self) -> impl Iterator<Item = MappedMove<'_>> {
        self.moves.iter().map(|one| {
            let (source, target, direction, opposite) = if self.moves_backward {
                (&one.to, &one.from, &one.back, &one.forward)
            } else {
                (&one.from, &one.to, &one.forward, &one.back)
            };
            MappedMove {
                source,
                target,
                direction,
                opposite,
            }
        })
    }

    pub(crate) fn moves_from<'m>(&'m self, table: &'m str) -> impl Iterator<Item = MappedMove<'m>> {
        self.directed_moves().filter(move |one| one.source == table)
    }

    /// Returns whether a move reads the table, which then need not exist in the target cluster.
    #[must_use]
    pub fn consumes(&self, table: &str) -> bool {
        self.moves_from(table).next().is_some()
    }

    /// Returns the tables that receive a source table's rows before the moves run. A table whose
    /// [`MigrationTable::to`] is empty is read only for lookups, and has none.
    pub(crate) fn outputs_of<'m>(&'m self, spec: &'m MigrationTable, position: usize) -> impl Iterator<Item = &'m str> {
        let tables = std::iter::once(&spec.to).chain(&self.rules(position).targets);
        let written = tables.filter(|table| spec.command.is_empty() && !table.is_empty());
        written.map(String::as_str)
    }

    /// Returns the local tables to which a source table's rows are written. Rows that become commands have none.
    #[must_use]
    pub fn targets_of(&self, spec: &MigrationTable, position: usize) -> BTreeSet<String> {
        let mut targets = BTreeSet::new();
        for table in self.outputs_of(spec, position) {
            if self.consumes(table) {
                targets.extend(self.moves_from(table).map(|one| one.target.to_owned()));
            } else {
                targets.insert(table.to_owned());
            }
        }
        targets
    }

    /// Returns all local tables to which the migration writes rows.
    #[must_use]
    pub fn target_tables(&self, plan: &PlanMigration) -> BTreeSet<String> {
        let tables = plan.tables.iter().enumerate();
        let targets = tables.flat_map(|(position, spec)| self.targets_of(spec, position));
        targets.collect()
    }

    /// Returns whether a lookup reads the source table.
    #[must_use]
    pub fn is_looked_up(&self, table: &str) -> bool {
        let mut lookups = self.tables.iter().flat_map(|rules| &rules.lookups);
        lookups.any(|lookup| lookup.table == table)
    }

    /// Returns whether every row of a source table is written to [`MigrationTable::to`] under its own key, with no
    /// change other than a shape conversion.
    #[must_use]
    pub fn is_identity(&self, spec: &MigrationTable, position: usize) -> bool {
        let rules = self.rules(position);
        let steps = [&spec.program, &spec.command, &rules.filter, &rules.map];
        let is_copied = rules.scope.is_none() && !spec.to.is_empty() && !self.consumes(&spec.to);
        is_copied && steps.iter().all(|step| step.is_empty())
    }

    /// Returns whether a source table's documents pass only through shape conversions and moves.
    #[must_use]
    pub fn changes_only_layout(&self, spec: &MigrationTable, position: usize) -> bool {
        let programs = [&spec.program, &spec.command, &self.rules(position).map];
        !spec.to.is_empty() && programs.iter().all(|program| program.is_empty())
    }

    /// Returns whether a source row without any output becomes a remainder, because only a reversed move can have left
    /// it out.
    #[must_use]
    pub fn retains_unmapped_rows(&self, spec: &MigrationTable, position: usize) -> bool {
        let rules = self.rules(position);
        (self.moves_backward && self.consumes(&spec.to))
            && (self.changes_only_layout(spec, position) && rules.filter.is_empty() && rules.scope.is_none())
    }

    /// Returns whether the migration runs a jq program, which requires the [`crate::TRANSFORM`] application.
    #[must_use]
    pub fn needs_transform(&self, plan: &PlanMigration) -> bool {
        let has_program =
            |rules: &TableMapping| !(rules.filter.is_empty() && rules.map.is_empty() && rules.lookups.is_empty());
        let mut programs = (self.directed_moves()).flat_map(|one| [&one.direction.key, &one.direction.document]);
        plan.tables.iter().any(|spec| !spec.program.is_empty())
            || self.tables.iter().any(has_program)
            || programs.any(|program| matches!(program, Some(MoveProgram::Jq { .. })))
    }

    /// Returns the latest shape in which this cluster, whose active version has `manifest`, can receive a table's rows.
    /// Returns `None` if a program reads the rows, because programs are written for the source's shape.
    #[must_use]
    pub fn shape_max(&self, manifest: &Manifest, spec: &MigrationTable, position: usize) -> Option<Shape> {
        let has_program = |one: MappedMove<'_>| !self.moves_backward || one.direction.document.is_some();
        if !spec.program.is_empty()
            || !self.rules(position).map.is_empty()
            || self.moves_from(&spec.to).any(has_program)
        {
            return None;
        }
        let targets = self.targets_of(spec, position);
        let shapes = targets.iter().filter_map(|table| Some(manifest.table(table)?.shape));
        shapes.min()
    }
}

/// A source table of a plan, with the plan's mapping.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MappedTable<'m> {
    pub(crate) mapping: &'m Mapping,
    pub(crate) spec: &'m MigrationTable,
    /// The table's position in the plan.
    pub(crate) position: usize,
    /// Whether the source retains the fields that no move copies, because it has taken over from this cluster.
    pub(crate) may_omit_fields: bool,
}

/// A target row, or a part of one, that is derived from a source row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MappedRow {
    pub(crate) table: String,
    pub(crate) key: Bytes,
    /// The row in the target table's shape. If `patch` is set, it is the input of the patch instead.
    pub(crate) image: RowImage,
    /// Set if other source rows, or the existing target row, contribute to the target row.
    pub(crate) patch: Option<Patch>,
    /// Whether a program, a move or a shape conversion produced the row.
    pub(crate) is_transformed: bool,
    /// The source row, if the document is its conversion to another shape.
    pub(crate) original: Option<Row>,
}

/// The way in which one source row contributes to a target row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Patch {
    /// The program that combines the part with the target row.
    pub(crate) program: MoveProgram,
    /// The source row's key, which a jq program or a query receives. Empty for other programs.
    pub(crate) source_key: Bytes,
    /// Whether the target row has no other parts, so that removing this part deletes it.
    pub(crate) is_only_part: bool,
    /// Whether the target row has a main part, which provides all fields that no other part provides.
    pub(crate) has_main_part: bool,
    /// Whether the part determines the target row's expiry time.
    pub(crate) sets_expiry: bool,
}
record!(Patch {
    program,
    source_key,
    is_only_part,
    has_main_part,
    sets_expiry
});

impl Patch {
    /// Identifies the part of the target row that the patch provides. Two source rows conflict if they provide the same
    /// part of one row.
    pub(crate) fn slot(&self) -> u64 {
        match self.program {
            MoveProgram::Keep { .. } => 0,
            MoveProgram::Pick { .. } | MoveProgram::Jq { .. } | MoveProgram::Query { .. } => {
                xxh3_64(&self.program.to_bytes())
            }
        }
    }
}

/// A target row that consists of parts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct PatchedRow {
    pub(crate) image: Option<RowImage>,
    /// Whether the row exists without its main part. Such a row is deleted with its last field, whereas a row whose
    /// main part is `{}` remains.
    pub(crate) lacks_main_part: bool,
}
