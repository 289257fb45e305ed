//! The workflows of a conversion. Each event of its detached step is a finalized upgrade of the application.

use client::wire::{AppManifest, Code, CollectionRules};
use machine::{Catalog, ChangeId, Feature, INACTIVE, RunningSteps, StepAction};

use super::{CollectionConversion, programs};
use crate::codes::ApiError;
use crate::compat;
use crate::documents::collections::check_error::CheckError;
use crate::documents::collections::dry_run::removed_rules;
use crate::documents::collections::manifest::{collections_of, put_collection, rules_of, unknown};
use crate::documents::collections::service::{Changed, change, may_read};
use crate::documents::collections::{APPLICATION, expiry, schema};
use crate::documents::input;
use crate::limits::REROUTE_PAUSE;
use crate::service::{Api, RequestContext};

fn rejection(detail: &str) -> ApiError {
    ApiError::new(Code::ChangeRefused, format!("{detail}; the request had no effect"))
}

fn already_open(name: &str) -> ApiError {
    rejection(&format!(
        "collection {name} has an open conversion: revert or finalize it first"
    ))
    .with_reason("conversion_open")
}

pub(super) fn find<'c>(catalog: &'c Catalog, name: &str) -> Result<&'c RunningSteps, ApiError> {
    let missing = || ApiError::new(Code::NotFound, format!("collection {name} has no open conversion"));
    catalog.detached_step(APPLICATION, name).ok_or_else(missing)
}

fn has_programs(running: &RunningSteps, request: &CollectionConversion) -> bool {
    running
        .steps
        .iter()
        .all(|it| programs::of(&it.bound.spec) == [&*request.up, &*request.down])
}

/// Rejects a change of a collection whose conversion is open, because a revert restores the earlier rules.
pub(crate) fn check_preserved(catalog: &Catalog, active: &AppManifest, next: &AppManifest) -> Result<(), ApiError> {
    let mut converted = active
        .tables
        .iter()
        .filter(|it| catalog.detached_step(APPLICATION, &it.name).is_some());
    let changed = converted.find(|table| {
        let is_same = next.tables.contains(table) && next.config.get(&table.name) == active.config.get(&table.name);
        !is_same && next.steps.iter().all(|it| it.name != table.name)
    });
    changed.map_or(Ok(()), |table| Err(already_open(&table.name)))
}

/// Describes the documents that a conversion has failed on.
pub(super) fn failures(api: &Api, context: &RequestContext, running: &RunningSteps) -> Option<String> {
    let step = running.steps.iter().find(|it| it.status.failed > 0)?;
    let name = &step.bound.spec.name;
    if !may_read(api, context, name) {
        return Some(format!(
            "some documents cannot be converted (listing them requires `read documents {name}`)"
        ));
    }
    let samples = step.status.samples.iter().map(|sample| compat::failed_group(sample));
    Some(format!(
        "{} of the documents cannot be converted ({})",
        step.status.failed,
        Vec::from_iter(samples).join("; ")
    ))
}

/// Describes the documents that prevent change `id` from switching a conversion.
pub(crate) fn blocked_switch(api: &Api, context: &RequestContext, catalog: &Catalog, id: ChangeId) -> Option<String> {
    let mut steps = catalog.contract(APPLICATION, catalog.upgrade(id)?.to)?.steps.iter();
    let step = steps.find(|it| it.action == Some(StepAction::Switch))?;
    failures(api, context, catalog.detached_step(APPLICATION, &step.name)?)
}

