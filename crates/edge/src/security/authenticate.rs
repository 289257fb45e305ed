//! Authenticates and authorizes every request. A request that becomes a log entry is authorized again
//! when it is applied.

use axum::body::HttpBody;
use axum::extract::Request;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use client::wire::Code;
use machine::{Requester, Right};

use super::authorize;
use super::revocation::while_allowed;
use super::route_permission::{RequestTarget, RoutePermission};
use crate::authenticator::{self, AuthenticatedClient, QuotaPermit, TransportInfo};
use crate::codes::ApiError;
use crate::http::headers::with_connection_close;
use crate::principal::PRINCIPAL_HEADER;
use crate::routing::forward::FORWARDED_HEADER;
use crate::routing::proxy::HOPS_HEADER;
use crate::service::Api;

/// Converts an error of [`authenticate`] to a response.
pub(crate) fn rejection(error: ApiError) -> Response {
    if error.code() == Code::Overloaded {
        // Close a connection that exceeds the limit, instead of keeping it alive for another request.
        return with_connection_close(error.into_response());
    }
    error.into_response()
}

/// Waits until the caller's quota admits the request. The permit must be held until the response is ready.
pub(crate) async fn acquire_quota(
    api: &Api,
    caller: &AuthenticatedClient,
    headers: &HeaderMap,
) -> Result<Option<QuotaPermit>, ApiError> {
    let bytes = headers.get(header::CONTENT_LENGTH);
    let bytes = bytes.and_then(|bytes| bytes.to_str().ok()?.parse().ok()).unwrap_or(0);
    api.authenticator
        .quotas
        .acquire(caller, 1, bytes, &api.cluster.catalog())
        .await
}

/// Withholds the result of a read if the caller has lost the permission since [`authenticate`]. A streaming response
/// ends when that happens later.
pub(crate) fn recheck(api: &Api, target: &RequestTarget, caller: AuthenticatedClient, response: Response) -> Response {
    let Some(permission) = target.permission() else {
        return response;
    };
    if (target.method.is_safe() || matches!(permission.right, Right::Query | Right::Read))
        && let Err(refusal) = api.authenticator.recheck(&caller, &permission)
    {
        return refusal.into_response();
    }
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let (authenticator, target) = (api.authenticator.clone(), target.clone());
    while_allowed(response, api.environment.clock.clone(), move || {
        target
            .permission()
            .is_none_or(|permission| authenticator.is_still_allowed(&caller, &permission))
    })
}

/// Authenticates and authorizes the request, and returns the caller whose quota it counts against. Returns `None` if
/// another node has already charged the quota, or if no quota applies.
pub(crate) async fn authenticate(
    api: &Api,
    connection: &TransportInfo,
    target: &RequestTarget,
    request: &mut Request,
) -> Result<Option<AuthenticatedClient>, ApiError> {
    let claimed = request.headers_mut().remove(PRINCIPAL_HEADER);
    let claimed = claimed.as_ref().map(|claimed| claimed.to_str().unwrap_or_default());
    let authenticator = &api.authenticator;
    // Check the hop count too, because a gateway relays its client's headers and may run on a member's host.
    let is_from_follower =
        request.headers().contains_key(FORWARDED_HEADER) && !request.headers().contains_key(HOPS_HEADER);
    let member = claimed.and_then(|claimed| authenticator.principal_from_member(connection, claimed, is_from_follower));
    let is_from_member = member.is_some();
    let caller = match member {
        Some(principal) => AuthenticatedClient {
            host: connection.peer.ip().to_canonical(),
            is_secure: connection.is_secure,
            principal,
            expires: None,
            proof: connection.proof.clone(),
        },
        // Once plaintext is rejected, health checks are rejected too.
        None if target.requires == RoutePermission::Public => {
            return authenticator
                .transport
                .require_secured(connection.is_secure, connection.peer.ip())
                .map(|()| None);
        }
        None => {
            let credential = authorization(request.headers());
            authenticator
                .catch_up_for_token(credential.and_then(authenticator::bearer))
                .await?;
            match claimed {
                Some(claimed) if is_from_follower => {
                    authenticator.authenticate_forwarded(connection, claimed, credential)?
                }
                Some(claimed) => authenticator.authenticate_relayed(connection, claimed, credential)?,
                None => authenticator.authenticate(connection, credential)?,
            }
        }
    };
    tracing::debug!(principal = caller.principal.name(), is_from_member, "authenticated");
    authorize::authorize(api, target, &caller).await?;
    if is_from_member {
        connection.mark_authenticated()
    } else {
        authenticator.count_connection(connection, &caller)?
    }
    set_principal(connection, request.headers_mut(), &caller.principal)?;
    Ok((!is_from_member).then_some(caller))
}

/// Sets the request's principal header, replacing every value that the client sent.
pub(crate) fn set_principal(
    connection: &TransportInfo,
    headers: &mut HeaderMap,
    principal: &Requester,
) -> Result<(), ApiError> {
    let value = connection.principal_encoder.encode(principal);
    let value = value.map_err(|error| ApiError::new(Code::Internal, error.to_string()))?;
    headers.insert(PRINCIPAL_HEADER, value);
    Ok(())
}

pub(crate) fn authorization(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::AUTHORIZATION)?.to_str().ok()
}
