//! `GET /v1/apps/{app}/tables`, `GET …/tables/{table}/rows` and `…/rows/{key}`

pub(crate) mod conversion;
pub(crate) mod feed_cursor;
mod feed_reader;
pub(crate) mod filter;
pub(crate) mod indexes;
pub(crate) mod members;
pub(crate) mod moves;
pub(crate) mod overlapping_moves;
pub(crate) mod remainders;
pub(crate) mod search;
pub(crate) mod service;
pub(crate) mod spec;
pub(crate) mod steps;
pub(crate) mod table_feed;
pub(crate) mod timers;
pub(crate) mod unmatched_fields;
pub(crate) mod views;

use axum::Json;
use axum::http::Uri;
use bytes::Bytes;
use client::wire::{
    Code, ConsistencyParameter, DocumentCount, DocumentsParameters, RangeDigest, RangeParameters, RowAnswer, Rows,
    RowsParameters, TableList,
};
use machine::limits::SCAN_ROWS_MAX;
use machine::{Consistency, RowHash, Shape, TableId};

use self::search::{CountParameters, FilterParameter, Search};
use self::service::plain;
use self::views::ViewParameter;
use crate::codes::ApiError;
use crate::http::cursor::{Range, after_prefix};
use crate::http::error_sets::{ANY, READ, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery, parameter_bytes, path_bytes};
use crate::http::{consistency, cursor};
use crate::service::layouts::ClientVersion;
use crate::service::{Api, Scan};

problems!(ListProblems: ANY, &[Code::UnknownApplication, Code::Unavailable]);
problems!(RowProblems: READ, &[Code::UnknownTable, Code::RowNotFound, Code::MigrationFailed]);
problems!(CountProblems: READ, &[Code::UnknownTable, Code::UnknownIndex, Code::MigrationFailed]);
problems!(RowsProblems: READ, &[Code::UnknownTable, Code::MigrationFailed]);

impl Parameters for RowsParameters {
    const NAMES: &'static [&'static str] = &[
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

impl Parameters for RangeParameters {
    const NAMES: &'static [&'static str] = &["cursor", "until"];
}

impl Parameters for ConsistencyParameter {
    const NAMES: &'static [&'static str] = &["consistency"];
}

/// List an application's tables
///
/// Returns the tables of the active version.
#[utoipa::path(
    get, path = "/v1/apps/{app}/tables", tag = "reads", operation_id = "list_tables",
    params(ViewParameter),
    responses((status = 200, description = "The tables that the manifest declares.", body = TableList), ListProblems),
)]
pub(super) async fn list(api: Api, UrlPath(application): UrlPath<String>) -> Result<Json<TableList>, ApiError> {
    let (index, catalog) = match &api.view {
        Some(view) => (view.index, view.catalog.clone()),
        None => api.fresh_catalog().await?,
    };
    match catalog.active_version(&application) {
        Some(version) => {
            let contract = catalog.contract(&application, version.manifest.version);
            let tables = version.manifest.tables.iter();
            Ok(Json(TableList {
                index: index.0,
                version: version.manifest.version.0,
                tables: tables.map(|table| spec::show_table(table).into()).collect(),
                indexes: spec::show_indexes(contract),
                application,
            }))
        }
        None => Err(catalog.inactive_read_error(&application).into()),
    }
}

/// Get a row
///
/// The document has the layout of the requested version. Bytes of the key that are not text must be percent-encoded.
#[utoipa::path(
    get, path = "/v1/apps/{app}/tables/{table}/rows/{key}", tag = "reads", operation_id = "get_row",
    params(
        ("key" = String, Path, description = "The key.", example = "ada"),
        ConsistencyParameter, ClientVersion,
    ),
    responses((status = 200, description = "The row.", body = RowAnswer), RowProblems),
)]
pub(super) async fn row(
    api: Api,
    client: ClientVersion,
    uri: Uri,
    UrlQuery(parameters): UrlQuery<ConsistencyParameter>,
) -> Result<Json<RowAnswer>, ApiError> {
    let (application, table, key) = row_path(&uri);
    let row = service::row(
        &api,
        &client,
        &application,
        &table,
        key,
        consistency(parameters.consistency),
    );
    row.await.map(Json)
}

/// Returns the application, table and key in a row's path. A key can contain any bytes, but [`UrlPath`] only
/// produces strings.
pub(crate) fn row_path(uri: &Uri) -> (String, String, Bytes) {
    let [application, table] = [2, 4].map(|segment| String::from_utf8_lossy(&path_bytes(uri, segment)).into_owned());
    (application, table, path_bytes(uri, 6))
}

