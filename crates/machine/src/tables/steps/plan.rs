//! Determines the steps that an upgrade runs, and validates them against the active version.

use std::collections::BTreeMap;

use crate::apps::model::history::comparison::pending_migrations;
use crate::tables::moves;
use crate::{
    Catalog, Contract, Decision, Feature, Grouping, Manifest, PlanApplication, Safeguards, TableStep, Version, refused,
};

/// Returns the steps of a contract that are not part of the layout of version `from`.
pub(crate) fn unapplied<'s>(
    catalog: &Catalog,
    name: &str,
    from: Version,
    contract: Option<&'s Contract>,
) -> impl Iterator<Item = &'s TableStep> + use<'s> {
    let applied = catalog.applied_steps(name, from);
    // A baseline includes migrations whose steps the cluster has never seen.
    let history = contract.map(|it| &it.history).filter(|it| !it.is_empty());
    let pending = history.and_then(|it| pending_migrations(catalog.history_of(name, from), it).ok());
    let is_pending = move |step: &TableStep| {
        let mut conversions = pending.iter().flatten().flat_map(|it| &it.groups);
        pending.is_none() || conversions.any(|it| it.step.name == step.name)
    };
    let declared = contract.into_iter().flat_map(|it| &it.steps);
    declared.filter(move |step| step.action.is_none() && !applied.contains_key(&step.name) && is_pending(step))
}

/// Returns the steps that a plan would run. An installation runs none, because it has no rows.
#[must_use]
pub fn planned<'s>(catalog: &Catalog, plan: &PlanApplication, safeguards: &'s Safeguards) -> Vec<&'s TableStep> {
    let name = &plan.manifest.application;
    let active = catalog.active_version(name).map(|it| it.manifest.version);
    let from = active.or_else(|| Some(catalog.removed.get(name)?.version));
    from.into_iter()
        .flat_map(|from| unapplied(catalog, name, from, safeguards.contract.as_deref()))
        .collect()
}

/// Returns whether a step of the plan, or of the change that it replaces, fills the new table of this name.
pub(crate) fn fills(catalog: &Catalog, plan: &PlanApplication, safeguards: &Safeguards, table: &str) -> bool {
    let name = &plan.manifest.application;
    let replaced = catalog.applications.get(name).and_then(|it| it.reversible);
    let running = catalog
        .stepping(name)
        .filter(|it| safeguards.replace && replaced == Some(it.change));
    running.is_some_and(|it| it.target(table).is_some())
        || planned(catalog, plan, safeguards)
            .iter()
            .any(|it| it.to.contains_key(table))
}

impl Catalog {
    /// Returns the steps that are part of a version's layout, each with the first version that declared it.
    #[must_use]
    pub fn applied_steps(&self, name: &str, version: Version) -> BTreeMap<String, Version> {
        let declared = self
            .declared_steps(name, version)
            .iter()
            .filter(|it| it.action.is_none())
            .map(|step| &step.name);
        declared
            .chain(&self.history_of(name, version).baseline.steps)
            .map(|step| (step.clone(), version))
            .chain(self.steps.get(name).into_iter().flat_map(|it| it.applied.clone()))
            .collect()
    }

    /// Returns whether the application runs steps, or its open change will do so.
    #[must_use]
    pub fn has_open_steps(&self, name: &str) -> bool {
        let versions = self
            .migration_change(name)
            .and_then(|(.., upgrade)| Some((upgrade.from?, upgrade.to)));
        self.open_steps(name).next().is_some()
            || versions.is_some_and(|(from, to)| unapplied(self, name, from, self.contract(name, to)).next().is_some())
    }
}

pub(super) const MIGRATING: &str =
    "a cluster migration is copying the application. Finalize it or stop it first (seachange migrate stop)";

pub(super) fn is_migrating(catalog: &Catalog, name: &str) -> bool {
    catalog.journals.get(name).is_some_and(|it| !it.readers.is_empty())
        || catalog.migrations().any(|(.., it)| it.plan.application == name)
        // The reverse migration starts shortly after a handover.
        || (catalog.has(Feature::FencedUpgrades) && catalog.cluster.service.successor().is_some())
}

