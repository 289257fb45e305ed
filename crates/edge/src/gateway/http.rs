//! A gateway's HTTP routes. It forwards everything under `/v1`, reports its own health and metrics, and serves
//! the console.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use client::wire::{Code, Health};

use super::Gateway;
use crate::api::routes::{ROUTES, permissions};
use crate::authenticator::TransportInfo;
use crate::codes::ApiError;
use crate::console;
use crate::http::extract::UrlPath;
use crate::http::headers;
use crate::http::problem::{no_such_method, no_such_path};
use crate::http::route::{API_PREFIX, Scope};
use crate::principal::PRINCIPAL_HEADER;
use crate::routing::proxy;
use crate::security::confinement::Confinement;
use crate::security::route_permission::RoutePermission;
use crate::security::{authenticate, origin_check};
use crate::telemetry::routes::{PAGE_TYPE, measure, route_label};

pub(super) fn routes(gateway: Arc<Gateway>) -> axum::Router {
    let local = axum::Router::new()
        .route("/", get(console::start))
        .route("/healthz", get(|| async { health(None, true) }))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .route("/ui", get(console::redirect))
        .route("/ui/", get(console_page))
        .route("/ui/{file}", get(console_file))
        .method_not_allowed_fallback(no_such_method);
    // The fallback would forward these paths too. Registering them gives requests their route's label and permission.
    let forwarded = ROUTES.iter().filter(|route| route.scope != Scope::Process);
    let forwarded: BTreeSet<&str> = forwarded.map(|route| route.pattern).collect();
    forwarded
        .into_iter()
        .fold(local, |router, path| router.route(path, any(forward)))
        .fallback(forward)
        .layer(from_fn(headers::check_transfer_coding))
        .layer(from_fn_with_state(gateway.clone(), admit))
        .layer(from_fn_with_state(gateway.clone(), observe))
        .with_state(gateway)
}

async fn observe(State(gateway): State<Arc<Gateway>>, request: Request, next: Next) -> Response {
    let matched = request.extensions().get::<MatchedPath>().cloned();
    let (server, route) = (&gateway.server, route_label(matched.as_ref()));
    measure(&server.environment, &server.metrics, route, request, next).await
}

/// Middleware that rejects cross-site requests, sets the principal header on all other requests, and confines the response.
async fn admit(State(gateway): State<Arc<Gateway>>, mut request: Request, next: Next) -> Response {
    let confinement = Confinement::prepare(&mut request);
    let checked = origin_check::check(&request, origin_check::Recipient::Gateway, &[], |_| false);
    let mut response = match checked.and_then(|()| identify(&gateway, &mut request)) {
        Ok(()) => next.run(request).await,
        Err(error) => error.into_response(),
    };
    confinement.apply(response.headers_mut());
    response
}

/// Replaces the client's principal header with the principal that the gateway has verified.
///
/// Invariant: every forwarded request has this header, even if it is anonymous. A node would attribute a request without
/// it to the gateway's own certificate.
fn identify(gateway: &Gateway, request: &mut Request) -> Result<(), ApiError> {
    let claimed = request.headers_mut().remove(PRINCIPAL_HEADER);
    let claimed = claimed.as_ref().map(|claimed| claimed.to_str().unwrap_or_default());
    let transport = request.extensions().get::<TransportInfo>();
    let transport = transport.ok_or_else(|| ApiError::new(Code::Internal, "the request has no connection"))?;
    let security = &gateway.server.security;
    let client = if RoutePermission::of(permissions(), request) == RoutePermission::Public {
        security.require_secured(transport.is_secure, transport.peer.ip())?;
        transport.client(None, None)
    } else {
        let authorization = authenticate::authorization(request.headers());
        let client = security.authenticate_at_gateway(transport, claimed, authorization)?;
        transport.mark_authenticated();
        client
    };
    tracing::debug!(
        principal = client.principal.name(),
        "identified the client; the cluster checks any token"
    );
    authenticate::set_principal(request.headers_mut(), &client.principal)
}

async fn forward(State(gateway): State<Arc<Gateway>>, request: Request) -> Result<Response, ApiError> {
    if !request.uri().path().starts_with(API_PREFIX) {
        let uri = request.uri().clone();
        return Err(no_such_path(uri).await);
    }
    debug_assert!(request.headers().contains_key(PRINCIPAL_HEADER));
    proxy::request(&gateway.server.environment, request, gateway.connect()).await
}

async fn console_page(State(gateway): State<Arc<Gateway>>, headers: HeaderMap) -> Result<Response, ApiError> {
    console::serve(&gateway.workers, console::INDEX, &headers).await
}

async fn console_file(
    State(gateway): State<Arc<Gateway>>,
    UrlPath(name): UrlPath<String>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    console::serve(&gateway.workers, &name, &headers).await
}

/// Returns the reason why the gateway is not ready, if any.
fn not_ready(gateway: &Gateway, is_responding: bool) -> Option<&'static str> {
    if gateway.server.draining.is_triggered() || gateway.server.stopping.is_triggered() {
        return Some("the gateway is stopping");
    }
    (!is_responding).then_some("the gateway cannot reach a cluster that has a leader with a quorum")
}

async fn ready(State(gateway): State<Arc<Gateway>>) -> Response {
    let is_responding = gateway.locator.locate().is_responding;
    health(not_ready(&gateway, is_responding), is_responding)
}

/// Builds the response to a health check, which fails if there is a `reason`.
fn health(reason: Option<&str>, is_responding: bool) -> Response {
    let status = reason.map_or(StatusCode::OK, |_| StatusCode::SERVICE_UNAVAILABLE);
    let health = Health {
        ok: reason.is_none(),
        reason: reason.map(str::to_owned),
        leader: reason.map(|_| is_responding),
    };
    (status, [(header::CACHE_CONTROL, "no-store")], Json(health)).into_response()
}

async fn metrics(State(gateway): State<Arc<Gateway>>) -> Response {
    let is_responding = gateway.locator.locate().is_responding;
    let is_ready = not_ready(&gateway, is_responding).is_none();
    let page = gateway.server.metrics.page(is_responding, is_ready);
    ([(header::CONTENT_TYPE, PAGE_TYPE)], page.text()).into_response()
}
