//! Conditional requests (RFC 9110, section 13). A write rejects the preconditions that it does not evaluate, because ignoring
//! one would make a change that the client ruled out.

use axum::http::{HeaderMap, HeaderName, header};

use crate::codes::ApiError;

/// Rejects `If-Match`, `If-None-Match` and `If-Unmodified-Since`, except for those in `supported`.
pub(super) fn reject_others(headers: &HeaderMap, supported: &[HeaderName]) -> Result<(), ApiError> {
    // `If-Match` overrides `If-Unmodified-Since`.
    let date = (!headers.contains_key(header::IF_MATCH)).then_some(header::IF_UNMODIFIED_SINCE);
    let mut names = [header::IF_MATCH, header::IF_NONE_MATCH].into_iter().chain(date);
    match names.find(|name| headers.contains_key(name) && !supported.contains(name)) {
        None => Ok(()),
        Some(name) => Err(ApiError::malformed(format!(
            "this route does not support the precondition {name}: send If-Match to a single document, or \
                 `if_match` in each write of a bulk request; the request had no effect"
        ))),
    }
}
