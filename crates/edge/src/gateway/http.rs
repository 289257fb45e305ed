//! A gateway's HTTP routes. It forwards everything under `/v1`, reports its own health and metrics, and serves
//! the console.

use axum::Json;
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::wire::Health;
use environment::BoxFuture;
use tracing::Instrument;

use super::Gateway;
use crate::api::routes::permission_of;
use crate::authenticator::TransportInfo;
use crate::codes::ApiError;
use crate::console;
use crate::http::problem::{no_such_method, no_such_path};
use crate::http::route::{API_PREFIX, RouteMatch};
use crate::http::{headers, path};
use crate::principal::PRINCIPAL_HEADER;
use crate::routing::proxy;
use crate::security::confinement::Confinement;
use crate::security::route_permission::RoutePermission;
use crate::security::{authenticate, origin_check};
use crate::server::connection::HttpService;
use crate::telemetry::routes::{Measurement, PAGE_TYPE};

impl HttpService for Gateway {
    fn respond<'a>(
        &'a self,
        transport: &'a TransportInfo,
        matched: RouteMatch,
        mut request: Request,
    ) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let environment = &self.server.environment;
            let measurement = Measurement::start(environment, matched, request.method());
            let confinement = Confinement::prepare(&mut request);
            let is_local = !is_forwarded(&request);
            let handled = async { handle(self, transport, matched, request).await.into_response() };
            let mut response = handled.instrument(measurement.span.clone()).await;
            confinement.apply(response.headers_mut());
            measurement.finish(environment, &self.server.metrics, &mut response);
            // The cluster may run a release that supports other methods.
            if is_local {
                matched.add_allow_header(&mut response);
            }
            response
        })
    }
}

fn is_forwarded(request: &Request) -> bool {
    request.uri().path().starts_with(API_PREFIX)
}

async fn handle(
    gateway: &Gateway,
    transport: &TransportInfo,
    matched: RouteMatch,
    mut request: Request,
) -> Result<Response, ApiError> {
    origin_check::check(transport, &request, origin_check::Recipient::Gateway, &[], |_| false)?;
    identify(gateway, transport, matched, &mut request)?;
    headers::check_transfer_coding(request.headers())?;
    if is_forwarded(&request) {
        return proxy::request(&gateway.server.environment, request, gateway.connect()).await;
    }
    let (parts, _) = request.into_parts();
    let pattern = matched.path.ok_or_else(|| no_such_path(&parts.uri))?;
    let route = matched.route.ok_or_else(|| no_such_method(&parts.method, &parts.uri))?;
    match route.pattern {
        "/" => Ok(console::start(parts.headers).await),
        "/healthz" => Ok(health(None, true)),
        "/readyz" => Ok(ready(gateway)),
        "/metrics" => Ok(metrics(gateway)),
        "/ui" => Ok(console::redirect().await.into_response()),
        "/ui/" => console::serve(&gateway.workers, console::INDEX, &parts.headers).await,
        "/ui/{file}" => {
            let name: String = path::parse(pattern, parts.uri.path())?;
            console::serve(&gateway.workers, &name, &parts.headers).await
        }
        _ => Err(no_such_path(&parts.uri)),
    }
}

/// Replaces the client's principal header with the principal that the gateway has verified.
///
/// Invariant: every forwarded request has this header, even if it is anonymous. A node would attribute a request without
/// it to the gateway's own certificate.
fn identify(
    gateway: &Gateway,
    transport: &TransportInfo,
    matched: RouteMatch,
    request: &mut Request,
) -> Result<(), ApiError> {
    let claimed = request.headers_mut().remove(PRINCIPAL_HEADER);
    let claimed = claimed.as_ref().map(|claimed| claimed.to_str().unwrap_or_default());
    let security = &gateway.server.security;
    let client = if permission_of(matched) == RoutePermission::Public {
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
    authenticate::set_principal(transport, request.headers_mut(), &client.principal)
}

/// Returns the reason why the gateway is not ready, if any.
fn not_ready(gateway: &Gateway, is_responding: bool) -> Option<&'static str> {
    if gateway.server.draining.is_triggered() || gateway.server.stopping.is_triggered() {
        return Some("the gateway is stopping");
    }
    (!is_responding).then_some("the gateway cannot reach a cluster that has a leader with a quorum")
}

fn ready(gateway: &Gateway) -> Response {
    let is_responding = gateway.locator.locate().is_responding;
    health(not_ready(gateway, is_responding), is_responding)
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

fn metrics(gateway: &Gateway) -> Response {
    let is_responding = gateway.locator.locate().is_responding;
    let is_ready = not_ready(gateway, is_responding).is_none();
    let page = gateway.server.metrics.page(is_responding, is_ready);
    ([(header::CONTENT_TYPE, PAGE_TYPE)], page.text()).into_response()
}
