use bytes::Bytes;
use hyper::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde::Serialize;

use crate::Error;
use crate::wire::{SEQUENCE_HEADER, SESSION_HEADER};

/// Every byte except the unreserved characters of RFC 3986, section 2.3.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The retry policy for a request that got no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetryPolicy {
    /// The request is a read or is idempotent, so it can always be retried.
    Freely,
    /// The request is retried only if it is known to have had no effect.
    IfNotDone,
}

/// A request to the HTTP API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpRequest {
    /// The HTTP method.
    pub method: Method,
    /// The percent-encoded path and query string.
    pub path: String,
    /// The headers, excluding `User-Agent` and `Content-Length`. `Host` defaults to the address.
    pub headers: Vec<(String, String)>,
    /// The request body.
    pub body: Bytes,
    /// The retry policy.
    pub repeat: RetryPolicy,
}

impl HttpRequest {
    /// Creates a `GET` request, which may be retried.
    pub fn get(path: impl Into<String>) -> Self {
        HttpRequest {
            method: Method::GET,
            path: path.into(),
            headers: Vec::new(),
            body: Bytes::new(),
            repeat: RetryPolicy::Freely,
        }
    }

    /// Creates a `POST` request, which is not retried once it may have taken effect.
    pub fn post(path: impl Into<String>, body: impl Into<Bytes>) -> Self {
        HttpRequest {
            method: Method::POST,
            body: body.into(),
            repeat: RetryPolicy::IfNotDone,
            ..HttpRequest::get(path)
        }
    }

    /// Creates a `PUT` request, which may be retried.
    pub fn put(path: impl Into<String>, body: impl Into<Bytes>) -> Self {
        HttpRequest {
            method: Method::PUT,
            body: body.into(),
            ..HttpRequest::get(path)
        }
    }

    /// Creates a `DELETE` request, which is not retried once it may have taken effect.
    pub fn delete(path: impl Into<String>) -> Self {
        HttpRequest {
            method: Method::DELETE,
            repeat: RetryPolicy::IfNotDone,
            ..HttpRequest::get(path)
        }
    }

    /// Sets the body to the JSON encoding of `body`.
    pub(crate) fn json(mut self, body: &impl Serialize) -> Result<Self, Error> {
        let body = serde_json::to_vec(body).map_err(|error| Error::Invalid(error.to_string()))?;
        self.body = body.into();
        Ok(self.header("content-type", "application/json"))
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Sets the retry policy.
    #[must_use]
    pub fn repeat(mut self, repeat: RetryPolicy) -> Self {
        self.repeat = repeat;
        self
    }

    pub(super) fn has_header(&self, name: &str) -> bool {
        self.headers.iter().any(|(header, _)| header.eq_ignore_ascii_case(name))
    }

    /// Returns whether the request is a write that its session protects from being applied twice. Other routes ignore the
    /// session's headers.
    pub(super) fn has_session(&self) -> bool {
        let parts: Vec<&str> = self.path.split('?').next().unwrap_or_default().split('/').collect();
        let uses_session = matches!(
            parts[..],
            ["", "v1", "apps", _, "commands", _] | ["", "v1", "apps", _, "blobs"] | ["", "v1", "collections", _, _, ..]
        );
        uses_session && self.has_header(SESSION_HEADER) && self.has_header(SEQUENCE_HEADER)
    }

    /// Returns whether any healthy node should respond quickly. This excludes `PUT`, which can write a whole module to
    /// the log.
    pub(super) fn is_read(&self) -> bool {
        self.repeat == RetryPolicy::Freely && self.method != Method::PUT
    }
}

/// Percent-encodes bytes for use as one path segment or one query value (RFC 3986, section 2).
#[must_use]
pub fn escape(bytes: impl AsRef<[u8]>) -> String {
    percent_encode(bytes.as_ref(), ESCAPED).to_string()
}

/// Builds a query string, including its `?`, from the pairs that have a value. Returns an empty string if none has.
pub(crate) fn query_string(pairs: &[(&str, Option<String>)]) -> String {
    let mut out = String::new();
    for (name, value) in pairs {
        if let Some(value) = value {
            out.push(if out.is_empty() { '?' } else { '&' });
            out.push_str(name);
            out.push('=');
            out.push_str(&escape(value));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_protects_only_routes_that_use_it() {
        let has_session = |path| {
            let request = HttpRequest::post(path, "").header(SESSION_HEADER, "7");
            request.header(SEQUENCE_HEADER, "1").has_session()
        };
        assert!(
            ["/v1/apps/a/commands/c?version=2", "/v1/collections/c/bulk"]
                .into_iter()
                .all(has_session)
        );
        assert!(!["/v1/level/raise", "/v1/collections/c"].into_iter().any(has_session));
    }

    #[test]
    fn keys_and_parameters_are_escaped() {
        assert_eq!(escape("Ada/1 ü"), "Ada%2F1%20%C3%BC");
        assert_eq!(escape("-._~*+%\x7f"), "-._~%2A%2B%25%7F");
        assert_eq!(escape(b"\xff\x00"), "%FF%00");
        let pairs = [("a", Some("x&y".to_owned())), ("b", None), ("c", Some("1".to_owned()))];
        assert_eq!(query_string(&pairs), "?a=x%26y&c=1");
        assert_eq!(query_string(&[]), "");
    }
}
