//! `GET` and `POST /v1/migrations`, and `POST /v1/migrations/{migration}`: copying rows from another cluster.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use client::wire::{
    Code, Collection, MigrationList, MigrationRecord, MigrationRequest, MigrationRows, MigrationRowsTaken,
    MigrationSteered, MigrationStep, MigrationStreamRecord, MigrationTableRecord, MigrationTableSpec, Planned, Status,
    TableList,
};
use client::{Admin, Error, Options};
use machine::limits::MANIFEST_ITEMS_MAX;
use machine::{
    Body, Catalog, Change, ChangeId, ClusterId, ControlMigration, ImportRows, ImportedRow, Index, Migration,
    MigrationTable, PlanMigration, Shape, Subject, TableProgress, TimeMs,
};

use super::{import, sync_schema};
use crate::apps::{changes, programs};
use crate::codes::ApiError;
use crate::documents::collections;
use crate::http::body;
use crate::http::body::Media;
use crate::http::extract::UrlPath;
use crate::http::json::parse;
use crate::http::openapi::problems::{ANY, WRITE, problems};
use crate::http::{Api, check_numbers};
use crate::limits::{DOCUMENT_BODY_BYTES_MAX, OTHER_CLUSTER_TIME_MAX, ROWS_BODY_BYTES_MAX};
use crate::routing::forward::Forward;

/// The default rate limit, in rows per second. It is high enough to be effectively unlimited.
const RATE_DEFAULT: u64 = 1_000_000;

problems!(ListProblems: ANY, &[Code::Unavailable]);
problems!(PlanProblems: WRITE, &[Code::ChangeRefused, Code::UnknownApplication, Code::UnknownTable]);
problems!(SteerProblems: WRITE, &[Code::UnknownChange, Code::ChangeRefused]);

