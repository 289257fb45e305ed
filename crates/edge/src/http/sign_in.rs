//! Middleware that authenticates and authorizes every request. A request that becomes a log entry is authorized again
//! when it is applied.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use client::wire::Code;
use machine::{Asker, Right};

use super::takes::{Asked, Takes};
use super::while_allowed::while_allowed;
use super::{Api, authorize};
use crate::codes::Refusal;
use crate::connection::last;
use crate::entrance::{self, Guest, Shown};
use crate::forward::FORWARDED_HEADER;
use crate::successor::PASSED_HEADER;

/// The header that names the principal. This middleware sets it for the handlers on this node. An incoming value is
/// trusted only from cluster members.
pub(crate) const ASKER_HEADER: HeaderName = HeaderName::from_static("seachange-asker");

/// Authenticates the caller, and rejects the request if the caller lacks permission.
pub(super) async fn sign_in(State(api): State<Arc<Api>>, mut request: Request, next: Next) -> Response {
    let asked = Asked::of(&request);
    let guest = match enter(&api, &asked, &mut request).await {
        Ok(Some(guest)) => guest,
        Ok(None) => return next.run(request).await,
        // Close a connection that exceeds the limit, instead of keeping it alive for another request.
        Err(refusal) if refusal.code() == Code::Overloaded => return last(refusal.into_response()),
        Err(refusal) => return refusal.into_response(),
    };
    let bytes = request.headers().get(header::CONTENT_LENGTH);
    let bytes = bytes.and_then(|bytes| bytes.to_str().ok()?.parse().ok()).unwrap_or(0);
    // The quota permit is held until the response is ready.
    let catalog = api.cluster.catalog();
    match api.doorkeeper.shares.ask(&guest, (1, bytes), &catalog).await {
        Ok(_share) => {
            let is_safe = request.method().is_safe();
            let response = next.run(request).await;
            let (doorkeeper, is_gateway) = (api.doorkeeper.clone(), api.is_gateway);
            if let Some(read) = asked.wish().filter(|wish| is_safe || wish.right == Right::Query)
                && let Err(refusal) = doorkeeper.require_still(&guest, &read)
            {
                return refusal.into_response();
            }
            while_allowed(response, api.environment.clock.clone(), move || {
                is_gateway || asked.wish().is_none_or(|wish| doorkeeper.may_still(&guest, &wish))
            })
        }
        Err(refusal) => refusal.into_response(),
    }
}

/// Authenticates and authorizes the request, and returns the caller whose quota it counts against. Returns `None` if
/// another node has already charged the quota, or if no quota applies.
async fn enter(api: &Api, asked: &Asked, request: &mut Request) -> Result<Option<Guest>, Refusal> {
    let shown = request.extensions().get::<Shown>().cloned();
    let said = request.headers_mut().remove(ASKER_HEADER);
    let Some(shown) = shown else {
        return Ok(None);
    };
    let said = said.as_ref().map(|said| said.to_str().unwrap_or_default());
    let doorkeeper = &api.doorkeeper;
    // A gateway relays its client's headers, and may run on a member's host.
    let is_from_follower =
        request.headers().contains_key(FORWARDED_HEADER) && !request.headers().contains_key(PASSED_HEADER);
    let member = said.and_then(|said| doorkeeper.passed_on(&shown, said, is_from_follower));
    let is_members = member.is_some();
    let guest = match member {
        Some(asker) => Guest {
            host: shown.peer.ip().to_canonical(),
            is_secure: shown.is_secure,
            asker,
            expires: None,
            proof: shown.proof.clone(),
        },
        // Once plaintext is rejected, health checks are rejected too.
        None if asked.takes == Takes::Nothing => {
            return doorkeeper
                .require_secured(shown.is_secure, shown.peer.ip())
                .map(|()| None);
        }
        // A gateway leaves token validation and authorization to the upstream cluster.
        None if api.is_gateway => doorkeeper.at_gateway(&shown, said, authorization(request.headers()))?,
        None => {
            let shows = authorization(request.headers());
            doorkeeper.catch_up_for_token(shows.and_then(entrance::bearer)).await?;
            match said {
                Some(said) if is_from_follower => doorkeeper.know_forwarded(&shown, said, shows)?,
                Some(said) => doorkeeper.know_relayed(&shown, said, shows)?,
                None => doorkeeper.know(&shown, shows)?,
            }
        }
    };
    if !api.is_gateway {
        authorize::authorize(api, asked, &guest).await?;
    }
    match is_members {
        true => shown.has_signed_in(),
        false => doorkeeper.seat(&shown, &guest)?,
    }
    if let Ok(asker) = HeaderValue::from_str(&entrance::write_asker(&guest.asker)) {
        request.headers_mut().insert(ASKER_HEADER, asker);
    }
    Ok((!is_members).then_some(guest))
}

fn authorization(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::AUTHORIZATION)?.to_str().ok()
}

/// Returns the principal of a request that has passed this middleware.
pub(crate) fn asker_of(headers: &HeaderMap) -> Asker {
    let said = headers.get(ASKER_HEADER).and_then(|said| said.to_str().ok());
    let asker = said.and_then(entrance::read_asker);
    asker.unwrap_or_else(|| entrance::nobody(String::new()))
}
