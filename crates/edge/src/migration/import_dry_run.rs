//! `POST /v1/imports/dry-run`

use axum::Json;
use axum::extract::Request;
use client::wire::{Code, ImportDryRun, ImportDryRunRequest};
use machine::{Consistency, ImportedRow, MigrationTable, Read, ReadValue, Shape, TimeMs};

use crate::codes::{self, ApiError};
use crate::http::error_sets::{CALL, READ, problems};
use crate::http::json::parse;
use crate::http::media::Media;
use crate::http::{check_numbers, media};
use crate::limits::ROWS_BODY_BYTES_MAX;
use crate::service::Api;

problems!(Problems: READ, CALL, &[Code::UnknownTable, Code::TooLarge, Code::UnsupportedMediaType]);

/// Check the rows of an import
///
/// Transforms, converts and checks each row as an import into an application's table would. The rows are checked
/// separately, against the current state. The request has no effect.
#[utoipa::path(
    post, path = "/v1/imports/dry-run", tag = "migrations", operation_id = "check_import",
    request_body(content = ImportDryRunRequest, description = "The rows and their table.", example = json!({
        "application": "ledger", "table": "accounts", "rows": [{"key": "ada", "document": "{\"balance\": 1}"}]
    })),
    responses((status = 200, description = "The error of each row.", body = ImportDryRun), Problems),
)]
pub(crate) async fn check(api: Api, request: Request) -> Result<Json<ImportDryRun>, ApiError> {
    media::check_media(request.headers(), Media::Json)?;
    let json = api.buffer_up_to(request, ROWS_BODY_BYTES_MAX, "rows").await?.body;
    let bytes = json.len();
    let parsing = move || parse(&json, "{\"application\", \"table\", \"program\", \"rows\"}");
    let input: ImportDryRunRequest = api.workers.run_if_large(bytes, parsing).await?;
    if input.rows.len() > ImportDryRunRequest::ROWS_MAX {
        let detail = format!(
            "a dry run has at most {} rows: send several requests",
            ImportDryRunRequest::ROWS_MAX
        );
        return Err(ApiError::new(Code::TooLarge, detail));
    }
    check_numbers(input.rows.iter().map(|row| row.expires_at_ms))?;
    let (application, catalog) = (input.application, api.fresh_catalog().await?.1);
    let spec = (catalog.active_version(&application)).and_then(|version| version.manifest.table(&input.table));
    let Some(spec) = spec else {
        let detail = format!("no active application {application:?} has a table {:?}", input.table);
        return Err(ApiError::new(Code::UnknownTable, detail));
    };
    let mut result = ImportDryRun::default();
    result.errors = vec![None; input.rows.len()];
    let rows = input.rows.into_iter().enumerate().map(|(position, row)| ImportedRow {
        cursor: position.to_string(),
        key: row.key,
        shape: row.shape.map_or(spec.shape, Shape),
        document: row.document,
        until: row.expires_at_ms.map(TimeMs),
    });
    let table = MigrationTable {
        from: input.table.clone(),
        to: input.table,
        program: input.program.unwrap_or_default(),
        undo: String::new(),
        command: String::new(),
    };
    let rows = rows.collect();
    let read = Read::FailedImports {
        application,
        table,
        rows,
    };
    let ReadValue::Pairs { pairs, .. } = api.read(read, Consistency::Stale).await?.value else {
        return Err(codes::wrong_value());
    };
    for (cursor, reason) in pairs {
        let position = String::from_utf8_lossy(&cursor).parse::<usize>().ok();
        let error = position.and_then(|at| result.errors.get_mut(at));
        *error.ok_or_else(codes::wrong_value)? = Some(String::from_utf8_lossy(&reason).into_owned());
    }
    Ok(Json(result))
}
