//! `/v1/handover/peers`: the other clusters of this cluster's migrations and takeovers.
//!
//! The caller names a cluster by its id. The node contacts only the addresses in its own catalog, with its own
//! credentials, and returns only the other cluster's members and the records that concern this cluster.

use axum::Json;
use client::wire::{Code, PeerCluster, PeerClusterHealth, PeerClusterList, PeerClusterState};
use client::{Admin, Error};
use futures::future::join_all;
use machine::{Catalog, ClusterId, Serving, Subject, Successors};

use super::parse_cluster;
use crate::codes::ApiError;
use crate::http::error_sets::{ANY, AnyProblems, problems};
use crate::http::extract::UrlPath;
use crate::migration::remote::{identified, reason};
use crate::service::Api;

problems!(StateProblems: ANY, &[Code::NotFound]);
problems!(HealthProblems: ANY, &[Code::NotFound, Code::Unavailable]);

/// List the other clusters
///
/// Lists the clusters that take part in a migration or takeover with this one, or did so earlier. The response comes
/// from the node's own state, and needs no quorum.
#[utoipa::path(
    get, path = "/v1/handover/peers", tag = "migrations", operation_id = "list_peer_clusters",
    responses((status = 200, description = "The clusters, ordered by id.", body = PeerClusterList), AnyProblems),
)]
pub(crate) async fn list(api: Api) -> Json<PeerClusterList> {
    let mut list = PeerClusterList::default();
    for (cluster, addresses) in recorded(&api.cluster.catalog()) {
        let mut peer = PeerCluster::default();
        (peer.cluster, peer.addresses) = (cluster.name(), addresses);
        list.peers.push(peer);
    }
    Json(list)
}

/// Returns the addresses of each other cluster. A record of the current state replaces that of an earlier change.
fn recorded(catalog: &Catalog) -> Successors {
    let planned = catalog.changes.values().filter_map(|change| match &change.subject {
        Subject::Migration(migration) => Some((migration.plan.cluster, migration.plan.from.clone())),
        Subject::Takeover(takeover) => Some((takeover.plan.cluster, takeover.plan.from.clone())),
        Subject::Application(_) | Subject::Level(_) | Subject::Members(_) | Subject::Security(_) => None,
    });
    let running = catalog
        .migrations()
        .map(|(.., it)| (it.plan.cluster, it.plan.from.clone()));
    let service = &catalog.cluster.service;
    let fenced = match &service.serving {
        Serving::Fenced { fence } => Some((fence.to, fence.addresses.clone())),
        Serving::Here | Serving::HandedOver { .. } | Serving::TakingOver { .. } | Serving::Unresolved { .. } => None,
    };
    planned
        .chain(catalog.related_clusters())
        .chain(service.successors.clone())
        .chain(running)
        .chain(service.others())
        .chain(fenced)
        .filter(|(cluster, addresses)| *cluster != catalog.cluster.id && !addresses.is_empty())
        .collect()
}

pub(super) fn find(catalog: &Catalog, cluster: ClusterId) -> Option<Vec<String>> {
    recorded(catalog).remove(&cluster)
}

fn resolve(api: &Api, id: &str) -> Result<(ClusterId, Vec<String>), ApiError> {
    let cluster = parse_cluster(id)?;
    let addresses = find(&api.cluster.catalog(), cluster).ok_or_else(|| {
        let detail = format!("this cluster has no record of cluster {id}: `GET /v1/handover/peers` lists the others");
        ApiError::new(Code::NotFound, detail)
    })?;
    Ok((cluster, addresses))
}

/// Show another cluster
///
/// Returns the other cluster's members, and its migrations and takeovers from this cluster. The node queries it at the
/// addresses in this cluster's log, and does not pass on the caller's credentials. If the other cluster requires
/// credentials, this cluster's nodes need the role `cluster` there. The status is 200 even if it does not respond.
#[utoipa::path(
    get, path = "/v1/handover/peers/{cluster}", tag = "migrations", operation_id = "show_peer_cluster",
    params(("cluster" = String, Path, description = "The other cluster's id.", example = "5a1b5c0742b2b1ad")),
    responses((status = 200, description = "The other cluster's state.", body = PeerClusterState), StateProblems),
)]
pub(crate) async fn show(api: Api, UrlPath(id): UrlPath<String>) -> Result<Json<PeerClusterState>, ApiError> {
    let (cluster, addresses) = resolve(&api, &id)?;
    let mut state = PeerClusterState::default();
    let error = match identified(&api, cluster, &addresses).await {
        Ok((peer, status)) => {
            (state.level, state.members) = (Some(status.level), status.members);
            let own = api.cluster.catalog().cluster.id.name();
            add_records(&peer, &own, &mut state).await.err()
        }
        Err(error) => Some(error),
    };
    state.error = error.map(reason);
    Ok(Json(state))
}

/// Adds the records of `peer` that concern the cluster `own`. Reading them requires a quorum there.
async fn add_records(peer: &Admin, own: &str, state: &mut PeerClusterState) -> Result<(), Error> {
    let (handover, takeovers, lineage, migrations) = futures::join!(
        peer.handover(),
        peer.takeovers(),
        peer.lineage(),
        peer.list_migrations()
    );
    state.served_by = Some(handover?.served_by);
    state.takeovers = takeovers?.takeovers;
    state.takeovers.retain(|takeover| takeover.cluster == own);
    state.revert = match lineage {
        // Release 0.2.0 does not have the route.
        Err(error) if error.code() == Code::NotFound => None,
        lineage => lineage?.revert.filter(|revert| revert.cluster == own),
    };
    let running = migrations?.migrations.into_iter();
    let running = running.filter(|it| it.cluster == own && !it.stage.is_final());
    let reads = running.map(async |it| futures::join!(peer.migration_status(it.id), peer.migration_progress(it.id)));
    for (details, progress) in join_all(reads).await {
        state.migrations.push(details?.into());
        state.progress.extend(progress.ok());
    }
    Ok(())
}

/// Check another cluster's health
///
/// Summarizes the other cluster's `GET /v1/health`, which the node requests as for `GET /v1/handover/peers/{cluster}`.
/// The findings have no causes or remedies. The other cluster must run release 0.3.0 or later.
#[utoipa::path(
    get, path = "/v1/handover/peers/{cluster}/health", tag = "migrations", operation_id = "show_peer_cluster_health",
    params(("cluster" = String, Path, description = "The other cluster's id.", example = "5a1b5c0742b2b1ad")),
    responses((status = 200, description = "The other cluster's health.", body = PeerClusterHealth), HealthProblems),
)]
pub(crate) async fn health(api: Api, UrlPath(id): UrlPath<String>) -> Result<Json<PeerClusterHealth>, ApiError> {
    let (cluster, addresses) = resolve(&api, &id)?;
    let report = async { identified(&api, cluster, &addresses).await?.0.health().await };
    let report = report.await.map_err(|error| {
        let detail = format!("cannot check the health of cluster {id}: {}", reason(error));
        ApiError::new(Code::Unavailable, detail)
    })?;
    let mut health = PeerClusterHealth::default();
    (health.ok, health.may_fail) = (report.ok, report.overview.may_fail);
    let unreachable = report.overview.members.into_iter().filter(|member| !member.reachable);
    health.unreachable = unreachable.map(|member| member.name).collect();
    health.findings = report.findings.into_iter().map(Into::into).collect();
    Ok(Json(health))
}