/// Validates a plan's steps. The error includes a pointer into the manifest.
pub(crate) fn check(
    catalog: &Catalog,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Result<(), (String, Decision)> {
    let (name, due) = (&plan.manifest.application, planned(catalog, plan, safeguards));
    let refuse = |step: &TableStep, reason: &str| {
        let position = safeguards.steps().iter().position(|it| it.name == step.name);
        let pointer = position.map_or_else(|| "/steps".to_owned(), |position| format!("/steps/{position}"));
        Err((
            pointer,
            refused("rows_unmoved", format!("{} cannot run: {reason}", step.title())),
        ))
    };
    if let Some((step, reason)) = super::detached::conflict(catalog, plan, safeguards) {
        return Err((
            "/steps".to_owned(),
            refused(
                "rows_unmoved",
                format!("the plan conflicts with the conversion of {step}: {reason}"),
            ),
        ));
    }
    if safeguards.replace {
        let mut running = catalog
            .stepping(name)
            .into_iter()
            .flat_map(|it| &it.steps)
            .map(|it| &it.bound.spec);
        let changed = running.find(|step| {
            !safeguards
                .steps()
                .iter()
                .any(|it| it.has_layouts_of(step) && it.reads == step.reads)
        });
        let reason = "a replacement must declare the same steps, and can change only their functions";
        return changed
            .or(due.first().copied())
            .map_or(Ok(()), |step| refuse(step, reason));
    }
    let moved = moves::performed(catalog, plan, safeguards);
    for (position, step) in due.iter().enumerate() {
        let Some(before) = catalog.active_version(name).map(|it| &it.manifest) else {
            return refuse(
                step,
                "the application was removed. Reinstall its last version, and then upgrade",
            );
        };
        if is_migrating(catalog, name) {
            return refuse(step, MIGRATING);
        }
        let mut tables = step.from.keys().chain(step.to.keys());
        if let Some(table) = tables.find(|table| moved.iter().any(|one| one.from == **table || one.to == **table)) {
            return refuse(
                step,
                &format!("a move also converts table {table}. Run them in separate upgrades"),
            );
        }
        let problem =
            overlap(step, &due[..position]).or_else(|| table_problem(catalog, step, &due, before, &plan.manifest));
        problem.map_or(Ok(()), |reason| refuse(step, &reason))?;
    }
    Ok(())
}

/// Describes a table that a step has in common with an earlier one.
fn overlap(step: &TableStep, earlier: &[&TableStep]) -> Option<String> {
    earlier.iter().find_map(|other| {
        let is_shared = |table: &String| [step, other].iter().all(|it| it.to.get(table) == Some(&Grouping::Shared));
        let mut tables = step.from.keys().chain(step.to.keys());
        let table = tables.find(|table| (other.from.contains_key(*table) || other.to.contains_key(*table)) && !is_shared(table))?;
        Some(format!(
            "step {} also converts table {table}, and has not been applied. First deploy a version that has only that step",
            other.name
        ))
    })
}

fn table_problem(
    catalog: &Catalog,
    step: &TableStep,
    due: &[&TableStep],
    before: &Manifest,
    after: &Manifest,
) -> Option<String> {
    let (name, has) = (&after.application, |manifest: &Manifest, table: &str| {
        manifest.table(table).is_some()
    });
    for (manifest, tables) in [(before, &step.from), (after, &step.to)] {
        if let Some(table) = tables.keys().find(|table| !has(manifest, table)) {
            return Some(format!("version {} has no table {table}", manifest.version));
        }
    }
    let mut kept = step
        .from
        .keys()
        .chain(step.to.keys())
        .filter(|table| has(before, table) && has(after, table));
    if let Some(table) = kept.find(|table| step.from.contains_key(*table) != step.to.contains_key(*table)) {
        return Some(format!(
            "both versions have table {table}. List it under both `from` and `to`, or only under `reads`"
        ));
    }
    if let Some(table) = step
        .to
        .keys()
        .find(|table| catalog.retained_table(name, table).is_some())
    {
        return Some(format!(
            "a retained table of an earlier version has the name {table}. Purge it (seachange app purge {name} --table {table} \
             --permanent), or use another name"
        ));
    }
    let table = step
        .reads
        .keys()
        .find(|table| !has(before, table) && due.iter().all(|it| !it.to.contains_key(*table)))?;
    Some(format!(
        "it reads table {table}, which version {} does not have and no step fills",
        before.version
    ))
}
