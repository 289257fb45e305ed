//! Detached steps, which convert collections. An application has one open change at a time, so such a step belongs to no
//! change. Separate upgrades prepare, switch and end it, and other upgrades can run in between.

use crate::{Catalog, ChangeId, PlanApplication, Safeguards, StepAction, StepStatus, TimeMs, Version};

/// Returns a step that conflicts with a plan, and the reason.
pub(super) fn conflict<'a>(
    catalog: &'a Catalog,
    plan: &PlanApplication,
    safeguards: &'a Safeguards,
) -> Option<(&'a str, &'static str)> {
    let name = &plan.manifest.application;
    let actions = || safeguards.steps().iter().filter_map(|it| Some((&it.name, it.action?)));
    let open = catalog.steps.get(name).into_iter().flat_map(|it| it.detached.keys());
    for table in open.chain(actions().map(|(table, _)| table)) {
        let shape = catalog
            .active_version(name)
            .and_then(|it| it.manifest.table(table))
            .map(|it| it.shape);
        if shape.is_none() || shape != plan.manifest.table(table).map(|it| it.shape) {
            return Some((table, "both versions must have its table, in the same shape"));
        }
        if !plan.finalize || !safeguards.moves().is_empty() || actions().count() < safeguards.steps().len() {
            return Some((
                table,
                "until it ends, an upgrade must be finalized at once, and cannot have moves or other steps",
            ));
        }
    }
    actions().find_map(|(table, action)| {
        let reason = match (action, catalog.detached_step(name, table).map(|it| it.switched)) {
            (StepAction::Prepare | StepAction::Switch, Some(true)) => {
                "it has already switched. Revert or finalize it first"
            }
            (StepAction::Prepare, _) if super::plan::is_migrating(catalog, name) => super::plan::MIGRATING,
            (StepAction::Switch | StepAction::Revert | StepAction::Finalize, None) => "it is not open",
            (StepAction::Finalize, Some(false)) => "it has not switched",
            _ => return None,
        };
        Some((table.as_str(), reason))
    })
}

/// Performs the actions of the version that has just become active.
pub(crate) fn perform(catalog: &mut Catalog, name: &str, start: (ChangeId, TimeMs), version: Version) {
    let declared = catalog.declared_steps(name, version).to_vec();
    for (spec, action) in declared.iter().filter_map(|it| Some((it, it.action?))) {
        let mut open = catalog
            .steps
            .get_mut(name)
            .and_then(|it| it.detached.remove(&spec.name));
        if let Some(ended) = open.take_if(|_| action != StepAction::Switch) {
            super::delete(catalog, name, &ended, action == StepAction::Finalize);
        }
        if let Some(running) = &mut open {
            running.switched = true;
            running
                .steps
                .iter_mut()
                .for_each(|it| it.status = StepStatus::default());
            super::update_stores(catalog, name, running.steps.clone());
        } else if action == StepAction::Prepare {
            open = Some(super::create(
                catalog,
                name,
                start,
                (version, version),
                std::slice::from_ref(spec),
            ));
        }
        if let Some(running) = open {
            catalog
                .steps
                .entry(name.to_owned())
                .or_default()
                .detached
                .insert(spec.name.clone(), running);
        }
    }
}
