//! Checks the permissions of an HTTP request, as the route table states them, before its handler runs.
//!
//! [`authorize`] checks every request that a client sends to this node. [`authorize_locally`] adds the permissions that only the
//! cluster that handles the request can check: after a takeover, that is usually the successor.
//!
//! Apply checks every write again. It checks only the entry, however, so it cannot protect a handler that reads data or proposes
//! several entries.

use std::ops::ControlFlow;

use axum::extract::Request;
use axum::http::{Method, header};
use axum::response::Response;
use bytes::Bytes;
use client::wire::RaiseRequest;
use machine::manifest::is_name;
use machine::{Action, Caller, Catalog, ChangeId, DOCUMENTS, Permission, Right};

use super::audit::{self, Operation, Rejection};
use super::route_permission::{RequestTarget, RoutePermission};
use crate::authenticator::{self, AuthenticatedClient};
use crate::codes::ApiError;
use crate::documents::collections;
use crate::principal::principal_of;
use crate::service::Api;

/// Rejects a request unless the client has the permission that follows from its path.
pub(crate) async fn authorize(api: &Api, route: &RequestTarget, client: &AuthenticatedClient) -> Result<(), ApiError> {
    match route.permission() {
        Some(permission) => {
            api.authenticator.catch_up_for_right(client, &permission).await?;
            api.authenticator.require(client, &permission)
        }
        None if route.requires == RoutePermission::Ownership => api.authenticator.require_owner(client),
        None => Ok(()),
    }
}

/// Checks the permissions beyond [`RequestTarget::permission`], for a request that this cluster handles. Returns the
/// request if its handler may run, or a response that needs no handler.
pub(crate) async fn authorize_locally(
    api: &Api,
    route: &RequestTarget,
    request: Request,
) -> Result<ControlFlow<Response, Request>, ApiError> {
    let principal = principal_of(request.headers());
    let caller = principal.caller.as_ref();
    let mut catalog = api.cluster.catalog();
    if !missing(route, &catalog, caller).is_empty() {
        // This node may not have applied a grant, a change or a collection yet.
        catalog = api.fresh_catalog().await?.1;
    }
    let missing = missing(route, &catalog, caller);
    let Some(first) = missing.first() else {
        // While credentials are optional, `access require --dry-run` lists what would be rejected. Skip audited routes,
        // whose handlers record the denial when they propose their entry.
        if !matches!(route.requires, RoutePermission::Audited(..)) {
            for permission in required(route, &catalog, caller) {
                api.authenticator.record_denial(&principal, &permission.action());
            }
        }
        return Ok(ControlFlow::Continue(request));
    };
    let operation = audited_operation(route.requires, &missing);
    let mut body = Bytes::new();
    if route.requires == RoutePermission::SetCollection {
        // Programs send this request at startup to make sure that their collection exists.
        let name = route.collection().unwrap_or_default();
        if let Some(response) = collections::confirm_unchanged(api, &catalog, name, request).await {
            return Ok(ControlFlow::Break(response));
        }
    } else if matches!(operation, Some(Operation::RaiseLevel)) {
        if let Some(request) = dry_run_of_raise(api, request).await {
            return Ok(ControlFlow::Continue(request));
        }
    } else if let Some(operation) = operation {
        body = audit::read_body(api, operation, request).await;
    }
    api.authenticator.record_denial(&principal, &first.action());
    if let Some(operation) = operation {
        let rejection = Rejection {
            operation,
            route,
            principal: &principal,
            body,
            catalog: &catalog,
        };
        rejection.record(api).await?;
    }
    Err(authenticator::permission_error(&principal, &first.action()))
}

/// Returns a request to raise the level if it is a dry run, which reveals no more than `GET /v1/level`.
async fn dry_run_of_raise(api: &Api, request: Request) -> Option<Request> {
    let (mut head, body) = request.into_parts();
    let what = "a request to raise the level";
    let buffered = api
        .buffer_json(Request::from_parts(head.clone(), body), what)
        .await
        .ok()?;
    let requested: RaiseRequest = buffered.parse_optional_json(what).ok()?;
    // The buffered body is decompressed.
    head.headers.remove(header::CONTENT_ENCODING);
    head.headers.remove(header::CONTENT_LENGTH);
    requested
        .dry_run
        .then(|| Request::from_parts(head, buffered.body.into()))
}

/// Returns the operation under which a request is recorded in the audit stream if the caller lacks the `missing` permissions.
fn audited_operation(requires: RoutePermission, missing: &[Permission<'_>]) -> Option<Operation> {
    if let RoutePermission::Audited(_, operation) = requires {
        return Some(operation);
    }
    // The remaining routes are the collection and document routes.
    let lacks_change = missing
        .iter()
        .any(|permission| permission.action().right == Right::Change);
    lacks_change.then_some(Operation::ChangeCollections)
}

fn missing<'a>(route: &'a RequestTarget, catalog: &'a Catalog, caller: Option<&Caller>) -> Vec<Permission<'a>> {
    let mut permissions = required(route, catalog, caller);
    permissions.retain(|permission| !catalog.allows(caller, &permission.action()));
    permissions
}

/// Returns the permissions beyond [`RequestTarget::permission`]. It may omit those that the caller is known to have.
fn required<'a>(route: &'a RequestTarget, catalog: &'a Catalog, caller: Option<&Caller>) -> Vec<Permission<'a>> {
    let collection = route.collection().unwrap_or_default();
    let command = |command| catalog.missing_for_collection(caller, command, collection);
    let mut required = Vec::new();
    if matches!(
        route.requires,
        RoutePermission::SetCollection | RoutePermission::DropCollection
    ) {
        required.push(Action::with(Right::Change, DOCUMENTS).into());
    }
    match route.requires {
        RoutePermission::Audited(RoutePermission::Step, _) => {
            let change = ChangeId(route.value("{change}").parse().unwrap_or_default());
            required.push(Action::to_control_change(catalog, change).into());
        }
        RoutePermission::Audited(requires, _) => required.extend(route.permission_for(*requires).map(Permission::from)),
        RoutePermission::WriteDocuments => {
            required.extend(command("write"));
            if route.is_file {
                required.extend(command("piece"));
            }
            let active = catalog.active_version(DOCUMENTS);
            let exists = active.is_some_and(|version| version.manifest.table(collection).is_some());
            if !exists && is_name(collection) && route.method != Method::DELETE {
                required.push(Action::with(Right::Change, DOCUMENTS).into());
            }
        }
        RoutePermission::DropCollection if route.is_permanent => required.extend(command("clear")),
        _ => {}
    }
    required
}
