//! `GET /v1/activity/history`: the last hour of every member.

use std::time::Duration;

use axum::Json;
use axum::http::HeaderMap;
use client::HttpRequest;
use machine::NodeId;
use serde::{Deserialize, Serialize};

use crate::cluster::status::{HealthHeaders, NO_STORE};
use crate::http::error_sets::AnyProblems;
use crate::http::extract::{Parameters, UrlQuery};
use crate::service::Api;
use crate::service::member_query::send_to_member;
use crate::telemetry::history::ActivityReading;

/// The timeout for another member's history.
const MEMBER_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct HistoryParameters {
    /// Return only the node that receives the request.
    local: Option<bool>,
    /// The maximum age of the readings. The default is 3,600.
    seconds: Option<u64>,
}

impl Parameters for HistoryParameters {
    const NAMES: &'static [&'static str] = &["local", "seconds"];
    const NUMBERS: &'static [&'static str] = &["seconds"];
}

/// The response to `GET /v1/activity/history`.
#[derive(Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct ActivityHistory {
    /// The responding node's wall clock, in milliseconds since the Unix epoch.
    time_ms: u64,
    /// The members, ordered by id.
    members: Vec<MemberHistory>,
}

/// One member's history, or the reason why it is missing.
#[derive(Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct MemberHistory {
    /// The member's id.
    node: u64,
    /// The member's name.
    name: String,
    /// Null if `missing` is set.
    history: Option<NodeHistory>,
    /// `unsupported` if the member's release records no history, or `unreachable` if the request failed otherwise.
    missing: Option<String>,
}

/// The readings that a node has taken since it started.
#[derive(Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct NodeHistory {
    /// The node's current uptime. Subtract a reading's uptime to get its age, regardless of clock skew.
    uptime_ms: u64,
    /// The inclusive upper bounds of the latency buckets.
    latency_bounds_seconds: Vec<f64>,
    /// The readings, oldest first.
    readings: Vec<ActivityReading>,
}

/// Get the last hour of the members' counters and resource usage
///
/// Each member takes a reading every ten seconds, and retains it in memory. The route needs no leader or quorum, and waits
/// at most two seconds for the other members.
#[utoipa::path(
    get, path = "/v1/activity/history", tag = "cluster", operation_id = "show_activity_history",
    params(HistoryParameters),
    responses((status = 200, description = "The history of each member.", body = ActivityHistory), AnyProblems),
)]
pub(crate) async fn show(
    api: Api,
    UrlQuery(parameters): UrlQuery<HistoryParameters>,
    headers: HeaderMap,
) -> (HealthHeaders, Json<ActivityHistory>) {
    let (status, catalog) = (api.cluster.status(), api.cluster.catalog());
    let (time_ms, seconds) = (api.environment.clock.wall_ms(), parameters.seconds.unwrap_or(3600));
    let nodes = super::queried_nodes(&status, parameters.local == Some(true));
    let (api, this, catalog, headers) = (&api, status.node, &*catalog, &headers);
    let members = nodes.into_iter().map(|node| async move {
        let history = if node == this {
            Ok(own_history(api, seconds))
        } else {
            member_history(api, node, seconds, headers).await
        };
        MemberHistory {
            node: node.0,
            name: catalog.node_name(node),
            missing: history.as_ref().err().map(ToString::to_string),
            history: history.ok(),
        }
    });
    let members = futures::future::join_all(members).await;
    (NO_STORE, Json(ActivityHistory { time_ms, members }))
}

fn own_history(api: &Api, seconds: u64) -> NodeHistory {
    let now = api.router.data_requests.read(api.environment.clock.now());
    let since = now.uptime_ms.saturating_sub(seconds.saturating_mul(1000));
    NodeHistory {
        uptime_ms: now.uptime_ms,
        latency_bounds_seconds: now.latency.iter().map(|bucket| bucket.le_seconds).collect(),
        readings: api.router.observer.history.since(since),
    }
}

async fn member_history(
    api: &Api,
    node: NodeId,
    seconds: u64,
    headers: &HeaderMap,
) -> Result<NodeHistory, &'static str> {
    let request = HttpRequest::get(format!("/v1/activity/history?local=true&seconds={seconds}"));
    let response = send_to_member(api, node, request, headers, MEMBER_TIME_MAX).await;
    if response.as_ref().is_some_and(|response| response.status == 404) {
        return Err("unsupported");
    }
    response
        .and_then(|response| response.json::<ActivityHistory>().ok())
        .and_then(|all| all.members.into_iter().find(|member| member.node == node.0)?.history)
        .ok_or("unreachable")
}
