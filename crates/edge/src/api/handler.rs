//! One type for all HTTP handlers.

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use environment::BoxFuture;

use crate::service::Api;

/// A handler together with its extractors. Every function has a separate type, so without this wrapper axum's routing
/// and service code would be compiled once for each route. It adds no allocation, because axum boxes the future anyway.
#[derive(Clone, Copy)]
pub(super) struct ErasedHandler(pub fn(Request, Api) -> BoxFuture<'static, Response>);

impl Handler<(), Api> for ErasedHandler {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, api: Api) -> Self::Future {
        (self.0)(request, api)
    }
}
