//! The server on the client port of a node that is still starting. It responds to health checks, and rejects all other
//! requests as unavailable.

use std::future::ready;
use std::sync::Arc;

use axum::Json;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use client::wire::{Code, Health, HealthCode, Readiness};
use environment::{BoxFuture, Environment, Listener, Stream};

use crate::api::routes::TABLE;
use crate::authenticator::{AuthOptions, TransportInfo};
use crate::cluster::status::{NO_STORE, alive};
use crate::codes::ApiError;
use crate::frames::handshake::FramedConnection;
use crate::http::route::RouteMatch;
use crate::limits::Limits;
use crate::server::connection::{Backend, ConnectionContext, HttpService};
use crate::server::error::ConnectionError;
use crate::server::listener::{self, EdgeHandle, Server};

/// Starts accepting connections, and continues until the returned handle is drained. `reason` returns what the node is
/// currently waiting for.
pub fn serve(
    environment: Environment,
    listener: Box<dyn Listener>,
    auth: &AuthOptions,
    reason: impl Fn() -> (HealthCode, String) + Send + Sync + 'static,
) -> EdgeHandle {
    let server = Server::new(environment, Limits::default(), auth, String::new());
    let handle = server.handle(listener.local_addr());
    let starting = Arc::new(Starting {
        server: server.clone(),
        reason: Box::new(reason),
    });
    listener::accept(
        &ConnectionContext::new(server, &TABLE, starting.clone(), starting),
        listener,
        None,
    );
    handle
}

struct Starting {
    server: Arc<Server>,
    reason: Box<dyn Fn() -> (HealthCode, String) + Send + Sync>,
}

impl Starting {
    fn unavailable(&self) -> ApiError {
        let detail = format!("the request had no effect, because {}", (self.reason)().1);
        ApiError::new(Code::Unavailable, detail)
    }
}

impl Backend for Starting {
    fn requires_credentials(&self) -> bool {
        self.server.security.is_strict
    }

    fn serve_frames(&self, stream: Box<dyn Stream>, _: TransportInfo) -> BoxFuture<'_, Result<(), ConnectionError>> {
        Box::pin(async move {
            let reject = |_| ready(Err(self.unavailable()));
            FramedConnection::accept(&self.server, stream, reject).await.map(drop)
        })
    }
}

impl HttpService for Starting {
    fn respond<'a>(&'a self, _: &'a TransportInfo, matched: RouteMatch, request: Request) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let mut response = match request.uri().path() {
                "/healthz" | "/readyz" if matched.route.is_none() => StatusCode::METHOD_NOT_ALLOWED.into_response(),
                "/healthz" => alive().await.into_response(),
                "/readyz" => not_ready(self),
                _ => return self.unavailable().into_response(),
            };
            matched.add_allow_header(&mut response);
            response
        })
    }
}

fn not_ready(starting: &Starting) -> Response {
    let (code, reason) = (starting.reason)();
    let health = Health {
        ok: false,
        reason: Some(reason),
        leader: Some(false),
    };
    let readiness = Readiness::new(health, Some(code));
    (StatusCode::SERVICE_UNAVAILABLE, NO_STORE, Json(readiness)).into_response()
}
