//! Proxies HTTP requests to another cluster. Gateways use it, and so do the nodes of a cluster that has handed over.

use std::io;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::Response;
use client::wire::Code;
use environment::{Environment, Stream, timeout};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;

use crate::codes::ApiError;
use crate::limits::{CLUSTER_HOPS_MAX, REROUTE_PAUSE_MAX, SUCCESSOR_RESPONSE_TIME_MAX, SUCCESSOR_TIME_MAX};
use crate::principal::PRINCIPAL_HEADER;

/// The header that counts the clusters that have forwarded a request. It stops a loop between two clusters that each
/// consider the other the successor.
pub(crate) const HOPS_HEADER: HeaderName = HeaderName::from_static("seachange-passed");

/// The header that names the cluster for which a forwarded request is meant. Release 0.2.0 ignores it, and passes it on.
pub(crate) const CLUSTER_HEADER: HeaderName = HeaderName::from_static("seachange-cluster");

/// The headers that apply to a single connection even if `Connection` does not name them (RFC 9110, section 7.6.1).
const HOP_BY_HOP_HEADERS: [HeaderName; 6] = [
    header::CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    header::TE,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];

/// The headers that identify the caller and the recipient. They are forwarded even if `Connection` names them: the next
/// node would attribute a request without a principal to this process, and it must check the token that the principal was
/// sent with.
const IDENTITY_HEADERS: [HeaderName; 3] = [PRINCIPAL_HEADER, header::AUTHORIZATION, CLUSTER_HEADER];

/// Browser origin headers, which are not forwarded because the proxy has already checked them.
const ORIGIN_HEADERS: [HeaderName; 3] = [
    header::ORIGIN,
    HeaderName::from_static("sec-fetch-site"),
    HeaderName::from_static("sec-fetch-mode"),
];

/// A connection to a node of the cluster that serves.
pub(crate) struct Upstream {
    pub address: String,
    pub stream: Box<dyn Stream>,
}

/// The last failure to connect to a cluster.
#[derive(Debug, thiserror::Error)]
#[error("{address}: {cause}")]
pub(crate) struct Unreachable {
    address: String,
    cause: io::Error,
}

impl Upstream {
    /// Tries `addresses` in turn, starting at position `first`, for up to `SUCCESSOR_TIME_MAX`.
    pub async fn connect(environment: &Environment, addresses: &[String], first: u32) -> Result<Upstream, Unreachable> {
        let deadline = environment.clock.now() + SUCCESSOR_TIME_MAX;
        let mut position = first;
        loop {
            let address = rotate(addresses, position).to_owned();
            let connected = timeout(environment, REROUTE_PAUSE_MAX, environment.network.connect(&address)).await;
            let cause = match connected {
                Ok(Ok(stream)) => return Ok(Upstream { address, stream }),
                Ok(Err(error)) => error,
                Err(_) => io::Error::new(io::ErrorKind::TimedOut, "connection timed out"),
            };
            tracing::debug!(address, %cause, "cannot connect to the serving cluster");
            position += 1;
            if environment.clock.now() >= deadline {
                return Err(Unreachable { address, cause });
            }
            if (position as usize).is_multiple_of(addresses.len().max(1)) {
                environment.sleep(REROUTE_PAUSE_MAX / 10).await;
            }
        }
    }
}

/// Returns the address at `position`, wrapping around. Returns an empty string if there are no addresses.
pub(crate) fn rotate(addresses: &[String], position: u32) -> &str {
    let position = position as usize % addresses.len().max(1);
    addresses.get(position).map_or("", String::as_str)
}

/// Returns the number of clusters that have forwarded a request.
pub(crate) fn hop_count(headers: &HeaderMap) -> u32 {
    let value = headers.get(HOPS_HEADER).and_then(|value| value.to_str().ok());
    value.and_then(|value| value.parse().ok()).unwrap_or(0)
}

/// Returns the error for a request that is being forwarded in a loop.
pub(crate) fn forwarding_loop() -> ApiError {
    ApiError::new(
        Code::Unavailable,
        "two clusters are temporarily forwarding requests to each other, and nothing was done: retry the request",
    )
}

