//! `GET /v1/health`

use std::time::Duration;

use axum::Json;
use axum::http::HeaderMap;
use client::health::{self, MEMBER_TIMEOUT, MemberObservation, Observations, Prober, SAMPLE_SECONDS_MAX, Scrape};
use client::wire::{HealthCode, HealthReport, NodeProblem, NodeStatus};
use environment::timeout;
use machine::{Problem, ProblemKind};
use serde::Deserialize;

use super::status::{self, HealthHeaders, NO_STORE};
use crate::apps::changes;
use crate::codes::ApiError;
use crate::http::error_sets::{ANY, problems};
use crate::http::extract::{Parameters, UrlQuery};
use crate::principal::principal_of;
use crate::service::Api;
use crate::service::member_query::forwarded_credentials;

problems!(Problems: ANY);

#[derive(Deserialize)]
pub(crate) struct HealthParameters {
    sample_seconds: Option<u64>,
}

impl Parameters for HealthParameters {
    const NAMES: &'static [&'static str] = &["sample_seconds"];
    const NUMBERS: &'static [&'static str] = Self::NAMES;
}

/// Check the cluster's health
///
/// The node queries every member and returns findings, each with a stable code, a severity, a cause and a remedy. It
/// needs no leader or quorum, and responds within 8 seconds even if members are down. The status is 200 whether or not
/// the cluster is healthy. docs/guides/monitoring.md lists the codes.
#[utoipa::path(
    get, path = "/v1/health", tag = "cluster", operation_id = "show_health",
    params((
        "sample_seconds" = Option<u64>, Query, maximum = 10,
        description = "Also sample the members' metrics over this interval, and report slow members. This delays the \
                       response by the interval and up to 2 more seconds."
    )),
    responses((status = 200, description = "The cluster's health, as seen by the node that receives the request.", body = HealthReport), Problems),
)]
pub(crate) async fn show(
    api: Api,
    UrlQuery(parameters): UrlQuery<HealthParameters>,
    headers: HeaderMap,
) -> Result<(HealthHeaders, Json<HealthReport>), ApiError> {
    if parameters.sample_seconds > Some(SAMPLE_SECONDS_MAX) {
        let detail = format!("sample_seconds is too large: the maximum is {SAMPLE_SECONDS_MAX}");
        return Err(ApiError::malformed(detail));
    }
    let report = check(&api, &headers, parameters.sample_seconds.map(Duration::from_secs)).await;
    Ok((NO_STORE, Json(report)))
}

/// Queries the members on behalf of the caller that `headers` identify, and applies the health rules.
async fn check(api: &Api, headers: &HeaderMap, sample_interval: Option<Duration>) -> HealthReport {
    // A node that cannot catch up still reports what it knows.
    let catalog = match api.fresh_catalog().await {
        Ok((_, catalog)) => catalog,
        Err(_) => api.cluster.catalog(),
    };
    let mut observations = observe_members(api, headers, sample_interval).await;
    let timers = match observations.responding_leader() {
        Some(leader) if leader.node != observations.first.node => prober(api, headers, false).timers(leader).await,
        Some(_) | None => Some(status::details(api, true).await),
    };
    observations.set_timers(timers);
    let (now, caller) = (api.now(), principal_of(headers).caller);
    let running = catalog.upgrades().filter(|(_, change, _)| !change.stage.is_final());
    let records =
        running.map(|(id, change, upgrade)| changes::record(&catalog, id, change, upgrade, now, caller.as_ref()));
    observations.changes = records.collect();
    health::evaluate(&observations)
}

/// Queries the members on behalf of the caller that `headers` identify.
///
/// The caller's credentials go only to the addresses in this node's own catalog: never to an address from another node's
/// response, and never to a successor cluster.
pub(crate) async fn observe_members(api: &Api, headers: &HeaderMap, sample_interval: Option<Duration>) -> Observations {
    let (prober, own) = (&prober(api, headers, sample_interval.is_some()), &status::of_node(api));
    health::observe_members(&api.environment, own, sample_interval, |member| async move {
        if member.node == own.node {
            observe_self(api, prober.with_metrics).await
        } else {
            prober.observe(member, own).await
        }
    })
    .await
}