/// Starts the conversion or continues it, and switches if every document is converted within the hold time.
pub(super) async fn convert(
    api: &Api,
    context: &RequestContext,
    name: &str,
    request: &CollectionConversion,
    rules: &CollectionRules,
) -> Result<Changed, ApiError> {
    let catalog = api.initialized_catalog().await?;
    let active = rules_of(api, &catalog, name)?.ok_or_else(|| unknown(name))?;
    let open = catalog.detached_step(APPLICATION, name);
    if let Some(open) = open.filter(|it| it.switched) {
        let is_repeated = has_programs(open, request) && has_rules(api, &catalog, name, rules)?;
        return is_repeated
            .then(|| Changed::new(None, true))
            .ok_or_else(|| already_open(name));
    }
    let is_own = |(.., upgrade): &(_, _, &machine::Upgrade)| {
        catalog
            .contract(APPLICATION, upgrade.to)
            .is_some_and(|it| it.steps.iter().any(|it| it.name == name))
    };
    if let Some((id, ..)) = catalog.running_change(APPLICATION).filter(is_own) {
        super::super::service::wait_for_change(api, context, id).await?;
        return Ok(Changed::new(Some(id.0), false));
    }
    let mut warnings = validate(api, &catalog, request, rules, &active).await?;
    if !open.is_some_and(|it| has_programs(it, request)) {
        let step = preparation(&catalog, name, request);
        let prepared = change(api, context, &|manifest| manifest.steps.push(step.clone())).await?;
        if !prepared.done {
            return Ok(prepared);
        }
    }
    let Some(prepared) = wait_for_backfill(api, context, name, request).await? else {
        return Ok(Changed::new(None, false));
    };
    check_inactive(api, context, name, rules)
        .await
        .map_err(|error| still_prepared(error.code(), &error.problem()))?;
    let switch = |manifest: &mut AppManifest| {
        // Another request may have replaced the conversion that was validated.
        if find(&api.cluster.catalog(), name).is_ok_and(|it| it.change == prepared && !it.switched) {
            put_collection(manifest, name, rules);
            manifest.steps.push(programs::declaration(name, StepAction::Switch));
        }
    };
    let mut changed = if request.prepare_only {
        Changed::new(Some(prepared.0), true)
    } else {
        change(api, context, &switch).await?
    };
    changed.done &= changed.change.is_some();
    if changed.done && !request.prepare_only {
        warnings.extend(violations(api, context, name, rules).await);
    }
    Ok(Changed {
        warnings,
        removes: removed_rules(&active, rules),
        ..changed
    })
}

fn preparation(catalog: &Catalog, name: &str, request: &CollectionConversion) -> client::wire::StepDeclaration {
    let mut step = programs::declaration(name, StepAction::Prepare);
    // The table's id is the same after a revert, and differs after a finalization.
    let table = catalog
        .applications
        .get(APPLICATION)
        .and_then(|it| it.tables.get(name))
        .map_or(0, |id| id.0);
    let salt = format!("{table} {} {}", request.up, request.down);
    [step.up, step.down] = [&request.up, &request.down].map(|it| Some(programs::function(it, &salt)));
    step
}

fn has_rules(api: &Api, catalog: &Catalog, name: &str, rules: &CollectionRules) -> Result<bool, ApiError> {
    let next = api
        .builtin()?
        .next_manifest(catalog, &|it| put_collection(it, name, rules))?;
    Ok(next.is_none())
}

/// Checks a request without reading documents, and returns its warnings.
async fn validate(
    api: &Api,
    catalog: &Catalog,
    request: &CollectionConversion,
    rules: &CollectionRules,
    active: &CollectionRules,
) -> Result<Vec<String>, ApiError> {
    if !catalog.has(Feature::Steps) {
        let level = Feature::Steps.level();
        return Err(rejection(&format!(
            "a conversion requires cluster level {level}: raise it first (seachange level raise)"
        )));
    }
    input::check_rules(rules, active)?;
    let [before, after] = [active, rules].map(|it| (it.expire_after_ms, it.versions, it.versions_for_ms));
    if before != after {
        return Err(rejection(
            "a conversion must keep `expire_after_ms`, `versions` and `versions_for_ms`, because a revert cannot restore deleted documents",
        ));
    }
    for (field, program) in [("up", &request.up), ("down", &request.down)] {
        let compiled = crate::apps::programs::require_program(api, program).await;
        compiled.map_err(|it| ApiError::new(it.code(), format!("`{field}`: {}", it.0.detail)))?;
    }
    match &rules.schema {
        Some(new) => schema::warnings(api, new).await,
        None => Ok(Vec::new()),
    }
}

