//! Compares a plan's migration history with the one that the cluster has applied (docs/adr/0051).

mod lookups;
mod released;

use std::collections::BTreeSet;

pub(super) use self::released::warnings;
use super::model::history::Sequences;
use super::model::history::comparison::{self, pending_migrations};
use crate::{
    ApplicationVersion, Catalog, Contract, DataMigration, Decision, Direction, Manifest, MigrationHistory,
    PlanApplication, Safeguards, TableMove, Version, refused,
};

static NO_HISTORY: MigrationHistory = MigrationHistory::EMPTY;

impl Catalog {
    /// Returns the history that a version declares, which can be empty.
    #[must_use]
    pub fn history_of(&self, application: &str, version: Version) -> &MigrationHistory {
        self.contract(application, version)
            .map_or(&NO_HISTORY, |it| &it.history)
    }

    /// Returns the version whose layout an application's rows have, even if it was removed.
    fn stored_version(&self, application: &str) -> Option<&ApplicationVersion> {
        let stored = self.applications.get(application)?;
        let removed = || Some(self.removed.get(application)?.version);
        stored.versions.get(&stored.active.or_else(removed)?)
    }

    /// Returns the migrations of `history` that an upgrade would run. An installation runs none, and neither does an upgrade
    /// that is rejected for its history.
    #[must_use]
    pub fn missing_migrations<'h>(&self, application: &str, history: &'h MigrationHistory) -> Vec<&'h DataMigration> {
        let stored = self.stored_version(application);
        let applied = stored.map(|it| self.history_of(application, it.manifest.version));
        applied
            .and_then(|applied| pending_migrations(applied, history).ok())
            .unwrap_or_default()
    }
}

impl Safeguards {
    /// Returns the plan's history, which can be empty.
    #[must_use]
    pub fn history(&self) -> &MigrationHistory {
        self.contract.as_ref().map_or(&NO_HISTORY, |it| &it.history)
    }
}

/// Gives a plan with a history the moves for its missing renames. Unlike a step, a move has no name by which a later version
/// could continue to declare it, so this depends on the cluster.
pub fn add_renames(catalog: &Catalog, manifest: &Manifest, safeguards: &mut Safeguards) {
    let (name, replace) = (&manifest.application, safeguards.replace);
    let Some(contract) = safeguards.contract.as_mut().filter(|it| !it.history.is_empty()) else {
        return;
    };
    let missing = catalog.missing_migrations(name, &contract.history).into_iter();
    let renames = missing.flat_map(|it| &it.renames).map(|(from, to)| TableMove {
        from: from.clone(),
        to: to.clone(),
        since: manifest.version,
        forward: Direction::default(),
        back: Direction::default(),
    });
    let mut moves = Vec::from_iter(renames);
    // A replacement or a later release continues the renames of the open migration.
    let is_continued = replace
        || catalog
            .switched_migration(name)
            .is_some_and(|(id, ..)| catalog.has_moves_of(name, id));
    if is_continued && let Some(active) = catalog.active_contract(name).filter(|it| !it.history.is_empty()) {
        moves.extend(
            active
                .moves
                .iter()
                .filter(|it| manifest.table(&it.to).is_some())
                .cloned(),
        );
    }
    contract.moves = moves;
}

