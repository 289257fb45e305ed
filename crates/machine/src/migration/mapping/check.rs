//! Validation of a mapping against its plan and this cluster's catalog.

use crate::log::codec::Codec;
use crate::migration::model::mapping::{Mapping, TableMapping};
use crate::tables::model::moves::check_fields;
use crate::{Catalog, Manifest, MigrationTable, MoveProgram, PlanMigration, TRANSFORM, limits};

impl Mapping {
    /// Validates the mapping, and checks that its target tables exist and that no other migration writes to them.
    ///
    /// # Errors
    /// Returns a human-readable reason.
    pub fn check(&self, catalog: &Catalog, plan: &PlanMigration) -> Result<(), String> {
        let application = &plan.application;
        let Some(manifest) = catalog.active_version(application).map(|version| &version.manifest) else {
            return Err(format!(
                "application {application:?} is not active on this cluster: install it first"
            ));
        };
        if !self.tables.is_empty() && self.tables.len() != plan.tables.len() {
            return Err("the mapping must have rules for all tables of the plan, or for none".to_owned());
        }
        if self.to_bytes().len() > limits::MAPPING_BYTES_MAX {
            let max = limits::MAPPING_BYTES_MAX;
            return Err(format!("the filters, maps and moves exceed the limit of {max} bytes"));
        }
        self.check_moves(manifest)?;
        for (position, spec) in plan.tables.iter().enumerate() {
            let checked = check_rules(plan, spec, self.rules(position));
            checked.map_err(|reason| format!("table {:?} {reason}", spec.from))?;
            let mut targets = self.targets_of(spec, position).into_iter();
            if let Some(missing) = targets.find(|table| manifest.table(table).is_none()) {
                return Err(format!(
                    "{application} version {} has no table {missing:?} to receive the rows of table {:?}",
                    manifest.version, spec.from
                ));
            }
            if spec.to.is_empty() && spec.command.is_empty() && !self.is_looked_up(&spec.from) {
                return Err(format!("table {:?} has no target table", spec.from));
            }
        }
        if self.needs_transform(plan) && catalog.active_version(TRANSFORM).is_none() {
            return Err(format!(
                "the migration runs jq programs, which require the application {TRANSFORM}: install it first"
            ));
        }
        self.check_other_migrations(catalog, plan)
    }

    fn check_moves(&self, manifest: &Manifest) -> Result<(), String> {
        if self.moves.len() > limits::MOVES_MAX {
            return Err(format!("a migration can run at most {} moves", limits::MOVES_MAX));
        }
        for one in self.directed_moves() {
            let problem = |program: &MoveProgram| match program {
                MoveProgram::Jq { .. } => None,
                MoveProgram::Query { name } => (self.moves_backward || !manifest.queries.contains(name))
                    .then(|| format!("version {} cannot run its query {name:?}", manifest.version)),
                MoveProgram::Pick { fields } | MoveProgram::Keep { fields } => check_fields(fields),
            };
            if let Some(reason) = one
                .direction
                .key
                .iter()
                .chain(&one.direction.document)
                .find_map(problem)
            {
                return Err(format!(
                    "the move from table {:?} to table {:?} is invalid: {reason}",
                    one.source, one.target
                ));
            }
        }
        Ok(())
    }

    fn check_other_migrations(&self, catalog: &Catalog, plan: &PlanMigration) -> Result<(), String> {
        // The nominal target of a command counts too, so that two migrations do not send the same rows.
        let filled = |mapping: &Mapping, plan: &PlanMigration| {
            let mut tables = mapping.target_tables(plan);
            let commands = plan.tables.iter().filter(|spec| !spec.command.is_empty());
            tables.extend(commands.map(|spec| spec.to.clone()));
            tables
        };
        let (own, no_mapping) = (filled(self, plan), Mapping::default());
        for (id, _, other) in catalog
            .migrations()
            .filter(|(.., other)| other.plan.application == plan.application)
        {
            let mapping = catalog
                .replications
                .get(&id)
                .map_or(&no_mapping, |other| &other.mapping);
            if let Some(table) = filled(mapping, &other.plan).intersection(&own).next() {
                return Err(format!(
                    "migration {id} is already copying rows to table {table:?}: stop it first"
                ));
            }
        }
        Ok(())
    }
}

/// Validates one table's rules. The error is the predicate of a sentence about the table.
fn check_rules(plan: &PlanMigration, spec: &MigrationTable, rules: &TableMapping) -> Result<(), String> {
    let has_map = !rules.map.is_empty() || !rules.reverse_map.is_empty();
    if has_map
        && [&spec.program, &spec.undo, &spec.command]
            .iter()
            .any(|other| !other.is_empty())
    {
        return Err("has a map, which cannot be combined with a transform or a command".to_owned());
    }
    if rules.map.is_empty() && !rules.targets.is_empty() {
        return Err("has additional target tables, but no map that writes to them".to_owned());
    }
    if rules.targets.len() > limits::MANIFEST_ITEMS_MAX {
        return Err(format!("has more than {} target tables", limits::MANIFEST_ITEMS_MAX));
    }
    if rules.lookups.len() > limits::LOOKUPS_MAX {
        return Err(format!("has more than {} lookups", limits::LOOKUPS_MAX));
    }
    if !rules.lookups.is_empty() && plan.since.is_some() {
        return Err("has lookups, which a reverse migration does not support".to_owned());
    }
    for (position, lookup) in rules.lookups.iter().enumerate() {
        let name = &lookup.name;
        if name.is_empty() || lookup.key.is_empty() {
            return Err("has a lookup without a name or a key program".to_owned());
        }
        if rules.lookups[..position].iter().any(|other| other.name == *name) {
            return Err(format!("has two lookups with the name {name:?}"));
        }
        if plan.tables.iter().all(|table| table.from != lookup.table) {
            return Err(format!(
                "looks up rows in table {:?}, which the migration does not read",
                lookup.table
            ));
        }
    }
    Ok(())
}
