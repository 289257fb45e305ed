//! `POST /v1/takeovers`: this cluster takes over the clients of another cluster.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::response::Response;
use client::wire::{Code, StepTaken, TakeoverList, TakeoverRecord, TakeoverRequest};
use machine::{Body, Change, ChangeId, PlanTakeover, StepTakeover, Subject, TakeoverStep};

use super::migrations::{cluster_of, other_cluster, remote_error};
use super::{handover, sync_schema};
use crate::apps::changes;
use crate::codes::ApiError;
use crate::http::body;
use crate::http::body::Media;
use crate::http::extract::UrlPath;
use crate::http::json::parse;
use crate::http::openapi::problems::{ANY, WRITE, problems};
use crate::http::{Api, check_numbers};
use crate::limits::DOCUMENT_BODY_BYTES_MAX;

/// The default time for which the source cluster may hold requests, in milliseconds.
pub(crate) const HOLD_MS: u64 = 5000;

problems!(ListProblems: ANY, &[Code::Unavailable]);
problems!(PlanProblems: WRITE, &[Code::ChangeRefused]);
problems!(ForceProblems: WRITE, &[Code::UnknownChange, Code::ChangeRefused]);

/// List this cluster's takeovers
#[utoipa::path(
    get, path = "/v1/takeovers", tag = "migrations", operation_id = "list_takeovers",
    responses((status = 200, description = "The takeovers, sorted by id.", body = TakeoverList), ListProblems),
)]
pub(crate) async fn list(State(api): State<Arc<Api>>) -> Result<Json<TakeoverList>, ApiError> {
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
            left_behind: takeover.plan.left_behind.clone(),
            last: change.history.last().map(ToString::to_string).unwrap_or_default(),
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
/// already be migrated and followed, or be excluded by name. Otherwise the change is aborted, and reports what is
/// missing. The source cluster pauses briefly, and then forwards requests to this cluster.
#[utoipa::path(
    post, path = "/v1/takeovers", tag = "migrations", operation_id = "take_over",
    request_body(content = TakeoverRequest, description = "The source cluster and the takeover's options.", example = json!({"from": ["127.0.0.1:8070"]})),
    responses((status = 200, description = "The change's id.", body = client::wire::Planned), PlanProblems),
)]
pub(crate) async fn plan(State(api): State<Arc<Api>>, request: Request) -> Result<Response, ApiError> {
    body::check_media(request.headers(), Media::Json)?;
    let headers = request.headers().clone();
    let request = api
        .buffer_request(request, DOCUMENT_BODY_BYTES_MAX, "a takeover")
        .await?;
    let input: TakeoverRequest = parse(&request.body, "{\"from\": [addresses], \"hold_ms\", \"leave_behind\"}")?;
    check_numbers([input.hold_ms])?;
    let source = other_cluster(&api, &input.from)?;
    let cluster = cluster_of(&source.status().await.map_err(remote_error)?)?;
    if cluster == api.cluster.catalog().cluster.id {
        let message =
            "a cluster cannot take over from itself: specify the addresses of the other cluster; nothing was done";
        return Err(ApiError::new(Code::ChangeRefused, message));
    }
    sync_schema::announce(&api, &source, cluster).await?;
    sync_schema::sync(&api, &headers, (&source, cluster), &input.leave_behind).await?;
    let plan = PlanTakeover {
        from: input.from,
        cluster,
        hold_ms: input.hold_ms.unwrap_or(HOLD_MS),
        left_behind: input.leave_behind,
    };
    api.propose_plan(request, Body::PlanTakeover(plan)).await
}

/// Force a takeover from a lost cluster
///
/// Use this if the source cluster was lost after it was fenced, but before it confirmed the handover. If it has not
/// handed over and is still running somewhere, both clusters will accept writes.
#[utoipa::path(
    post, path = "/v1/takeovers/{takeover}/force", tag = "migrations", operation_id = "force_takeover",
    params(("takeover" = u64, Path, description = "The change's id.", example = 12)),
    responses((status = 200, description = "The log entry that forced the takeover.", body = StepTaken), ForceProblems),
)]
pub(crate) async fn force(
    State(api): State<Arc<Api>>,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Response, ApiError> {
    let request = api
        .buffer_request(request, DOCUMENT_BODY_BYTES_MAX, "this body")
        .await?;
    let catalog = api.fresh_catalog().await?.1;
    let takeover = catalog.takeover().filter(|(one, _)| one.0 == id);
    let from = takeover.map(|(_, takeover)| (takeover.plan.cluster, takeover.plan.from.clone()));
    if let Some(address) = handover::find_reachable_node(&api, &from.into_iter().collect()).await {
        let message = format!(
            "the other cluster responds at {address}, and may still be serving: wait for it, or permanently stop \
                 its remaining nodes; nothing was done"
        );
        return Err(ApiError::new(Code::ChangeRefused, message));
    }
    let Some(fence) = takeover.and_then(|(_, takeover)| takeover.fence) else {
        let message = format!("change {id} is not a pending takeover from a fenced cluster; nothing was done");
        return Err(ApiError::new(Code::ChangeRefused, message));
    };
    let step = TakeoverStep::Open { fence, forced: true };
    let change = ChangeId(id);
    let body = Body::StepTakeover(StepTakeover { change, step });
    api.propose_and_respond(request, body, false, |index| StepTaken {
        change: id,
        index: index.0,
    })
    .await
}
