//! Warnings about the mistakes that shapes and steps allow, because they have no order and their names can be reused. Such
//! plans were accepted by earlier releases, and can be intended.

use super::lookups::lacks;
use crate::remainders::Purpose;
use crate::tables::{moves, steps};
use crate::{Catalog, Code, Manifest, PlanApplication, RowSchema, Safeguards, TableStep, Version};

/// An upgrade from the active version `before`.
#[derive(Clone, Copy)]
struct Upgrade<'a> {
    catalog: &'a Catalog,
    before: &'a Manifest,
    plan: &'a PlanApplication,
    safeguards: &'a Safeguards,
}

pub(crate) fn warnings(
    catalog: &Catalog,
    before: &Manifest,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Vec<String> {
    let upgrade = Upgrade {
        catalog,
        before,
        plan,
        safeguards,
    };
    if catalog.is_builtin_documents(&before.application) {
        return Vec::new();
    }
    let mut warnings = Vec::from_iter(upgrade.omitted_steps());
    if safeguards.history().is_empty() {
        warnings.extend(upgrade.early_lookups());
        warnings.extend(upgrade.skipped_steps());
        warnings.extend(upgrade.earlier_code());
        warnings.extend(upgrade.reused_shapes());
    }
    warnings
}

impl<'a> Upgrade<'a> {
    fn name(self) -> &'a str {
        &self.before.application
    }

    fn new_schema(self, table: &str) -> Option<&'a RowSchema> {
        self.safeguards.contract.as_ref()?.row_schemas.get(table)
    }

    fn schema_in(self, version: Version, table: &str) -> Option<&'a RowSchema> {
        self.catalog.row_schema(self.name(), version, table)
    }

    fn code_of(self, version: Version) -> Option<&'a Code> {
        Some(&self.catalog.applications.get(self.name())?.versions.get(&version)?.code)
    }

    /// Describes the lookups of fields that the old layout lacks, or may lack.
    fn early_lookups(self) -> Vec<String> {
        let (due, old) = (
            crate::planned_steps(self.catalog, self.plan, self.safeguards),
            self.before.version,
        );
        let lookups = due.iter().enumerate().flat_map(|(position, step)| {
            let tables = step
                .reads
                .iter()
                .filter(|(table, _)| self.before.table(table).is_some());
            tables.map(move |(table, fields)| (position, step, table, fields))
        });
        let warnings = lookups.filter_map(|(position, step, table, fields)| {
            let (schema, name) = (self.schema_in(old, table), &step.name);
            if let Some(field) = fields.iter().flatten().find(|it| lacks(schema, it)) {
                return Some(format!(
                    "step {name} looks up the field {field:?}, which table {table} does not have in version {old}, so `up` \
                     reads nothing there. Correct the name, or first deploy a version that has the field"
                ));
            }
            let is_reshaped = self.before.table(table).map(|it| it.shape) != self.plan.manifest.table(table).map(|it| it.shape);
            let earlier = due[..position].iter().find(|it| it.to.contains_key(table));
            let cause = (earlier.map(|it| format!("step {}", it.name)))
                .or_else(|| (is_reshaped && self.plan.manifest.table(table).is_some()).then(|| "its new shape".to_owned()))?;
            let is_verified = fields.as_ref().is_some_and(|it| schema.is_some() || it.is_empty());
            (!is_verified).then(|| {
                format!(
                    "`up` of step {name} reads table {table} as version {old} has it, without the changes of {cause}. If it \
                     needs them, deploy the step in a later version"
                )
            })
        });
        warnings.collect()
    }

    /// Describes the steps that do not run because their name was applied, although they seem to be meant to.
    fn skipped_steps(self) -> Vec<String> {
        let (applied, declared) = (
            self.catalog.applied_steps(self.name(), self.before.version),
            self.safeguards.steps(),
        );
        let warnings = declared.iter().enumerate().filter_map(|(position, step)| {
            let since = *applied.get(&step.name)?;
            let mut known = self.catalog.declared_steps(self.name(), since).iter();
            let reason = if known.any(|it| it.name == step.name && !it.has_layouts_of(step)) {
                "but it had other tables".to_owned()
            } else {
                let (table, later) = self.later_conversion(step, since)?;
                let follows = declared[position..].iter().any(|it| applied.get(&it.name) == Some(&later));
                if follows || self.safeguards.moves().iter().any(|it| it.to == *table) {
                    return None;
                }
                format!("but version {later} has converted table {table} again")
            };
            Some(format!(
                "step {} does not run, because version {since} has applied a step of that name, {reason}. To run it, give it a \
                 new name",
                step.name
            ))
        });
        warnings.collect()
    }

    /// Returns a table of a step that a version after `since` has filled again, and that version.
    fn later_conversion(self, step: &'a TableStep, since: Version) -> Option<(&'a String, Version)> {
        step.to.keys().find_map(|table| {
            let last = moves::applied::last_filled(self.catalog, self.name(), table);
            Some((table, last.filter(|it| *it > since)?))
        })
    }

    /// Describes a module that last ran before a step, which the plan does not declare.
    fn earlier_code(self) -> Option<String> {
        let (code, versions) = (&self.plan.code, &self.catalog.applications.get(self.name())?.versions);
        let runs_other_steps = !crate::planned_steps(self.catalog, self.plan, self.safeguards).is_empty();
        let is_same = |it: &&Version| *code != Code::Native && self.code_of(**it) == Some(code);
        let last = *versions.keys().rfind(is_same).filter(|_| !runs_other_steps)?;
        let mut applied = self.catalog.applied_steps(self.name(), self.before.version).into_iter();
        let (step, since) =
            applied.find(|(step, since)| *since > last && self.safeguards.steps().iter().all(|it| it.name != *step))?;
        Some(format!(
            "the module is that of version {last}, but the rows have the layout of step {step}, which version {since} has \
             applied. Deploying earlier code does not undo a step: add a step that converts the rows back"
        ))
    }

    /// Describes the shapes that a reverted version used with other code or another schema.
    fn reused_shapes(self) -> Vec<String> {
        let stores = self.catalog.stores(self.name()).iter();
        let reverted = stores.filter(|it| self.catalog.purpose_of(self.name(), it) == Some(Purpose::Reverted));
        let warnings = reverted.filter_map(|store| {
            let (table, version, shape) = (&store.table, store.version, store.shape()?);
            let is_same =
                self.code_of(version) == Some(&self.plan.code) && self.schema_in(version, table) == self.new_schema(table);
            (self.plan.manifest.table(table)?.shape == shape && !is_same).then(|| {
                format!(
                    "the reverted version {version} also used shape {shape} for table {table}, so the values that it wrote are \
                     restored. If the shape now means something else, give the table an unused shape number"
                )
            })
        });
        warnings.collect()
    }

    /// Describes the reverted steps whose result the plan seems to expect, although it does not declare them.
    fn omitted_steps(self) -> Option<String> {
        let application = self.catalog.applications.get(self.name())?;
        let moved = moves::performed(self.catalog, self.plan, self.safeguards);
        let is_filled = |table: &str| {
            steps::plan::fills(self.catalog, self.plan, self.safeguards, table) || moved.iter().any(|it| it.to == table)
        };
        let mut reverted = application.activated_versions().rev().map(|it| it.manifest.version);
        reverted.find_map(|version| {
            let is_expected = |table: &&String| {
                let (old, new) = (self.schema_in(self.before.version, table), self.new_schema(table));
                let is_reshaped = self.before.table(table).map(|it| it.shape) != self.plan.manifest.table(table).map(|it| it.shape);
                let has_its_layout = self.before.table(table).is_none()
                    || !is_reshaped && new.is_some() && new != old && new == self.schema_in(version, table);
                self.plan.manifest.table(table).is_some() && has_its_layout && !is_filled(table)
            };
            let declared = self.catalog.contract(self.name(), version);
            let mut unapplied = steps::plan::unapplied(self.catalog, self.name(), self.before.version, declared);
            let (step, table) = unapplied.find_map(|step| Some((step, step.to.keys().find(is_expected)?)))?;
            Some(format!(
                "the reverted version {version} filled table {table} with {}, which this version omits, so no row is converted. \
                 If the code expects those rows, declare it again",
                step.title()
            ))
        })
    }
}
