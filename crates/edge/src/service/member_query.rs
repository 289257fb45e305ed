//! Reads from another member on behalf of a caller.

use std::time::Duration;

use axum::http::{HeaderMap, header};
use client::{Http, HttpRequest, HttpResponse, Options};
use machine::NodeId;
use serde::de::DeserializeOwned;

use crate::principal::PRINCIPAL_HEADER;
use crate::routing::forward::FORWARDED_HEADER;
use crate::routing::proxy::CLUSTER_HEADER;
use crate::service::Api;

/// Returns a member's JSON response to a `GET`, or `None` if the request fails. The caller's credentials, which are in
/// `headers`, go only to the address in this node's catalog.
pub(crate) async fn query_member<T: DeserializeOwned>(
    api: &Api,
    node: NodeId,
    path: &str,
    headers: &HeaderMap,
    timeout: Duration,
) -> Option<T> {
    let response = send_to_member(api, node, HttpRequest::get(path), headers, timeout).await?;
    (response.status < 300).then(|| response.json().ok())?
}

/// Like [`query_member`], for any request and status.
pub(crate) async fn send_to_member(
    api: &Api,
    node: NodeId,
    mut request: HttpRequest,
    headers: &HeaderMap,
    timeout: Duration,
) -> Option<HttpResponse> {
    let catalog = api.cluster.catalog();
    let address = &catalog.cluster.nodes.get(&node)?.http_address;
    let options = Options::new([address]).named("node").deadline(timeout);
    let http = Http::new(api.environment.clone(), options).ok()?;
    request.headers.extend(forwarded_credentials(headers));
    // Another node may have the member's address now. It rejects this header if it belongs to another cluster.
    let cluster = (CLUSTER_HEADER.to_string(), catalog.cluster.id.name());
    request.headers.push(cluster);
    // The member must describe itself, even after a cutover.
    let request = request.header(client::wire::HERE_HEADER, "1");
    http.send_to(address, &request).await.ok()
}

/// Returns the headers with which a member identifies the caller, as it does for a forwarded write.
pub(crate) fn forwarded_credentials(headers: &HeaderMap) -> Vec<(String, String)> {
    let credentials = [header::AUTHORIZATION, PRINCIPAL_HEADER].into_iter();
    credentials
        .filter_map(|name| Some((name.to_string(), headers.get(&name)?.to_str().ok()?.to_owned())))
        .chain([(FORWARDED_HEADER.to_string(), "1".to_owned())])
        .collect()
}
