//! `/v1/roles`: roles, their grants and their holders.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::Request;
use client::wire::{AccessOutcome, Code, RoleList, RoleRecord, RoleRequest};
use machine::{Access, BUILT_IN, ChangeAccess, Feature, Grant, Holder};

use super::access::change;
use crate::codes::ApiError;
use crate::http::error_sets::{CatalogProblems, ControlProblems};
use crate::http::extract::UrlPath;
use crate::service::{Api, Written};

/// List roles
#[utoipa::path(
    get, path = "/v1/roles", tag = "access", operation_id = "list_roles",
    responses((status = 200, description = "The roles, with their grants and holders.", body = RoleList), CatalogProblems),
)]
pub(crate) async fn list(api: Api) -> Result<Json<RoleList>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let access = &catalog.cluster.access;
    let own = access.roles.keys().map(String::as_str);
    let roles = BUILT_IN.into_iter().chain(own).map(|name| show(access, name));
    Ok(Json(RoleList {
        index: index.0,
        roles: roles.collect(),
    }))
}

fn show(access: &Access, name: &str) -> RoleRecord {
    let grants = access.role(name).cloned().unwrap_or_default();
    let holders = access.assignments.iter().filter(|(_, roles)| roles.contains(name));
    RoleRecord {
        name: name.to_owned(),
        built_in: BUILT_IN.contains(&name),
        grants: grants.iter().map(Grant::to_string).collect(),
        holders: holders.map(|(holder, _)| holder.to_string()).collect(),
    }
}

/// Create or update a role
///
/// A grant consists of a right, an application or stream, and a command, query, table or consumer. A name that ends
/// with `*` matches all names with that prefix.
#[utoipa::path(
    put, path = "/v1/roles/{role}", tag = "access", operation_id = "set_role",
    request_body(content = RoleRequest, description = "The role's grants.", example = json!({"grants": ["send ledger transfer", "follow ledger.*"]})),
    responses((status = 200, description = "The index of the log entry that applied the change.", body = AccessOutcome), ControlProblems),
)]
pub(crate) async fn set(
    api: Api,
    UrlPath(role): UrlPath<String>,
    request: Request,
) -> Result<Written<AccessOutcome>, ApiError> {
    let request = api.buffer_json(request, "a role").await?;
    let requested: RoleRequest = request.parse_json("{\"grants\"}")?;
    let grants: Result<BTreeSet<Grant>, _> = requested.grants.iter().map(|grant| grant.parse()).collect();
    let grants = grants.map_err(|error| ApiError::malformed(format!("{error}; the request had no effect")))?;
    if let Some(grant) = grants.iter().find(|grant| grant.is_per_collection())
        && !api.initialized_catalog().await?.has(Feature::CollectionGrants)
    {
        let level = Feature::CollectionGrants.level();
        let detail = format!(
            "the grant `{grant}` requires level {level}, so the request had no effect. Run `seachange level raise` \
             first"
        );
        return Err(ApiError::new(Code::ChangeRefused, detail));
    }
    change(&api, request, ChangeAccess::SetRole { role, grants }).await
}

/// Remove a role
///
/// All holders of the role lose its grants.
#[utoipa::path(
    delete, path = "/v1/roles/{role}", tag = "access", operation_id = "remove_role",
    responses((status = 200, description = "The index of the log entry that applied the change.", body = AccessOutcome), ControlProblems),
)]
pub(crate) async fn remove(
    api: Api,
    UrlPath(role): UrlPath<String>,
    request: Request,
) -> Result<Written<AccessOutcome>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    change(&api, request, ChangeAccess::RemoveRole { role }).await
}

/// Assign a role to a principal or group
#[utoipa::path(
    put, path = "/v1/roles/{role}/holders/{holder}", tag = "access", operation_id = "give_role",
    responses((status = 200, description = "The index of the log entry that applied the change.", body = AccessOutcome), ControlProblems),
)]
pub(crate) async fn grant(
    api: Api,
    UrlPath((role, holder)): UrlPath<(String, String)>,
    request: Request,
) -> Result<Written<AccessOutcome>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    let to = Holder::from(holder.as_str());
    change(&api, request, ChangeAccess::Give { to, role }).await
}

/// Revoke a role from a principal or group
#[utoipa::path(
    delete, path = "/v1/roles/{role}/holders/{holder}", tag = "access", operation_id = "take_role",
    responses((status = 200, description = "The index of the log entry that applied the change.", body = AccessOutcome), ControlProblems),
)]
pub(crate) async fn revoke(
    api: Api,
    UrlPath((role, holder)): UrlPath<(String, String)>,
    request: Request,
) -> Result<Written<AccessOutcome>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    let from = Holder::from(holder.as_str());
    change(&api, request, ChangeAccess::Take { from, role }).await
}
