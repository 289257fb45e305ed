//! Warns about the pending timers and calls that may refer to keys which an upgrade changes.

use std::collections::BTreeMap;

use client::wire::{PlanCheck, Verdict};
use machine::{DataMigration, PlanApplication, Safeguards, TableStep};

use crate::codes::ApiError;
use crate::service::Api;
use crate::tables::timers;

/// Returns whether a released step changes keys, or has functions that cannot be inspected.
fn may_change_keys(step: &TableStep) -> bool {
    // The functions that every program starts with define `new_key` once.
    step.programs
        .as_ref()
        .is_none_or(|(up, _)| up.matches("new_key(").count() > 1)
}

pub(super) async fn check(
    api: &Api,
    plan: &PlanApplication,
    safeguards: &Safeguards,
) -> Result<Vec<PlanCheck>, ApiError> {
    let (catalog, name) = (api.cluster.catalog(), &plan.manifest.application);
    let missing = catalog.missing_migrations(name, safeguards.history());
    let rekeying = missing.iter().filter(|it| it.groups.iter().any(|it| it.changes_keys));
    let mut causes: Vec<(String, Option<&DataMigration>)> = rekeying
        .map(|it| (format!("migration {} changes keys", it.name), Some(*it)))
        .collect();
    if safeguards.history().is_empty() && !safeguards.replace {
        let steps = machine::planned_steps(&catalog, plan, safeguards).into_iter();
        let step = steps.into_iter().find(|it| may_change_keys(it));
        causes.extend(step.map(|it| (format!("step {} may change keys", it.name), None)));
    }
    if causes.is_empty() {
        return Ok(Vec::new());
    }
    let (pending, calls) = (timers::count(api, name).await?, api.cluster.call_overview().state);
    let checks = causes.into_iter().filter_map(|(cause, migration)| {
        let mut unconverted = BTreeMap::<(&str, &str), u64>::new();
        for usage in pending
            .counts
            .iter()
            .filter(|usage| migration.is_none_or(|it| !it.timers.contains(&usage.command)))
        {
            *unconverted.entry(("timers", &usage.command)).or_default() += usage.pending;
        }
        for (route, counts) in calls.routes.iter().filter(|(route, _)| route.application == *name) {
            if let Some((command, _)) = route
                .then
                .as_ref()
                .filter(|(then, _)| migration.is_none_or(|it| !it.calls.contains(then)))
            {
                *unconverted.entry(("calls", command)).or_default() += counts.pending + counts.failed;
            }
        }
        let listed = unconverted
            .iter()
            .map(|((kind, command), count)| format!("{kind} of command {command}: {count}"));
        let listed = Some(Vec::from_iter(listed).join("; ")).filter(|it| !it.is_empty())?;
        let remedy = if migration.is_some() {
            "convert them in that migration"
        } else {
            "use a migration, which can convert them"
        };
        let what = format!("{cause}, but does not convert the pending {listed}. If they contain old keys, {remedy}");
        Some(PlanCheck::new("changed_keys", Verdict::Warning, what))
    });
    Ok(checks.collect())
}
