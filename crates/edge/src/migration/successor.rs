//! Forwards requests unchanged to the successor, which is the cluster that has taken over from this one.

use std::pin::pin;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::Response;
use bytes::BytesMut;
use client::wire::Code;
use client::wire::frames::{FromClient, FromServer, Hello, MAGIC, decode};
use environment::{Environment, Stream, timeout};
use futures::future::{Either, select};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use machine::{Cluster, Fence, Service};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::codes::ApiError;
use crate::limits::{CLUSTER_HOPS_MAX, REROUTE_PAUSE_MAX, SUCCESSOR_RESPONSE_TIME_MAX, SUCCESSOR_TIME_MAX};

/// The header that counts the clusters that have forwarded a request. It stops a loop between two clusters that each
/// consider the other the successor.
pub(crate) const HOPS_HEADER: HeaderName = HeaderName::from_static("seachange-passed");

/// The headers that are not forwarded: hop-by-hop headers (RFC 9110, section 7.6.1), and browser origin headers, which
/// this node has already checked.
const STRIPPED_HEADERS: [HeaderName; 5] = [
    header::CONNECTION,
    header::TRANSFER_ENCODING,
    header::ORIGIN,
    HeaderName::from_static("sec-fetch-site"),
    HeaderName::from_static("sec-fetch-mode"),
];

/// The paths under `/v1` that a cluster always handles itself, because they concern its own state and members.
const LOCAL_PATHS: [&str; 16] = [
    "copies",
    "docs",
    "entries",
    "errors",
    "handover",
    "level",
    "members",
    "migrations",
    "openapi.json",
    "settings",
    "snapshots",
    "status",
    "takeovers",
    "traces",
    "verify",
    "watch",
];

/// Returns whether requests for this path are forwarded to the successor. A gateway forwards everything under `/v1`.
pub(crate) fn handles(target: &str, is_gateway: bool) -> bool {
    let path = target.split('?').next().unwrap_or_default();
    let mut parts = path.split('/').skip(1);
    parts.next() == Some("v1")
        && parts
            .next()
            .is_some_and(|part| is_gateway || !LOCAL_PATHS.contains(&part))
}

/// Returns whether another cluster has taken over, or may do so during a read. This is false for most clusters.
pub(crate) fn is_possible(service: &Service) -> bool {
    service.fences > 0 || !service.successors.is_empty()
}

/// Returns the number of clusters that have forwarded a request.
pub(crate) fn hop_count(headers: &HeaderMap) -> u32 {
    let value = headers.get(HOPS_HEADER).and_then(|value| value.to_str().ok());
    value.and_then(|value| value.parse().ok()).unwrap_or(0)
}

/// Returns the address of one of the successor's nodes, rotating with `tries`.
pub(crate) fn address(fence: &Fence, tries: u32) -> &str {
    let position = tries as usize % fence.addresses.len().max(1);
    fence.addresses.get(position).map_or("", String::as_str)
}

/// Returns the address of a random node of the successor, because one node may accept connections but never respond.
pub(crate) fn any_address(environment: &Environment, fence: &Fence) -> String {
    address(fence, random_position(environment)).to_owned()
}

fn random_position(environment: &Environment) -> u32 {
    u32::try_from(environment.chance.next_u64() >> 33).unwrap_or_default()
}

/// Connects to the first reachable node of the successor.
async fn connect(
    environment: &Environment,
    fence: &Fence,
    is_gateway: bool,
) -> Result<(String, Box<dyn Stream>), ApiError> {
    let deadline = environment.clock.now() + SUCCESSOR_TIME_MAX;
    // A gateway lists the leader first, and its clients have no other way to reach the leader.
    let mut tries = if is_gateway { 0 } else { random_position(environment) };
    loop {
        let address = address(fence, tries);
        let connecting = environment.network.connect(address);
        let reason = match timeout(environment, REROUTE_PAUSE_MAX, connecting).await {
            Ok(Ok(stream)) => return Ok((address.to_owned(), stream)),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "connection timed out".to_owned(),
        };
        tries += 1;
        if environment.clock.now() >= deadline {
            let (is, remedy) = if is_gateway {
                ("is behind this gateway", "")
            } else {
                (
                    "has taken over from this one",
                    "; if it is permanently lost, this cluster can serve again (seachange migrate reopen)",
                )
            };
            let reason = format!(
                "cluster {:016x} {is} and is not responding ({address}: {reason}), so nothing was done: retry when \
                     it is reachable{remedy}",
                fence.to.0
            );
            return Err(ApiError::new(Code::Unavailable, reason));
        }
        if (tries as usize).is_multiple_of(fence.addresses.len().max(1)) {
            environment.sleep(REROUTE_PAUSE_MAX / 10).await;
        }
    }
}

