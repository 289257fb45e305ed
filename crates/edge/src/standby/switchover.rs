//! `POST /v1/standby/switchover`, and its dry run

use axum::Json;
use axum::extract::Request;
use client::wire::{Code, MembersDryRun, Planned, SwitchoverRequest};
use machine::{Body, NodeId, PlanMembers};

use super::service;
use crate::codes::ApiError;
use crate::http::error_sets::ControlProblems;
use crate::members;
use crate::routing::forward::Forward;
use crate::service::{Api, Written};

/// Exchange the voters and the standbys
///
/// Plans one membership change, in which the standbys become the voters and the voters become standbys. Nothing is lost,
/// and the cluster keeps serving. `GET /v1/changes/all` shows the progress.
#[utoipa::path(
    post, path = "/v1/standby/switchover", tag = "cluster", operation_id = "switch_over",
    request_body(content = SwitchoverRequest, description = "The options.", example = json!({"zone": "west"})),
    responses((status = 200, description = "The change's id.", body = Planned), ControlProblems),
)]
pub(crate) async fn switch(api: Api, request: Request) -> Result<Written<Planned>, ApiError> {
    let (request, plan) = read(&api, request).await?;
    api.propose_plan(request, Body::PlanMembers(plan)).await
}

/// Dry-run a switchover
///
/// Reports the voters, and how many more members can fail, before, during and after the switchover. Nothing is written.
#[utoipa::path(
    post, path = "/v1/standby/switchover/dry-run", tag = "cluster", operation_id = "dry_run_switchover",
    request_body(content = SwitchoverRequest, description = "The options, as for `POST /v1/standby/switchover`.",
        example = json!({"zone": "west"})),
    responses((status = 200, description = "The fault tolerance in each phase of the change.", body = MembersDryRun), ControlProblems),
)]
pub(crate) async fn dry_run(api: Api, request: Request) -> Result<Json<MembersDryRun>, ApiError> {
    let (_, plan) = read(&api, request).await?;
    members::service::preview(&api, &plan).await.map(Json)
}

async fn read(api: &Api, request: Request) -> Result<(Forward, PlanMembers), ApiError> {
    let headers = request.headers().clone();
    let request = api.buffer_json(request, "a switchover").await?;
    let input: SwitchoverRequest = request.parse_json("{\"zone\": NAME}")?;
    let (_, catalog) = api.fresh_catalog().await?;
    let refused = |reason: &str| ApiError::new(Code::ChangeRefused, format!("{reason}; the request had no effect"));
    let mut plan = PlanMembers::switchover(&catalog, &input.reason);
    plan.degrade = input.allow_degraded;
    if plan.voters.is_empty() {
        return Err(refused(
            "the cluster has no standbys: start them with `seachange serve --standby --zone ZONE`",
        ));
    }
    if let Some(zone) = input.zone.filter(|zone| !catalog.zones_of(&plan.voters).contains(zone)) {
        let has_voters = catalog.zones_of(&catalog.voters).contains(&zone);
        let detail = if has_voters {
            "already has voters"
        } else {
            "has no standbys"
        };
        return Err(refused(&format!("zone {zone:?} {detail}")));
    }
    let status = service::observe(api, &headers).await;
    for standby in status
        .standbys
        .iter()
        .filter(|standby| !standby.can_take_over() || !standby.counted)
    {
        plan.voters.remove(&NodeId(standby.node));
        if !input.allow_degraded || plan.voters.is_empty() {
            let state = if standby.reachable {
                "has not caught up"
            } else {
                "does not respond"
            };
            let cause = service::describe_obstacles(standby).next();
            let cause = cause.unwrap_or_else(|| format!("{} {state}", standby.name));
            return Err(refused(&format!(
                "a standby cannot take over ({cause}): repair it, or pass --allow-degraded to proceed with the others"
            )));
        }
    }
    Ok((request, plan))
}
