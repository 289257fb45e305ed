//! `GET /v1/status`, `GET /healthz`, `GET /readyz`

use std::time::Duration;

use axum::Json;
use axum::extract::RawQuery;
use axum::http::{HeaderName, StatusCode, header};
use bytes::Bytes;
use client::wire::{self, Code, Health, HealthCode, NodeStatus, Readiness};
use environment::timeout;
use futures::FutureExt;
use machine::{Consistency, FAILED_TIMERS, Feature, Index, Read, ReadError, ReadValue, Setting, Version};

use crate::http::error_sets::{AnyProblems, problems};
use crate::limits::{READY_APPLY_TIME_MAX, READY_LAG_MAX, READY_TIME_MAX};
use crate::members;
use crate::service::Api;

/// The maximum number of failed timers that are counted per application.
const FAILED_TIMERS_COUNT_MAX: usize = 1_000;
/// The timeout for counting failed timers. A node must report its status even if it cannot read its state.
const FAILED_TIMERS_TIME_MAX: Duration = Duration::from_secs(3);

/// The time for which the status waits for the current digest. After that, it shows an earlier one with its index.
const DIGEST_TIME_MAX: Duration = Duration::from_millis(500);

// The 503 of `/readyz` is documented as a normal response, not as a problem.
problems!(ReadyProblems: &[Code::Malformed, Code::Internal]);

/// Get the status of the node and its cluster
///
/// Returns the role, leader, term, log and apply progress, state digest, members, and timer backlog.
#[utoipa::path(
    get, path = "/v1/status", tag = "cluster", operation_id = "show_status",
    params(("failed_timers" = Option<bool>, Query, description = "Also count the failed timers of each application, up to 1,000.")),
    responses((status = 200, description = "The status as seen by the node that receives the request.", body = NodeStatus), AnyProblems),
)]
pub(crate) async fn show(api: Api, RawQuery(query): RawQuery) -> Json<NodeStatus> {
    // Unlike other routes, this one has always ignored unknown parameters.
    let with_failed_timers = query.is_some_and(|query| query.split('&').any(|pair| pair == "failed_timers=true"));
    Json(details(&api, with_failed_timers).await)
}

/// Returns the node's status and timer backlog, and optionally the number of failed timers.
pub(super) async fn details(api: &Api, with_failed_timers: bool) -> NodeStatus {
    timeout(&api.environment, DIGEST_TIME_MAX, api.cluster.settle_digest())
        .await
        .ok();
    let backlog = api.cluster.timer_backlog();
    let mut details = of_node(api);
    details.timer_backlog = wire::TimerBacklog::new(backlog.due, backlog.lag_ms);
    super::health::set_problems(api, &mut details);
    (details.backup, details.paused) = (crate::backup::status(api), api.cluster.is_paused());
    details.notices = super::notices::of_node(api, &details);
    if with_failed_timers {
        let counted = timeout(&api.environment, FAILED_TIMERS_TIME_MAX, failed_timers(api)).await;
        details.failed_timers = counted.ok().and_then(Result::ok);
    }
    details
}

/// Counts the failed timers in this node's state. Each count is a read that delays apply, so it is done only on request.
async fn failed_timers(api: &Api) -> Result<Vec<wire::FailedTimers>, ReadError> {
    let catalog = api.cluster.catalog();
    let mut all = Vec::new();
    // A cluster that has handed over runs no timers. Its successor has them now.
    if !catalog.has(Feature::FailedTimers) || !catalog.serves() {
        return Ok(all);
    }
    for application in catalog
        .applications
        .keys()
        .filter(|name| catalog.active_version(name).is_some())
    {
        let read = Read::Scan {
            application: application.clone(),
            table: FAILED_TIMERS.to_owned(),
            start: Bytes::new(),
            end: None,
            limit: FAILED_TIMERS_COUNT_MAX,
            reverse: false,
        };
        if let ReadValue::Pairs { pairs, more } = api.cluster.read(read, Consistency::Stale).await?.value
            && !pairs.is_empty()
        {
            all.push(wire::FailedTimers::new(application.clone(), pairs.len() as u64, more));
        }
    }
    Ok(all)
}