/// Scan rows in key order
///
/// Returns one page, read at a single index. While `more` is true, repeat the request with `cursor` set to `next` to
/// get the next page. A row that remains in the table is never skipped or returned twice, regardless of concurrent
/// writes.
#[utoipa::path(
    get, path = "/v1/apps/{app}/tables/{table}/rows", tag = "reads", operation_id = "scan_rows",
    params(RowsParameters, FilterParameter, ViewParameter, ClientVersion),
    responses((status = 200, description = "The page.", body = Rows), RowsProblems),
)]
pub(super) async fn rows(
    api: Api,
    client: ClientVersion,
    UrlPath((application, table)): UrlPath<(String, String)>,
    uri: Uri,
    UrlQuery(parameters): UrlQuery<RowsParameters>,
) -> Result<Json<Rows>, ApiError> {
    if parameter_bytes(&uri, "filter").is_some() {
        let RowsParameters {
            limit,
            reverse,
            cursor,
            consistency,
            ..
        } = parameters;
        let parameters = DocumentsParameters {
            limit,
            reverse,
            cursor,
            consistency,
            ..DocumentsParameters::default()
        };
        return Ok(Json(
            Search::new(client, &application, &table, &uri, parameters)?
                .list(&api)
                .await?
                .0,
        ));
    }
    let page = service::scan(&api, &client, &application, &table, range(&uri), &parameters);
    page.await.map(Json)
}

/// Count rows
///
/// One request covers at most 10,000 rows or 4 MiB. While `more` is true, repeat the request with `cursor` set to `next`, and add
/// up the counts.
#[utoipa::path(
    get, path = "/v1/apps/{app}/tables/{table}/count", tag = "reads", operation_id = "count_rows",
    params(CountParameters, FilterParameter, ViewParameter, ClientVersion),
    responses((status = 200, description = "The count for one page.", body = DocumentCount), CountProblems),
)]
pub(super) async fn count(
    api: Api,
    client: ClientVersion,
    UrlPath((application, table)): UrlPath<(String, String)>,
    uri: Uri,
    UrlQuery(parameters): UrlQuery<CountParameters>,
) -> Result<Json<DocumentCount>, ApiError> {
    Search::new(client, &application, &table, &uri, parameters.into())?
        .count(&api)
        .await
        .map(Json)
}

/// Get the digest of a range of rows
///
/// Compares the tables of two clusters without transferring the rows. Query the first cluster, then query the second
/// with the same `cursor` and with `until` set to the first response's `next`. Identical rows produce the same digest.
#[utoipa::path(
    get, path = "/v1/apps/{app}/tables/{table}/digest", tag = "reads", operation_id = "range_digest",
    params(RangeParameters),
    responses((status = 200, description = "The digest of the range.", body = RangeDigest), RowsProblems),
)]
pub(super) async fn digest(
    api: Api,
    UrlPath((application, table)): UrlPath<(String, String)>,
    UrlQuery(parameters): UrlQuery<RangeParameters>,
) -> Result<Json<RangeDigest>, ApiError> {
    let key_after = |cursor: &Option<String>| match cursor.as_ref().filter(|cursor| !cursor.is_empty()) {
        Some(cursor) => cursor::remaining_range(cursor, Range::default(), false).map(|range| Some(range.start)),
        None => Ok(None),
    };
    let table = plain(&table)?;
    let range = Range {
        start: key_after(&parameters.cursor)?.unwrap_or_default(),
        end: key_after(&parameters.until)?,
    };
    let scan = Scan::new(&application, table, range, SCAN_ROWS_MAX);
    let page = api.scan(scan, Consistency::Linearizable).await?;
    let (next, rows) = (page.next_cursor(), page.pairs.len() as u64);
    let sum = page.pairs.into_iter().fold(0_u128, |sum, (key, document)| {
        let shape = Shape(0);
        sum.wrapping_add(RowHash::of(TableId(0), &key, &machine::Row { shape, document }).number())
    });
    Ok(Json(RangeDigest {
        index: page.index.0,
        rows,
        digest: format!("{sum:032x}"),
        next,
    }))
}

/// Returns the key range of a scan: the intersection of `prefix`, `start` and `end`.
pub(super) fn range(uri: &Uri) -> Range {
    let [prefix, start, end] = ["prefix", "start", "end"].map(|name| parameter_bytes(uri, name));
    let prefix = prefix.unwrap_or_default();
    let ends = [end, after_prefix(&prefix)];
    Range {
        start: start.unwrap_or_default().max(prefix),
        end: ends.into_iter().flatten().min(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_range_intersects_prefix_and_bounds() {
        let check = |query: &str, start: &str, end: Option<&str>| {
            let range = range(&format!("/rows?{query}").parse().unwrap());
            let end = end.map(|end| Bytes::copy_from_slice(end.as_bytes()));
            assert_eq!(
                (range.start, range.end),
                (Bytes::copy_from_slice(start.as_bytes()), end),
                "{query}"
            );
        };
        check("", "", None);
        check("start=b&end=d", "b", Some("d"));
        check("prefix=b", "b", Some("c"));
        check("prefix=b&start=a&end=bx", "b", Some("bx"));
        check("prefix=b&start=bb&end=d", "bb", Some("c"));
        check("prefix=&start=b", "b", None);
    }
}
