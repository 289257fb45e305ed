//! An application's ordered list of migrations (docs/adr/0051). Shapes, steps and moves are derived from it.
//!
//! The history that a cluster has applied is that of the active version, because an upgrade can only extend it.

pub(crate) mod comparison;
mod layout;
mod validation;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::layout::{Entry, Sequences};
use crate::tables::model::steps::aggregate::Aggregate;
use crate::tables::model::timers::stamp::Carrier;
use crate::{Shape, TableStep, Version, record};

/// The migrations that a version declares, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MigrationHistory {
    pub baseline: Baseline,
    pub migrations: Vec<DataMigration>,
}
record!(MigrationHistory { baseline, migrations });

/// The layout at which a history starts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Baseline {
    /// The last version with a move, if the layout was adopted from released declarations.
    pub version: Option<Version>,
    /// The steps that an adopted layout includes.
    pub steps: BTreeSet<String>,
    /// The state of each *subject*: a table, or the timers or calls of a command.
    pub subjects: BTreeMap<String, Head>,
}
record!(Baseline {
    version,
    steps,
    subjects
});

/// The state of a subject after a migration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    pub shape: Shape,
    /// The name of the migration. It is empty if the subject has had none.
    pub migration: String,
    /// The identity of the migration, or zero.
    pub identity: u128,
}
record!(Head {
    shape,
    migration,
    identity
});

impl Default for Head {
    fn default() -> Head {
        Head {
            shape: Shape(1),
            migration: String::new(),
            identity: 0,
        }
    }
}

/// One change of the layout. All of its parts read the layout before it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DataMigration {
    /// A timestamp of 14 digits, an underscore and the author's name for it.
    pub name: String,
    /// The tables whose rows are converted in place.
    pub rows: BTreeSet<String>,
    pub groups: Vec<GroupConversion>,
    /// The new names of tables, by their old names.
    pub renames: BTreeMap<String, String>,
    /// The commands whose timers' payloads are converted.
    pub timers: BTreeSet<String>,
    /// The commands whose calls' contexts are converted.
    pub calls: BTreeSet<String>,
}
record!(DataMigration {
    name,
    rows,
    groups,
    renames,
    timers,
    calls
});

/// A part of a migration that runs as a step.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GroupConversion {
    /// Its name is [`DataMigration::step_name`].
    pub step: TableStep,
    /// Whether `up` may give a row another key.
    pub changes_keys: bool,
    /// Whether those keys can differ from the generated ones, so that no function can request a new key.
    pub computes_keys: bool,
    pub aggregates: BTreeMap<String, Aggregate>,
}
record!(GroupConversion {
    step,
    changes_keys,
    computes_keys,
    aggregates
});

impl GroupConversion {
    /// Returns the step that runs the conversion. It observes the tables of the aggregates as it does those under `reads`.
    fn derived_step(&self) -> TableStep {
        let mut step = self.step.clone();
        for aggregate in self.aggregates.values() {
            step.reads.entry(aggregate.table.clone()).or_insert(Some(Vec::new()));
        }
        step
    }
}

impl DataMigration {
    /// Returns the name of the step for the group conversion at `position`. No released step has such a name, because it
    /// starts with a digit.
    #[must_use]
    pub fn step_name(migration: &str, position: usize) -> String {
        match position {
            0 => migration.to_owned(),
            _ => format!("{migration}.{}", position + 1),
        }
    }

    pub(crate) fn commands(&self, carrier: Carrier) -> &BTreeSet<String> {
        match carrier {
            Carrier::Timer => &self.timers,
            Carrier::Call => &self.calls,
        }
    }

    /// Returns the tables that a step or a rename replaces or fills.
    pub(crate) fn replaced_tables(&self) -> impl Iterator<Item = &String> {
        let steps = self.groups.iter().map(|it| &it.step);
        let converted = steps.flat_map(|it| it.from.keys().chain(it.to.keys()));
        converted.chain(self.renames.iter().flat_map(|(from, to)| [from, to]))
    }

    /// Returns the subjects that the migration converts.
    pub(crate) fn subjects(&self) -> BTreeSet<String> {
        let carried = Carrier::ALL.map(|carrier| self.commands(carrier).iter().map(move |it| carrier.subject(it)));
        let tables = self.rows.iter().chain(self.replaced_tables()).cloned();
        tables.chain(carried.into_iter().flatten()).collect()
    }

    /// Returns the tables that the migration looks up or aggregates.
    pub(crate) fn read_tables(&self) -> BTreeSet<&String> {
        let groups = self.groups.iter();
        groups
            .flat_map(|it| it.step.reads.keys().chain(it.aggregates.values().map(|it| &it.table)))
            .collect()
    }

    /// Returns whether the migration does nothing but convert single rows.
    #[must_use]
    pub fn converts_only_rows(&self) -> bool {
        self.groups.is_empty() && self.renames.is_empty() && self.timers.is_empty() && self.calls.is_empty()
    }

    /// Returns the conversion that gives the rows of `table` other keys.
    pub(crate) fn rekeying(&self, table: &str) -> Option<&GroupConversion> {
        let mut groups = self.groups.iter().filter(|it| it.changes_keys);
        groups.find(|it| it.step.from.contains_key(table) || it.step.to.contains_key(table))
    }
}

impl MigrationHistory {
    pub(crate) const EMPTY: MigrationHistory = MigrationHistory {
        baseline: Baseline {
            version: None,
            steps: BTreeSet::new(),
            subjects: BTreeMap::new(),
        },
        migrations: Vec::new(),
    };

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.migrations.is_empty() && self.baseline == Baseline::default()
    }

    /// Returns the steps of all migrations.
    #[must_use]
    pub fn steps(&self) -> Vec<TableStep> {
        let groups = self.migrations.iter().flat_map(|it| &it.groups);
        groups.map(GroupConversion::derived_step).collect()
    }

    /// Returns the conversion that a step runs.
    pub(crate) fn conversion(&self, step: &str) -> Option<&GroupConversion> {
        let mut groups = self.migrations.iter().rev().flat_map(|it| &it.groups);
        groups.find(|it| it.step.name == step)
    }

    /// Returns the migration of a table's rows that `later` further ones follow.
    pub(crate) fn row_migration(&self, table: &str, later: usize) -> Option<&DataMigration> {
        self.migrations
            .iter()
            .rev()
            .filter(|it| it.rows.contains(table))
            .nth(later)
    }

    /// Returns whether any migration, including those in the baseline, converts timers or calls.
    #[must_use]
    pub fn converts_timers_or_calls(&self) -> bool {
        let is_carried = |subject: &String| Carrier::ALL.iter().any(|it| subject.starts_with(&it.subject("")));
        self.baseline.subjects.keys().any(is_carried)
            || self.migrations.iter().any(|it| it.subjects().iter().any(is_carried))
    }

    /// Returns the name of the baseline's last migration of a command's timers or calls, and the later ones.
    pub(crate) fn conversions_of(&self, carrier: Carrier, command: &str) -> (&str, Vec<&DataMigration>) {
        let first = self.baseline.subjects.get(&carrier.subject(command));
        let later = self
            .migrations
            .iter()
            .filter(|it| it.commands(carrier).contains(command));
        (first.map_or("", |it| &it.migration), later.collect())
    }
}
