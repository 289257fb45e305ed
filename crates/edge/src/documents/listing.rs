//! `GET /v1/collections/{collection}/documents` and `…/count`

use axum::Json;
use axum::http::Uri;
use client::wire::{Code, DocumentCount, DocumentsParameters};

use super::service::{DocumentList, search};
use crate::codes::ApiError;
use crate::http::error_sets::{READ, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::service::Api;
use crate::tables::search::{CountParameters, FilterParameter};
use crate::tables::views::ViewParameter;

problems!(ListProblems: READ, &[Code::UnknownTable, Code::UnknownIndex, Code::MigrationFailed]);

impl Parameters for DocumentsParameters {
    const NAMES: &'static [&'static str] = &[
        "by",
        "equals",
        "prefix",
        "start",
        "end",
        "filter",
        "limit",
        "reverse",
        "cursor",
        "consistency",
        "view",
    ];
}

/// List documents
///
/// Returns one page of a collection's documents, ordered by id or by the index that `by` names. While `more` is true,
/// repeat the request with `cursor` set to `next` to get the next page.
///
/// A page covers at most 10,000 documents or 4 MiB, so with a `filter` it can be empty although `more` is true.
#[utoipa::path(
    get, path = "/v1/collections/{collection}/documents", tag = "documents", operation_id = "list_documents",
    params(
        DocumentsParameters,
        FilterParameter,
        ViewParameter,
    ),
    responses((status = 200, description = "One page of documents.", body = DocumentList), ListProblems),
)]
pub(crate) async fn list(
    api: Api,
    UrlPath(collection): UrlPath<String>,
    uri: Uri,
    UrlQuery(parameters): UrlQuery<DocumentsParameters>,
) -> Result<Json<DocumentList>, ApiError> {
    search::list(&api, &collection, &uri, parameters).await.map(Json)
}

/// Count documents
///
/// Counts the documents that a list with the same parameters would return. One request covers at most 10,000 documents
/// or 4 MiB. While `more` is true, repeat the request with `cursor` set to `next`, and add up the counts.
#[utoipa::path(
    get, path = "/v1/collections/{collection}/count", tag = "documents", operation_id = "count_documents",
    params(
        CountParameters,
        FilterParameter,
        ViewParameter,
    ),
    responses((status = 200, description = "The count for one page.", body = DocumentCount), ListProblems),
)]
pub(crate) async fn count(
    api: Api,
    UrlPath(collection): UrlPath<String>,
    uri: Uri,
    UrlQuery(parameters): UrlQuery<CountParameters>,
) -> Result<Json<DocumentCount>, ApiError> {
    search::count(&api, &collection, &uri, parameters.into())
        .await
        .map(Json)
}
