//! The values that a handler can extract in addition to the request.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use credentials::Certificate;

use super::Api;
use crate::http::route::PathPattern;

/// The state of one call of a handler. Unlike the extensions of a request, it needs no allocation.
pub(crate) struct HandlerState {
    pub api: Api,
    pub pattern: &'static PathPattern,
    pub certificate: Option<Arc<Certificate>>,
}

impl AsRef<PathPattern> for HandlerState {
    fn as_ref(&self) -> &PathPattern {
        self.pattern
    }
}

impl FromRequestParts<HandlerState> for Api {
    type Rejection = Infallible;

    async fn from_request_parts(_: &mut Parts, state: &HandlerState) -> Result<Self, Infallible> {
        Ok(state.api.clone())
    }
}

/// An extractor for the certificate that the connection's peer presented, if any.
pub(crate) struct ClientCertificate(pub Option<Arc<Certificate>>);

impl FromRequestParts<HandlerState> for ClientCertificate {
    type Rejection = Infallible;

    async fn from_request_parts(_: &mut Parts, state: &HandlerState) -> Result<Self, Infallible> {
        Ok(ClientCertificate(state.certificate.clone()))
    }
}
