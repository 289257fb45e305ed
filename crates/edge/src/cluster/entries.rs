//! `POST /v1/entries/{entry}/skip` and `GET /v1/entries/skipped`

use axum::Json;
use axum::extract::Request;
use client::wire::{Code, SkipDecided, SkipRequest, SkippedEntry, SkippedList};
use machine::{Body, Index, SkipEntry, Skipped};

use crate::codes::ApiError;
use crate::http::error_sets::{CatalogProblems, WRITE, problems};
use crate::http::extract::UrlPath;
use crate::service::{Api, Written};

problems!(SkipProblems: WRITE, &[Code::SkipRefused]);

/// Skip a log entry
///
/// Use this for an entry on which the server itself fails, after it has stopped the leader twice. Every node skips the
/// entry in the same way, and its commands fail with `entry_skipped`. The skip is recorded permanently.
#[utoipa::path(
    post, path = "/v1/entries/{entry}/skip", tag = "cluster", operation_id = "skip_entry",
    params(("entry" = u64, Path, description = "The entry's index.", example = 812)),
    request_body(content = Option<SkipRequest>, description = "An optional reason.", example = json!({"reason": "a panic"})),
    responses((status = 200, description = "The index of the log entry that records the decision.", body = SkipDecided), SkipProblems),
)]
pub(crate) async fn skip(
    api: Api,
    UrlPath(entry): UrlPath<u64>,
    request: Request,
) -> Result<Written<SkipDecided>, ApiError> {
    let request = api.buffer_json(request, "a skip request").await?;
    let requested: SkipRequest =
        request.parse_optional_json("a request to skip an entry, {\"reason\"} or an empty body")?;
    let body = Body::SkipEntry(SkipEntry {
        entry: Index(entry),
        reason: requested.reason.unwrap_or_default(),
    });
    // Retrying is safe, because a second decision to skip the same entry has no further effect.
    api.commit(request, body, true, |index| SkipDecided { entry, index: index.0 })
        .await
}

/// List skipped entries
///
/// The records are retained permanently, because they are the only explanation of why those log entries had no
/// effect.
#[utoipa::path(
    get, path = "/v1/entries/skipped", tag = "cluster", operation_id = "list_skipped",
    responses((status = 200, description = "The skipped entries, in log order.", body = SkippedList), CatalogProblems),
)]
pub(crate) async fn skipped(api: Api) -> Result<Json<SkippedList>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let entries = catalog.skipped.iter().map(|(entry, skipped)| record(*entry, skipped));
    Ok(Json(SkippedList {
        index: index.0,
        entries: entries.collect(),
    }))
}

fn record(entry: Index, skipped: &Skipped) -> SkippedEntry {
    SkippedEntry {
        entry: entry.0,
        decided_by: skipped.by.0,
        time_ms: skipped.time.0,
        commands: skipped.commands,
        digest: skipped.digest.to_string(),
        reason: skipped.reason.clone(),
    }
}
