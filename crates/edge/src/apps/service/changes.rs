//! Plans and steps of application changes.

use bytes::Bytes;
use client::wire::{self, ChangePlan, Code, Planned, StepRequest};
use machine::formats::{FormatOptions, Replacement};
use machine::{
    Action, Body, ChangeId, ChangeStep, Feature, PlanApplication, PlanWithSafeguards, Right, Safeguards, Step, change,
};
use serde::{Deserialize, Serialize};

use super::compat;
use crate::apps::{convert, manifest_depth, programs, rehearsal, step_preview};
use crate::codes::{self, ApiError};
use crate::http::check_numbers;
use crate::http::json::{locate_error, parse};
use crate::principal::principal_of;
use crate::service::{Api, Call, Encoded, Operation, Written};
use crate::tables::overlapping_moves;

/// The expected form of a plan, for error messages.
const PLAN_FORM: &str = "a plan, {\"manifest\", \"code\", \"finalize\", \"confirm_within_ms\", \"revert_on_trap\", \"refusals_max\", \
     \"allow_breaking\", \"rehearse\", \"verify_data\", \"replace\", \"skip_scan\", \"replace_downcasts\", \"continue_topics\"}";

/// The steps that a client may request, by name. The switch to the new version is not among them, because only the
/// cluster initiates it.
const STEPS: [(&str, Step); 5] = [
    ("approve", Step::Approve),
    ("revert", Step::Revert),
    ("finalize", Step::Finalize),
    ("confirm", Step::Confirm),
    ("abort", Step::Abort),
];

impl Operation for ChangePlan {
    fn encode(&self) -> Result<Encoded, ApiError> {
        let encoded = Encoded::json("/v1/changes".to_owned(), self, "a plan")?;
        // The parser limits the nesting depth, which keeps the stored manifest readable.
        parse_plan(&encoded.body)?;
        Ok(encoded)
    }
}

/// Plans the installation or upgrade of an application.
pub(crate) async fn plan(api: &Api, call: Call<ChangePlan>) -> Result<Written<Planned>, ApiError> {
    let (plan, safeguards) = validate_plan(api, call.input).await?;
    let entry = plan_entry(plan.clone(), safeguards.clone());
    let planned = api.propose_plan(call.request, entry).await;
    planned.map_err(|error| locate_rejection(api, &plan, &safeguards, error))
}

/// Converts a plan, and checks its manifest and its programs.
pub(crate) async fn validate_plan(api: &Api, plan: ChangePlan) -> Result<(PlanApplication, Safeguards), ApiError> {
    let (plan, safeguards) = read_plan(api, plan)?;
    // Apply repeats these checks on every node. Checking here keeps an invalid manifest out of the log.
    let invalid = |error| invalid_manifest(Code::ManifestInvalid, &error);
    plan.manifest.check().map_err(invalid)?;
    overlapping_moves::check(&api.cluster.catalog(), &plan, &safeguards)?;
    crate::apps::streams::check_names(&api.cluster.catalog(), &plan.manifest, &safeguards)?;
    crate::apps::streams::check_replacements(api, &safeguards)?;
    if let Some(contract) = &safeguards.contract {
        contract.check(&plan.manifest).map_err(invalid)?;
    }
    programs::require(api, &plan.manifest, safeguards.contract.as_deref()).await?;
    Ok((plan, safeguards))
}

/// Adds a pointer to a rejection by apply, which reports none, if the same precondition still fails.
fn locate_rejection(api: &Api, plan: &PlanApplication, safeguards: &Safeguards, error: ApiError) -> ApiError {
    let catalog = api.cluster.catalog();
    let is_same = |code: &str| {
        let rejection = codes::from_rejection(code, "");
        rejection.code() == error.code() && rejection.0.reason == error.0.reason
    };
    let checks = change::preview(&catalog, plan, safeguards).checks;
    let failed = checks.iter().find(|check| check.code.is_some_and(is_same));
    match failed.and_then(|check| change::locate_failure(&catalog, plan, safeguards, check.name)) {
        Some(declaration) => error.in_manifest(&declaration),
        None => error,
    }
}

fn invalid_manifest(code: Code, error: &machine::manifest::Error) -> ApiError {
    ApiError::new(code, format!("{error}; the request had no effect")).in_manifest(&error.pointer)
}

/// Parses the body of a plan or a dry run.
pub(crate) fn parse_plan(body: &Bytes) -> Result<ChangePlan, ApiError> {
    parse(body, PLAN_FORM).map_err(|error| error.with_pointer(locate_error::<ChangePlan>(body)))
}

/// Omits the optional parts of a plan that the cluster's level does not support.
pub(crate) async fn supported_plan(api: &Api, plan: ChangePlan) -> Result<ChangePlan, ApiError> {
    if !plan.has_row_checks() || api.cluster.catalog().has(Feature::RowSchemas) {
        return Ok(plan);
    }
    // This node may not have applied the current level yet.
    let catalog = api.initialized_catalog().await?;
    Ok(if catalog.has(Feature::RowSchemas) {
        plan
    } else {
        plan.without_row_checks()
    })
}

