//! `/v1/access`: the authentication requirement, the caller's identity, permission checks and rejected clients.

use axum::Json;
use axum::extract::Request;
use axum::http::HeaderMap;
use client::wire::{
    AccessCheck, AccessCheckParameters, AccessInfo, AccessOutcome, AccessRecovery, AccessRequest, RefusedList,
    RefusedRecord,
};
use machine::{Action, Body, Caller, ChangeAccess, Grant, Holder, Verdict};

use crate::codes::ApiError;
use crate::http::error_sets::{CatalogProblems, ControlProblems};
use crate::http::extract::{Parameters, UrlQuery};
use crate::principal::principal_of;
use crate::routing::forward::Forward;
use crate::service::{Api, Written};

/// Show the caller's identity and whether credentials are required
#[utoipa::path(
    get, path = "/v1/access", tag = "access", operation_id = "show_access",
    responses((status = 200, description = "The caller's identity as authenticated by this node, and whether credentials are required.", body = AccessInfo), CatalogProblems),
)]
pub(crate) async fn show(api: Api, headers: HeaderMap) -> Result<Json<AccessInfo>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let principal = principal_of(&headers);
    let groups = principal.caller.iter().flat_map(|caller| caller.groups.iter().cloned());
    Ok(Json(AccessInfo {
        index: index.0,
        required: catalog.cluster.access.required,
        you: principal.name().to_owned(),
        groups: groups.collect(),
    }))
}

/// Enable or disable required authentication
///
/// While credentials are not required, every client may perform every operation. `GET /v1/access/refused` lists the
/// clients that a node would reject.
#[utoipa::path(
    put, path = "/v1/access", tag = "access", operation_id = "change_access",
    request_body(content = AccessRequest, description = "Whether to require credentials.", example = json!({"required": true})),
    responses((status = 200, description = "The index of the log entry that applied the change.", body = AccessOutcome), ControlProblems),
)]
pub(crate) async fn set(api: Api, request: Request) -> Result<Written<AccessOutcome>, ApiError> {
    let request = api.buffer_json(request, "this body").await?;
    let requested: AccessRequest = request.parse_json("{\"required\"}")?;
    let credentials = requested.required;
    change(&api, request, ChangeAccess::Require { credentials }).await
}

/// Check whether a principal has a permission, and through which grant
#[utoipa::path(
    get, path = "/v1/access/check", tag = "access", operation_id = "check_access",
    params(AccessCheckParameters),
    responses((status = 200, description = "Whether the permission is granted, and by which role.", body = AccessCheck), CatalogProblems),
)]
pub(crate) async fn check(
    api: Api,
    UrlQuery(parameters): UrlQuery<AccessCheckParameters>,
) -> Result<Json<AccessCheck>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let requested = parameters.right.parse::<Grant>();
    requested.map_err(|error| ApiError::malformed(error.to_string()))?;
    let mut words = parameters.right.split_whitespace();
    let right = words.next().and_then(machine::Right::read);
    let right = right.unwrap_or(machine::Right::See);
    // An omitted resource name defaults to `*`.
    let mut name = |position: usize| words.next().or((position < right.names()).then_some("*"));
    let (of, what) = (name(0), name(1));
    let permission = Action {
        of,
        what,
        ..Action::to(right)
    };
    let groups = parameters
        .groups
        .as_deref()
        .unwrap_or_default()
        .split(',')
        .map(str::trim);
    let (name, group) = match Holder::from(parameters.principal.as_str()) {
        Holder::Principal { name } => (name, None),
        Holder::Group { name } => (String::new(), Some(name)),
    };
    let groups = groups.filter(|group| !group.is_empty()).map(str::to_owned);
    let caller = Caller {
        groups: groups.chain(group).collect(),
        ..Caller::named(name)
    };
    let (allowed, role, grant, holder) = match catalog.cluster.access.evaluate(Some(&caller), &permission) {
        Verdict::Granted { to, role, grant } => (
            true,
            Some(role.to_owned()),
            Some(grant.to_string()),
            Some(to.to_string()),
        ),
        Verdict::Acl { to, acl } => (true, None, Some(format!("ACL {acl}")), Some(to.to_string())),
        Verdict::Owner | Verdict::Denied | Verdict::Revoked => (false, None, None, None),
    };
    Ok(Json(AccessCheck {
        index: index.0,
        allowed,
        role,
        grant,
        holder,
    }))
}

impl Parameters for AccessCheckParameters {
    const NAMES: &'static [&'static str] = &["principal", "right", "groups"];
}

/// List the clients that this node rejected
///
/// The list includes the clients that would be rejected if credentials were required, so check it before you require
/// them. Each node has its own list, which is reset when the node restarts.
#[utoipa::path(
    get, path = "/v1/access/refused", tag = "access", operation_id = "list_refused",
    responses((status = 200, description = "The rejected clients, most recent first.", body = RefusedList), CatalogProblems),
)]
pub(crate) async fn refused(api: Api) -> Json<RefusedList> {
    let listed = api.authenticator.transport.rejections.list().into_iter();
    let refused = listed.map(|(attempt, seen)| RefusedRecord {
        principal: attempt.name,
        from: attempt.from,
        what: attempt.reason,
        refused: attempt.is_enforced,
        count: seen.count,
        last_ms: seen.last.0,
    });
    Json(RefusedList {
        refused: refused.collect(),
    })
}

/// Report that the administrators' credentials are lost
///
/// Authenticate with the owner secret from a member's data directory. After the owners of a majority of the voters have
/// sent this request within one hour, the owner of any member can create a new administrator with `POST /v1/tokens`.
#[utoipa::path(
    post, path = "/v1/access/recover", tag = "access", operation_id = "recover_access",
    responses((status = 200, description = "The number of owners that have reported the loss, and the number required.", body = AccessRecovery), ControlProblems),
)]
pub(crate) async fn recover(api: Api, request: Request) -> Result<Written<AccessRecovery>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    let response = |index: machine::Index| {
        let catalog = api.cluster.catalog();
        let access = &catalog.cluster.access;
        AccessRecovery {
            index: index.0,
            said: access.claims.len(),
            needed: catalog.voters.len() / 2 + 1,
            recovered: access.reclaimed,
        }
    };
    api.commit(request, Body::ChangeAccess(ChangeAccess::Recover), true, response)
        .await
}

/// Proposes a change to tokens, roles or the authentication requirement.
pub(crate) async fn change(
    api: &Api,
    request: Forward,
    requested: ChangeAccess,
) -> Result<Written<AccessOutcome>, ApiError> {
    let response = |index: machine::Index| AccessOutcome::at(index.0);
    api.commit(request, Body::ChangeAccess(requested), true, response).await
}
