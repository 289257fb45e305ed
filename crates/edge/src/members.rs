//! `GET` and `POST /v1/members`

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::response::Response;
use client::wire::{
    Code, Member, MemberList, MemberNoted, MemberRequest, MembersCaution, MembersOutlook, MembersRequest, MembersStep,
    Planned,
};
use machine::{
    Body, Catalog, MemberUpdate, MembershipOptions, Newcomer, NodeId, PlanDirection, PlanMembers, Status, UpdateMember,
};

use crate::codes::{self, ApiError};
use crate::http::Api;
use crate::http::body;
use crate::http::body::Media;
use crate::http::extract::UrlPath;
use crate::http::json::parse;
use crate::http::openapi::problems::{ANY, WRITE, problems};
use crate::limits::DOCUMENT_BODY_BYTES_MAX;
use crate::routing::forward::Forward;

problems!(Problems: ANY);
problems!(ChangeProblems: WRITE, &[Code::ChangeRefused]);

/// List members
///
/// Returns the members as seen by the responding node. Only the leader reports each member's replication progress.
#[utoipa::path(
    get, path = "/v1/members", tag = "cluster", operation_id = "list_members",
    responses((status = 200, description = "The members, ordered by id.", body = MemberList), Problems),
)]
pub(super) async fn list(State(api): State<Arc<Api>>) -> Json<MemberList> {
    let status = api.cluster.status();
    Json(MemberList {
        index: status.applied.0,
        term: status.term.0,
        leader: status.leader.map(|leader| leader.0),
        members: show(&status, &api.cluster.catalog()),
    })
}

/// Change the set of voters
///
/// The request names the complete set of future voters. After the new voters have caught up, the configuration switches
/// at once, regardless of how many voters differ. A current voter that is not named is removed from the cluster. `GET
/// /v1/changes/all` shows the progress.
#[utoipa::path(
    post, path = "/v1/members", tag = "cluster", operation_id = "change_members",
    request_body(content = MembersRequest, description = "The future voters.", example = json!({"voters": ["a", "b", "d"]})),
    responses((status = 200, description = "The change's id.", body = Planned), ChangeProblems),
)]
pub(super) async fn change(State(api): State<Arc<Api>>, request: Request) -> Result<Response, ApiError> {
    let (request, plan) = read(&api, request).await?;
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
    responses((status = 200, description = "The fault tolerance in each phase of the change.", body = MembersOutlook), ChangeProblems),
)]
pub(super) async fn dry_run(State(api): State<Arc<Api>>, request: Request) -> Result<Json<MembersOutlook>, ApiError> {
    let (_, plan) = read(&api, request).await?;
    let tolerance = api.cluster.fault_tolerance(Some(plan.clone())).await;
    let tolerance = tolerance.map_err(|error| codes::from_submit_error(&error))?;
    let mut catalog = Catalog::clone(&api.cluster.catalog());
    let refused = machine::change::check_members(&catalog, &plan).or_else(|| tolerance.degrades(&plan));
    // Add the expected nodes to this copy of the catalog, so that their names can be resolved.
    catalog.expect(&plan.options.expected);
    let name = |node: &NodeId| catalog.node_name(*node);
    Ok(Json(MembersOutlook {
        steps: tolerance
            .steps
            .iter()
            .map(|step| MembersStep {
                when: step.when.name().to_owned(),
                voters: step
                    .voters
                    .iter()
                    .map(|voters| voters.iter().map(name).collect())
                    .collect(),
                may_fail: step.may_fail,
            })
            .collect(),
        cautions: tolerance
            .cautions
            .iter()
            .map(|caution| MembersCaution {
                name: caution.name().to_owned(),
                what: caution.to_string(),
            })
            .collect(),
        refused,
    }))
}

