//! The state of the standbys, as every member reports it.

use axum::http::HeaderMap;
use client::health;
use client::wire::{Standby, StandbyStatus};

use crate::cluster::health::observe_members;
use crate::service::Api;

/// Queries every member, with the credentials in `headers`.
pub(super) async fn observe(api: &Api, headers: &HeaderMap) -> StandbyStatus {
    let overview = health::evaluate(&observe_members(api, headers, None).await).overview;
    let mut status = overview.standby.unwrap_or_default();
    status.leader = overview.leader;
    status
}

/// Returns one clause for each obstacle of a standby.
pub(super) fn describe_obstacles(standby: &Standby) -> impl Iterator<Item = String> {
    let obstacles = standby.obstacles.iter();
    obstacles.map(|obstacle| format!("{}: {}", standby.name, obstacle.cause))
}