/// Validates a plan, and converts it to the form that the log stores.
pub(crate) fn read_plan(api: &Api, plan: ChangePlan) -> Result<(PlanApplication, Safeguards), ApiError> {
    manifest_depth::check(&api.cluster.catalog(), &plan.manifest)?;
    for (outer, command) in plan.manifest.commands.iter().enumerate() {
        let is_schema = |spec: &wire::SchemaSpec| spec.schema.is_object() || spec.schema.is_boolean();
        if let Some((inner, spec)) = command.schemas.iter().enumerate().find(|(_, spec)| !is_schema(spec)) {
            return Err(ApiError::malformed(format!(
                "the schema of version {} of command {} is invalid: `schema` must be an object or a boolean; the \
                     request had no effect",
                spec.version, command.name
            ))
            .in_manifest(&format!("/commands/{outer}/schemas/{inner}")));
        }
    }
    check_numbers([plan.confirm_within_ms, plan.refusals_max])?;
    if let Some(requested) = &plan.rehearse {
        check_numbers([
            requested.commands,
            requested.for_ms,
            requested.one_in,
            requested.differences_max,
        ])?;
    }
    let contract = convert::read_contract(&plan.manifest).map_err(|error| invalid_manifest(Code::Malformed, &error))?;
    let mut safeguards = Safeguards {
        confirm_within_ms: plan.confirm_within_ms,
        revert_on_trap: plan.revert_on_trap.unwrap_or(!plan.finalize && !plan.replace),
        refusals_max: plan.refusals_max,
        allow_breaking: plan.allow_breaking,
        rehearse: plan.rehearse.map(rehearsal::read).transpose()?,
        verify_data: plan.verify_data,
        contract: contract.map(Box::new),
        thorough: false,
        replace: plan.replace,
        skip_scan: plan.skip_scan,
        formats: FormatOptions {
            replacements: plan.replace_downcasts.into_iter().map(replacement).collect(),
            continued: plan.continue_topics,
        },
    };
    // `thorough` matters only for a change that is rehearsed or can revert automatically.
    safeguards.thorough = safeguards.rehearse.is_some() || safeguards.may_revert();
    let plan = PlanApplication {
        manifest: convert::read_manifest(plan.manifest),
        code: convert::read_code(plan.code, api.meter)?,
        finalize: plan.finalize,
    };
    Ok((plan, safeguards))
}

fn replacement(requested: wire::DowncastReplacement) -> Replacement {
    Replacement {
        stream: requested.stream,
        offset: requested.offset.map(machine::Offset),
    }
}

/// Returns the log entry for a plan. A plan without safeguards uses the entry kind that every level supports.
pub(crate) fn plan_entry(plan: PlanApplication, safeguards: Safeguards) -> Body {
    if safeguards.is_none() {
        Body::PlanApplication(plan)
    } else {
        Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards })
    }
}

/// A request to take a step of a change.
pub(crate) struct StepChange {
    pub change: ChangeId,
    pub step: Step,
    pub reason: Option<String>,
}

impl Operation for StepChange {
    fn encode(&self) -> Result<Encoded, ApiError> {
        let named = STEPS.iter().find(|(_, step)| *step == self.step);
        let (name, _) = named.ok_or_else(|| unknown_step(&format!("{:?}", self.step)))?;
        let reason = self.reason.clone();
        Encoded::json(
            format!("/v1/changes/{}/{name}", self.change),
            &StepRequest { reason },
            "a step",
        )
    }
}

/// The result of a step.
#[derive(Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct StepResponse {
    /// The id of the change.
    change: u64,
    /// The log index of the step.
    index: u64,
    /// After a revert, descriptions of the data that it may have lost or left incomplete. Omitted if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    warnings: Vec<String>,
    /// The element of `warnings` that reports that the cluster has not retained the change's remainders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    loss_warning: Option<String>,
    /// The elements of `warnings` that name a reader which cannot read the events of the restored version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    reader_warnings: Vec<String>,
}

/// Approves, aborts, reverts, confirms or finalizes a change.
pub(crate) async fn step(api: &Api, call: Call<StepChange>) -> Result<Written<StepResponse>, ApiError> {
    let StepChange { change, step, reason } = call.input;
    if step == Step::Finalize && reason.as_deref().is_none_or(str::is_empty) {
        (api.finalization_check)(api, change).await?;
    }
    let body = Body::ChangeStep(ChangeStep {
        change,
        step,
        reason: reason.unwrap_or_default(),
    });
    // The leader builds the response, so the warnings are computed from the leader's catalog.
    let (mut warnings, loss_warning, reader_warnings) = if step == Step::Revert {
        let catalog = api.cluster.catalog();
        let stopped = catalog
            .upgrade(change)
            .map_or_default(|upgrade| crate::apps::streams::revert_warnings(&catalog, upgrade));
        let change = step_preview::reverted_migration(&catalog, change);
        (
            catalog.untracked_split_warnings(change),
            step_preview::loss_warning(&catalog, change),
            stopped,
        )
    } else {
        (Vec::new(), None, Vec::new())
    };
    warnings.extend(loss_warning.iter().chain(&reader_warnings).cloned());
    let response = |index: machine::Index| StepResponse {
        change: change.0,
        index: index.0,
        warnings,
        loss_warning,
        reader_warnings,
    };
    let caller = principal_of(&call.request.headers).caller;
    let written = api.commit(call.request, body, false, response).await.map_err(|error| {
        let catalog = api.cluster.catalog();
        let is_hidden = |(name, table)| !catalog.allows(caller.as_ref(), &Action::within(Right::Read, name, table));
        let change = step_preview::reverted_migration(&catalog, change);
        if step == Step::Revert && catalog.moved_tables(change).any(is_hidden) {
            return compat::without_example_key(error);
        }
        error
    })?;
    if step == Step::Abort && matches!(written, Written::Applied(..)) {
        super::takeover_abort::confirm(api, change).await?;
    }
    Ok(written)
}

/// Returns the step that a client may request under `name`.
pub(crate) fn step_named(name: &str) -> Result<Step, ApiError> {
    let named = STEPS.iter().find(|(known, _)| *known == name);
    named.map(|(_, step)| *step).ok_or_else(|| unknown_step(name))
}

fn unknown_step(name: &str) -> ApiError {
    let detail = format!("unknown step {name:?}: the steps are approve, revert, finalize, confirm and abort");
    ApiError::new(Code::NotFound, detail)
}
