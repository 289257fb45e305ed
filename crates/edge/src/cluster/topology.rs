//! `PUT` and `DELETE /v1/settings/leader-zones`, and the desired topology in a node's status

use axum::extract::Request;
use client::wire::{Code, LeaderZones, LeaderZonesChanged, Topology};
use machine::topology::SetLeaderZones;
use machine::{Body, Catalog, Setting};

use crate::codes::ApiError;
use crate::http::error_sets::{WRITE, problems};
use crate::routing::forward::Forward;
use crate::service::{Api, Written};

problems!(Problems: WRITE, &[Code::ChangeRefused]);

/// Set the preferred zones of the leader
///
/// The leader hands over to a voter in the first listed zone that has one that is fit to lead. The zones of standbys are
/// ignored. Requires level 5.
#[utoipa::path(
    put, path = "/v1/settings/leader-zones", tag = "cluster", operation_id = "set_leader_zones",
    request_body(content = LeaderZones, description = "The zones, best first.", example = json!({"value": ["east-1", "east-2"]})),
    responses((status = 200, description = "The log entry that changed the setting.", body = LeaderZonesChanged), Problems),
)]
pub(crate) async fn set(api: Api, request: Request) -> Result<Written<LeaderZonesChanged>, ApiError> {
    let request = api.buffer_json(request, "a setting").await?;
    let input: LeaderZones = request.parse_json("{\"value\": [zones]}")?;
    change(&api, request, input.value).await
}

/// Unset the preferred zones of the leader
///
/// Any voter may then lead. Requires level 5.
#[utoipa::path(
    delete, path = "/v1/settings/leader-zones", tag = "cluster", operation_id = "unset_leader_zones",
    responses((status = 200, description = "The log entry that unset the setting.", body = LeaderZonesChanged), Problems),
)]
pub(crate) async fn unset(api: Api, request: Request) -> Result<Written<LeaderZonesChanged>, ApiError> {
    let request = api.buffer(request, "a setting").await?;
    change(&api, request, Vec::new()).await
}

async fn change(api: &Api, request: Forward, zones: Vec<String>) -> Result<Written<LeaderZonesChanged>, ApiError> {
    let body = Body::SetLeaderZones(SetLeaderZones { zones: zones.clone() });
    api.commit(request, body, true, |index| {
        let mut changed = LeaderZonesChanged::default();
        changed.index = index.0;
        changed.value = zones.clone();
        changed
    })
    .await
}

/// Returns the desired topology, if one is set.
pub(super) fn of(catalog: &Catalog) -> Option<Topology> {
    let mut topology = Topology::default();
    topology.voters = catalog.setting(Setting::Voters);
    topology.leader_zones = catalog.leader_zones().map(str::to_owned).collect();
    if topology.voters.is_some() {
        let spares = catalog.learners.iter().filter(|node| catalog.is_spare(**node));
        topology.spares = spares.map(|node| node.0).collect();
    }
    (topology != Topology::default()).then_some(topology)
}
