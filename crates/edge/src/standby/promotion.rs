//! `POST /v1/standby/promotion`, and its dry run. The standby that receives them needs no leader.

use axum::Json;
use axum::extract::Request;
use client::wire::{Code, PromotionReport, PromotionRequest, ReusedOffset};
use machine::PromotionError;

use super::service;
use crate::codes::ApiError;
use crate::http::error_sets::ControlProblems;
use crate::service::Api;

/// Promote the standbys
///
/// Makes the reachable standbys the voters of a new epoch, after the voters have been lost. Commands that no standby and
/// no backup has are lost. Send the request to a standby. It is rejected while a standby hears a leader with a quorum, and
/// unless a majority of the standbys takes part. After `outcome_unknown`, repeat it.
#[utoipa::path(
    post, path = "/v1/standby/promotion", tag = "cluster", operation_id = "promote_standbys",
    request_body(content = PromotionRequest, description = "The statement that the voters are lost.",
        example = json!({"destroyed": ["east"], "reason": "the data center has no power"})),
    responses((status = 200, description = "The promotion is committed.", body = PromotionReport), ControlProblems),
)]
pub(crate) async fn promote(api: Api, request: Request) -> Result<Json<PromotionReport>, ApiError> {
    run(&api, request, false).await
}

/// Dry-run a promotion
///
/// Reports what a promotion would keep and change. Nothing is written, and the standbys keep following the voters.
#[utoipa::path(
    post, path = "/v1/standby/promotion/dry-run", tag = "cluster", operation_id = "dry_run_promotion",
    request_body(content = PromotionRequest, description = "The request, as for `POST /v1/standby/promotion`.",
        example = json!({"destroyed": ["east"]})),
    responses((status = 200, description = "The effects that the promotion would have.", body = PromotionReport), ControlProblems),
)]
pub(crate) async fn dry_run(api: Api, request: Request) -> Result<Json<PromotionReport>, ApiError> {
    let headers = request.headers().clone();
    let (report, status) = futures::join!(run(&api, request, true), service::observe(&api, &headers));
    let mut report = report?;
    let obstacles = status.standbys.iter().flat_map(service::describe_obstacles);
    report.warnings.extend(obstacles);
    Ok(report)
}

async fn run(api: &Api, request: Request, is_dry_run: bool) -> Result<Json<PromotionReport>, ApiError> {
    let request = api.buffer_json(request, "a promotion").await?;
    let input: PromotionRequest = request.parse_json("{\"destroyed\": [zones or names]}")?;
    let promotion = machine::PromotionRequest {
        by: request.principal(),
        destroyed: input.destroyed,
        reason: input.reason,
        is_dry_run,
    };
    match api.cluster.promote_standbys(promotion).await {
        Ok(report) => Ok(Json(render(report))),
        Err(PromotionError::Refused { reason } | PromotionError::Contended { reason }) => Err(ApiError::new(
            Code::ChangeRefused,
            format!("{reason}; the request had no effect"),
        )),
        Err(PromotionError::Interrupted { reason }) => Err(ApiError::new(
            Code::OutcomeUnknown,
            format!("{reason}; the promotion may still complete: repeat the request, which is safe"),
        )),
    }
}

fn render(report: machine::PromotionReport) -> PromotionReport {
    let offset = |reused: machine::ReusedOffset| {
        let mut offset = ReusedOffset::default();
        offset.topic = reused.topic;
        offset.partition = reused.partition;
        offset.from = reused.from.0;
        offset
    };
    let mut response = PromotionReport::default();
    response.epoch = report.epoch;
    response.source = report.source;
    response.complete_index = report.held.0;
    response.complete_time_ms = report.held_time.0;
    response.backup_entries = report.backup_entries;
    response.voters = report.voters;
    response.removed = report.removed;
    response.wait_ms = report.wait_ms;
    response.calls_paused = report.are_calls_paused;
    response.lifted_deadlines = report.lifted_deadlines.iter().map(|change| change.0).collect();
    response.reused_offsets = report.reused_offsets.into_iter().map(offset).collect();
    response.warnings = report.warnings;
    response.refused = report.missing_statement;
    response
}
