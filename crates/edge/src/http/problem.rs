//! Conversion of errors to HTTP responses with problem details (RFC 9457).

use axum::http::{HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use client::wire::{Code, ErrorBody, PROBLEM_MEDIA_TYPE, Problem, Retry};

use super::INDEX_HEADER;
use crate::codes::ApiError;

/// The `Retry-After` value for errors that can be retried later, in seconds.
const RETRY_AFTER: HeaderValue = HeaderValue::from_static("1");

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        // The detail is not logged, because it can quote the request.
        tracing::debug!(code = self.0.code.name(), "request failed");
        let status = StatusCode::from_u16(self.0.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, [(header::CONTENT_TYPE, PROBLEM_MEDIA_TYPE)], json(&self.0)).into_response();
        if let Some(index) = self.0.index {
            response.headers_mut().insert(INDEX_HEADER, index.into());
        }
        if self.0.code.retry() == Retry::Later {
            response.headers_mut().insert(header::RETRY_AFTER, RETRY_AFTER);
        }
        response
    }
}

fn json(problem: &ErrorBody) -> Vec<u8> {
    // Serializing strings and numbers cannot fail. Even if it did, the status code would still identify the error.
    serde_json::to_vec(problem).unwrap_or_default()
}

/// Returns a complete HTTP 400 response as raw bytes, for a connection that has not sent an HTTP request.
pub(crate) fn raw_response(detail: &str) -> Vec<u8> {
    let body = json(&Problem::new(Code::Malformed, detail).into());
    let head = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: {PROBLEM_MEDIA_TYPE}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
        body.len()
    );
    [head.into_bytes(), body].concat()
}

/// Responds to a request whose path matches no route.
pub(crate) fn no_such_path(uri: &Uri) -> ApiError {
    ApiError::new(
        Code::NotFound,
        format!(
            "there is no route {:?}: API paths begin with /v1, and `GET /v1/openapi.json` lists them",
            uri.path()
        ),
    )
}

/// Responds to a request whose route does not support its method.
pub(crate) fn no_such_method(method: &Method, uri: &Uri) -> ApiError {
    ApiError::new(
        Code::MethodNotAllowed,
        format!(
            "{:?} does not support {method}: the Allow header lists the supported methods",
            uri.path()
        ),
    )
}
