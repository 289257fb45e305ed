//! Rejects requests with a header that changes their meaning in a way that the route does not implement.
//!
//! Ignoring such a header would report success for an operation that the client did not request: an unconditional write,
//! or a replacement by a patch or a fragment.

use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use axum::response::{IntoResponse, Response};
use client::wire::Code;

use super::media::{PLAIN_JSON, media_type};
use crate::codes::ApiError;

/// Marks a request that a node has forwarded. The receiver does not forward it again, which prevents a loop between two
/// nodes that each consider the other the leader.
pub(crate) const FORWARDED_HEADER: HeaderName = HeaderName::from_static("seachange-forwarded");

/// The patch format that every `PATCH` route implements (RFC 7396).
const MERGE_PATCH: &str = "application/merge-patch+json";
/// The patch format that only [`DOCUMENT`] implements (RFC 6902).
pub(crate) const JSON_PATCH: &str = "application/json-patch+json";
const DOCUMENT: &str = "/v1/collections/{collection}/documents/{id}";
const ACCEPT_PATCH: HeaderName = HeaderName::from_static("accept-patch");

/// The route that stores any bytes together with their media type, and never interprets them.
const BLOBS: &str = "/v1/apps/{app}/blobs";

/// Returns the error response if a request has a header that its route does not implement.
pub(crate) fn rejection(route: &str, method: &Method, headers: &HeaderMap) -> Option<Response> {
    if let Err(refusal) = check_preconditions(route, method, headers).and_then(|()| check_range(method, headers)) {
        return Some(refusal.into_response());
    }
    let refusal = check_patch_format(route, method, headers).err()?;
    let accepted = (*method == Method::PATCH).then(|| [(ACCEPT_PATCH, patch_formats(route).join(", "))]);
    Some((accepted, refusal).into_response())
}

/// Rejects a body whose transfer coding the server does not remove (RFC 9112, section 6.1). It must run before a request can be
/// forwarded, which drops the header.
pub(crate) fn check_transfer_coding(headers: &HeaderMap) -> Result<(), ApiError> {
    // Each line is checked separately. Some proxies repeat the header without encoding twice, which every release accepts.
    let mut lists = headers.get_all(header::TRANSFER_ENCODING).iter();
    if lists.all(|list| is_decoded(list.as_bytes())) {
        return Ok(());
    }
    let detail = "only the transfer coding chunked is supported, so the request had no effect: use Content-Encoding to send \
         gzip";
    Err(ApiError::malformed(detail))
}

/// Returns whether hyper removes every transfer coding in `list`. It decodes `chunked` once, and `identity` leaves the
/// body unchanged.
fn is_decoded(list: &[u8]) -> bool {
    let codings = list.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
    let mut codings = codings.filter(|coding| !coding.eq_ignore_ascii_case(b"identity"));
    let first = codings.next();
    first.is_none_or(|coding| coding.eq_ignore_ascii_case(b"chunked")) && codings.next().is_none()
}

fn check_preconditions(route: &str, method: &Method, headers: &HeaderMap) -> Result<(), ApiError> {
    // A read changes nothing, and the full response is always correct.
    if method.is_safe() {
        return Ok(());
    }
    // Only documents have entity tags. Their handlers evaluate or reject preconditions themselves.
    let below_collection = route.strip_prefix("/v1/collections/{collection}/");
    if below_collection.is_some_and(|rest| rest == "bulk" || rest.starts_with("documents")) {
        return Ok(());
    }
    let values = |name| headers.get_all(name).iter().map(|value| value.as_bytes().trim_ascii());
    // `If-Modified-Since` must be ignored on a write (RFC 9110, section 13.1.3).
    let unsupported = if values(header::IF_MATCH).any(|tags| tags != b"*" || *method == Method::PUT) {
        // `*` requires only that the target exists, and every method except PUT fails without one.
        Some(header::IF_MATCH)
    } else if values(header::IF_NONE_MATCH).any(|tags| tags.contains(&b'*')) {
        // A list of tags always holds, because the target has none of them.
        Some(header::IF_NONE_MATCH)
    } else {
        Some(header::IF_UNMODIFIED_SINCE).filter(|name| headers.contains_key(name))
    };
    match unsupported {
        None => Ok(()),
        Some(name) => Err(ApiError::malformed(format!(
            "the precondition {name} is not supported on {method} {route}, because only documents have entity \
                 tags; the request had no effect: remove the header to send the request unconditionally"
        ))),
    }
}

/// Rejects a partial write (RFC 9110, section 14.5).
fn check_range(method: &Method, headers: &HeaderMap) -> Result<(), ApiError> {
    if method.is_safe() || !headers.contains_key(header::CONTENT_RANGE) {
        return Ok(());
    }
    Err(ApiError::malformed(
        "partial writes with content-range are not supported, so the request had no effect: send the whole body \
             without that header",
    ))
}

fn patch_formats(route: &str) -> &'static [&'static str] {
    if route == DOCUMENT {
        &[MERGE_PATCH, JSON_PATCH]
    } else {
        &[MERGE_PATCH]
    }
}

fn check_patch_format(route: &str, method: &Method, headers: &HeaderMap) -> Result<(), ApiError> {
    for media in headers.get_all(header::CONTENT_TYPE).iter().map(media_type) {
        let advice = match *method {
            // The media type defines what a PATCH does (RFC 5789, section 2), so an unknown `+json` type is not a merge patch.
            Method::PATCH
                if !patch_formats(route).contains(&media.as_ref()) && !PLAIN_JSON.contains(&media.as_ref()) =>
            {
                "send a JSON merge patch (RFC 7396)"
            }
            Method::PUT | Method::POST if route != BLOBS && is_json_patch_format(&media) => {
                "send a complete value as application/json, or use PATCH with a JSON merge patch (RFC 7396)"
            }
            _ => continue,
        };
        let detail = format!(
            "the content type {media:?} is not supported on {method} {route}, so the request had no effect: \
                 {advice}"
        );
        return Err(ApiError::new(Code::UnsupportedMediaType, detail));
    }
    Ok(())
}

/// Recognizes JSON Patch, JSON Merge Patch and their variants, such as `application/strategic-merge-patch+json`.
fn is_json_patch_format(media: &str) -> bool {
    // The last word before any suffix names the format: `patch-notes+json` is not a patch.
    let name = media.split('+').next().unwrap_or_default();
    let is_patch = matches!(
        name.rsplit(['/', '.', '-']).next(),
        Some("patch" | "jsonpatch" | "mergepatch")
    );
    name.contains("json-patch") || (is_patch && media.contains("json"))
}

/// Marks a response as the last on its connection, with `Connection: close`.
pub(crate) fn with_connection_close(mut response: Response) -> Response {
    response
        .headers_mut()
        .insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_chunked_coding_is_rejected() {
        for list in ["chunked", "identity", "Identity , Chunked"] {
            assert!(is_decoded(list.as_bytes()), "{list}");
        }
        for list in ["chunked, chunked", "chunked, identity, chunked", "gzip, chunked"] {
            assert!(!is_decoded(list.as_bytes()), "{list}");
        }
    }
}
