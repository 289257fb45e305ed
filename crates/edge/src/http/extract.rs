//! Extractors for paths and query strings, which reject invalid input with a problem response.

use axum::extract::{FromRequestParts, Query};
use axum::http::Uri;
use axum::http::request::Parts;
use bytes::Bytes;
use percent_encoding::percent_decode;
use serde::de::DeserializeOwned;

use super::check_numbers;
use super::path::{self, PathValues};
use super::route::PathPattern;
use crate::codes::ApiError;

/// An extractor for path parameters.
pub(crate) struct UrlPath<T>(pub T);

/// An extractor for query parameters.
pub(crate) struct UrlQuery<T>(pub T);

impl<S: AsRef<PathPattern> + Sync, T: PathValues> FromRequestParts<S> for UrlPath<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        path::parse(state.as_ref(), parts.uri.path()).map(UrlPath)
    }
}

/// The query parameters that a route accepts.
pub(crate) trait Parameters {
    /// The parameter names. Unknown names are rejected, so that a misspelled limit is not silently ignored.
    const NAMES: &'static [&'static str];
    /// The names of the numeric parameters.
    const NUMBERS: &'static [&'static str] = &[];
}

impl<S: Send + Sync, T: DeserializeOwned + Parameters + Send> FromRequestParts<S> for UrlQuery<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let names = parts
            .uri
            .query()
            .unwrap_or_default()
            .split('&')
            .filter(|pair| !pair.is_empty());
        for (name, value) in names.map(|pair| pair.split_once('=').unwrap_or((pair, ""))) {
            if !T::NAMES.contains(&name) {
                return Err(ApiError::malformed(format!(
                    "unknown parameter {name:?}: this route accepts {}",
                    T::NAMES.join(", ")
                )));
            }
            if T::NUMBERS.contains(&name) {
                check_numbers([value.parse().ok()])?;
            }
        }
        match Query::<T>::from_request_parts(parts, state).await {
            Ok(Query(value)) => Ok(UrlQuery(value)),
            Err(rejection) => Err(ApiError::malformed(format!(
                "invalid query string {:?}: {}",
                parts.uri.query().unwrap_or_default(),
                rejection.body_text()
            ))),
        }
    }
}

/// Returns the percent-decoded path segment at a zero-based position.
pub(crate) fn path_bytes(uri: &Uri, position: usize) -> Bytes {
    let part = uri.path().split('/').nth(position + 1).unwrap_or_default();
    unescape(part.as_bytes()).into()
}

/// Returns the first query parameter with this name, percent-decoded to bytes because keys need not be UTF-8.
pub(crate) fn parameter_bytes(uri: &Uri, name: &str) -> Option<Bytes> {
    let mut pairs = uri.query().unwrap_or_default().split('&');
    let value = pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
    Some(unescape(value.replace('+', " ").as_bytes()).into())
}

/// Decodes percent-escapes (RFC 3986, section 2.1). As in the URL standard, a percent sign that does not start a valid
/// escape is retained.
pub(crate) fn unescape(text: &[u8]) -> Vec<u8> {
    std::borrow::Cow::from(percent_decode(text)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_bytes() {
        let uri: Uri = "/v1/a%2Fb/%ff%00?start=%FF+%&prefix=&end".parse().unwrap();
        assert_eq!(path_bytes(&uri, 1), b"a/b"[..]);
        assert_eq!(path_bytes(&uri, 2), b"\xff\0"[..]);
        assert_eq!(path_bytes(&uri, 3), b""[..]);
        assert_eq!(parameter_bytes(&uri, "start").unwrap(), b"\xff %"[..]);
        assert_eq!(parameter_bytes(&uri, "prefix").unwrap(), b""[..]);
        assert_eq!(parameter_bytes(&uri, "end"), None);
        assert_eq!(parameter_bytes(&uri, "st"), None);
    }
}
