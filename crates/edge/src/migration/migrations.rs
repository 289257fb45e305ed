//! `/v1/migrations`: copying rows from another cluster.

use axum::Json;
use axum::extract::Request;
use client::wire::{
    Code, ImportBatch, MigrationPlan, MigrationRowsTaken, MigrationStatus, MigrationStatusList, MigrationSteered,
    MigrationStep, Planned, ResynchronizeRequest,
};
use machine::migration::model::replication::Replicate;
use machine::{Body, ChangeId, ControlMigration};

use super::{details, service};
use crate::codes::ApiError;
use crate::http::error_sets::{ANY, CatalogProblems, WRITE, problems};
use crate::http::extract::UrlPath;
use crate::http::json::parse;
use crate::http::media::Media;
use crate::http::{check_numbers, media};
use crate::limits::ROWS_BODY_BYTES_MAX;
use crate::service::{Api, Call, RequestContext, Written};

problems!(PlanProblems: WRITE, &[Code::ChangeRefused, Code::UnknownApplication, Code::UnknownTable]);
problems!(ShowProblems: ANY, &[Code::UnknownChange, Code::Unavailable]);
problems!(MigrationProblems: WRITE, &[Code::UnknownChange, Code::ChangeRefused]);

/// List the retained migrations
#[utoipa::path(
    get, path = "/v1/migrations", tag = "migrations", operation_id = "list_migrations",
    responses((status = 200, description = "The migrations, ordered by id.", body = MigrationStatusList), CatalogProblems),
)]
pub(crate) async fn list(api: Api) -> Result<Json<MigrationStatusList>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let all = catalog
        .changes
        .keys()
        .filter_map(|id| details::of(index, &catalog, *id));
    let mut list = MigrationStatusList::default();
    list.index = index.0;
    list.migrations = all.collect();
    Ok(Json(list))
}

/// Show a migration
///
/// Returns the migration's options, its row counts, and the result of its latest verification.
#[utoipa::path(
    get, path = "/v1/migrations/{migration}", tag = "migrations", operation_id = "show_migration",
    params(("migration" = u64, Path, description = "The migration's id.", example = 12)),
    responses((status = 200, description = "The migration.", body = MigrationStatus), ShowProblems),
)]
pub(crate) async fn show(api: Api, UrlPath(id): UrlPath<u64>) -> Result<Json<MigrationStatus>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let details = details::of(index, &catalog, ChangeId(id));
    details.map(Json).ok_or_else(|| unknown(id))
}

fn unknown(id: u64) -> ApiError {
    ApiError::new(Code::UnknownChange, format!("there is no migration {id}"))
}

/// Copy rows from another cluster
///
/// The leader reads the source cluster's tables while the source keeps serving, and resumes after any interruption.
/// With `follow`, it also replicates later writes until the migration is stopped (`POST /v1/changes/{change}/abort`).
/// Collections that are missing in this cluster are created. Repeating the request returns the running migration.
///
/// If both clusters are at level 3, the copy is verified with digests, and it stops at a row that this cluster wrote
/// unless `overwrite` is set. Otherwise, existing rows with the same keys are replaced.
#[utoipa::path(
    post, path = "/v1/migrations", tag = "migrations", operation_id = "plan_migration",
    request_body(content = MigrationPlan, description = "The source cluster and the data to copy.", example = json!({
        "from": ["127.0.0.1:8070"], "application": "ledger", "tables": [{"from": "accounts"}], "follow": true
    })),
    responses((status = 200, description = "The migration's id.", body = client::wire::Planned), PlanProblems),
)]
pub(crate) async fn plan(api: Api, context: RequestContext, request: Request) -> Result<Written<Planned>, ApiError> {
    let request = api.buffer_json(request, "a migration").await?;
    let form = "{\"from\": [addresses], \"application\", \"tables\", \"follow\", \"mapping\", \"overwrite\", ...}";
    let input: MigrationPlan = request.parse_json(form)?;
    service::plan_migration(&api, &context, Call { input, request }).await
}

/// Send rows to a migration
///
/// The migration must have been planned without source addresses. The rows are written as if they had been read from a
/// source cluster. Processing stops at the first row that cannot be imported, and the response gives the reason.
#[utoipa::path(
    post, path = "/v1/migrations/{migration}/rows", tag = "migrations", operation_id = "send_rows",
    params(("migration" = u64, Path, description = "The migration's id.", example = 12)),
    request_body(content = ImportBatch, description = "The next rows of a table.", example = json!({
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
    let input: ImportBatch = api.workers.run_if_large(request.body.len(), parsing).await?;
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

/// Resynchronize a migration
///
/// The migration scans the source again, and repairs the rows that differ. It must use the journal engine.
#[utoipa::path(
    post, path = "/v1/migrations/{migration}/resynchronize", tag = "migrations", operation_id = "resynchronize_migration",
    params(("migration" = u64, Path, description = "The migration's id.", example = 12)),
    request_body(content = Option<ResynchronizeRequest>, description = "Optional.", example = json!({"overwrite": true})),
    responses((status = 200, description = "The index of the log entry that applied the request.", body = MigrationSteered), MigrationProblems),
)]
pub(crate) async fn resynchronize(
    api: Api,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Written<MigrationSteered>, ApiError> {
    let request = api.buffer_json(request, "a step").await?;
    let requested: ResynchronizeRequest = request.parse_optional_json("{\"overwrite\", \"accept_restored_source\"}")?;
    let (change, catalog) = (ChangeId(id), api.fresh_catalog().await?.1);
    if !catalog.replications.contains_key(&change) {
        if catalog.migrations().all(|(running, ..)| running != change) {
            return Err(unknown(id));
        }
        let detail = format!(
            "migration {id} uses the feed engine, which cannot resynchronize, so the request had no effect: stop it and \
             start it again"
        );
        return Err(ApiError::new(Code::ChangeRefused, detail));
    }
    let body = Body::Replicate(Replicate::Resynchronize {
        change,
        overwrite: requested.overwrite,
        accept_restored_source: requested.accept_restored_source,
    });
    api.commit(request, body, false, |index| MigrationSteered { index: index.0 })
        .await
}
