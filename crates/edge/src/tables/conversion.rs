//! `POST /v1/apps/{app}/conversion`, and progress records for row conversions.

use axum::extract::Request;
use client::wire::{ConversionRecord, ConversionRequest, ConversionSteered, UnconvertedRow, VerifiedRecord};
use machine::{Body, Catalog, ChangeId, ControlConversion, Conversion, RowViolation, Unconverted};

use crate::codes::ApiError;
use crate::http::error_sets::ControlProblems;
use crate::http::extract::UrlPath;
use crate::service::{Api, Written};

/// Pause, resume or throttle row conversion
///
/// After a version is finalized, rows in an older shape are converted in the background. This request pauses or resumes
/// the conversion, or sets its rate limit. `GET /v1/apps/{app}` shows the progress.
#[utoipa::path(
    post, path = "/v1/apps/{app}/conversion", tag = "applications", operation_id = "steer_conversion",
    request_body(content = ConversionRequest, description = "The settings to change.", example = json!({"paused": true})),
    responses((status = 200, description = "The index of the log entry that applied the request.", body = ConversionSteered), ControlProblems),
)]
pub(crate) async fn control(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Written<ConversionSteered>, ApiError> {
    let request = api.buffer_json(request, "a conversion").await?;
    let requested: ConversionRequest = request.parse_json("{\"paused\", \"rows_per_second\"}")?;
    let body = Body::ControlConversion(ControlConversion {
        application,
        paused: requested.paused,
        rate: requested.rows_per_second,
    });
    api.commit(request, body, true, |index| ConversionSteered { index: index.0 })
        .await
}

/// Returns the progress of an application's conversions, ordered by table. The rows that a background check has found
/// count as failed, even in a table without a conversion.
pub(crate) fn records(catalog: &Catalog, application: &str) -> Vec<ConversionRecord> {
    let mut conversions = catalog.conversions.get(application).cloned().unwrap_or_default();
    let checks = catalog.background_checks.get(application);
    let change = checks.and_then(|checks| catalog.changes.get(&checks.change));
    let since = change.and_then(|it| it.history.last()).map(|event| event.time);
    let (indexes, since) = (catalog.indexes.get(application), since.unwrap_or_default());
    for check in catalog.unreadable_tables(application) {
        let conversion = conversions.entry(check.table.clone()).or_insert_with(|| Conversion {
            to: check.shape,
            reached: check.reached.clone(),
            examined: check.scanned,
            converted: 0,
            failed: 0,
            samples: Vec::new(),
            since,
            done: check.done.then_some(since),
            paused: indexes.is_some_and(|it| it.paused),
            rate: indexes.map_or(0, |it| it.rate),
        });
        let samples = check.samples.iter().cloned();
        let samples = samples.map(|RowViolation { key, reason, .. }| Unconverted { key, reason });
        (conversion.failed, conversion.samples) = (check.failed, samples.collect());
    }
    conversions.iter().map(|(table, it)| record(table, it)).collect()
}

/// Returns each node's result of verifying the stored rows for a change.
pub(crate) fn verified(catalog: &Catalog, change: ChangeId) -> Vec<VerifiedRecord> {
    let Some(data) = catalog.rehearsals.get(&change).map(|rehearsal| &rehearsal.data) else {
        return Vec::new();
    };
    let records = data.found.iter().map(|(node, rows)| VerifiedRecord {
        node: catalog.node_name(*node),
        as_of: rows.as_of.0,
        rows: rows.rows,
        failed: rows.failed,
        approved: data.approved,
        samples: rows.samples.iter().map(sample).collect(),
    });
    records.collect()
}

fn sample(sample: &Unconverted) -> UnconvertedRow {
    UnconvertedRow {
        key: String::from_utf8_lossy(&sample.key).into_owned(),
        why: machine::translate(&sample.reason),
    }
}

fn record(table: &str, conversion: &Conversion) -> ConversionRecord {
    ConversionRecord {
        table: table.to_owned(),
        to: conversion.to.0,
        looked: conversion.examined,
        converted: conversion.converted,
        failed: conversion.failed,
        reached: String::from_utf8_lossy(&conversion.reached).into_owned(),
        since_ms: conversion.since.0,
        done_ms: conversion.done.map(|done| done.0),
        paused: conversion.paused,
        rows_per_second: conversion.rate,
        samples: conversion.samples.iter().map(sample).collect(),
    }
}