fn prober<'a>(api: &'a Api, headers: &HeaderMap, with_metrics: bool) -> Prober<'a> {
    Prober {
        environment: &api.environment,
        headers: forwarded_credentials(headers),
        retries: false,
        with_metrics,
    }
}

/// Sets the node's problems, with their codes. `troubles` is set from the same reading, so that the two lists agree.
pub(super) fn set_problems(api: &Api, details: &mut NodeStatus) {
    let mut problems = api.cluster.status().problems;
    let limit = api.kafka_metrics.recent_limit(api.environment.clock.now());
    problems.extend(limit.map(|reason| {
        ProblemKind::KafkaLimit.with(format!(
            "a Kafka request was rejected in the last 10 minutes, because {reason}"
        ))
    }));
    details.troubles = problems.iter().map(ToString::to_string).collect();
    let with_code = |problem: Problem| NodeProblem::new(code_of(problem.kind), problem.message);
    details.problems = problems.into_iter().map(with_code).collect();
}

fn code_of(kind: ProblemKind) -> HealthCode {
    match kind {
        ProblemKind::DuplicateNode => HealthCode::DuplicateNode,
        ProblemKind::Diverged => HealthCode::DigestMismatch,
        ProblemKind::OwnershipUnresolved => HealthCode::OwnershipUnresolved,
        ProblemKind::MigrationBlocked => HealthCode::MigrationBlocked,
        ProblemKind::SuccessorUnavailable => HealthCode::SuccessorUnavailable,
        ProblemKind::CutoverIncomplete => HealthCode::CutoverIncomplete,
        ProblemKind::MigrationStalled => HealthCode::MigrationStalled,
        ProblemKind::MigrationLagging => HealthCode::MigrationLagging,
        ProblemKind::MigrationDiverged => HealthCode::MigrationDiverged,
        ProblemKind::MigrationTargetSilent => HealthCode::MigrationTargetSilent,
        ProblemKind::RevertUnavailable => HealthCode::RevertUnavailable,
        ProblemKind::FinalizeIncomplete => HealthCode::FinalizeIncomplete,
        ProblemKind::SplitBrain => HealthCode::SplitBrain,
        ProblemKind::KafkaLimit => HealthCode::KafkaLimitReached,
        ProblemKind::TieringFailing => HealthCode::TieringFailing,
        ProblemKind::TieringDamaged => HealthCode::TieringDamaged,
        ProblemKind::CallsFailed => HealthCode::CallsFailed,
        ProblemKind::CallsDelayed => HealthCode::CallsDelayed,
        ProblemKind::ApplierBusy => HealthCode::ApplierBusy,
        ProblemKind::ErasureOverdue => HealthCode::ErasureOverdue,
        ProblemKind::EventsLost => HealthCode::EventsLost,
        ProblemKind::EventsUnserved => HealthCode::EventsUnserved,
        ProblemKind::PinIgnored => HealthCode::PinIgnored,
        ProblemKind::StreamHidden => HealthCode::StreamHidden,
        ProblemKind::TaskFailing => HealthCode::TaskFailing,
        ProblemKind::MemberStalled => HealthCode::MemberStalled,
        ProblemKind::CommitsStalled => HealthCode::CommitsStalled,
        ProblemKind::ReplicationStalled => HealthCode::ReplicationStalled,
        ProblemKind::HistoryConflict => HealthCode::HistoryConflict,
        ProblemKind::EvidenceMissing => HealthCode::EvidenceMissing,
        ProblemKind::SnapshotTooLarge => HealthCode::DiskSpaceLow,
    }
}

/// Observes this node without a request, because a node may be unable to connect to its own advertised address.
async fn observe_self(api: &Api, with_metrics: bool) -> MemberObservation {
    let readiness = timeout(&api.environment, MEMBER_TIMEOUT, status::readiness(api)).await;
    // The health rules do not read the two readiness gauges, so the values passed for them do not matter.
    let metrics = with_metrics.then(|| Scrape::read(&api.router.observer.page(true, true)));
    MemberObservation {
        status: Ok(status::details(api, false).await),
        readiness: readiness.ok(),
        metrics,
    }
}