/// Returns the error for a conversion that was prepared, but cannot switch.
fn still_prepared(code: Code, problem: &str) -> ApiError {
    let advice = "The collection is unchanged. Repeat the request after a correction, or revert the conversion to delete its copy";
    ApiError::new(code, format!("the conversion cannot switch: {problem}. {advice}"))
}

/// Returns the change that prepared the conversion, or `None` if documents remain after the hold time.
async fn wait_for_backfill(
    api: &Api,
    context: &RequestContext,
    name: &str,
    request: &CollectionConversion,
) -> Result<Option<ChangeId>, ApiError> {
    let deadline = api.environment.clock.now() + api.limits.hold_max;
    while api.environment.clock.now() < deadline {
        let catalog = api.cluster.catalog();
        let running = Some(find(&catalog, name)?)
            .filter(|it| has_programs(it, request))
            .ok_or_else(|| already_open(name))?;
        if let Some(problem) = failures(api, context, running) {
            return Err(still_prepared(Code::DocumentInvalid, &problem));
        }
        if running.is_current() {
            // Until a recomputation ends, the copies can have the expiry times of an earlier rule.
            return Ok(expiry::wait_for_recomputation(api, name)
                .await?
                .then_some(running.change));
        }
        api.environment.sleep(REROUTE_PAUSE).await;
    }
    Ok(None)
}

async fn check_inactive(
    api: &Api,
    context: &RequestContext,
    name: &str,
    rules: &CollectionRules,
) -> Result<(), CheckError> {
    let Some(schema) = &rules.schema else {
        return Ok(());
    };
    schema::check_table(api, context, (name, &format!("{INACTIVE}{name}")), schema).await
}

/// Reverts or finalizes a conversion.
pub(super) async fn end(
    api: &Api,
    context: &RequestContext,
    name: &str,
    action: StepAction,
) -> Result<Changed, ApiError> {
    let (_, catalog) = api.fresh_catalog().await?;
    let (running, mut restored) = (find(&catalog, name)?, None);
    let earlier = running
        .steps
        .first()
        .and_then(|it| catalog.applications.get(APPLICATION)?.versions.get(&it.bound.version));
    if let Some(earlier) = earlier.filter(|_| action == StepAction::Revert) {
        let collections = collections_of(&api.builtin()?.manifest_of(&catalog, &earlier.manifest)?);
        restored = collections.into_iter().find(|it| it.name == name).map(|it| it.rules);
    }
    let alter = |manifest: &mut AppManifest| {
        restored.iter().for_each(|rules| put_collection(manifest, name, rules));
        manifest.steps.push(programs::declaration(name, action));
    };
    let mut changed = change(api, context, &alter).await?;
    if let Some((active, restored)) = rules_of(api, &catalog, name)?.zip(restored) {
        changed.removes = removed_rules(&active, &restored);
        if running.switched && changed.done {
            changed.warnings.extend(violations(api, context, name, &restored).await);
        }
    }
    Ok(changed)
}

/// Describes the documents that violate the schema that has just become active. Writes were validated against the other one.
async fn violations(api: &Api, context: &RequestContext, name: &str, rules: &CollectionRules) -> Option<String> {
    let check = schema::check_table(api, context, (name, name), rules.schema.as_ref()?);
    match environment::timeout(&api.environment, api.limits.hold_max, check).await {
        Ok(result) => result.err().map(CheckError::into_warning),
        Err(_) => {
            Some("recently written documents may violate the schema, because their validation timed out".to_owned())
        }
    }
}
