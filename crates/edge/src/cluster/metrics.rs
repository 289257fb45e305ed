//! `GET /metrics` and `GET /v1/traces`

use axum::Json;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use client::wire::TraceList;

use super::{state_metrics, status};
use crate::http::error_sets::AnyProblems;
use crate::service::Api;
use crate::telemetry::routes::PAGE_TYPE;

/// Get this node's metrics
///
/// Returns the metrics in the Prometheus text format. docs/reference/metrics.md describes each metric.
#[utoipa::path(
    get, path = "/metrics", tag = "cluster", operation_id = "metrics",
    responses((status = 200, description = "The metrics.", body = String, content_type = "text/plain"), AnyProblems),
)]
pub(crate) async fn metrics(api: Api) -> Response {
    let confirmed = status::confirmed(&api).await;
    let is_leader_confirmed = confirmed.is_ok();
    let ready = status::not_ready(&api, confirmed).await.is_none();
    let mut page = api.router.observer.page(is_leader_confirmed, ready);
    page.push_str(&state_metrics::text(&api).await);
    ([(header::CONTENT_TYPE, PAGE_TYPE)], page).into_response()
}

/// List traces of recent commands
///
/// Returns the most recent and the slowest traces, each with its stage timings.
#[utoipa::path(
    get, path = "/v1/traces", tag = "cluster", operation_id = "list_traces",
    responses((status = 200, description = "The traces.", body = TraceList), AnyProblems),
)]
pub(crate) async fn traces(api: Api) -> Json<TraceList> {
    Json(api.router.observer.traces())
}
