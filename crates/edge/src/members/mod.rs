//! The routes under `/v1/members`.

mod plan;
mod render;
pub(crate) mod service;
pub(crate) mod standbys;

use axum::Json;
use axum::extract::Request;
use client::wire::{ClusterMembers, MemberNoted, MemberRequest, MembersOutlook, MembersRequest, Planned};
use machine::{Body, MemberUpdate, UpdateMember};

pub(crate) use self::plan::resolve_names;
pub(crate) use self::render::show;
use crate::codes::ApiError;
use crate::http::error_sets::{ControlProblems, WRITE, problems};
use crate::http::extract::{UrlPath, parameter_bytes};
use crate::service::{Api, Written};

problems!(ListProblems: WRITE);

/// List members
///
/// Returns the members as seen by the responding node. Only the leader reports each member's replication progress.
#[utoipa::path(
    get, path = "/v1/members", tag = "cluster", operation_id = "list_members",
    params(("from_leader" = Option<bool>, Query, description = "Have the leader respond. This requires a quorum.")),
    responses((status = 200, description = "The members, ordered by id.", body = ClusterMembers), ListProblems),
)]
pub(super) async fn list(api: Api, request: Request) -> Result<Written<ClusterMembers>, ApiError> {
    // Release 0.2.0 ignores all parameters on this route, so unknown ones are not rejected.
    if parameter_bytes(request.uri(), "from_leader").is_some_and(|value| value == "true")
        && let Some(response) = api.forward_to_leader(api.buffer(request, "this body").await?).await?
    {
        return Ok(Written::Forwarded(response));
    }
    let (status, catalog) = (api.cluster.status(), api.cluster.catalog());
    let mut list = ClusterMembers::default();
    list.index = status.applied.0;
    list.term = status.term.0;
    list.leader = status.leader.map(|leader| leader.0);
    list.members = show(&status, &catalog);
    list.standbys = catalog.cluster.standby.nodes.iter().map(|node| node.0).collect();
    Ok(Written::Unchanged(list))
}

/// Change the set of voters
///
/// The request names the complete set of future voters. After the new voters have caught up, the configuration switches
/// at once, regardless of how many voters differ. A current voter that is not named is removed from the cluster. `GET
/// /v1/changes/all` shows the progress.
#[utoipa::path(
    post, path = "/v1/members", tag = "cluster", operation_id = "change_members",
    request_body(content = MembersRequest, description = "The future voters.", example = json!({"voters": ["a", "b", "d"]})),
    responses((status = 200, description = "The change's id.", body = Planned), ControlProblems),
)]
pub(super) async fn change(api: Api, request: Request) -> Result<Written<Planned>, ApiError> {
    let (request, plan) = plan::read(&api, request).await?;
    api.propose_plan(request, Body::PlanMembers(plan)).await
}

/// Dry-run a membership change
///
/// Reports how many more members can fail before, during and after the change, based on which members are currently
/// reachable. Nothing is written.
#[utoipa::path(
    post, path = "/v1/members/dry-run", tag = "cluster", operation_id = "dry_run_members",
    request_body(content = MembersRequest, description = "The plan, as for `POST /v1/members`.",
        example = json!({"voters": ["a", "b", "d"]})),
    responses((status = 200, description = "The fault tolerance in each phase of the change.", body = MembersOutlook), ControlProblems),
)]
pub(super) async fn dry_run(api: Api, request: Request) -> Result<Json<MembersOutlook>, ApiError> {
    let (_, plan) = plan::read(&api, request).await?;
    service::preview(&api, &plan).await.map(Json)
}

/// Transfer leadership to a member, or drain it
///
/// Set exactly one of `lead` and `drained`. `GET /v1/members` shows whether the transfer succeeded. A drain is rejected
/// if the remaining healthy, undrained voters would not form a quorum, except in a healthy cluster of one or two voters.
#[utoipa::path(
    post, path = "/v1/members/{member}", tag = "cluster", operation_id = "note_member",
    params(("member" = String, Path, description = "The member's name or id.", example = "b")),
    request_body(content = MemberRequest, description = "The requested action.", example = json!({"lead": true})),
    responses((status = 200, description = "The request was recorded.", body = MemberNoted), ControlProblems),
)]
pub(super) async fn update(
    api: Api,
    UrlPath(member): UrlPath<String>,
    request: Request,
) -> Result<Written<MemberNoted>, ApiError> {
    let request = api.buffer_json(request, "a member request").await?;
    let what = match request.parse_json("{\"lead\": true} or {\"drained\": BOOL}")? {
        MemberRequest {
            lead: Some(true),
            drained: None,
        } => MemberUpdate::Lead,
        MemberRequest {
            lead: None,
            drained: Some(is),
        } => MemberUpdate::Drained { is },
        MemberRequest { .. } => {
            return Err(ApiError::malformed(
                "specify either \"lead\": true or \"drained\"; the request had no effect",
            ));
        }
    };
    let catalog = match api.fresh_catalog().await {
        // A transfer is the remedy for a leader that cannot catch up.
        Err(_) if what == MemberUpdate::Lead && api.cluster.status().role == machine::Role::Leader => {
            api.cluster.catalog()
        }
        fresh => fresh?.1,
    };
    let nodes = resolve_names(&catalog, &[member])?;
    let Some(node) = nodes.first().copied() else {
        return Err(ApiError::malformed("specify a member; the request had no effect"));
    };
    let note = Body::UpdateMember(UpdateMember { node, update: what });
    api.commit(request, note, true, |index| MemberNoted { index: index.0 })
        .await
}
