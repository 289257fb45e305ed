//! Checks of the media type of a request body.

use std::borrow::Cow;

use axum::http::{HeaderMap, HeaderValue, header};
use client::wire::Code;

use crate::codes::ApiError;

/// Media types that mean plain JSON on every route. The last two are what browsers and curl send by default.
pub(crate) const PLAIN_JSON: [&str; 4] = [
    "application/json",
    "text/json",
    "text/plain",
    "application/x-www-form-urlencoded",
];

/// The body format that a route accepts.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Media {
    /// One JSON value.
    Json,
    /// One JSON object per line.
    Lines,
}

/// Rejects a body whose `Content-Type` the route does not accept. A JSON route also accepts a missing type and the
/// defaults of curl and browsers, and leaves validation to the parser.
pub(crate) fn check_media(headers: &HeaderMap, media: Media) -> Result<(), ApiError> {
    let Some(declared) = headers.get(header::CONTENT_TYPE) else {
        return match media {
            Media::Json => Ok(()),
            Media::Lines => Err(unsupported("nothing", media)),
        };
    };
    let kind = media_type(declared);
    let declared = declared.to_str().unwrap_or_default();
    let is_accepted = match media {
        // `headers::rejection` has already rejected patch formats that the route does not implement.
        Media::Json => PLAIN_JSON.contains(&kind.as_ref()) || kind.ends_with("+json"),
        Media::Lines => [
            "application/x-ndjson",
            "application/ndjson",
            "application/jsonl",
            // The fallback of clients that support none of the types above.
            "application/octet-stream",
        ]
        .contains(&kind.as_ref()),
    };
    if is_accepted {
        Ok(())
    } else {
        Err(unsupported(declared, media))
    }
}

fn unsupported(declared: &str, media: Media) -> ApiError {
    let what = match media {
        Media::Json => {
            "send application/json, or send a batch of commands as application/x-ndjson to POST \
                 /v1/apps/{app}/commands"
        }
        Media::Lines => {
            "send application/x-ndjson with one command per line, or send a single command to POST \
                 /v1/apps/{app}/commands/{command}"
        }
    };
    ApiError::new(
        Code::UnsupportedMediaType,
        format!("the content type {declared:?} is not supported by this route, so the request had no effect: {what}"),
    )
}

/// Returns whether the content type is `application/octet-stream`.
pub(crate) fn is_bytes(headers: &HeaderMap) -> bool {
    let declared = headers.get(header::CONTENT_TYPE);
    declared.is_some_and(|media| media.as_bytes().eq_ignore_ascii_case(b"application/octet-stream"))
}

/// Returns the media type of a `Content-Type` value, in lowercase and without parameters.
pub(crate) fn media_type(value: &HeaderValue) -> Cow<'_, str> {
    let kind = value.as_bytes().split(|byte| *byte == b';').next().unwrap_or_default();
    match String::from_utf8_lossy(kind) {
        Cow::Borrowed(text) if !kind.iter().any(u8::is_ascii_uppercase) => text.trim().into(),
        text => text.trim().to_ascii_lowercase().into(),
    }
}