/// Converts the node's status to the API's wire type, without the fields that [`details`] adds.
pub(crate) fn of_node(api: &Api) -> NodeStatus {
    let status = api.cluster.status();
    let catalog = api.cluster.catalog();
    let members = members::show(&status, &catalog);
    let clients = api.router.observer.metrics.clients.count().into_iter();
    let clients = clients.map(|(binary, connections)| wire::ConnectedClients { binary, connections });
    let cluster = format!("{:016x}", status.cluster.0);
    let mut shown = NodeStatus::new(
        status.node.0,
        catalog.node_name(status.node),
        cluster,
        show_role(status.role),
    );
    shown.binary = api.binary.clone();
    shown.term = status.term.0;
    shown.leader = status.leader.map(|leader| leader.0);
    shown.leader_http = status.leader.and_then(|leader| api.router.address(leader));
    shown.last = status.last.0;
    shown.committed = status.committed.0;
    // Clients compare the digests of members with equal `applied`.
    shown.applied = status.digest_index.0;
    (shown.live_bytes, shown.stored_bytes) = (status.live_bytes, status.stored_bytes);
    shown.digest = status.digest.to_string();
    shown.refuses = status.refuses;
    shown.clock_off_ms = status.clock_off_ms;
    shown.level = status.level.0;
    shown.level_faults = catalog.faults().map(str::to_owned).collect();
    shown.members = members;
    shown.standby = members::standbys::show(&*api.cluster, status.node, &catalog);
    shown.epoch = catalog.epoch();
    shown.lost_behind = catalog
        .cluster
        .members
        .recoveries
        .last()
        .map(|last| last.request.held.0);
    shown.parked = status.parked;
    shown.troubles = status.problems.iter().map(ToString::to_string).collect();
    shown.served_at = catalog
        .cluster
        .service
        .successor()
        .map(|fence| fence.addresses.clone())
        .unwrap_or_default();
    shown.elections = status.elections;
    shown.log_ahead_ms = status.log_ahead_ms;
    let ids = |voters: &Vec<machine::NodeId>| voters.iter().map(|node| node.0).collect();
    shown.joint_voters = status.joint_voters.iter().map(ids).collect();
    shown.linked = api.linked.clone();
    shown.process_ms = u64::try_from(api.environment.clock.now().0.as_millis()).ok();
    shown.clients = clients.collect();
    shown.rolling_since_ms = catalog.setting(Setting::RollingSince);
    shown.topology = super::topology::of(&catalog);
    shown
}

pub(crate) fn show_linked(application: &str, version: Version) -> wire::LinkedVersion {
    wire::LinkedVersion {
        application: application.to_owned(),
        version: version.0,
    }
}

/// The reason why a node cannot confirm that it reaches a leader with a quorum.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoQuorum {
    #[error("no leader is known: a majority of the voters must be running and able to reach each other")]
    LeaderUnknown,
    #[error("no leader confirmed that this node reaches it and a majority of the voters")]
    Unconfirmed,
    #[error(
        "no leader confirmed within {} ms that this node reaches it and a majority of the voters",
        READY_TIME_MAX.as_millis()
    )]
    TimedOut,
    #[error("{0}")]
    Failed(ReadError),
}

/// Returns the code and the reason if the node is not ready. `confirmed` is the result of [`confirmed`].
pub(crate) async fn not_ready(api: &Api, confirmed: Result<Index, NoQuorum>) -> Option<(HealthCode, String)> {
    let other = |reason: &str| Some((HealthCode::MemberNotReady, reason.to_owned()));
    let status = api.cluster.status();
    if api.draining.is_triggered() || api.stopping.is_triggered() {
        return other("the node is stopping");
    }
    if let Some(parked) = status.parked {
        let reason = format!("the node is parked at index {}: {parked}", status.applied);
        return Some((HealthCode::MemberParked, reason));
    }
    if api.cluster.catalog().is_drained(status.node) {
        return other("the node is about to be stopped (seachange members drain)");
    }
    let confirmed = match status.leader.ok_or(NoQuorum::LeaderUnknown).and(confirmed) {
        Ok(index) => index,
        // The node's own problem may be why there is no leader. The check is not awaited, because the
        // confirmation may already have used up the probe's timeout.
        Err(no_quorum) => match (api.cluster.readiness().now_or_never(), &no_quorum) {
            (Some(Err(own)), _) => return other(&format!("{own}; {no_quorum}")),
            (_, NoQuorum::Failed(_)) => return other(&no_quorum.to_string()),
            _ => return Some((HealthCode::NoLeader, no_quorum.to_string())),
        },
    };
    // A rebuilt node learns the commit index only gradually, so the confirmed index is considered too.
    let lag = status.committed.max(confirmed).0.saturating_sub(status.applied.0);
    if lag > READY_LAG_MAX {
        let reason = format!("the node is {lag} entries behind the commit index, and is catching up");
        return Some((HealthCode::MemberLagging, reason));
    }
    if let Err(own) = api.cluster.readiness().await {
        return other(&own.to_string());
    }
    // A linearizable read waits for the same index. Heartbeats can arrive although entries do not.
    let applied = timeout(&api.environment, READY_APPLY_TIME_MAX, api.cluster.applied(confirmed)).await;
    applied.is_err().then(|| {
        let limit = READY_APPLY_TIME_MAX.as_millis();
        let reason = format!("the node has not applied the latest committed entry within {limit} ms");
        (HealthCode::MemberLagging, reason)
    })
}

