//! Keeps browsers from running user data on the server's origin, where it could read the console's token.
//!
//! Nodes and gateways apply this to the response of every route, including responses that they relay. It therefore does
//! not depend on the handler, or on the release of the node that produced the response.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};

/// The policy that gives a document a unique origin, and forbids its scripts, forms and subresources.
const SANDBOX: HeaderValue = HeaderValue::from_static("sandbox; default-src 'none'");
/// The header in which a browser reports how it will use the response. A page cannot change it.
const FETCH_DESTINATION: HeaderName = HeaderName::from_static("sec-fetch-dest");

/// The restrictions that apply to the response to one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Confinement {
    /// A file of the console or the API reference. It keeps its own policy and content type.
    BuiltIn,
    /// Data that the client reads, but does not execute.
    Data,
    /// Data that a browser may be loading as a script, a stylesheet or a service worker.
    Subresource,
}

impl Confinement {
    /// Determines the restrictions for `request`, and removes the headers that would let a browser evade them.
    pub fn prepare(request: &mut Request) -> Confinement {
        let confinement = Confinement::of(request.uri().path(), request.headers());
        // After a 304, the browser would use its cached copy, with the content type that an earlier release sent.
        if confinement == Confinement::Subresource && request.method().is_safe() {
            request.headers_mut().remove(header::IF_NONE_MATCH);
        }
        confinement
    }

    fn of(path: &str, request: &HeaderMap) -> Confinement {
        if path.starts_with("/ui/") || path == "/v1/docs" || path.starts_with("/v1/docs/") {
            return Confinement::BuiltIn;
        }
        let may_execute = match request.get(FETCH_DESTINATION) {
            // `empty` is the destination of `fetch()`.
            Some(destination) => destination != "empty",
            // Browsers report the destination only over HTTPS and to loopback addresses.
            None => request
                .get(header::USER_AGENT)
                .is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/")),
        };
        if may_execute {
            Confinement::Subresource
        } else {
            Confinement::Data
        }
    }

    pub fn apply(self, response: &mut HeaderMap) {
        response.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        if self == Confinement::BuiltIn {
            response.entry(header::CONTENT_SECURITY_POLICY).or_insert(SANDBOX);
            return;
        }
        response.insert(header::CONTENT_SECURITY_POLICY, SANDBOX);
        // A response's policy applies only if it is loaded as a document or a worker. The console's `script-src 'self'`
        // would allow a stored script, so its content type must make the browser reject it.
        if response.get_all(header::CONTENT_TYPE).iter().any(is_executable) {
            // A browser could otherwise load a script from the cache entry of an earlier `fetch()`.
            response.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
            if self == Confinement::Subresource {
                let bytes = HeaderValue::from_static("application/octet-stream");
                response.insert(header::CONTENT_TYPE, bytes);
            }
        }
    }
}

/// Returns whether a browser may accept the content type for a script or stylesheet, despite `nosniff`.
///
/// Every JavaScript media type contains `script` (MIME Sniffing, section 4.6). The whole value is searched, because a browser
/// reads it as a list and uses the last type.
fn is_executable(content_type: &HeaderValue) -> bool {
    let contains = |word: &[u8]| {
        let mut parts = content_type.as_bytes().windows(word.len());
        parts.any(|part| part.eq_ignore_ascii_case(word))
    };
    contains(b"script") || contains(b"text/css")
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "/v1/collections/files/documents/a";
    const BYTES: &str = "application/octet-stream";

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let pairs = pairs.iter();
        pairs
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)))
            .collect()
    }

    fn confine(path: &str, request: (&'static str, &'static str), content_type: &'static str) -> HeaderMap {
        let mut response = headers(&[("content-type", content_type), ("content-security-policy", "own")]);
        Confinement::of(path, &headers(&[request])).apply(&mut response);
        response
    }

    #[test]
    fn browsers_cannot_load_stored_code() {
        for content_type in [
            "text/javascript",
            "Application/X-EcmaScript; charset=utf-8",
            "text/jscript",
            "TEXT/CSS",
            "image/png, text/javascript",
        ] {
            for (request, expected) in [
                (("sec-fetch-dest", "script"), BYTES),
                (("sec-fetch-dest", "style"), BYTES),
                (("sec-fetch-dest", "serviceworker"), BYTES),
                (("user-agent", "Mozilla/5.0"), BYTES),
                (("sec-fetch-dest", "empty"), content_type),
                (("user-agent", "curl/8"), content_type),
            ] {
                let response = confine(FILE, request, content_type);
                assert_eq!(response["content-type"], expected, "{request:?}");
                assert_eq!(response["cache-control"], "no-store");
            }
        }
    }

    #[test]
    fn cached_scripts_are_not_revalidated() {
        for (method, destination, is_conditional) in [
            ("GET", "script", false),
            ("GET", "empty", true),
            ("PUT", "script", true),
        ] {
            let request = Request::builder().method(method).uri(FILE);
            let request = request
                .header("sec-fetch-dest", destination)
                .header("if-none-match", "*");
            let mut request = request.body(axum::body::Body::empty()).unwrap();
            Confinement::prepare(&mut request);
            assert_eq!(request.headers().contains_key("if-none-match"), is_conditional);
        }
    }

    #[test]
    fn other_types_are_only_sandboxed() {
        for content_type in ["text/html", "image/svg+xml", "image/png", "application/json"] {
            let expected = headers(&[
                ("content-type", content_type),
                ("content-security-policy", "sandbox; default-src 'none'"),
                ("x-content-type-options", "nosniff"),
            ]);
            assert_eq!(confine(FILE, ("sec-fetch-dest", "document"), content_type), expected);
        }
    }

    #[test]
    fn only_built_in_files_keep_their_policy() {
        for (path, is_kept) in [
            ("/ui/console.js", true),
            ("/v1/docs", true),
            ("/v1/docs/page.js", true),
            ("/v1/docs2", false),
            ("/v1/collections/ui/documents/console.js", false),
        ] {
            let response = confine(path, ("sec-fetch-dest", "script"), "text/javascript");
            assert_eq!(response["content-security-policy"] == "own", is_kept, "{path}");
            assert_eq!(response["content-type"] == "text/javascript", is_kept, "{path}");
        }
    }
}
