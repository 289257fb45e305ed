//! Recognizes the messages of releases up to 0.3.0, whose errors have no `reason` field.

use client::RequestError;
use client::wire::ErrorBody;

/// Returns whether a collection's rule was rejected because it would expire documents earlier.
pub(crate) fn is_expiry_shortened(failed: &RequestError) -> bool {
    match &failed.reason {
        Some(reason) => reason == ErrorBody::EXPIRY_SHORTENED,
        None => failed.to_string().contains("?shorten_expiry=true"),
    }
}
