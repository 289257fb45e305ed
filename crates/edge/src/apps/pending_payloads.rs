//! Warns about the pending timers and calls that an upgrade may leave in an earlier layout, or that a revert converts.

use std::collections::BTreeMap;

use client::wire::{PlanCheck, Verdict};
use machine::change::pending_migrations;
use machine::{Catalog, DataMigration, MigrationHistory, PlanApplication, Safeguards, TableStep, Upgrade};

use crate::codes::ApiError;
use crate::service::Api;
use crate::tables::timers;

const TIMERS: &str = "timers";
const CALLS: &str = "calls";

/// A reason for payloads and contexts to be outdated.
enum Cause<'a> {
    /// A migration changes keys.
    Migration(&'a DataMigration),
    /// A released step may change keys.
    Step(String),
    /// The new baseline may replace functions that the active version has.
    Baseline {
        active: &'a MigrationHistory,
        new: &'a MigrationHistory,
    },
}

impl Cause<'_> {
    fn affects(&self, kind: &str, command: &str) -> bool {
        match self {
            Cause::Migration(it) => !converts(it, kind, command),
            Cause::Step(_) => true,
            Cause::Baseline { active, new } => {
                let subject = format!("{kind}/{command}");
                new.baseline.subjects.get(&subject) != active.baseline.subjects.get(&subject)
            }
        }
    }

    fn warning(&self, pending: &str) -> PlanCheck {
        let unconverted = format!("but does not convert the pending {pending}. If they contain old keys");
        let (name, what) = match self {
            Cause::Migration(DataMigration { name, .. }) => (
                "changed_keys",
                format!("migration {name} changes keys, {unconverted}, convert them in that migration"),
            ),
            Cause::Step(name) => (
                "changed_keys",
                format!("step {name} may change keys, {unconverted}, use a migration, which can convert them"),
            ),
            Cause::Baseline { .. } => (
                "baseline",
                format!(
                    "the baseline replaces a migration that converts the pending {pending}. Those that are older than \
                     the migration will fail: keep it until they are delivered"
                ),
            ),
        };
        PlanCheck::new(name, Verdict::Warning, what)
    }
}

/// Returns whether a released step changes keys, or has functions that cannot be inspected.
fn may_change_keys(step: &TableStep) -> bool {
    // The functions that every program starts with define `new_key` once.
    step.programs
        .as_ref()
        .is_none_or(|(up, _)| up.matches("new_key(").count() > 1)
}

fn causes<'a>(catalog: &'a Catalog, plan: &'a PlanApplication, safeguards: &'a Safeguards) -> Vec<Cause<'a>> {
    let (name, new) = (&plan.manifest.application, safeguards.history());
    let missing = catalog.missing_migrations(name, new).into_iter();
    let rekeying = missing.filter(|it| it.groups.iter().any(|it| it.changes_keys));
    let mut causes = Vec::from_iter(rekeying.map(Cause::Migration));
    if new.is_empty() && !safeguards.replace {
        let mut steps = machine::planned_steps(catalog, plan, safeguards).into_iter();
        causes.extend(
            steps
                .find(|it| may_change_keys(it))
                .map(|it| Cause::Step(it.name.clone())),
        );
    }
    let active = catalog
        .active_version(name)
        .map(|it| catalog.history_of(name, it.manifest.version));
    let active = active.filter(|it| it.baseline != new.baseline);
    causes.extend(active.map(|active| Cause::Baseline { active, new }));
    causes
}

/// Returns the number of an application's pending timers and calls, by kind and command.
async fn count_pending(api: &Api, name: &str) -> Result<BTreeMap<(&'static str, String), u64>, ApiError> {
    let mut pending = BTreeMap::new();
    for usage in &timers::count(api, name).await?.counts {
        *pending.entry((TIMERS, usage.command.clone())).or_default() += usage.pending;
    }
    let calls = api.cluster.call_overview().state;
    for (route, counts) in calls.routes.iter().filter(|(route, _)| route.application == name) {
        if let Some((command, _)) = &route.then {
            *pending.entry((CALLS, command.clone())).or_default() += counts.pending + counts.failed;
        }
    }
    Ok(pending)
}

pub(super) async fn check(
    api: &Api,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Result<Vec<PlanCheck>, ApiError> {
    let catalog = api.cluster.catalog();
    let causes = causes(&catalog, plan, safeguards);
    if causes.is_empty() {
        return Ok(Vec::new());
    }
    let pending = count_pending(api, &plan.manifest.application).await?;
    let checks = causes.iter().filter_map(|cause| {
        let affected = pending
            .iter()
            .filter(|((kind, command), _)| cause.affects(kind, command));
        describe(affected).map(|listed| cause.warning(&listed))
    });
    Ok(checks.collect())
}

/// Warns about the pending timers and calls that the previous version would receive through `down` of a reverted migration.
pub(super) async fn revert_warning(
    api: &Api,
    catalog: &Catalog,
    upgrade: &Upgrade,
) -> Result<Option<String>, ApiError> {
    let name = &upgrade.application;
    let [old, new] = [upgrade.from.unwrap_or_default(), upgrade.to].map(|it| catalog.history_of(name, it));
    let reverted = pending_migrations(old, new).unwrap_or_default();
    if reverted.iter().all(|it| it.timers.is_empty() && it.calls.is_empty()) {
        return Ok(None);
    }
    let mut pending = count_pending(api, name).await?;
    pending.retain(|(kind, command), _| reverted.iter().any(|it| converts(it, kind, command)));
    Ok(describe(pending.iter()).map(|listed| {
        format!(
            "pending timers and calls that version {} has set are delivered as `down` has converted them, and any value \
             that it drops is not retained after that ({listed})",
            upgrade.to
        )
    }))
}

fn converts(migration: &DataMigration, kind: &str, command: &str) -> bool {
    (if kind == TIMERS {
        &migration.timers
    } else {
        &migration.calls
    })
    .contains(command)
}

fn describe<'p>(pending: impl Iterator<Item = (&'p (&'static str, String), &'p u64)>) -> Option<String> {
    let listed = pending.map(|((kind, command), count)| format!("{kind} of command {command}: {count}"));
    Some(Vec::from_iter(listed).join("; ")).filter(|it| !it.is_empty())
}
