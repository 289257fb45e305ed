//! `POST /v1/takeovers`: this cluster takes over the clients of another cluster.

use axum::Json;
use axum::extract::Request;
use client::wire::{Code, Planned, StepTaken, TakeoverDryRun, TakeoverList, TakeoverRecord, TakeoverRequest};
use machine::{Change, ChangeId, Subject};

use super::{handover, service};
use crate::apps::changes;
use crate::codes::ApiError;
use crate::http::error_sets::{CatalogProblems, ControlProblems, WRITE, problems};
use crate::http::extract::UrlPath;
use crate::service::{Api, Call, RequestContext, Written};

/// The form of a takeover request, for error messages.
const FORM: &str = "{\"from\": [addresses], \"hold_ms\", \"leave_behind\"}";

problems!(ForceProblems: WRITE, &[Code::UnknownChange, Code::ChangeRefused]);

/// List this cluster's takeovers
#[utoipa::path(
    get, path = "/v1/takeovers", tag = "migrations", operation_id = "list_takeovers",
    responses((status = 200, description = "The takeovers, sorted by id.", body = TakeoverList), CatalogProblems),
)]
pub(crate) async fn list(api: Api) -> Result<Json<TakeoverList>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let record = |(id, change): (&ChangeId, &Change)| {
        let Subject::Takeover(takeover) = &change.subject else {
            return None;
        };
        Some(TakeoverRecord {
            id: id.0,
            stage: changes::show_stage(change.stage),
            cluster: takeover.plan.cluster.name(),
            from: takeover.plan.from.clone(),
            switch_index: change.switch_index.map(|index| index.0),
            left_behind: takeover.plan.excluded.clone(),
            last: change
                .history
                .last()
                .map(machine::ChangeEvent::message)
                .unwrap_or_default(),
        })
    };
    Ok(Json(TakeoverList {
        index: index.0,
        takeovers: catalog.changes.iter().filter_map(record).collect(),
    }))
}

/// Take over from another cluster
///
/// Takes over all clients of the source cluster, with everything that they have written. Every table and stream must
/// already be migrated and followed, and any loss must be accepted by name in `leave_behind`. Otherwise the request fails
/// without changing anything. The source cluster pauses briefly, and then forwards requests to this cluster.
#[utoipa::path(
    post, path = "/v1/takeovers", tag = "migrations", operation_id = "take_over",
    request_body(content = TakeoverRequest, description = "The source cluster and the takeover's options.", example = json!({"from": ["127.0.0.1:8070"]})),
    responses((status = 200, description = "The change's id.", body = client::wire::Planned), ControlProblems),
)]
pub(crate) async fn plan(api: Api, context: RequestContext, request: Request) -> Result<Written<Planned>, ApiError> {
    let request = api.buffer_json(request, "a takeover").await?;
    let input: TakeoverRequest = request.parse_json(FORM)?;
    service::plan_takeover(&api, &context, Call { input, request }).await
}

/// Check a takeover without starting it
///
/// Lists what `POST /v1/takeovers` would leave behind, change or refuse, what it cannot verify, and whether it could be
/// reverted. Neither cluster is modified.
#[utoipa::path(
    post, path = "/v1/takeovers/dry-run", tag = "migrations", operation_id = "dry_run_takeover",
    request_body(content = TakeoverRequest, description = "The takeover, as for `POST /v1/takeovers`.", example = json!({"from": ["127.0.0.1:8070"]})),
    responses((status = 200, description = "The findings.", body = TakeoverDryRun), ControlProblems),
)]
pub(crate) async fn dry_run(api: Api, request: Request) -> Result<Json<TakeoverDryRun>, ApiError> {
    let input = api.buffer_json(request, "a takeover").await?.parse_json(FORM)?;
    Ok(Json(service::dry_run_takeover(&api, input).await?))
}

/// Force a takeover from a lost cluster
///
/// Use this if the source cluster was lost after it was fenced, but before it confirmed the handover. If it has not
/// handed over and is still running somewhere, both clusters will accept writes. If the copy is incomplete, the request
/// fails unless it accepts each loss by name.
#[utoipa::path(
    post, path = "/v1/takeovers/{takeover}/force", tag = "migrations", operation_id = "force_takeover",
    params(("takeover" = u64, Path, description = "The change's id.", example = 12)),
    request_body(content = Option<client::wire::ForceRequest>, description = "The losses to accept.", example = json!({"accept": ["client-state"]})),
    responses((status = 200, description = "The log entry that forced the takeover.", body = StepTaken), ForceProblems),
)]
pub(crate) async fn force(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Written<StepTaken>, ApiError> {
    let request = api.buffer(request, "a list of accepted losses").await?;
    // Earlier releases ignore the body.
    let input = request.parse_optional_json("{\"accept\"}").unwrap_or_default();
    service::force_takeover(&api, ChangeId(id), Call { input, request }).await
}

/// List what this cluster lacks without another one
///
/// Lists the inconsistencies with which this cluster would serve after a forced takeover, a reopening or the stop of its
/// migrations. A forced takeover requires the name of each finding whose status is `loss`.
#[utoipa::path(
    get, path = "/v1/handover/peers/{cluster}/gaps", tag = "migrations", operation_id = "list_gaps",
    params(("cluster" = String, Path, description = "The id of the other cluster.", example = "00000000000000a1")),
    responses((status = 200, description = "The findings.", body = TakeoverDryRun), CatalogProblems),
)]
pub(crate) async fn gaps(api: Api, UrlPath(cluster): UrlPath<String>) -> Result<Json<TakeoverDryRun>, ApiError> {
    let cluster = handover::parse_cluster(&cluster)?;
    Ok(Json(service::gaps(&api.fresh_catalog().await?.1, cluster)))
}
