//! `POST /v1/changes/dry-run`

use axum::Json;
use axum::extract::Request;
use client::wire::{ChangePlan, Code, PlanCheck, PlanPreview, PlanStep, Verdict};
use machine::change;

use super::{programs, service, usage};
use crate::codes::{self, ApiError};
use crate::http::error_sets::{READ, problems};
use crate::service::Api;
use crate::tables::{moves, overlapping_moves, remainders, timers, unmatched_fields};

problems!(Problems: READ, &[Code::Malformed, Code::TooLarge, Code::UnsupportedMediaType, Code::Overloaded, Code::ChangeRefused]);

/// Dry-run a change
///
/// Evaluates all preconditions of a plan, and lists the steps that the change would take and how to undo each one.
/// Nothing is written. If the module has not been uploaded, its check is reported as pending. A failed check has the
/// same message as the error that the real request would return.
#[utoipa::path(
    post, path = "/v1/changes/dry-run", tag = "changes", operation_id = "dry_run_change",
    request_body(content = ChangePlan, description = "The plan, as for `POST /v1/changes`.", example = json!({
        "manifest": {
            "application": "ledger", "version": 2, "commands": [{"name": "open"}, {"name": "transfer"}],
            "queries": [{"name": "total"}], "tables": [{"name": "accounts", "shape": 2, "converts": [1]}],
            "streams": [{"name": "ledger.transfers"}]
        },
        "code": {"module": "7f01db2b00000000000000000000000000000000000000000000000000000000"}
    })),
    responses((status = 200, description = "The results of the checks, and the predicted steps.", body = PlanPreview), Problems),
)]
pub(crate) async fn run(api: Api, request: Request) -> Result<Json<PlanPreview>, ApiError> {
    let request = api.buffer_json(request, "a plan").await?;
    let principal = request.principal();
    let plan = service::supported_plan(&api, service::parse_plan(&request.body)?).await?;
    let (plan, mut safeguards) = service::read_plan(&api, plan)?;
    if api.cluster.catalog().cluster.level == machine::Level(0) {
        api.initialized_catalog().await?;
    }
    let index = api.read_barrier(machine::Consistency::Linearizable).await?;
    let permission = machine::Action::with(machine::Right::Change, &plan.manifest.application);
    api.require(&api.cluster.catalog(), &principal, &permission)?;
    change::add_renames(&api.cluster.catalog(), &plan.manifest, &mut safeguards);
    let overlap = overlapping_moves::check(&api.cluster.catalog(), &plan, &safeguards)?;
    let catalog = api.cluster.catalog();
    let preview = change::preview(&catalog, &plan, &safeguards);

    let moved = moves::size(&api, &plan, &preview.moves).await?;
    let stepped = crate::tables::steps::sizes(&api, &plan, &safeguards).await?;
    let unmatched = unmatched_fields::check(&api, &plan, &safeguards, &preview.moves).await;
    let dropped_usage = usage::check_dropped_commands(&api, &plan, &safeguards, api.now().log.0).await?;
    let dropped_timers = timers::check_dropped_commands(&api, &plan, &safeguards).await?;
    let payloads = super::pending_payloads::check(&api, &plan, &safeguards).await?;
    let rewritten = remainders::check_rewritten(&api, &plan.manifest.application, principal.caller.as_ref()).await?;
    let compiled = programs::check(&api, &plan.manifest, safeguards.contract.as_deref()).await?;
    let preconditions = preview.checks.into_iter().map(|check| {
        let what = match check.code {
            Some(code) => codes::from_rejection(code, &check.what).0.detail,
            None => check.what,
        };
        let declaration = check
            .code
            .and_then(|_| change::locate_failure(&catalog, &plan, &safeguards, check.name));
        let pointer = declaration.as_deref().map(codes::manifest_pointer);
        PlanCheck::new(check.name, show_verdict(check.verdict), what).with_pointer(pointer)
    });
    let checks = preconditions
        .chain(rewritten)
        .chain(moved)
        .chain(stepped)
        .chain(unmatched)
        .chain(overlap)
        .chain(dropped_usage)
        .chain(dropped_timers)
        .chain(payloads)
        .chain(super::streams::preview(
            &api,
            &plan.manifest,
            &safeguards,
            principal.caller.as_ref(),
        ))
        .chain(crate::calls::service::check_plan(&api, &plan, &safeguards))
        .chain(usage::check_dropped_tables(&api, &plan, &safeguards, api.now().log.0))
        .chain(compiled);
    let from = preview.from.map(|version| version.0);
    let mut shown = PlanPreview::new(
        index.0,
        plan.manifest.application.clone(),
        from,
        plan.manifest.version.0,
    );
    checks.for_each(|check| shown.add(check));
    shown.finalize_first = preview.finalize_first.map(|id| id.0);
    let steps = preview.steps.into_iter();
    shown.steps = steps
        .map(|step| PlanStep::new(step.name, step.what, step.undo))
        .collect();
    Ok(Json(shown))
}

fn show_verdict(verdict: change::Verdict) -> Verdict {
    match verdict {
        change::Verdict::Met => Verdict::Met,
        change::Verdict::Pending => Verdict::Pending,
        change::Verdict::Warning => Verdict::Warning,
        change::Verdict::Refused => Verdict::Refused,
    }
}
