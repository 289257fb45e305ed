//! `POST /v1/handover/take-back`: the previous cluster's side of a revert.
//!
//! A takeover requires an administrator, but the successor's nodes have only the role `cluster` here. The request
//! therefore carries no options. This cluster reads them from its successor, at the addresses in its own log, where only
//! an administrator can have requested a revert. It then plans the takeover on that cluster's behalf.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::extract::{FromRequestParts, Request};
use axum::http::HeaderValue;
use axum::http::request::Parts;
use client::wire::{self, Code, MigrationStatus, OtherCluster, Planned, TakeoverRequest};
use machine::migration::model::assessment::Finding;
use machine::{Caller, Catalog, ClusterId, Feature, Fence, Requester, Stage, TRANSFORM};

use super::parse_cluster;
use crate::codes::{self, ApiError};
use crate::http::error_sets::ControlProblems;
use crate::limits::REROUTE_PAUSE;
use crate::migration::remote::{other_cluster, remote_error};
use crate::migration::service;
use crate::principal::{PRINCIPAL_HEADER, encode_principal, principal_of};
use crate::service::{Api, Encoded, Operation, RequestContext, Written};

/// The maximum wait for the reverse migrations to start, if the revert immediately follows the switch.
const REVERSE_START_TIME_MAX: Duration = Duration::from_secs(5);

impl Operation for TakeoverRequest {
    fn encode(&self) -> Result<Encoded, ApiError> {
        Encoded::json("/v1/takeovers".to_owned(), self, "a takeover")
    }
}

/// Take over from the successor, at its request
///
/// The leader of the successor sends this request during a revert. This cluster confirms with the successor that a revert
/// is pending there, and plans a takeover with that revert's options. If it is already taking over from the successor,
/// it returns that takeover.
#[utoipa::path(
    post, path = "/v1/handover/take-back", tag = "migrations", operation_id = "take_back",
    request_body(content = OtherCluster, description = "The successor.", example = json!({"cluster": "5a1b5c0742b2b1ad"})),
    responses((status = 200, description = "The takeover's id.", body = client::wire::Planned), ControlProblems),
)]
pub(crate) async fn plan(api: Api, request: Request) -> Result<Written<Planned>, ApiError> {
    let (mut parts, body) = request.into_parts();
    let request = Request::from_parts(parts.clone(), body);
    let request = api.buffer_json(request, "a cluster").await?;
    let requested: OtherCluster = request.parse_json("{\"cluster\"}")?;
    let successor = parse_cluster(&requested.cluster)?;
    if let Some(response) = api.forward_to_leader(request).await? {
        return Ok(Written::Forwarded(response));
    }
    let catalog = api.fresh_catalog().await?.1;
    if let Some(planned) = running_takeover(&catalog, successor) {
        return Ok(planned);
    }
    let Some(fence) = catalog.cluster.service.successor().filter(|it| it.to == successor) else {
        let detail = format!("cluster {} is not the successor; nothing was done", successor.name());
        return Err(ApiError::new(Code::ChangeRefused, detail));
    };
    let takeover = pending_revert(&api, catalog.cluster.id, fence).await?;
    wait_for_reverse_migrations(&api, catalog.cluster.id, fence).await?;
    let was_installing = is_installing(&api.cluster.catalog());
    // Below level 3, the takeover is planned with the sender's own permissions.
    if catalog.has(Feature::VerifiedMigrations) {
        act_for(&mut parts, successor)?;
    }
    let Ok(context) = RequestContext::from_request_parts(&mut parts, &api).await;
    let context = context.for_this_cluster();
    let planned = service::plan_takeover(&api, &context, context.call(takeover)?).await;
    // If the installation has ended since, the check may have preceded the reverse migrations that waited for it.
    let is_outdated = was_installing && !is_installing(&api.cluster.catalog());
    let planned = planned.map_err(|error| {
        let retry = codes::from_rejection(
            Finding::REVERSE_PENDING,
            "the reverse migrations are starting: try again",
        );
        if is_outdated { retry } else { error }
    });
    // An earlier attempt of the same request may have planned the takeover in the meantime.
    planned.or_else(|error| running_takeover(&api.cluster.catalog(), successor).ok_or(error))
}

/// Returns whether the application that runs the programs of reverse migrations is being installed.
fn is_installing(catalog: &Catalog) -> bool {
    catalog.running_change(TRANSFORM).is_some()
}

fn running_takeover(catalog: &Catalog, source: ClusterId) -> Option<Written<Planned>> {
    let (id, _) = catalog.takeover().filter(|(_, it)| it.plan.cluster == source)?;
    Some(Written::Unchanged(Planned { change: id.0 }))
}

