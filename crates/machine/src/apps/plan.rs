//! Planning of application upgrades, including the storage of their contracts.

use std::collections::BTreeMap;

use super::releases::backfill;
use super::{breaks, history, preconditions};
use crate::change::lifecycle;
use crate::{
    ApplicationVersion, Catalog, ChangeEventKind, Contract, Decision, Index, PlanApplication, PlanWithSafeguards,
    SafeguardState, Safeguards, Subject, TRANSFORM, TimeMs, Upgrade, Version,
};

/// Plans an upgrade without safeguards, or rejects it.
pub(crate) fn plan_application(catalog: &mut Catalog, index: Index, time: TimeMs, plan: PlanApplication) -> Decision {
    let decision = plan_with(catalog, index, time, plan, &Safeguards::default());
    if let Decision::Planned(id) = decision {
        backfill::after_plan(catalog, id);
    }
    decision
}

fn plan_with(
    catalog: &mut Catalog,
    index: Index,
    time: TimeMs,
    plan: PlanApplication,
    safeguards: &Safeguards,
) -> Decision {
    if let Err(refusal) = preconditions::check(catalog, &plan, safeguards) {
        return refusal;
    }
    if safeguards.contract.is_none() {
        forget_contract(catalog, &plan.manifest.application, plan.manifest.version);
    }
    let mut breaks = breaks::dropped_commands(catalog, &plan, safeguards);
    breaks.extend(breaks::broken_events(catalog, &plan, safeguards));
    let actions = super::collections::collection_actions(catalog, &plan.manifest, safeguards.contract.as_deref());
    let PlanApplication {
        manifest,
        code,
        finalize,
    } = plan;
    let (name, to) = (manifest.application.clone(), manifest.version);
    let application = catalog.applications.entry(name.clone()).or_default();
    application.versions.insert(to, ApplicationVersion { manifest, code });
    let from = application.active;
    let what = ChangeEventKind::Planned {
        application: name.clone(),
        from,
        to,
        breaks,
        allowed: safeguards.allow_breaking.clone().unwrap_or_default(),
    };
    let upgrade = Upgrade {
        application: name,
        from,
        to,
        finalize,
        tables_before: BTreeMap::new(),
    };
    let subject = Subject::Application(upgrade);
    Decision::Planned(lifecycle::begin(
        catalog,
        (index, time),
        subject,
        what,
        &actions.unwrap_or_default(),
    ))
}

/// Plans an upgrade with safeguards, or rejects it.
pub(crate) fn plan_with_safeguards(
    catalog: &mut Catalog,
    index: Index,
    time: TimeMs,
    planned: PlanWithSafeguards,
) -> Decision {
    let PlanWithSafeguards { plan, mut safeguards } = planned;
    history::add_renames(catalog, &plan.manifest, &mut safeguards);
    if let Err(refusal) = preconditions::check_safeguards(catalog, &plan, &safeguards) {
        return refusal;
    }
    let (name, version) = (plan.manifest.application.clone(), plan.manifest.version);
    let decision = plan_with(catalog, index, time, plan, &safeguards);
    if let Decision::Planned(id) = decision {
        if let Some(contract) = safeguards.contract.take() {
            store_contract(catalog, &name, version, *contract);
            catalog.assign_incarnations(index);
        }
        for topic in safeguards.formats.continued.values() {
            catalog.continued_topics.planned.insert(topic.clone(), id);
        }
        let safeguard_state = SafeguardState {
            safeguards,
            ..SafeguardState::default()
        };
        catalog.safeguard_states.insert(id, safeguard_state);
        backfill::after_plan(catalog, id);
    }
    decision
}

/// Stores a version's contract, and records which version of the transform application runs its programs.
pub(super) fn store_contract(catalog: &mut Catalog, name: &str, version: Version, mut contract: Contract) {
    let transform = catalog
        .active_version(TRANSFORM)
        .map(|version| version.manifest.version);
    contract.transform = transform.filter(|_| contract.programs().next().is_some());
    catalog.cluster.calls.is_used |= !contract.endpoints.is_empty();
    let versions = catalog.contracts.entry(name.to_owned()).or_default();
    versions.insert(version, contract);
}

pub(super) fn forget_contract(catalog: &mut Catalog, name: &str, version: Version) {
    if let Some(versions) = catalog.contracts.get_mut(name) {
        versions.remove(&version);
        if versions.is_empty() {
            catalog.contracts.remove(name);
        }
    }
}
