//! `GET` and `POST /v1/migrations`, and `POST /v1/migrations/{migration}`: copying rows from another cluster.

use axum::Json;
use axum::extract::Request;
use client::wire::{
    Code, MigrationList, MigrationRecord, MigrationRequest, MigrationRows, MigrationRowsTaken, MigrationSteered,
    MigrationStep, MigrationStreamRecord, MigrationTableRecord, Planned,
};
use machine::{Body, Change, ChangeId, ControlMigration, Migration, MigrationTable, Subject, TableProgress};

use super::service;
use crate::apps::changes;
use crate::codes::ApiError;
use crate::http::error_sets::{CatalogProblems, WRITE, problems};
use crate::http::extract::UrlPath;
use crate::http::json::parse;
use crate::http::media::Media;
use crate::http::{check_numbers, media};
use crate::limits::ROWS_BODY_BYTES_MAX;
use crate::service::{Api, Call, RequestContext, Written};

problems!(PlanProblems: WRITE, &[Code::ChangeRefused, Code::UnknownApplication, Code::UnknownTable]);
problems!(MigrationProblems: WRITE, &[Code::UnknownChange, Code::ChangeRefused]);

/// List the retained migrations
#[utoipa::path(
    get, path = "/v1/migrations", tag = "migrations", operation_id = "list_migrations",
    responses((status = 200, description = "The migrations, ordered by id.", body = MigrationList), CatalogProblems),
)]
pub(crate) async fn list(api: Api) -> Result<Json<MigrationList>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let all = catalog.changes.iter().filter_map(|(id, change)| match &change.subject {
        Subject::Migration(migration) => Some(record(*id, change, migration)),
        Subject::Application(_)
        | Subject::Level(_)
        | Subject::Members(_)
        | Subject::Takeover(_)
        | Subject::Security(_) => None,
    });
    Ok(Json(MigrationList {
        index: index.0,
        migrations: all.collect(),
    }))
}

/// Copy rows from another cluster
///
/// The leader reads the source cluster's tables while the source keeps serving, and resumes after any interruption.
/// With `follow`, it also replicates later writes until the migration is stopped (`POST /v1/changes/{change}/abort`).
/// Existing rows with the same keys are replaced. Collections that are missing in this cluster are created.
#[utoipa::path(
    post, path = "/v1/migrations", tag = "migrations", operation_id = "plan_migration",
    request_body(content = MigrationRequest, description = "The source cluster and the data to copy.", example = json!({
        "from": ["127.0.0.1:8070"], "application": "ledger", "tables": [{"from": "accounts"}], "follow": true
    })),
    responses((status = 200, description = "The migration's id.", body = client::wire::Planned), PlanProblems),
)]
pub(crate) async fn plan(api: Api, context: RequestContext, request: Request) -> Result<Written<Planned>, ApiError> {
    let request = api.buffer_json(request, "a migration").await?;
    let form = "{\"from\": [addresses], \"application\", \"tables\", \"follow\", \"rows_per_second\", \"within_ms\"}";
    let input = request.parse_json(form)?;
    service::plan_migration(&api, &context, Call { input, request }).await
}

/// Send rows to a migration
///
/// The migration must have been planned without source addresses. The rows are written as if they had been read from a
/// source cluster. Processing stops at the first row that cannot be imported, and the response gives the reason.
#[utoipa::path(
    post, path = "/v1/migrations/{migration}/rows", tag = "migrations", operation_id = "send_rows",
    params(("migration" = u64, Path, description = "The migration's id.", example = 12)),
    request_body(content = MigrationRows, description = "The next rows of a table.", example = json!({
        "table": "accounts", "rows": [{"key": "ada", "document": "{\"balance\": 1}"}], "all": true
    })),
    responses((status = 200, description = "The number of rows accepted, and any error.", body = MigrationRowsTaken), MigrationProblems),
)]
pub(crate) async fn send_rows(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Written<MigrationRowsTaken>, ApiError> {
    media::check_media(request.headers(), Media::Json)?;
    let request = api.buffer_up_to(request, ROWS_BODY_BYTES_MAX, "rows").await?;
    let json = request.body.clone();
    let parsing = move || parse(&json, "{\"table\", \"rows\": [{\"key\", \"document\"}], \"all\"}");
    let input: MigrationRows = api.workers.run_if_large(request.body.len(), parsing).await?;
    service::send_rows(&api, id, Call { input, request }).await
}

/// Pause, resume or throttle a migration
///
/// The request can also skip a row that cannot be imported.
#[utoipa::path(
    post, path = "/v1/migrations/{migration}", tag = "migrations", operation_id = "steer_migration",
    params(("migration" = u64, Path, description = "The migration's id.", example = 12)),
    request_body(content = MigrationStep, description = "The settings to change.", example = json!({"paused": false})),
    responses((status = 200, description = "The index of the log entry that applied the request.", body = MigrationSteered), MigrationProblems),
)]
pub(crate) async fn control(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Written<MigrationSteered>, ApiError> {
    let request = api.buffer_json(request, "a step").await?;
    let requested: MigrationStep = request.parse_json("{\"paused\", \"rows_per_second\", \"skip\"}")?;
    check_numbers([requested.rows_per_second])?;
    let body = Body::ControlMigration(ControlMigration {
        change: ChangeId(id),
        paused: requested.paused,
        rate: requested.rows_per_second,
        skip: requested.skip,
        source_error: None,
    });
    api.commit(request, body, true, |index| MigrationSteered { index: index.0 })
        .await
}

fn record(id: ChangeId, change: &Change, migration: &Migration) -> MigrationRecord {
    let plan = &migration.plan;
    let tables = plan.tables.iter().zip(&migration.tables);
    let streams = plan.streams.iter().zip(&migration.streams);
    let last = change.history.last().filter(|_| change.stage.is_final());
    MigrationRecord {
        id: id.0,
        stage: changes::show_stage(change.stage),
        application: plan.application.clone(),
        from: plan.from.clone(),
        cluster: plan.cluster.name(),
        follow: plan.follow,
        whole: plan.whole,
        paused: migration.paused,
        rows_per_second: plan.rate,
        trouble: Some(migration.source_error.clone()).filter(|error| !error.is_empty()),
        tables: tables.map(|(spec, progress)| table_record(spec, progress)).collect(),
        streams: streams
            .map(|(name, progress)| MigrationStreamRecord {
                name: name.clone(),
                taken: progress.imported,
            })
            .collect(),
        ended: last.map(|event| event.index.0),
    }
}

fn table_record(spec: &MigrationTable, progress: &TableProgress) -> MigrationTableRecord {
    MigrationTableRecord {
        from: spec.from.clone(),
        to: spec.to.clone(),
        program: Some(spec.program.clone()).filter(|program| !program.is_empty()),
        undo: Some(spec.undo.clone()).filter(|program| !program.is_empty()),
        command: Some(spec.command.clone()).filter(|command| !command.is_empty()),
        read: progress.read,
        written: progress.written,
        deleted: progress.deleted,
        left_out: progress.left_out,
        reached: progress.reached.map(|index| index.0),
        stuck: progress.stuck.as_ref().map(machine::RowViolation::message),
    }
}