/// Returns the leader's commit index, if the leader has a quorum and this node can reach it. A partitioned node keeps
/// reporting the last leader that it knew of, so only a response from the leader proves connectivity.
pub(crate) async fn confirmed(api: &Api) -> Result<Index, NoQuorum> {
    match timeout(&api.environment, READY_TIME_MAX, api.cluster.read_index()).await {
        Ok(Ok(index)) => Ok(index),
        Ok(Err(ReadError::Unconfirmed(_))) => Err(NoQuorum::Unconfirmed),
        Ok(Err(error)) => Err(NoQuorum::Failed(error)),
        Err(_) => Err(NoQuorum::TimedOut),
    }
}

/// Runs the readiness check.
pub(super) async fn readiness(api: &Api) -> Readiness {
    let confirmed = confirmed(api).await;
    let leader = confirmed.is_ok();
    let (code, reason) = not_ready(api, confirmed).await.unzip();
    let health = Health {
        ok: code.is_none(),
        reason,
        leader: code.map(|_| leader),
    };
    Readiness::new(health, code)
}

/// Headers that prevent a health response from being cached.
pub(crate) type HealthHeaders = [(HeaderName, &'static str); 1];
pub(crate) const NO_STORE: HealthHeaders = [(header::CACHE_CONTROL, "no-store")];
const HEALTHY: Health = Health {
    ok: true,
    reason: None,
    leader: None,
};

fn show_role(role: machine::Role) -> wire::Role {
    match role {
        machine::Role::Leader => wire::Role::Leader,
        machine::Role::Follower => wire::Role::Follower,
        machine::Role::Candidate => wire::Role::Candidate,
        machine::Role::Learner => wire::Role::Learner,
    }
}

/// Check liveness
///
/// For supervisors that restart dead processes, such as a Kubernetes `livenessProbe`. It also succeeds on a node that
/// is waiting for a leader, catching up or parked, because a restart would not help.
#[utoipa::path(
    get, path = "/healthz", tag = "health", operation_id = "alive",
    responses((status = 200, description = "The process is responding.", body = Health), AnyProblems),
)]
pub(crate) async fn alive() -> (HealthHeaders, Json<Health>) {
    (NO_STORE, Json(HEALTHY))
}

/// Check readiness
///
/// For load balancers and the Kubernetes `readinessProbe`. Returns 503 with a reason if the node is starting, stopping,
/// drained, parked, lagging or diverged, does not vote yet, cannot run an active application version, or cannot reach a
/// leader and a quorum, or if neither its cluster nor a successor serves.
#[utoipa::path(
    get, path = "/readyz", tag = "health", operation_id = "ready",
    responses(
        (status = 200, description = "The node is ready for requests.", body = Health, example = json!({"ok": true})),
        (status = 503, description = "The node is not ready; `reason` explains why.", body = Readiness,
         example = json!({"ok": false, "reason": "the node is stopping", "leader": true, "code": "member_not_ready"})),
        ReadyProblems,
    ),
)]
pub(crate) async fn ready(api: Api) -> (StatusCode, HealthHeaders, Json<Readiness>) {
    let readiness = readiness(&api).await;
    let status = if readiness.health.ok {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, NO_STORE, Json(readiness))
}