/// Checks that the plan's history continues the applied one, and that one upgrade can run its missing migrations.
pub(super) fn check(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Result<(), Decision> {
    let (name, history) = (&plan.manifest.application, safeguards.history());
    let Some(before) = catalog.stored_version(name).map(|it| &it.manifest) else {
        return Ok(());
    };
    let applied = catalog.history_of(name, before.version);
    if applied.is_empty() && history.is_empty() {
        return Ok(());
    }
    let refuse = |code, reason: String| {
        let (old, new) = (before.version, plan.manifest.version);
        refused(
            code,
            format!("version {new} of {name} cannot follow version {old}: {reason}"),
        )
    };
    let pending = pending_migrations(applied, history).map_err(|reason| refuse("history_diverged", reason))?;
    if let Some(reason) = adoption_problem(catalog, before, &plan.manifest, history).filter(|_| applied.is_empty()) {
        return Err(refuse("history_diverged", reason));
    }
    let replaced = pending.first().filter(|_| safeguards.replace);
    let problem = replaced
        .map(|it| {
            format!(
                "a replacement cannot add the migration {}. Upgrade without --replace",
                it.name
            )
        })
        .or_else(|| comparison::dependency(&pending))
        .or_else(|| pending.iter().find_map(|it| unknown_name(before, &plan.manifest, it)))
        .or_else(|| lookups::problem(catalog, before, safeguards, &pending))
        .or_else(|| shape_problem(catalog, before, &plan.manifest, history));
    problem.map_or(Ok(()), |reason| Err(refuse("rows_unmoved", reason)))
}

/// Describes how a layout of released declarations differs from the one at which a history starts.
fn adoption_problem(
    catalog: &Catalog,
    before: &Manifest,
    after: &Manifest,
    history: &MigrationHistory,
) -> Option<String> {
    const REMEDY: &str = "First deploy the version from which the baseline was generated";
    let (sequences, baseline) = (Sequences::of(history), &history.baseline);
    let used = before.tables.iter();
    for table in used.filter(|it| after.table(&it.name).is_some() || sequences.heads(&it.name).len() > 1) {
        let first = sequences.heads(&table.name)[0].shape;
        if first != table.shape {
            return Some(format!(
                "table {} has shape {}, but the history starts at shape {first}. Adopt the active version's layout \
                 (seachange app migration baseline), or first deploy the version from which the baseline was generated",
                table.name, table.shape
            ));
        }
    }
    let applied = catalog.applied_steps(&before.application, before.version);
    if let Some(step) = baseline.steps.iter().find(|it| !applied.contains_key(*it)) {
        return Some(format!(
            "its baseline includes the step {step:?}, which has not been applied. {REMEDY}"
        ));
    }
    let moved = baseline.version.filter(|it| *it > before.version)?;
    Some(format!("its baseline includes a move of version {moved}. {REMEDY}"))
}

/// Describes a table or a command of a missing migration that neither version has, which is usually misspelled.
fn unknown_name(before: &Manifest, after: &Manifest, migration: &DataMigration) -> Option<String> {
    let lacks = |has: &dyn Fn(&Manifest) -> bool| !has(before) && !has(after);
    let table = migration.rows.iter().find(|name| lacks(&|it| it.table(name).is_some()));
    let mut commands = migration.timers.iter().chain(&migration.calls);
    let command = commands.find(|name| lacks(&|it| it.command(name).is_some()));
    let what = (table.map(|it| format!("table {it}"))).or_else(|| command.map(|it| format!("command {it}")))?;
    Some(format!(
        "migration {} names the {what}, which neither version has",
        migration.name
    ))
}

/// Describes a shape that the new version cannot read, or that means something else in a reverted version.
fn shape_problem(catalog: &Catalog, before: &Manifest, after: &Manifest, history: &MigrationHistory) -> Option<String> {
    let (name, sequences) = (&before.application, Sequences::of(history));
    let retained = catalog.retained_versions(name);
    let others = Vec::from_iter(retained.map(|it| {
        (
            &it.manifest,
            Sequences::of(catalog.history_of(name, it.manifest.version)),
        )
    }));
    for table in after.tables.iter().map(|it| &it.name) {
        let (Some(active), heads) = (before.table(table), sequences.heads(table)) else {
            continue;
        };
        let stores = catalog.stores(name).iter().filter(|it| it.table == *table);
        let mut used: BTreeSet<_> = catalog.shapes_stored(name, table, None);
        used.extend(stores.filter_map(|it| it.shape()));
        let added = heads
            .windows(2)
            .filter(|pair| pair[1].shape > pair[0].shape.max(active.shape));
        for head in added.map(|pair| &pair[1]) {
            // A rival also converts its rows to the shapes that precede its own.
            let is_rival = |(manifest, other): &&(&Manifest, Sequences<'_>)| {
                let (own, heads) = (manifest.table(table).map(|it| it.shape), other.heads(table));
                let has_shape = own == Some(head.shape) || heads.iter().any(|it| it.shape == head.shape);
                let is_used = own.is_some_and(|own| used.contains(&own) || used.contains(&head.shape));
                has_shape && is_used && !heads.contains(head)
            };
            if let Some((rival, _)) = others.iter().find(is_rival) {
                return Some(format!(
                    "migration {} happens to derive the same format number for table {table} as the reverted version {}. \
                     Change the timestamp in its name, or purge that version's values when its rows are converted \
                     (seachange app remainders {name} {table} --purge reverted --permanent)",
                    head.migration, rival.version
                ));
            }
        }
    }
    None
}

/// Describes the migrations that an upgrade runs, if either version has a history.
pub(super) fn describe(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards) -> Option<String> {
    let (name, history) = (&plan.manifest.application, safeguards.history());
    catalog.stored_version(name).filter(|_| !history.is_empty())?;
    let missing = Vec::from_iter(
        catalog
            .missing_migrations(name, history)
            .iter()
            .map(|it| it.name.as_str()),
    );
    let runs = match &missing[..] {
        [] => "the upgrade runs no migration".to_owned(),
        names => format!("the upgrade runs {}", names.join(", ")),
    };
    let applied = catalog.history_of(name, catalog.stored_version(name)?.manifest.version);
    if applied.migrations.is_empty() {
        return Some(runs);
    }
    let mut text = format!("{runs}. It does not repeat earlier migrations, even if you have corrected their functions");
    let converted = BTreeSet::from_iter(applied.migrations.iter().flat_map(|it| &it.rows));
    let unfinished = converted
        .into_iter()
        .filter(|it| catalog.shapes_stored(name, it, None).len() > 1);
    let unfinished = Vec::from_iter(unfinished.map(String::as_str)).join(", ");
    if !unfinished.is_empty() {
        text += &format!(
            ". However, the rows of {unfinished} that are still stored in an earlier layout are read with this version's \
             functions. To correct all rows alike, revert that migration first"
        );
    }
    Some(text)
}

/// Returns whether [`check`] rejects a history as diverged. The remedies of other checks would then be misleading.
pub(super) fn has_diverged(catalog: &Catalog, application: &str, contract: Option<&Contract>) -> bool {
    let stored = catalog.stored_version(application);
    let applied = stored.map(|it| catalog.history_of(application, it.manifest.version));
    applied.is_some_and(|applied| pending_migrations(applied, contract.map_or(&NO_HISTORY, |it| &it.history)).is_err())
}
