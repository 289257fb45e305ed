//! `GET /v1/standby`

use axum::Json;
use axum::http::HeaderMap;
use client::wire::StandbyStatus;

use crate::cluster::status::{HealthHeaders, NO_STORE};
use crate::http::error_sets::AnyProblems;
use crate::service::Api;

/// Get the state of the standbys
///
/// The node queries every member, and returns each standby's lag and its obstacles to taking over. It needs no leader or
/// quorum, and responds within 3 seconds even if members are down.
#[utoipa::path(
    get, path = "/v1/standby", tag = "cluster", operation_id = "show_standby",
    responses((status = 200, description = "The standbys, as seen by the node that receives the request.", body = StandbyStatus), AnyProblems),
)]
pub(crate) async fn show(api: Api, headers: HeaderMap) -> (HealthHeaders, Json<StandbyStatus>) {
    (NO_STORE, Json(super::service::observe(&api, &headers).await))
}
