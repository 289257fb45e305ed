//! `POST` and `DELETE /v1/apps/{app}/views`, and the routing of the requests that name a view.

use std::ops::ControlFlow;
use std::sync::Arc;

use axum::Json;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use client::HttpRequest;
use client::wire::{Code, ConsistencyParameter, ReadView};
use machine::NodeId;
use serde::Deserialize;

use crate::codes::ApiError;
use crate::http::consistency;
use crate::http::error_sets::{READ, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery, parameter_bytes};
use crate::routing::cutover_redirect;
use crate::routing::forward::{FORWARDED_HEADER, relayed};
use crate::service::layouts::VERSION_HEADER;
use crate::service::member_query::send_to_member;
use crate::service::{Api, RequestContext};

/// The routes that accept the parameter `view`.
const ROUTES: [&str; 8] = [
    "/v1/apps/{app}/views",
    "/v1/apps/{app}/tables",
    "/v1/apps/{app}/tables/{table}/count",
    "/v1/apps/{app}/tables/{table}/export",
    "/v1/apps/{app}/tables/{table}/indexes/{index}/rows",
    "/v1/apps/{app}/tables/{table}/rows",
    "/v1/collections/{collection}/count",
    "/v1/collections/{collection}/documents",
];

problems!(Problems: READ, &[Code::ChangeRefused]);

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ViewParameter {
    /// A read view, from `POST /v1/apps/{app}/views`.
    view: Option<String>,
}

impl Parameters for ViewParameter {
    const NAMES: &'static [&'static str] = &["view"];
}

/// Open a read view
///
/// Scans, counts and exports that name the view reflect one log index. Each is authorized separately. The caller must be
/// allowed to read at least one of the application's tables.
#[utoipa::path(
    post, path = "/v1/apps/{app}/views", tag = "reads", operation_id = "open_view",
    params(ConsistencyParameter),
    responses((status = 200, description = "The view.", body = ReadView), Problems),
)]
pub(crate) async fn open(
    api: Api,
    UrlPath(application): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<ConsistencyParameter>,
    context: RequestContext,
) -> Result<Json<ReadView>, ApiError> {
    let consistency = consistency(parameters.consistency);
    let must_serve = !context.is_local() && consistency == machine::Consistency::Linearizable;
    if must_serve {
        cutover_redirect::up_to_date(&api.router).await?;
    }
    api.read_barrier(consistency).await?;
    let catalog = api.cluster.catalog();
    catalog
        .active_version(&application)
        .ok_or_else(|| catalog.inactive_read_error(&application))?;

    if must_serve && catalog.cluster.service.successor().is_some() {
        return Err(ApiError::new(
            Code::Unavailable,
            "another cluster has taken over: retry the request",
        ));
    }
    let refused = |reason: String| ApiError::new(Code::ChangeRefused, format!("cannot open a read view: {reason}"));
    let views = api
        .cluster
        .views()
        .ok_or_else(|| refused("this server stores no rows".to_owned()))?;
    let principal = context.requester.caller.map(|caller| caller.name).unwrap_or_default();
    let (opened, mut view) = (
        views
            .open(principal)
            .await
            .map_err(|error| refused(error.to_string()))?,
        ReadView::default(),
    );
    (view.view, view.index) = (
        format!(
            "{}-{:x}.{}",
            api.cluster.status().node.0,
            opened.id,
            catalog.cluster.id.name()
        ),
        opened.index.0,
    );
    Ok(Json(view))
}

/// Close a read view
///
/// Releases the disk space that the view retains. Closing it again has no effect.
#[utoipa::path(
    delete, path = "/v1/apps/{app}/views", tag = "reads", operation_id = "close_view",
    params(ViewParameter),
    responses((status = 204, description = "The view is closed."), Problems),
)]
pub(crate) async fn close(api: Api, UrlQuery(parameters): UrlQuery<ViewParameter>) -> Result<StatusCode, ApiError> {
    parameters
        .view
        .ok_or_else(|| ApiError::malformed("the parameter `view` is required"))?;
    api.view
        .as_ref()
        .zip(api.cluster.views())
        .inspect(|(view, views)| views.close(view.id));
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) fn is_named(pattern: &str, request: &Request) -> bool {
    request.method() != Method::POST && parameter_bytes(request.uri(), "view").is_some() && ROUTES.contains(&pattern)
}

/// Returns whether this cluster has opened the request's view, and therefore serves it even after a cutover.
pub(crate) fn is_local(api: &Api, request: &Request) -> bool {
    parameter_bytes(request.uri(), "view")
        .is_some_and(|name| name.ends_with(api.cluster.catalog().cluster.id.name().as_bytes()))
}

/// Makes `api` read the request's view, or returns the response of the member that has it.
pub(crate) async fn enter(api: &mut Api, request: Request) -> Result<ControlFlow<Response, Request>, ApiError> {
    let name = parameter_bytes(request.uri(), "view").unwrap_or_default();
    let (node, id) = parse(&name).ok_or_else(|| ApiError::malformed("`view` is not the name of a read view"))?;
    if node != api.cluster.status().node
        && !request.headers().contains_key(FORWARDED_HEADER)
        && api.cluster.catalog().cluster.nodes.contains_key(&node)
    {
        let (parts, _) = request.into_parts();
        let mut forwarded = HttpRequest::get(parts.uri.path_and_query().map_or("/", |it| it.as_str()));
        forwarded.method = parts.method;
        if let Some(version) = parts.headers.get(VERSION_HEADER) {
            forwarded = forwarded.header(VERSION_HEADER, version.to_str().unwrap_or_default());
        }
        let response = send_to_member(api, node, forwarded, &parts.headers, api.limits.request_time_max).await;
        let unreachable = || ApiError::new(Code::Unavailable, "the node that has the read view does not respond");
        return Ok(ControlFlow::Break(relayed(response.ok_or_else(unreachable)?)));
    }
    api.view = api.cluster.views().and_then(|views| views.find(id)).map(Arc::new);
    if api.view.is_none() && request.method() != Method::DELETE {
        let detail = "the read view is closed: it was idle or retained too much disk space, or its node has stopped \
                      serving. Start again with a new view";
        return Err(ApiError::malformed(detail).with_reason("view_closed"));
    }
    Ok(ControlFlow::Continue(request))
}

fn parse(name: &[u8]) -> Option<(NodeId, u64)> {
    let (node, id) = std::str::from_utf8(name).ok()?.split('.').next()?.split_once('-')?;
    Some((NodeId(node.parse().ok()?), u64::from_str_radix(id, 16).ok()?))
}
