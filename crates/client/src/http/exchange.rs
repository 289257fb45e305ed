use std::error::Error;
use std::time::Duration;

use environment::channel::oneshot;
use environment::{Environment, Instant, Stream, timeout};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;

use super::HttpRequest;

/// The error of a request that got no response.
pub(super) struct Failed {
    /// Whether the request may have been received.
    pub(super) sent: bool,
    /// Whether the request timed out, in which case the cause is unknown.
    pub(super) timed_out: bool,
    pub(super) reason: String,
}

impl Failed {
    /// Returns the error for a request that is not retried.
    pub(super) fn into_error(self) -> crate::Error {
        if self.sent {
            crate::Error::OutcomeUnknown(self.reason)
        } else {
            crate::Error::Unavailable(self.reason)
        }
    }
}

/// Resolves the address, connects, and performs the TLS handshake, if any.
pub(super) async fn connect(
    environment: &Environment,
    address: &str,
    limit: Duration,
) -> Result<Box<dyn Stream>, Failed> {
    let failed = |timed_out: bool, reason: String| Failed {
        sent: false,
        timed_out,
        reason: format!("{address}: {reason}"),
    };
    match timeout(environment, limit, environment.network.connect(address)).await {
        Ok(connected) => connected.map_err(|error| failed(false, error.to_string())),
        Err(_) => Err(failed(true, "timed out while connecting".to_owned())),
    }
}

/// Sends one request on a new connection to `address`, and waits for the response headers.
pub(super) async fn exchange(
    environment: &Environment,
    name: &str,
    address: &str,
    stream: Box<dyn Stream>,
    request: &HttpRequest,
    until: Instant,
) -> Result<hyper::Response<Incoming>, Failed> {
    let failed = |sent: bool, reason: String| Failed {
        sent,
        timed_out: false,
        reason: format!("{address}: {reason}"),
    };
    let token = environment.network.token();
    let prepared = prepare(name, address, request, token.as_deref()).map_err(|reason| failed(false, reason))?;
    let handshake = http1::handshake::<_, Full<Bytes>>(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| failed(false, error.to_string()))?;
    let (end, ended) = oneshot::channel();
    environment.spawn("client-http", async move {
        // The receiver has usually been dropped by now. Dropping a response body early also causes an error here, which
        // is harmless.
        let _ = end.send(connection.await);
    });
    let exchanged = async {
        match sender.send_request(prepared).await {
            // The connection failed before it accepted the request. Only the connection task has the cause, such as a
            // rejected certificate.
            Err(error) if error.is_canceled() => Err(ended.await.ok().and_then(Result::err).unwrap_or(error)),
            exchanged => exchanged,
        }
    };
    match timeout(environment, until - environment.clock.now(), exchanged).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) => Err(failed(true, describe(&error))),
        Err(_) => Err(Failed {
            timed_out: true,
            ..failed(true, "timed out while waiting for a response".to_owned())
        }),
    }
}

fn prepare(
    name: &str,
    address: &str,
    request: &HttpRequest,
    token: Option<&str>,
) -> Result<hyper::Request<Full<Bytes>>, String> {
    // A header value can be text outside ASCII only if it is passed as bytes.
    let mut builder = hyper::Request::builder()
        .method(request.method.clone())
        .uri(&request.path)
        .header(
            "user-agent",
            format!("seachange-client/{} ({name})", env!("CARGO_PKG_VERSION")).into_bytes(),
        );
    if !request.has_header("host") {
        builder = builder.header("host", address);
    }
    for (header, value) in &request.headers {
        builder = builder.header(header, value.as_bytes());
    }
    if let Some(token) = token.filter(|_| !request.has_header("authorization")) {
        builder = builder.header("authorization", format!("Bearer {token}").into_bytes());
    }
    builder
        .body(Full::new(request.body.clone()))
        .map_err(|error| error.to_string())
}

/// Formats an error with all its sources. Hyper's errors are uninformative without them, and can be nested.
fn describe(error: &hyper::Error) -> String {
    let first: &dyn Error = error;
    let causes = std::iter::successors(Some(first), |&error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_values_need_not_be_ascii() {
        let request = HttpRequest::get("/").header("content-type", "text/plain; name=é");
        let prepared = prepare("é", "localhost", &request, Some("é")).unwrap();
        assert_eq!(prepared.headers()["authorization"].as_bytes(), "Bearer é".as_bytes());
    }
}
