//! Subrequests that one handler sends to another on behalf of the client. Each subrequest is checked, and handled
//! locally or forwarded to the leader, as if the client had sent it directly.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, Uri, header};
use axum::response::Response;
use client::wire::Problem;
use machine::limits::COMMAND_BYTES_MAX;
use serde::de::DeserializeOwned;

use crate::codes::ApiError;

/// The largest response: a reply of the maximum size, in base64, with its envelope.
const RESPONSE_BYTES_MAX: usize = 2 * COMMAND_BYTES_MAX;

/// The headers that apply only to the outer request.
const OUTER_ONLY_HEADERS: [header::HeaderName; 6] = [
    header::CONTENT_LENGTH,
    header::CONTENT_ENCODING,
    header::TRANSFER_ENCODING,
    header::IF_MATCH,
    header::IF_NONE_MATCH,
    header::EXPECT,
];

/// Builds a subrequest that inherits the outer request's headers.
pub(crate) fn request(
    outer: &HeaderMap,
    (method, path): (Method, &str),
    (media, body): (&'static str, impl Into<Body>),
) -> Result<Request, ApiError> {
    let uri: Uri = path.parse().map_err(|error| {
        ApiError::malformed(format!(
            "{path:?} is not a valid path: {error}; the request had no effect"
        ))
    })?;
    let mut request = Request::new(body.into());
    *request.method_mut() = method;
    *request.uri_mut() = uri;
    let mut headers = outer.clone();
    OUTER_ONLY_HEADERS.iter().for_each(|name| drop(headers.remove(name)));
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media));
    *request.headers_mut() = headers;
    Ok(request)
}

/// Parses the response to a subrequest, which may have come from the leader.
pub(crate) async fn parse_response<T: DeserializeOwned>(response: Response) -> Result<T, ApiError> {
    let unreadable = |reason: String| {
        let what = format!("cannot parse the response to an internal subrequest: {reason}; please report this bug");
        ApiError::new(client::wire::Code::Internal, what)
    };
    let is_success = response.status().is_success();
    let body = to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await;
    let body = body.map_err(|error| unreadable(error.to_string()))?;
    if is_success {
        serde_json::from_slice(&body).map_err(|error| unreadable(error.to_string()))
    } else {
        match serde_json::from_slice::<Problem>(&body) {
            Ok(problem) => Err(ApiError(Box::new(problem))),
            Err(error) => Err(unreadable(error.to_string())),
        }
    }
}
