//! One HTTP/1.1 connection to an endpoint. It goes directly to the configured address: no proxy is used, and no
//! redirect is followed.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::future::{BoxFuture, Either, Fuse, FusedFuture, select};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper_util::rt::TokioIo;
use machine::calls::{CallId, Request, Response};
use machine::limits::{CALL_HEADER_BYTES_MAX, CALL_RESPONSE_BYTES_MAX};

use super::{Endpoint, content_coding};

/// The number of headers that a response can have. hyper's default of 100 is too low for a response with many cookies.
const RESPONSE_HEADERS_MAX: usize = 256;

/// The reason why an attempt has no response. Its message contains neither the URL nor a header.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("cannot connect: {0}")]
    Connect(std::io::Error),
    #[error("the request failed: {}", with_cause(.0))]
    Http(#[from] hyper::Error),
    #[error("the request is invalid: {0}")]
    Invalid(#[from] hyper::http::Error),
}

/// Returns hyper's message, which names only the step that failed, together with its cause.
fn with_cause(error: &hyper::Error) -> String {
    std::error::Error::source(error).map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}

/// A complete or truncated response.
pub(super) struct Received {
    pub response: Response,
    retry_after: Option<HeaderValue>,
}

impl Received {
    /// Returns the delay that the response's `Retry-After` header requests.
    pub fn retry_after(&self, wall_ms: u64) -> Option<Duration> {
        parse_retry_after(self.retry_after.as_ref()?.to_str().ok()?, wall_ms)
    }
}

fn parse_retry_after(text: &str, wall_ms: u64) -> Option<Duration> {
    text.parse().map(Duration::from_secs).ok().or_else(|| {
        let at = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
        Some(at.saturating_sub(Duration::from_millis(wall_ms)))
    })
}

pub(super) struct Connection {
    pub endpoint: Arc<Endpoint>,
    sender: SendRequest<Full<Bytes>>,
    /// Performs the I/O. It is polled with each request instead of being spawned, so that nothing is sent after the
    /// executor is dropped.
    driver: Fuse<BoxFuture<'static, ()>>,
}

impl Connection {
    pub async fn open(endpoint: &Arc<Endpoint>) -> Result<Connection, Error> {
        let stream = endpoint.network.connect(&endpoint.address).await;
        let mut options = http1::Builder::new();
        // Header names are case-insensitive, but some servers recognize only their usual spelling.
        options.title_case_headers(true).max_headers(RESPONSE_HEADERS_MAX);
        let (sender, driver) = options.handshake(TokioIo::new(stream.map_err(Error::Connect)?)).await?;
        // The pending request reports any error of the connection.
        let driver = driver.map(drop).boxed().fuse();
        Ok(Connection {
            endpoint: endpoint.clone(),
            sender,
            driver,
        })
    }

    /// Returns `false` if the server is known to have closed the connection.
    pub fn is_open(&mut self) -> bool {
        (&mut self.driver).now_or_never();
        !self.driver.is_terminated() && !self.sender.is_closed()
    }

    /// Sends a request, and reads its response.
    pub async fn exchange(&mut self, key: CallId, request: &Request) -> Result<Received, Error> {
        let (outgoing, sender) = (build(&self.endpoint, key, request)?, &mut self.sender);
        let exchange = pin!(async {
            sender.ready().await?;
            receive(sender.send_request(outgoing).await?, request).await
        });
        match select(exchange, &mut self.driver).await {
            Either::Left((received, _)) => received,
            // The server may close the connection right after a complete response.
            Either::Right(((), exchange)) => exchange.await,
        }
    }
}

/// Builds a request. The node's headers replace the operator's, which replace the application's.
fn build(endpoint: &Endpoint, key: CallId, call: &Request) -> Result<hyper::Request<Full<Bytes>>, hyper::http::Error> {
    let builder = hyper::Request::builder().method(call.method);
    let mut request = builder
        .uri(endpoint.target(&call.path))
        .body(Full::new(call.body.clone()))?;
    let headers = request.headers_mut();
    // RFC 9110 recommends `Host` as the first header. The later insertion retains this position.
    let host = HeaderValue::try_from(&endpoint.authority)?;
    headers.insert(header::HOST, host.clone());
    headers.insert(header::USER_AGENT, HeaderValue::from_static("seachange"));
    headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    let secrets = endpoint.headers.as_ref().map(|current| current());
    let secrets = secrets
        .iter()
        .flat_map(|all| all.iter().map(|(name, value)| (name, value)));
    let is_secret = |name: &str| secrets.clone().any(|(secret, _)| is_same_header(name, secret));
    let own = call.headers.iter().filter(|(name, _)| !is_secret(name));
    for (name, value) in own.chain(secrets.clone()) {
        let mut value = HeaderValue::from_bytes(value.as_bytes())?;
        value.set_sensitive(true);
        headers.insert(HeaderName::try_from(name)?, value);
    }
    headers.insert(header::HOST, host);
    headers.insert("idempotency-key", HeaderValue::try_from(key.to_string())?);
    if !call.body.is_empty() || matches!(call.method, "POST" | "PUT" | "PATCH") {
        headers.insert(header::CONTENT_LENGTH, call.body.len().into());
    }
    Ok(request)
}

/// Compares header names as CGI-style servers do, for which an underscore is the same as a hyphen.
fn is_same_header(one: &str, other: &str) -> bool {
    one.replace('_', "-").eq_ignore_ascii_case(&other.replace('_', "-"))
}

async fn receive(response: hyper::Response<hyper::body::Incoming>, request: &Request) -> Result<Received, Error> {
    let (head, mut incoming) = response.into_parts();
    let mut body = BytesMut::new();
    while body.len() <= CALL_RESPONSE_BYTES_MAX
        && let Some(frame) = incoming.frame().await
    {
        body.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    let is_truncated = body.len() > CALL_RESPONSE_BYTES_MAX;
    body.truncate(CALL_RESPONSE_BYTES_MAX);
    let mut response = Response {
        status: head.status.as_u16(),
        headers: selected_headers(&head.headers, request),
        body: body.freeze(),
        is_truncated,
    };
    // An application that negotiates or inspects the coding also decodes it.
    let is_raw = request.headers.keys().any(|it| is_same_header(it, "accept-encoding"))
        || request
            .response_headers
            .iter()
            .any(|it| is_same_header(it, "content-encoding"));
    if let Some(coding) = head.headers.get(header::CONTENT_ENCODING).filter(|_| !is_raw) {
        content_coding::decode(coding.as_bytes(), &mut response);
    }
    Ok(Received {
        response,
        retry_after: head.headers.get(header::RETRY_AFTER).cloned(),
    })
}

/// Returns the headers that the call has selected, except those that exceed the size limit. Other headers, such as
/// cookies, stay out of the log.
fn selected_headers(headers: &HeaderMap, request: &Request) -> BTreeMap<String, String> {
    let (mut selected, mut bytes) = (BTreeMap::new(), 0);
    for name in std::iter::once("content-type").chain(request.response_headers.iter().map(String::as_str)) {
        let values = headers.get_all(name).iter();
        let values: Vec<_> = values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        let value = values.join(", ");
        if !values.is_empty() && bytes + name.len() + value.len() <= CALL_HEADER_BYTES_MAX {
            bytes += name.len() + value.len();
            selected.insert(name.to_owned(), value);
        }
    }
    selected
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn underscore_cannot_shadow_a_secret_header() {
        assert!(is_same_header("x_account", "X-Account"));
        assert!(!is_same_header("x_accounts", "X-Account"));
    }

    #[test]
    fn retry_after_accepts_seconds_and_dates() {
        let seconds = |text| parse_retry_after(text, 60_000).map(|delay| delay.as_secs());
        assert_eq!(seconds("120"), Some(120));
        assert_eq!(seconds("Thu, 01 Jan 1970 00:01:30 GMT"), Some(30));
        assert_eq!(seconds("Thu, 01 Jan 1970 00:00:30 GMT"), Some(0));
        assert_eq!((seconds("-1"), seconds("soon")), (None, None));
    }
}
