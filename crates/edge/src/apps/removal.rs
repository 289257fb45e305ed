//! `POST /v1/apps/{app}/remove`, `POST /v1/apps/{app}/purge` and `POST /v1/apps/{app}/tables/{table}/purge`

use axum::extract::Request;
use client::wire::{ApplicationRemoved, Code, PurgeResponse, RemovalRequest};
use machine::{Body, Catalog, DOCUMENTS, Feature, Index, PurgeApplication, PurgeTable, RemoveApplication};

use crate::codes::ApiError;
use crate::http::error_sets::{WRITE, problems};
use crate::http::extract::UrlPath;
use crate::service::{Api, Written};

problems!(Problems: WRITE, &[Code::UnknownApplication, Code::ChangeRefused]);

/// Remove an application
///
/// From the removal's log entry on, the application accepts no commands or queries. Its rows and events are retained,
/// and are available again if it is reinstalled.
#[utoipa::path(
    post, path = "/v1/apps/{app}/remove", tag = "applications", operation_id = "remove_application",
    request_body(content = Option<RemovalRequest>, description = "An optional reason.", example = json!({"reason": "moved"})),
    responses((status = 200, description = "The index of the log entry that removed the application.", body = ApplicationRemoved), Problems),
)]
pub(crate) async fn remove(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Written<ApplicationRemoved>, ApiError> {
    let request = api.buffer_json(request, "a removal request").await?;
    let requested: RemovalRequest = request.parse_optional_json("a removal request, {\"reason\"} or an empty body")?;
    let body = Body::RemoveApplication(RemoveApplication {
        application: application.clone(),
        reason: requested.reason.unwrap_or_default(),
    });
    api.commit(request, body, false, |index| ApplicationRemoved {
        application,
        index: index.0,
    })
    .await
}

/// Purge a removed application
///
/// Permanently deletes a bounded number of the application's rows, so that other requests are not delayed. Repeat the
/// request until `gone` is true. The application's events and consumers are then deleted as well.
#[utoipa::path(
    post, path = "/v1/apps/{app}/purge", tag = "applications", operation_id = "purge_application",
    responses((status = 200, description = "Whether the purge is complete. The member `warnings` lists any data that remains.", body = client::wire::ApplicationPurged), Problems),
)]
pub(crate) async fn purge(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Written<PurgeResponse>, ApiError> {
    let request = api.buffer(request, "a purge request").await?;
    let body = Body::PurgeApplication(PurgeApplication {
        application: application.clone(),
    });
    api.commit(request, body, false, |index| {
        let gone = !api.cluster.catalog().removed.contains_key(&application);
        response(&api, (application, None), index, gone)
    })
    .await
}

/// Purge a dropped table
///
/// A table that the active version does not declare retains its rows, and a later version that declares it gets them
/// back. This request permanently deletes a bounded number of those rows. Repeat it until `gone` is true.
#[utoipa::path(
    post, path = "/v1/apps/{app}/tables/{table}/purge", tag = "applications", operation_id = "purge_table",
    params(("table" = String, Path, description = "The table's name.", example = "totals")),
    responses((status = 200, description = "Whether the purge is complete. The member `warnings` lists any data that remains.", body = client::wire::TablePurged), Problems),
)]
pub(crate) async fn purge_table(
    api: Api,
    UrlPath((application, table)): UrlPath<(String, String)>,
    request: Request,
) -> Result<Written<PurgeResponse>, ApiError> {
    let request = api.buffer(request, "a purge request").await?;
    let body = Body::PurgeTable(PurgeTable {
        application: application.clone(),
        table: table.clone(),
    });
    api.commit(request, body, false, |index| {
        let gone = api.cluster.catalog().retained_table(&application, &table).is_none();
        response(&api, (application, Some(table)), index, gone)
    })
    .await
}

fn response(api: &Api, (application, table): (String, Option<String>), index: Index, gone: bool) -> PurgeResponse {
    let mut response = PurgeResponse::default();
    if gone && (table.is_none() || application == DOCUMENTS) {
        response
            .warnings
            .extend(replies_warning(&api.cluster.catalog(), &application, table.as_deref()));
    }
    (response.application, response.table) = (application, table);
    (response.index, response.gone) = (index.0, gone);
    response
}

/// Describes the stored replies that the purge of an application or a collection has left, if there can be any.
pub(crate) fn replies_warning(catalog: &Catalog, application: &str, collection: Option<&str>) -> Option<String> {
    if !catalog.has(Feature::ReplyOwners) {
        return Some(
            "below level 5, the stored replies of sessions and idempotency keys remain until they expire. A repeated \
             request returns its old reply and does not run, so use new keys"
                .to_owned(),
        );
    }
    let count = catalog.replies_left_by_purge(application, collection);
    (count > 0).then(|| {
        format!(
            "stored replies from before level 5, whose application is unknown: {count}. They may contain purged data, \
             which is never returned, but stays in backups until their session or idempotency key expires"
        )
    })
}
