//! `GET /v1/apps/{app}/tables/{table}/indexes/{index}/rows`

use axum::Json;
use axum::http::Uri;
use client::wire::{Code, DocumentsParameters, IndexRecord, IndexRowsParameters, Rows};
use machine::Catalog;

use super::search::{FilterParameter, Search};
use super::service;
use super::views::ViewParameter;
use crate::codes::ApiError;
use crate::http::error_sets::{READ, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery, parameter_bytes};
use crate::service::Api;
use crate::service::layouts::ClientVersion;

problems!(RowsProblems: READ, &[
    Code::UnknownTable,
    Code::UnknownIndex,
    Code::MigrationFailed,
]);

impl Parameters for IndexRowsParameters {
    const NAMES: &'static [&'static str] = &[
        "equals",
        "prefix",
        "start",
        "end",
        "limit",
        "reverse",
        "cursor",
        "consistency",
        "filter",
        "view",
    ];
}

/// Scan rows by secondary index
///
/// Returns one page of rows in index order, as of a single log index. Null and missing values sort first, followed by
/// false, true, numbers and strings. While `more` is true, repeat the request with `cursor` set to `next` to get the
/// next page.
#[utoipa::path(
    get, path = "/v1/apps/{app}/tables/{table}/indexes/{index}/rows", tag = "reads", operation_id = "scan_index",
    params(
        ("index" = String, Path, description = "The index's name.", example = "owner"),
        IndexRowsParameters, ClientVersion,
        FilterParameter,
        ViewParameter,
    ),
    responses((status = 200, description = "One page of rows.", body = Rows), RowsProblems),
)]
pub(crate) async fn rows(
    api: Api,
    client: ClientVersion,
    UrlPath((application, table, index)): UrlPath<(String, String, String)>,
    uri: Uri,
    UrlQuery(parameters): UrlQuery<IndexRowsParameters>,
) -> Result<Json<Rows>, ApiError> {
    if parameter_bytes(&uri, "filter").is_some() {
        let IndexRowsParameters {
            equals,
            prefix,
            start,
            end,
            limit,
            reverse,
            cursor,
            consistency,
        } = parameters;
        let parameters = DocumentsParameters {
            by: Some(index),
            equals,
            prefix,
            start,
            end,
            limit,
            reverse,
            cursor,
            consistency,
        };
        return Ok(Json(
            Search::new(client, &application, &table, &uri, parameters)?
                .list(&api)
                .await?
                .0,
        ));
    }
    let page = service::scan_index(&api, &client, &application, &table, &index, &parameters);
    page.await.map(Json)
}

/// Returns an application's secondary indexes and their build progress.
pub(crate) fn records(catalog: &Catalog, application: &str) -> Vec<IndexRecord> {
    let indexes = catalog.indexes.get(application).into_iter();
    let indexes = indexes.flat_map(|indexes| indexes.stored.values().map(move |index| (indexes, index)));
    let records = indexes.map(|(indexes, index)| IndexRecord {
        table: index.spec.table.clone(),
        name: index.spec.name.clone(),
        change: index.pending_change.map(|change| change.0),
        looked: index.scanned,
        done_ms: index.done.map(|done| done.0),
        duplicates: index.duplicates,
        failed: index.failed,
        samples: index.samples.iter().map(machine::RowViolation::message).collect(),
        paused: indexes.paused,
        rows_per_second: indexes.rate,
    });
    records.collect()
}
