//! `GET /v1/collections/{collection}/documents` and `…/count`

use axum::Json;
use axum::http::Uri;
use client::wire::{Code, Consistency, DocumentsParameters};
use serde::Deserialize;

use super::filter::Filter;
use super::service::DocumentList;
use super::service::search::{DocumentCount, Search};
use crate::codes::ApiError;
use crate::http::error_sets::{READ, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery, parameter_bytes};
use crate::service::Api;
use crate::tables;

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
    ];
}

/// The query string of a count.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct CountParameters {
    /// The index to which the bounds apply. If omitted, they apply to the document id.
    by: Option<String>,
    /// The values that the index's leading fields must equal: a single value, or a list.
    equals: Option<String>,
    /// The prefix with which string values must begin.
    prefix: Option<String>,
    /// The inclusive start of the range.
    start: Option<String>,
    /// The exclusive end of the range.
    end: Option<String>,
    /// The `next` value of the previous response. All other parameters must be unchanged.
    cursor: Option<String>,
    /// The consistency of the read.
    #[serde(default)]
    consistency: Consistency,
}

impl Parameters for CountParameters {
    const NAMES: &'static [&'static str] = &[
        "by",
        "equals",
        "prefix",
        "start",
        "end",
        "filter",
        "cursor",
        "consistency",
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
        ("filter" = Option<String>, Query, example = r#"{"year":{"$gte":1960}}"#,
            description = "A JSON object that maps fields to values, or to the operators `$eq`, `$ne`, `$in`, `$nin`, `$gt`, \
                `$gte`, `$lt`, `$lte`, `$prefix` and `$exists`. `$and`, `$or` and `$not` combine filters."),
    ),
    responses((status = 200, description = "One page of documents.", body = DocumentList), ListProblems),
)]
pub(crate) async fn list(
    api: Api,
    UrlPath(collection): UrlPath<String>,
    uri: Uri,
    UrlQuery(parameters): UrlQuery<DocumentsParameters>,
) -> Result<Json<DocumentList>, ApiError> {
    search(collection, &uri, parameters)?.list(&api).await.map(Json)
}

/// Count documents
///
/// Counts the documents that a list with the same parameters would return. One request covers at most 10,000 documents
/// or 4 MiB. While `more` is true, repeat the request with `cursor` set to `next`, and add up the counts.
#[utoipa::path(
    get, path = "/v1/collections/{collection}/count", tag = "documents", operation_id = "count_documents",
    params(
        CountParameters,
        ("filter" = Option<String>, Query, example = r#"{"year":{"$gte":1960}}"#, description = "A filter, as in a list."),
    ),
    responses((status = 200, description = "The count for one page.", body = DocumentCount), ListProblems),
)]
pub(crate) async fn count(
    api: Api,
    UrlPath(collection): UrlPath<String>,
    uri: Uri,
    UrlQuery(parameters): UrlQuery<CountParameters>,
) -> Result<Json<DocumentCount>, ApiError> {
    let parameters = DocumentsParameters {
        by: parameters.by,
        equals: parameters.equals,
        prefix: parameters.prefix,
        start: parameters.start,
        end: parameters.end,
        cursor: parameters.cursor,
        consistency: parameters.consistency,
        ..DocumentsParameters::default()
    };
    search(collection, &uri, parameters)?.count(&api).await.map(Json)
}

fn search(collection: String, uri: &Uri, parameters: DocumentsParameters) -> Result<Search, ApiError> {
    let pairs = uri.query().unwrap_or_default().split('&');
    let filter = match pairs.filter(|pair| pair.split('=').next() == Some("filter")).count() {
        0 => None,
        1 => Some(Filter::parse(&parameter_bytes(uri, "filter").unwrap_or_default())?.into()),
        _ => {
            return Err(ApiError::malformed(
                "`filter` appears more than once: combine the filters with $and",
            ));
        }
    };
    Ok(Search {
        collection,
        ids: tables::range(uri),
        parameters,
        filter,
    })
}