/// Returns the takeover that an administrator of the successor has requested.
async fn pending_revert(api: &Api, own: ClusterId, fence: &Fence) -> Result<TakeoverRequest, ApiError> {
    let lineage = other_cluster(api, &fence.addresses)?.lineage().await;
    let lineage = lineage.map_err(successor_error)?;
    let is_successor = lineage.cluster == fence.to.name();
    let revert = lineage.revert.filter(|it| !it.stage.is_final());
    let revert = revert.filter(|it| is_successor && it.cluster == own.name());
    let revert = revert.ok_or_else(|| {
        let detail = "the successor has no pending revert: request one there; nothing was done";
        ApiError::new(Code::ChangeRefused, detail)
    })?;
    Ok(TakeoverRequest {
        from: fence.addresses.clone(),
        hold_ms: Some(revert.hold_ms),
        leave_behind: revert.leave_behind,
    })
}

fn successor_error(error: client::Error) -> ApiError {
    match error {
        // The successor may be electing a leader, which repeats the request.
        client::Error::Unavailable(reason) => ApiError::new(Code::Unavailable, reason),
        error => remote_error(error),
    }
}

/// Returns the applications of the successor's migrations that ended with its last takeover from the cluster `own`.
fn moved_applications(mut migrations: Vec<MigrationStatus>, own: ClusterId) -> BTreeSet<String> {
    migrations.retain(|it| it.cluster == own.name() && it.follow && it.stage == wire::Stage::Finalized);
    let last = migrations.iter().filter_map(|it| it.ended).max();
    let moved = migrations.into_iter().filter(|it| it.ended == last);
    moved.map(|it| it.application).collect()
}

/// Waits briefly until a reverse migration of each moved application follows the successor. They are not all
/// planned at the same time. After a timeout, the takeover reports what is missing.
pub(super) async fn wait_for_reverse_migrations(api: &Api, own: ClusterId, fence: &Fence) -> Result<(), ApiError> {
    let forward = other_cluster(api, &fence.addresses)?.list_migrations().await;
    let moved = moved_applications(forward.map_err(successor_error)?.migrations, own);
    let are_following = |catalog: &Catalog| {
        let running = || catalog.migrations_from(fence.to);
        let is_planned = |name: &String| running().any(|(.., it)| it.plan.application == *name);
        moved.iter().all(is_planned)
            && running().all(|(_, change, it)| change.stage == Stage::Ready && it.source_error.is_empty())
    };
    let mut deadline = api.environment.clock.now() + REVERSE_START_TIME_MAX;
    while !are_following(&api.cluster.catalog()) && api.environment.clock.now() < deadline {
        let was_installing = is_installing(&api.cluster.catalog());
        api.environment.sleep(REROUTE_PAUSE).await;
        // The migrations that need the application are planned only now.
        if was_installing && !is_installing(&api.cluster.catalog()) {
            deadline = api.environment.clock.now() + REVERSE_START_TIME_MAX;
        }
    }
    Ok(())
}

/// Replaces the request's principal with the one that represents the successor.
fn act_for(parts: &mut Parts, successor: ClusterId) -> Result<(), ApiError> {
    let principal = Requester {
        caller: Some(Caller::reverting(successor)),
        ..principal_of(&parts.headers)
    };
    let value = HeaderValue::try_from(encode_principal(&principal));
    let value = value.map_err(|error| ApiError::new(Code::Internal, format!("cannot encode a principal: {error}")))?;
    parts.headers.insert(PRINCIPAL_HEADER, value);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revert_awaits_the_last_takeovers_applications() {
        let record = |application: &str, cluster: u64, stage: &str, ended: u64| {
            let record = serde_json::json!({
                "id": 1, "stage": stage, "application": application, "from": [], "cluster": ClusterId(cluster).name(),
                "follow": true, "paused": false, "rows_per_second": 1, "tables": [], "streams": [], "ended": ended,
            });
            serde_json::from_value(record).unwrap()
        };
        let migrations = vec![
            record("earlier", 1, "finalized", 5),
            record(wire::TOPICS_APPLICATION, 1, "finalized", 9),
            record("ledger", 1, "finalized", 9),
            record("stopped", 1, "aborted", 11),
            record("foreign", 2, "finalized", 12),
        ];
        let moved = Vec::from_iter(moved_applications(migrations, ClusterId(1)));
        assert_eq!(moved, [wire::TOPICS_APPLICATION, "ledger"]);
    }
}
