//! `GET /v1/tls/members` and `GET /v1/access/refused/members`: security state that each member holds separately, for
//! clients that can reach only one node.

use std::time::Duration;

use axum::Json;
use axum::http::HeaderMap;
use client::wire::{RefusedList, RefusedRecord, TlsInfo};
use futures::future::join_all;
use serde::Serialize;

use crate::codes::ApiError;
use crate::http::error_sets::{AnyProblems, CatalogProblems};
use crate::security::{access, tls};
use crate::service::Api;
use crate::service::member_query::query_member;

/// The timeout for another member's response.
const MEMBER_TIME_MAX: Duration = Duration::from_secs(3);

/// The response to `GET /v1/tls/members`.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct MemberTlsList {
    /// The members, ordered by id.
    members: Vec<MemberTls>,
}

/// One member's certificates.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct MemberTls {
    /// The member's id.
    node: u64,
    /// The member's name.
    name: String,
    /// The member's response to `GET /v1/tls`, or null if that request failed.
    #[schema(required = true)]
    tls: Option<TlsInfo>,
}

/// The response to `GET /v1/access/refused/members`.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct MemberRejectionsList {
    /// The members, ordered by id.
    members: Vec<MemberRejections>,
}

/// The requests that one member rejected.
#[derive(Serialize, utoipa::ToSchema)]
pub(crate) struct MemberRejections {
    /// The member's id.
    node: u64,
    /// The member's name.
    name: String,
    /// The member's list from `GET /v1/access/refused`, or null if that request failed.
    #[schema(required = true)]
    refused: Option<Vec<RefusedRecord>>,
}

/// Get every member's certificates
///
/// The node queries the other members on behalf of the caller, and waits at most three seconds for them.
#[utoipa::path(
    get, path = "/v1/tls/members", tag = "access", operation_id = "list_member_tls",
    responses((status = 200, description = "The TLS state of each member.", body = MemberTlsList), CatalogProblems),
)]
pub(crate) async fn certificates(api: Api, headers: HeaderMap) -> Result<Json<MemberTlsList>, ApiError> {
    let Json(own) = tls::show(api.clone()).await?;
    let members = collect(&api, &headers, "/v1/tls", own).await.into_iter();
    let members = members.map(|(node, name, tls)| MemberTls { node, name, tls }).collect();
    Ok(Json(MemberTlsList { members }))
}

/// List the clients that each member rejected
///
/// The node queries the other members on behalf of the caller, and waits at most three seconds for them.
#[utoipa::path(
    get, path = "/v1/access/refused/members", tag = "access", operation_id = "list_member_rejections",
    responses((status = 200, description = "The rejected clients of each member.", body = MemberRejectionsList), AnyProblems),
)]
pub(crate) async fn rejections(api: Api, headers: HeaderMap) -> Json<MemberRejectionsList> {
    let Json(own) = access::refused(api.clone()).await;
    let members = collect::<RefusedList>(&api, &headers, "/v1/access/refused", own).await;
    let members = members.into_iter().map(|(node, name, list)| {
        let refused = list.map(|list| list.refused);
        MemberRejections { node, name, refused }
    });
    Json(MemberRejectionsList {
        members: members.collect(),
    })
}

/// Returns each member's id, name and response to `path`. `own` is this node's response.
async fn collect<T>(api: &Api, headers: &HeaderMap, path: &str, own: T) -> Vec<(u64, String, Option<T>)>
where
    T: Clone + serde::de::DeserializeOwned,
{
    let (status, catalog) = (api.cluster.status(), api.cluster.catalog());
    let (this, catalog, own) = (status.node, &*catalog, &own);
    let nodes = status.members.iter().map(|member| member.node);
    let responses = nodes.map(|node| async move {
        let response = if node == this {
            Some(own.clone())
        } else {
            query_member(api, node, path, headers, MEMBER_TIME_MAX).await
        };
        (node.0, catalog.node_name(node), response)
    });
    join_all(responses.collect::<Vec<_>>()).await
}
