//! `GET /v1/apps/{app}/tables/{table}/export`: rows with their shapes and expiry times.

use axum::Json;
use bytes::Bytes;
use client::wire::{Code, ExportParameters, ExportedRows, ImportRow};
use machine::limits::SCAN_ROWS_MAX;
use machine::{Catalog, Consistency};

use crate::codes::ApiError;
use crate::http::cursor::{self, Range};
use crate::http::error_sets::{READ, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::service::{Api, Scan};
use crate::tables::service::{expires_at, plain};
use crate::tables::views::ViewParameter;

problems!(ExportProblems: READ, &[Code::UnknownTable, Code::MigrationFailed]);

impl Parameters for ExportParameters {
    const NAMES: &'static [&'static str] = &["prefix", "cursor", "view"];
}

/// Export rows
///
/// Returns one page of rows in key order, each with its shape, its expiry time and the exact bytes of its document.
/// `POST /v1/migrations/{migration}/rows` accepts the rows in this form. If the response has `next`, repeat the request
/// with that value as `cursor`.
#[utoipa::path(
    get, path = "/v1/apps/{app}/tables/{table}/export", tag = "reads", operation_id = "export_rows",
    params(ExportParameters, ViewParameter),
    responses((status = 200, description = "The page.", body = ExportedRows), ExportProblems),
)]
pub(crate) async fn rows(
    api: Api,
    UrlPath((application, table)): UrlPath<(String, String)>,
    UrlQuery(parameters): UrlQuery<ExportParameters>,
) -> Result<Json<ExportedRows>, ApiError> {
    let table = plain(&table)?;
    let mut range = Range::with_prefix(parameters.prefix.unwrap_or_default());
    if let Some(cursor) = parameters.cursor.filter(|cursor| !cursor.is_empty()) {
        range = cursor::remaining_range(&cursor, range, false)?;
    }
    let shape_in = |catalog: &Catalog| Some(catalog.active_version(&application)?.manifest.table(table)?.shape.0);
    // The active version, and therefore the shape, can change during the read.
    let (catalog, page) = loop {
        let before = shape_in(&api.read_catalog());
        let scan = Scan::new(&application, table, range.clone(), SCAN_ROWS_MAX);
        let page = api.scan(scan, Consistency::Linearizable).await?;
        api.wait_for_applied(page.index).await;
        let catalog = api.read_catalog();
        if shape_in(&catalog) == before {
            break (catalog, page);
        }
    };
    let known = catalog.applications.get(&application);
    let id = known.and_then(|known| known.tables.get(table));
    let can_expire = id.is_some_and(|id| catalog.expiring.contains(id));
    let mut exported = ExportedRows::default();
    (exported.index, exported.next) = (page.index.0, page.next_cursor());
    for (key, document) in page.pairs {
        let mut row = ImportRow::new(key, Some(document));
        row.shape = shape_in(&catalog);
        if can_expire {
            row.expires_at_ms = expires_at(&api, &application, table, row.key.clone()).await?;
            // A row that has expired since the scan has no expiry time any more, and must not become permanent.
            if row.expires_at_ms.is_none() && !exists(&api, &application, table, &row.key).await? {
                continue;
            }
        }
        exported.rows.push(row);
    }
    Ok(Json(exported))
}

async fn exists(api: &Api, application: &str, table: &str, key: &Bytes) -> Result<bool, ApiError> {
    let (_, document) = api.get(application, table, key.clone(), Consistency::Stale).await?;
    Ok(document.is_some())
}
