//! `GET /v1/activity`: the counters from which the console draws its charts.

pub(crate) mod commands;
pub(crate) mod data_requests;
pub(crate) mod history;
pub(crate) mod recorder;

use std::time::Duration;

use axum::Json;
use axum::http::HeaderMap;
use client::wire::{Activity, ActivityCounters, MemberActivity};
use machine::{NodeId, Status};
use serde::Deserialize;

use crate::cluster::status::{HealthHeaders, NO_STORE};
use crate::http::error_sets::AnyProblems;
use crate::http::extract::{Parameters, UrlQuery};
use crate::service::Api;
use crate::service::member_query::query_member;

/// The timeout for another member's counters. It allows a client to poll every second while members are down.
const MEMBER_TIME_MAX: Duration = Duration::from_millis(700);

#[derive(Deserialize)]
pub(crate) struct ActivityParameters {
    #[serde(default)]
    local: bool,
}

impl Parameters for ActivityParameters {
    const NAMES: &'static [&'static str] = &["local"];
}

/// Get the members' command and request counters
///
/// Returns cumulative counters from which a client can compute throughput, error rates and latency percentiles. The route
/// is cheap enough to poll every second. It needs no leader or quorum, and waits at most 700 ms for the other members.
#[utoipa::path(
    get, path = "/v1/activity", tag = "cluster", operation_id = "show_activity",
    params(("local" = Option<bool>, Query, description = "Return only the node that receives the request.")),
    responses((status = 200, description = "The counters of each member.", body = Activity), AnyProblems),
)]
pub(crate) async fn show(
    api: Api,
    UrlQuery(parameters): UrlQuery<ActivityParameters>,
    headers: HeaderMap,
) -> (HealthHeaders, Json<Activity>) {
    let (status, catalog) = (api.cluster.status(), api.cluster.catalog());
    let time_ms = api.environment.clock.wall_ms();
    let nodes = queried_nodes(&status, parameters.local);
    let (api, status, catalog, headers) = (&api, &status, &*catalog, &headers);
    let members = nodes.into_iter().map(|node| async move {
        let counters = if node == status.node {
            Some(own_counters(api, status))
        } else {
            member_counters(api, node, headers).await
        };
        MemberActivity::new(node.0, catalog.node_name(node), counters)
    });
    let members = futures::future::join_all(members).await;
    (NO_STORE, Json(Activity::new(time_ms, members)))
}

fn queried_nodes(status: &Status, is_local: bool) -> Vec<NodeId> {
    if is_local {
        vec![status.node]
    } else {
        status.members.iter().map(|member| member.node).collect()
    }
}

fn own_counters(api: &Api, status: &Status) -> ActivityCounters {
    let commands = api.cluster.command_counts();
    let mut counters = api.router.data_requests.read(api.environment.clock.now());
    counters.term = status.term.0;
    counters.commands = commands.total;
    counters.command_failures = commands.failed;
    counters
}

async fn member_counters(api: &Api, node: NodeId, headers: &HeaderMap) -> Option<ActivityCounters> {
    let activity: Activity = query_member(api, node, "/v1/activity?local=true", headers, MEMBER_TIME_MAX).await?;
    let member = activity.members.into_iter().find(|member| member.node == node.0)?;
    member.counters
}