/// Transfer leadership to a member, or drain it
///
/// Set exactly one of `lead` and `drained`. `GET /v1/members` shows whether the transfer succeeded. A drain is rejected
/// if the remaining healthy, undrained voters would not form a quorum.
#[utoipa::path(
    post, path = "/v1/members/{member}", tag = "cluster", operation_id = "note_member",
    params(("member" = String, Path, description = "The member's name or id.", example = "b")),
    request_body(content = MemberRequest, description = "The requested action.", example = json!({"lead": true})),
    responses((status = 200, description = "The request was recorded.", body = MemberNoted), ChangeProblems),
)]
pub(super) async fn update(
    State(api): State<Arc<Api>>,
    UrlPath(member): UrlPath<String>,
    request: Request,
) -> Result<Response, ApiError> {
    body::check_media(request.headers(), Media::Json)?;
    let request = api
        .buffer_request(request, DOCUMENT_BODY_BYTES_MAX, "a member request")
        .await?;
    let what = match parse(&request.body, "{\"lead\": true} or {\"drained\": BOOL}")? {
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
    let (_, catalog) = api.fresh_catalog().await?;
    let nodes = resolve_names(&catalog, &[member])?;
    let Some(node) = nodes.first().copied() else {
        return Err(ApiError::malformed("specify a member; the request had no effect"));
    };
    let note = Body::UpdateMember(UpdateMember { node, update: what });
    api.propose_and_respond(request, note, true, |index| MemberNoted { index: index.0 })
        .await
}

async fn read(api: &Api, request: Request) -> Result<(Forward, PlanMembers), ApiError> {
    body::check_media(request.headers(), Media::Json)?;
    let request = api
        .buffer_request(request, DOCUMENT_BODY_BYTES_MAX, "a membership change")
        .await?;
    let requested: MembersRequest = parse(&request.body, "{\"voters\": [names]}")?;
    let way = match (requested.one_step, requested.join_first) {
        (false, false) => PlanDirection::Joint,
        (true, false) => PlanDirection::OneStep,
        (false, true) => PlanDirection::BeforeData,
        (true, true) => {
            return Err(ApiError::malformed(
                "one_step and join_first are mutually exclusive; the request had no effect",
            ));
        }
    };
    let (_, catalog) = api.fresh_catalog().await?;
    let before = match &requested.before {
        Some(before) => resolve_names(&catalog, before)?,
        None => catalog.voters.clone(),
    };
    let (new, known): (Vec<String>, Vec<String>) = requested
        .voters
        .into_iter()
        .partition(|name| is_expected(&catalog, name));
    let plan = PlanMembers {
        before,
        voters: resolve_names(&catalog, &known)?,
        degrade: requested.allow_degraded,
        reason: requested.reason.unwrap_or_default(),
        options: MembershipOptions {
            demoted: resolve_names(&catalog, &requested.demote)?,
            dropped: resolve_names(&catalog, &requested.remove)?,
            direction: way,
            expected: expected(&new)?,
        },
    };
    Ok((request, plan))
}

/// Returns whether `name` is a `NAME=HOST:PORT` specification of a node that does not exist yet.
fn is_expected(catalog: &Catalog, name: &str) -> bool {
    name.contains('=') && !catalog.cluster.nodes.values().any(|node| node.name == name)
}

fn expected(names: &[String]) -> Result<Vec<Newcomer>, ApiError> {
    let read = |named: &String| {
        let (name, address) = named.rsplit_once('=')?;
        let (host, port) = address.rsplit_once(':')?;
        let is_address = !host.is_empty() && port.parse::<u16>().is_ok();
        is_address.then(|| Newcomer {
            name: name.to_owned(),
            peer_address: address.to_owned(),
        })
    };
    let refused = |named: &String| {
        let detail = format!("{named:?} is not a valid NAME=HOST:PORT for a new node; the request had no effect");
        ApiError::new(Code::ChangeRefused, detail)
    };
    names
        .iter()
        .map(|named| read(named).ok_or_else(|| refused(named)))
        .collect()
}

/// Converts the members in a node's status to their wire form.
pub(crate) fn show(status: &Status, catalog: &Catalog) -> Vec<Member> {
    let members = status.members.iter().map(|member| {
        let known = catalog.cluster.nodes.get(&member.node);
        let attributes = catalog.member_attributes(member.node);
        Member {
            node: member.node.0,
            name: catalog.node_name(member.node),
            http_address: known.map(|node| node.http_address.clone()).unwrap_or_default(),
            peer_address: known.map(|node| node.peer_address.clone()).unwrap_or_default(),
            voter: member.voter,
            leader: status.leader == Some(member.node),
            matched: member.matched.map(|index| index.0),
            binary: known.map(|node| node.binary.clone()).unwrap_or_default(),
            zone: attributes.zone,
            learner: attributes.learner,
            drained: attributes.drained,
            lacks_bytes: member.lacks_bytes,
            caught_up_in_seconds: member.caught_up_in_ms.map(|ms| ms.div_ceil(1000)),
        }
    });
    members.collect()
}

/// Resolves member names or ids to node ids. Unknown, ambiguous and duplicate names are rejected.
pub(super) fn resolve_names(catalog: &Catalog, names: &[String]) -> Result<BTreeSet<NodeId>, ApiError> {
    let members = || catalog.cluster.nodes.keys().copied();
    let refused = |detail: &str| ApiError::new(Code::ChangeRefused, format!("{detail}; the request had no effect"));
    let find = |name: &String| {
        if let Some(id) = members().find(|id| id.to_string() == *name) {
            return Ok(id);
        }
        let found: Vec<NodeId> = members().filter(|id| catalog.node_name(*id) == *name).collect();
        match found[..] {
            [one] => Ok(one),
            [] => Err(refused(&format!(
                "member {name:?} does not exist: `GET /v1/members` lists the members"
            ))),
            _ => Err(refused(&format!(
                "{} members have the name {name:?}: use their ids",
                found.len()
            ))),
        }
    };
    let nodes: BTreeSet<NodeId> = names.iter().map(find).collect::<Result<_, _>>()?;
    if nodes.len() == names.len() {
        Ok(nodes)
    } else {
        Err(refused("a member is specified twice"))
    }
}