/// List the retained migrations
#[utoipa::path(
    get, path = "/v1/migrations", tag = "migrations", operation_id = "list_migrations",
    responses((status = 200, description = "The migrations, ordered by id.", body = MigrationList), ListProblems),
)]
pub(crate) async fn list(State(api): State<Arc<Api>>) -> Result<Json<MigrationList>, ApiError> {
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
pub(crate) async fn plan(State(api): State<Arc<Api>>, request: Request) -> Result<Response, ApiError> {
    body::check_media(request.headers(), Media::Json)?;
    let headers = request.headers().clone();
    let request = api
        .buffer_request(request, DOCUMENT_BODY_BYTES_MAX, "a migration")
        .await?;
    let form = "{\"from\": [addresses], \"application\", \"tables\", \"follow\", \"rows_per_second\", \"within_ms\"}";
    let requested: MigrationRequest = parse(&request.body, form)?;
    check_numbers([requested.rows_per_second, requested.within_ms])?;
    if requested.from.is_empty() {
        return plan_import(&api, request, &requested).await;
    }
    let source = other_cluster(&api, &requested.from)?;
    let (cluster, tables) = inspect_source(&source, &requested.application).await?;
    let events = requested
        .events
        .unwrap_or(requested.follow && requested.tables.is_empty());
    let mut streams = if events {
        streams_of(&source, &requested.application).await?
    } else {
        Vec::new()
    };
    let tables = if requested.tables.is_empty() {
        common_tables(&api, &headers, (&source, &requested.application), &tables).await?
    } else {
        read_tables(&api, &headers, &source, &requested, &tables).await?
    };
    if let Some(change) = find_existing(&api.fresh_catalog().await?.1, cluster, &requested, &tables) {
        return Ok(Json(Planned { change: change.0 }).into_response());
    }
    let whole = events && requested.tables.iter().all(|table| table.command.is_none());
    if requested.follow && whole {
        add_implicit_streams(&api, &requested.application, &mut streams);
    }
    if requested.follow {
        sync_schema::announce(&api, &source, cluster).await?;
    }
    let plan = PlanMigration {
        application: requested.application,
        from: requested.from,
        cluster,
        tables,
        streams,
        since: None,
        follow: requested.follow,
        whole,
        rate: requested.rows_per_second.unwrap_or(RATE_DEFAULT),
        deadline: deadline(&api, requested.within_ms),
    };
    api.propose_plan(request, Body::PlanMigration(plan)).await
}

/// Returns the deadline in log time, which stays consistent across leader changes.
fn deadline(api: &Api, within_ms: Option<u64>) -> Option<TimeMs> {
    within_ms.map(|within| TimeMs(api.now().log.0.saturating_add(within)))
}

/// Returns a running migration with the same source and tables, so that a repeated request is idempotent.
fn find_existing(
    catalog: &Catalog,
    cluster: ClusterId,
    requested: &MigrationRequest,
    tables: &[MigrationTable],
) -> Option<ChangeId> {
    let mut all = catalog.migrations_from(cluster);
    let same = |(_, _, migration): &(ChangeId, &Change, &Migration)| {
        let plan = &migration.plan;
        plan.application == requested.application && plan.follow == requested.follow && plan.tables == tables
    };
    all.find(same).map(|(id, ..)| id)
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
    responses((status = 200, description = "The number of rows accepted, and any error.", body = MigrationRowsTaken), SteerProblems),
)]
pub(crate) async fn take(
    State(api): State<Arc<Api>>,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Response, ApiError> {
    body::check_media(request.headers(), Media::Json)?;
    let request = api.buffer_request(request, ROWS_BODY_BYTES_MAX, "rows").await?;
    let json = request.body.clone();
    let parsing = move || parse(&json, "{\"table\", \"rows\": [{\"key\", \"document\"}], \"all\"}");
    let requested: MigrationRows = api.workers.run_if_large(request.body.len(), parsing).await?;
    let catalog = api.fresh_catalog().await?.1;
    let unknown = || {
        ApiError::new(
            Code::UnknownChange,
            format!(
                "there is no migration {id} that accepts rows for table {:?}",
                requested.table
            ),
        )
    };
    let mut migrations = catalog.migrations();
    let (.., migration) = migrations.find(|(one, ..)| one.0 == id).ok_or_else(unknown)?;
    let position = migration
        .plan
        .tables
        .iter()
        .position(|table| table.to == requested.table);
    let position = position
        .filter(|_| migration.plan.from.is_empty())
        .ok_or_else(unknown)?;
    let before = migration.tables[position].clone();
    let application = catalog.active_version(&migration.plan.application);
    let spec = application.and_then(|version| version.manifest.table(&requested.table));
    let shape = spec.map_or(Shape(1), |spec| spec.shape);
    let is_documents =
        migration.plan.application == collections::APPLICATION && !collections::is_internal_table(&requested.table);
    let mut rows = Vec::with_capacity(requested.rows.len());
    for (number, row) in (before.read + 1..).zip(requested.rows) {
        let document = match row.document {
            Some(document) if is_documents => Some(import::as_row(&api, &requested.table, &row.key, document).await?),
            document => document,
        };
        let stored = document.as_deref().filter(|_| is_documents);
        let until = stored.and_then(import::explicit_expiry);
        rows.push(ImportedRow {
            cursor: number.to_string(),
            key: row.key.into(),
            shape,
            document: document.map(Into::into),
            until,
        });
    }
    let next = rows
        .last()
        .map_or_else(|| before.cursor.clone(), |row| row.cursor.clone());
    let body = Body::TakeRows(ImportRows {
        change: ChangeId(id),
        table: position as u64,
        after: before.cursor.clone(),
        rows,
        next,
        reached: requested.all.then_some(Index(0)),
    });
    let api_here = api.clone();
    api.propose_and_respond(request, body, false, move |index| {
        let catalog = api_here.cluster.catalog();
        let change = catalog.changes.get(&ChangeId(id)).map(|change| &change.subject);
        let now = match change {
            Some(Subject::Migration(migration)) => migration.tables.get(position).cloned().unwrap_or_default(),
            _ => TableProgress::default(),
        };
        MigrationRowsTaken {
            index: index.0,
            taken: now.read.saturating_sub(before.read),
            stuck: now.stuck.map(|row| row.to_string()),
        }
    })
    .await
}

/// Pause, resume or throttle a migration
///
/// The request can also skip a row that cannot be imported.
#[utoipa::path(
    post, path = "/v1/migrations/{migration}", tag = "migrations", operation_id = "steer_migration",
    params(("migration" = u64, Path, description = "The migration's id.", example = 12)),
    request_body(content = MigrationStep, description = "The settings to change.", example = json!({"paused": false})),
    responses((status = 200, description = "The index of the log entry that applied the request.", body = MigrationSteered), SteerProblems),
)]
pub(crate) async fn steer(
    State(api): State<Arc<Api>>,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Response, ApiError> {
    body::check_media(request.headers(), Media::Json)?;
    let request = api.buffer_request(request, DOCUMENT_BODY_BYTES_MAX, "a step").await?;
    let requested: MigrationStep = parse(&request.body, "{\"paused\", \"rows_per_second\", \"skip\"}")?;
    check_numbers([requested.rows_per_second])?;
    let body = Body::SteerMigration(ControlMigration {
        change: ChangeId(id),
        paused: requested.paused,
        rate: requested.rows_per_second,
        skip: requested.skip,
        source_error: None,
    });
    api.propose_and_respond(request, body, true, |index| MigrationSteered { index: index.0 })
        .await
}

/// Plans a migration whose rows are sent by a client.
async fn plan_import(api: &Arc<Api>, request: Forward, requested: &MigrationRequest) -> Result<Response, ApiError> {
    let mut tables = Vec::new();
    for table in &requested.tables {
        for program in table.program.iter() {
            programs::require_program(api, program).await?;
        }
        tables.push(MigrationTable {
            from: table.from.clone(),
            to: table.to.clone().unwrap_or_else(|| table.from.clone()),
            program: adapt_program(&requested.application, table.program.as_ref()),
            undo: String::new(),
            command: table.command.clone().unwrap_or_default(),
        });
    }
    let plan = PlanMigration {
        application: requested.application.clone(),
        from: Vec::new(),
        cluster: ClusterId(0),
        tables,
        streams: Vec::new(),
        since: None,
        follow: false,
        whole: false,
        rate: requested.rows_per_second.unwrap_or(RATE_DEFAULT),
        deadline: deadline(api, requested.within_ms),
    };
    api.propose_plan(request, Body::PlanMigration(plan)).await
}

/// Returns a client for another cluster. Its requests are served by that cluster itself, even after a handover.
pub(crate) fn other_cluster(api: &Api, addresses: &[String]) -> Result<Admin, ApiError> {
    let options = Options::new(addresses).named("another cluster");
    let source = Admin::new(api.environment.clone(), options.deadline(OTHER_CLUSTER_TIME_MAX));
    let source = source.map_err(|error| ApiError::malformed(format!("{error}; the request had no effect")))?;
    Ok(source.here())
}

/// Returns the source cluster's id and the application's tables in that cluster.
async fn inspect_source(source: &Admin, application: &str) -> Result<(ClusterId, TableList), ApiError> {
    let cluster = cluster_of(&source.status().await.map_err(remote_error)?)?;
    let tables = source.tables(application).await.map_err(remote_error)?;
    Ok((cluster, tables))
}

/// Parses the cluster id in a status response.
pub(crate) fn cluster_of(status: &Status) -> Result<ClusterId, ApiError> {
    let cluster = u64::from_str_radix(&status.cluster, 16).map(ClusterId);
    cluster.map_err(|error| {
        let detail = format!(
            "the other cluster reported the invalid id {:?}: {error}",
            status.cluster
        );
        ApiError::new(Code::Unavailable, detail)
    })
}

pub(crate) fn remote_error(error: Error) -> ApiError {
    match &error {
        Error::Problem(problem) if problem.code == Code::UnknownApplication => ApiError::new(
            Code::UnknownApplication,
            format!("in the other cluster, {}; the request had no effect", problem.detail),
        ),
        _ => ApiError::new(
            // The code is not retryable, because another node of this cluster would get the same result.
            Code::ChangeRefused,
            format!("the request to the other cluster failed: {error}; this request had no effect"),
        ),
    }
}

/// Returns the application's streams in the source cluster, excluding table feeds.
async fn streams_of(source: &Admin, application: &str) -> Result<Vec<String>, ApiError> {
    let streams = source.streams().await.map_err(remote_error)?.streams.into_iter();
    let names = streams.map(|stream| stream.name);
    let belongs_to_application =
        |name: &String| name.split('.').next() == Some(application) && !name.ends_with(".changes");
    Ok(names.filter(belongs_to_application).collect())
}

/// Adds the streams that the source may begin to write later. A takeover is refused if it would leave them behind.
fn add_implicit_streams(api: &Api, application: &str, streams: &mut Vec<String>) {
    let own = api.cluster.streams();
    for name in PlanMigration::implicit_streams(application) {
        // Events keep their offsets, so a stream with events of this cluster would block the migration.
        let is_empty_here = own.get(&name).is_none_or(|stream| stream.end.0 == 0);
        if is_empty_here && !streams.contains(&name) && streams.len() < MANIFEST_ITEMS_MAX {
            streams.push(name);
        }
    }
}

/// Returns all tables that exist in both clusters. For `documents`, it first creates the missing collections.
async fn common_tables(
    api: &Arc<Api>,
    headers: &HeaderMap,
    (source, application): (&Admin, &str),
    tables: &TableList,
) -> Result<Vec<MigrationTable>, ApiError> {
    // Creating the first collection may install the application and its internal tables, so read the catalog
    // afterwards.
    for table in &tables.tables {
        require(api, headers, source, (application, &table.name, &table.name)).await?;
    }
    let catalog = api.fresh_catalog().await?.1;
    let here = catalog.active_version(application).map(|version| &version.manifest);
    let both = tables
        .tables
        .iter()
        .filter(|table| here.is_some_and(|here| here.table(&table.name).is_some()));
    let both = both.map(|table| MigrationTable {
        from: table.name.clone(),
        to: table.name.clone(),
        program: String::new(),
        undo: String::new(),
        command: String::new(),
    });
    Ok(both.collect())
}

async fn read_tables(
    api: &Arc<Api>,
    headers: &HeaderMap,
    source: &Admin,
    requested: &MigrationRequest,
    tables: &TableList,
) -> Result<Vec<MigrationTable>, ApiError> {
    let mut read = Vec::new();
    for MigrationTableSpec {
        from,
        to,
        program,
        undo,
        command,
    } in &requested.tables
    {
        if tables.tables.iter().all(|table| table.name != *from) {
            let names: Vec<&str> = tables.tables.iter().map(|table| table.name.as_str()).collect();
            let detail = format!(
                "{} has no table {from:?} in the other cluster; its tables are {}; the request had no effect",
                requested.application,
                names.join(", ")
            );
            return Err(ApiError::new(Code::UnknownTable, detail));
        }
        let to = to.as_ref().unwrap_or(from);
        require(api, headers, source, (&requested.application, from, to)).await?;
        for program in program.iter().chain(undo) {
            programs::require_program(api, program).await?;
        }
        read.push(MigrationTable {
            from: from.clone(),
            to: to.clone(),
            program: adapt_program(&requested.application, program.as_ref()),
            undo: adapt_program(&requested.application, undo.as_ref()),
            command: command.clone().unwrap_or_default(),
        });
    }
    Ok(read)
}

/// Adapts a user's program to the application's row format.
fn adapt_program(application: &str, program: Option<&String>) -> String {
    match program {
        Some(program) if application == collections::APPLICATION => within_document(program),
        program => program.cloned().unwrap_or_default(),
    }
}

/// Wraps a program so that it transforms the document inside a collection's row. Files are left unchanged, and a
/// transformed document gets a different ETag.
fn within_document(program: &str) -> String {
    format!(
        ".document as $row | if $row.value then $row else ({{key, document: $row.document}} | ({program}\n)) as $new | \
         if $new == null then null else $row + {{document: $new, etag: ($row.etag + \"x\")}} end end"
    )
}

/// Creates a collection that is missing in this cluster, with its rules from the source cluster.
async fn require(
    api: &Arc<Api>,
    headers: &HeaderMap,
    source: &Admin,
    (application, from, to): (&str, &str, &str),
) -> Result<(), ApiError> {
    if application != collections::APPLICATION || collections::is_internal_table(from) {
        return Ok(());
    }
    let path = format!("/v1/collections/{}", client::escape(from));
    let collection: Collection = source.http().get_json(&path).await.map_err(remote_error)?;
    collections::require_with(api, headers, to, &collection.rules).await
}

fn record(id: ChangeId, change: &Change, migration: &Migration) -> MigrationRecord {
    let Migration {
        plan,
        paused,
        source_error: trouble,
        tables,
        streams,
    } = migration;
    let tables = plan.tables.iter().zip(tables);
    let streams = plan.streams.iter().zip(streams);
    let last = change.history.last().filter(|_| change.stage.is_final());
    MigrationRecord {
        id: id.0,
        stage: changes::show_stage(change.stage),
        application: plan.application.clone(),
        from: plan.from.clone(),
        cluster: plan.cluster.name(),
        follow: plan.follow,
        whole: plan.whole,
        paused: *paused,
        rows_per_second: plan.rate,
        trouble: Some(trouble.clone()).filter(|trouble| !trouble.is_empty()),
        tables: tables.map(|(spec, one)| table_record(spec, one)).collect(),
        streams: streams
            .map(|(name, one)| MigrationStreamRecord {
                name: name.clone(),
                taken: one.taken,
            })
            .collect(),
        ended: last.map(|event| event.index.0),
    }
}

fn table_record(spec: &MigrationTable, one: &TableProgress) -> MigrationTableRecord {
    MigrationTableRecord {
        from: spec.from.clone(),
        to: spec.to.clone(),
        program: Some(spec.program.clone()).filter(|program| !program.is_empty()),
        undo: Some(spec.undo.clone()).filter(|program| !program.is_empty()),
        command: Some(spec.command.clone()).filter(|command| !command.is_empty()),
        read: one.read,
        written: one.written,
        deleted: one.deleted,
        left_out: one.left_out,
        reached: one.reached.map(|index| index.0),
        stuck: one.stuck.as_ref().map(ToString::to_string),
    }
}
