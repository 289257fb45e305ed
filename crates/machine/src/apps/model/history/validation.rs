//! Validates a history on its own, and against the declarations that are derived from it.

use std::collections::BTreeSet;

use super::{DataMigration, GroupConversion, MigrationHistory, Sequences};
use crate::manifest::Error;
use crate::tables::model::steps::spec::invalid_name;
use crate::{Contract, Grouping, Manifest, Shape, TableMove, limits};

const TIMESTAMP_DIGITS: usize = 14;
/// Leaves space for the timestamp, and for the number of a step, within the length of a name.
const LABEL_BYTES_MAX: usize = 45;
const SHORTEN: &str = "replace finalized migrations by a baseline (seachange app migration baseline)";

fn is_migration_name(name: &str) -> bool {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    name.split_once('_').is_some_and(|(timestamp, label)| {
        (timestamp.len() == TIMESTAMP_DIGITS && timestamp.bytes().all(|it| it.is_ascii_digit()))
            && ((1..=LABEL_BYTES_MAX).contains(&label.len()) && label.bytes().all(is_allowed))
    })
}

impl DataMigration {
    fn problem(&self) -> Option<String> {
        if !is_migration_name(&self.name) {
            return Some(format!(
                "its name must have {TIMESTAMP_DIGITS} digits, an underscore, and 1 to {LABEL_BYTES_MAX} of a-z 0-9 - _. \
                 `seachange app migration new` generates one"
            ));
        }
        let names = self.rows.iter().chain(&self.timers).chain(&self.calls);
        if let Some(problem) = invalid_name(names.chain(self.replaced_tables())) {
            return Some(problem);
        }
        let subjects = self.subjects();
        if subjects.is_empty() {
            return Some("it converts nothing: give it rows, groups, renames, timers or calls".to_owned());
        }
        if !self.renames.is_empty()
            && (subjects.len() != 2 * self.renames.len() || !self.groups.is_empty() || !self.rows.is_empty())
        {
            return Some(
                "a migration that renames tables can do nothing else, and can use each name only once".to_owned(),
            );
        }
        for (position, conversion) in self.groups.iter().enumerate() {
            let step = &conversion.step;
            if step.name != DataMigration::step_name(&self.name, position)
                || step.programs.is_some()
                || step.action.is_some()
            {
                return Some("its functions must be in the module".to_owned());
            }
            let mut aggregates = conversion.aggregates.iter();
            let aggregate =
                aggregates.find_map(|(name, it)| Some(format!("aggregate {name:?}: {}", it.problem(name)?)));
            if let Some(problem) = step.layout_problem().or(aggregate) {
                return Some(problem);
            }
            if conversion.aggregates.len() > limits::STEP_AGGREGATES_MAX {
                return Some(format!(
                    "its aggregates exceed the limit of {}",
                    limits::STEP_AGGREGATES_MAX
                ));
            }
        }
        self.repeated_table()
            .map(|table| format!("several of its parts convert table {table}: combine them, or use two migrations"))
    }

    fn repeated_table(&self) -> Option<&String> {
        let (mut owned, mut shared) = (BTreeSet::from_iter(&self.rows), BTreeSet::new());
        for GroupConversion { step, aggregates, .. } in &self.groups {
            for table in BTreeSet::from_iter(step.from.keys().chain(step.to.keys())) {
                // The remainder of a shared row can pin the aggregates of only one conversion.
                let is_shared = step.to.get(table) == Some(&Grouping::Shared) && aggregates.is_empty();
                if is_shared && !step.from.contains_key(table) {
                    shared.insert(table);
                } else if !owned.insert(table) {
                    return Some(table);
                }
            }
        }
        owned.intersection(&shared).next().copied()
    }
}

impl MigrationHistory {
    /// Validates the history on its own.
    ///
    /// # Errors
    /// Returns the first problem, with its remedy.
    pub fn check(&self) -> Result<(), Error> {
        let steps: usize = self.migrations.iter().map(|it| it.groups.len()).sum();
        for (what, count, max) in [
            ("migrations", self.migrations.len(), limits::MANIFEST_ITEMS_MAX),
            ("conversions of groups", steps, limits::STEPS_MAX),
        ] {
            if count > max {
                let reason = format!("{count} {what} exceed the limit of {max}: {SHORTEN}");
                return Err(Error::new("/migrations", reason));
            }
        }
        let heads = self.baseline.subjects.values();
        let mut names: BTreeSet<&String> = heads.map(|it| &it.migration).collect();
        if names.iter().any(|it| !it.is_empty() && !is_migration_name(it)) {
            let reason = "the baseline has an invalid migration name: generate it again".to_owned();
            return Err(Error::new("/baseline", reason));
        }
        for (position, migration) in self.migrations.iter().enumerate() {
            let repeated =
                (!names.insert(&migration.name)).then(|| "it is listed twice, or is part of the baseline".to_owned());
            if let Some(problem) = migration.problem().or(repeated) {
                let reason = format!("migration {:?}: {problem}", migration.name);
                return Err(Error::new(format!("/migrations/{position}"), reason));
            }
        }
        let sequences = Sequences::of(self);
        match sequences
            .subjects()
            .find(|it| sequences.last(it).shape == Shape(u16::MAX))
        {
            Some(table) => Err(Error::new(
                "/migrations",
                format!("table {table} has had too many migrations of rows: convert it to a table of another name"),
            )),
            None => Ok(()),
        }
    }
}

impl Contract {
    /// Checks the history, and that the shapes, chains and steps are those that follow from it.
    pub(crate) fn check_history(&self, manifest: &Manifest) -> Result<(), Error> {
        self.history.check()?;
        if let Some(TableMove { from, to, .. }) = self.moves.iter().find(|it| manifest.table(&it.to).is_none()) {
            let reason = format!(
                "a migration renames table {from} to {to}, which is not declared: rename it in the application too"
            );
            return Err(Error::new("/migrations", reason));
        }
        let mut tables = manifest.tables.clone();
        self.history.assign_shapes(&mut tables);
        let is_derived = tables == manifest.tables
            && tables.iter().all(|it| it.converts.is_empty())
            && self.chains == self.history.chains(tables.iter().map(|it| &it.name))
            && self.steps == self.history.steps();
        if is_derived {
            return Ok(());
        }
        let reason = "its shapes, chains or steps do not follow from its migrations".to_owned();
        Err(Error::new("/migrations", reason))
    }
}