/// Proxies an HTTP request to the successor, streaming both the request and the response.
pub(crate) async fn forward(
    environment: &Environment,
    cluster: &Arc<dyn Cluster>,
    request: Request,
) -> Result<Response, ApiError> {
    proxy(environment, (cluster, false), request).await
}

pub(crate) async fn proxy(
    environment: &Environment,
    (cluster, is_gateway): (&Arc<dyn Cluster>, bool),
    request: Request,
) -> Result<Response, ApiError> {
    let catalog = cluster.catalog();
    let hops = hop_count(request.headers());
    let fence = catalog.cluster.service.successor().filter(|_| hops < CLUSTER_HOPS_MAX);
    let Some(fence) = fence else {
        return Err(ApiError::new(
            Code::Unavailable,
            "two clusters are temporarily forwarding requests to each other, and nothing was done: retry the \
                 request",
        ));
    };
    let (address, stream) = connect(environment, fence, is_gateway).await?;
    let lost = |error: hyper::Error| {
        let reason = format!("{address}, to which this cluster forwards requests, did not respond ({error})");
        ApiError::new(Code::OutcomeUnknown, reason)
    };
    let (mut sender, connection) = http1::handshake::<_, Body>(TokioIo::new(stream)).await.map_err(lost)?;
    environment.spawn("successor", async move {
        // A connection error is reported to the task that awaits the response.
        let _ = connection.await;
    });
    let (mut parts, body) = request.into_parts();
    STRIPPED_HEADERS
        .iter()
        .for_each(|name| drop(parts.headers.remove(name)));
    if let Ok(host) = HeaderValue::from_str(&address) {
        parts.headers.insert(header::HOST, host);
    }
    parts.headers.insert(HOPS_HEADER, HeaderValue::from(hops + 1));
    parts.extensions.clear();
    let sent = sender.send_request(Request::from_parts(parts, body));
    let response = match timeout(environment, SUCCESSOR_RESPONSE_TIME_MAX, sent).await {
        Ok(response) => response.map_err(lost)?,
        Err(_) => {
            let reason = format!("{address}, to which this cluster forwards requests, did not respond in time");
            return Err(ApiError::new(Code::OutcomeUnknown, reason));
        }
    };
    let (mut parts, body) = response.into_parts();
    for name in [header::CONNECTION, header::TRANSFER_ENCODING, header::DATE] {
        parts.headers.remove(name);
    }
    Ok(Response::from_parts(parts, Body::new(body)))
}

/// Proxies a binary protocol connection to the successor, starting with the `Hello` that the client sent to this node.
pub(crate) async fn proxy_connection(
    environment: &Environment,
    (fence, is_gateway): (&Fence, bool),
    (hello, (mut stream, input)): (Hello, (Box<dyn Stream>, BytesMut)),
    stopped: impl Future<Output = ()>,
) -> Result<(), String> {
    let text = |error: std::io::Error| error.to_string();
    let (_, mut upstream) = connect(environment, fence, is_gateway)
        .await
        .map_err(|refusal| refusal.0.detail)?;
    let joined = async {
        let mut first = MAGIC.to_vec();
        let greeting = FromClient::Hello(hello).encode(0, &mut first);
        greeting.map_err(|error| error.to_string())?;
        upstream.write_all(&first).await.map_err(text)?;
        let mut response = BytesMut::new();
        let greeted = loop {
            match decode(&mut response).map_err(|error| error.to_string())? {
                Some(greeted) => break greeted,
                None if upstream.read_buf(&mut response).await.map_err(text)? == 0 => {
                    return Err("the cluster that has taken over closed the connection".to_owned());
                }
                None => {}
            }
        };
        if let Ok(refused @ FromServer::Error(_)) = FromServer::decode(&greeted) {
            let mut last = Vec::new();
            refused.encode(0, &mut last).map_err(|error| error.to_string())?;
            stream.write_all(&last).await.map_err(text)?;
            return stream.shutdown().await.map_err(text);
        }
        stream.write_all(&response).await.map_err(text)?;
        upstream.write_all(&input).await.map_err(text)?;
        let copied = tokio::io::copy_bidirectional(&mut stream, &mut upstream).await;
        copied.map(drop).map_err(text)
    };
    match select(pin!(joined), pin!(stopped)).await {
        Either::Left((joined, _)) => joined,
        Either::Right(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successor_handles_application_paths() {
        for path in [
            "/v1/apps/ledger/commands/open",
            "/v1/collections/books?limit=1",
            "/v1/streams/ledger.transfers",
            "/v1/changes",
            "/v1/made-up-later",
        ] {
            assert!(handles(path, false), "{path}");
        }
        for path in [
            "/",
            "/healthz",
            "/v1",
            "/v1/status",
            "/v1/members/b",
            "/v1/handover/carried?behind=",
        ] {
            assert!(!handles(path, false), "{path}");
        }
    }
}