/// Sends a request over the connection that `connect` opens, streaming both the request and the response. The request is
/// never retried.
pub(crate) async fn request(
    environment: &Environment,
    request: Request,
    connect: impl Future<Output = Result<Upstream, ApiError>>,
) -> Result<Response, ApiError> {
    let hops = hop_count(request.headers());
    if hops >= CLUSTER_HOPS_MAX {
        return Err(forwarding_loop());
    }
    let Upstream { address, stream } = connect.await?;
    tracing::debug!(address, hops, "forwarding to the serving cluster");
    let lost = |error: hyper::Error| {
        let reason = format!("{address}, to which the request was forwarded, did not respond ({error})");
        ApiError::new(Code::OutcomeUnknown, reason)
    };
    let (mut sender, connection) = http1::handshake::<_, Body>(TokioIo::new(stream)).await.map_err(lost)?;
    environment.spawn("successor", async move {
        // A connection error is reported to the task that awaits the response.
        let _ = connection.await;
    });
    let (mut parts, body) = request.into_parts();
    rewrite_request_headers(&mut parts.headers, &address, hops);
    parts.extensions.clear();
    let sent = sender.send_request(Request::from_parts(parts, body));
    let Ok(response) = timeout(environment, SUCCESSOR_RESPONSE_TIME_MAX, sent).await else {
        let reason = format!("{address}, to which the request was forwarded, did not respond in time");
        return Err(ApiError::new(Code::OutcomeUnknown, reason));
    };
    let (mut parts, body) = response.map_err(lost)?.into_parts();
    remove_hop_by_hop(&mut parts.headers);
    parts.headers.remove(header::DATE);
    Ok(Response::from_parts(parts, Body::new(body)))
}

/// Prepares the headers of a request that `hops` clusters have forwarded for the node at `address`.
fn rewrite_request_headers(headers: &mut HeaderMap, address: &str, hops: u32) {
    // Removal comes first, so that `Connection` cannot name the headers that are inserted below.
    remove_hop_by_hop(headers);
    for name in ORIGIN_HEADERS {
        headers.remove(name);
    }
    if let Ok(host) = HeaderValue::from_str(address) {
        headers.insert(header::HOST, host);
    }
    headers.insert(HOPS_HEADER, HeaderValue::from(hops + 1));
}

/// Removes the hop-by-hop headers, including those that `Connection` names.
fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named: Vec<HeaderName> = headers
        .get_all(header::CONNECTION)
        .iter()
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b','))
        .filter_map(|option| HeaderName::from_bytes(option.trim_ascii()).ok())
        .filter(|name| !IDENTITY_HEADERS.contains(name))
        .collect();
    for name in named.into_iter().chain(HOP_BY_HOP_HEADERS) {
        headers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header_map(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
        }
        headers
    }

    #[test]
    fn hop_by_hop_headers_are_removed() {
        let mut headers = header_map(&[
            ("connection", "close,\tX-First , ü,,"),
            ("connection", "x-second"),
            ("keep-alive", "timeout=5"),
            ("proxy-connection", "keep-alive"),
            ("te", "trailers"),
            ("transfer-encoding", "chunked"),
            ("upgrade", "h2c"),
            ("x-first", "1"),
            ("x-second", "2"),
            ("x-third", "3"),
        ]);
        remove_hop_by_hop(&mut headers);
        assert_eq!(headers, header_map(&[("x-third", "3")]));
    }

    #[test]
    fn connection_cannot_remove_identity_or_hop_count() {
        let options = "Seachange-Asker, authorization, seachange-passed, host, x-first";
        let mut headers = header_map(&[
            ("connection", options),
            ("seachange-asker", "00"),
            ("authorization", "Bearer t"),
            ("x-first", "1"),
        ]);
        rewrite_request_headers(&mut headers, "node:1", 0);
        let expected = header_map(&[
            ("seachange-asker", "00"),
            ("authorization", "Bearer t"),
            ("seachange-passed", "1"),
            ("host", "node:1"),
        ]);
        assert_eq!(headers, expected);
    }
}
