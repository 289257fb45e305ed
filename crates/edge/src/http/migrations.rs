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
    Arrived, ArrivedRow, Body, Catalog, Change, ChangeId, ClusterId, Index, Migration, MigrationTable, PlanMigration,
    Shape, SteerMigration, Subject, TakeRows, TimeMs,
};

use super::body::{self, Media};
use super::extract::UrlPath;
use super::problems::{ANY, WRITE, problems};
use super::{Api, changes, check_numbers, collections, coming, parse, programs, sent};
use crate::codes::Refusal;
use crate::forward::Forward;
use crate::limits::{DOCUMENT_BODY_BYTES_MAX, OTHER_CLUSTER_TIME_MAX, ROWS_BODY_BYTES_MAX};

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
pub(super) async fn list(State(api): State<Arc<Api>>) -> Result<Json<MigrationList>, Refusal> {
    let (index, catalog) = api.decided_catalog().await?;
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
pub(super) async fn plan(State(api): State<Arc<Api>>, request: Request) -> Result<Response, Refusal> {
    body::check_media(request.headers(), Media::Json)?;
    let headers = request.headers().clone();
    let request = api.take(request, DOCUMENT_BODY_BYTES_MAX, "a migration").await?;
    let form = "{\"from\": [addresses], \"application\", \"tables\", \"follow\", \"rows_per_second\", \"within_ms\"}";
    let asked: MigrationRequest = parse(&request.body, form)?;
    check_numbers([asked.rows_per_second, asked.within_ms])?;
    if asked.from.is_empty() {
        return plan_sent(&api, request, &asked).await;
    }
    let there = other_cluster(&api, &asked.from)?;
    let (cluster, tables) = look_there(&there, &asked.application).await?;
    let events = asked.events.unwrap_or(asked.follow && asked.tables.is_empty());
    let mut streams = match events {
        true => streams_of(&there, &asked.application).await?,
        false => Vec::new(),
    };
    let tables = match asked.tables.is_empty() {
        true => of_both(&api, &headers, (&there, &asked.application), &tables).await?,
        false => read_tables(&api, &headers, &there, &asked, &tables).await?,
    };
    if let Some(change) = under_way(&api.decided_catalog().await?.1, cluster, &asked, &tables) {
        return Ok(Json(Planned { change: change.0 }).into_response());
    }
    let whole = events && asked.tables.iter().all(|table| table.command.is_none());
    if asked.follow && whole {
        add_implicit_streams(&api, &asked.application, &mut streams);
    }
    if asked.follow {
        coming::announce(&api, &there, cluster).await?;
    }
    let plan = PlanMigration {
        application: asked.application,
        from: asked.from,
        cluster,
        tables,
        streams,
        since: None,
        follow: asked.follow,
        whole,
        rate: asked.rows_per_second.unwrap_or(RATE_DEFAULT),
        deadline: deadline(&api, asked.within_ms),
    };
    api.planned(request, Body::PlanMigration(plan)).await
}

/// Returns the deadline in log time, which stays consistent across leader changes.
fn deadline(api: &Api, within_ms: Option<u64>) -> Option<TimeMs> {
    within_ms.map(|within| TimeMs(api.now().log.0.saturating_add(within)))
}

/// Returns a running migration with the same source and tables, so that a repeated request is idempotent.
fn under_way(
    catalog: &Catalog,
    cluster: ClusterId,
    asked: &MigrationRequest,
    tables: &[MigrationTable],
) -> Option<ChangeId> {
    let mut all = catalog.migrations_from(cluster);
    let same = |(_, _, migration): &(ChangeId, &Change, &Migration)| {
        let plan = &migration.plan;
        plan.application == asked.application && plan.follow == asked.follow && plan.tables == tables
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
pub(super) async fn take(
    State(api): State<Arc<Api>>,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Response, Refusal> {
    body::check_media(request.headers(), Media::Json)?;
    let request = api.take(request, ROWS_BODY_BYTES_MAX, "rows").await?;
    let json = request.body.clone();
    let parsing = move || parse(&json, "{\"table\", \"rows\": [{\"key\", \"document\"}], \"all\"}");
    let asked: MigrationRows = api.workers.run_if_large(request.body.len(), parsing).await?;
    let catalog = api.decided_catalog().await?.1;
    let unknown = || {
        Refusal::new(
            Code::UnknownChange,
            format!(
                "there is no migration {id} that accepts rows for table {:?}",
                asked.table
            ),
        )
    };
    let mut migrations = catalog.migrations();
    let (.., migration) = migrations.find(|(one, ..)| one.0 == id).ok_or_else(unknown)?;
    let place = migration.plan.tables.iter().position(|table| table.to == asked.table);
    let place = place.filter(|_| migration.plan.from.is_empty()).ok_or_else(unknown)?;
    let before = migration.tables[place].clone();
    let application = catalog.in_force(&migration.plan.application);
    let spec = application.and_then(|version| version.manifest.table(&asked.table));
    let shape = spec.map_or(Shape(1), |spec| spec.shape);
    let is_documents = migration.plan.application == collections::APPLICATION && !collections::is_own(&asked.table);
    let mut rows = Vec::with_capacity(asked.rows.len());
    for (number, row) in (before.read + 1..).zip(asked.rows) {
        let document = match row.document {
            Some(document) if is_documents => Some(sent::as_row(&api, &asked.table, &row.key, document).await?),
            document => document,
        };
        let stored = document.as_deref().filter(|_| is_documents);
        let until = stored.and_then(sent::explicit_expiry);
        rows.push(ArrivedRow {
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
    let body = Body::TakeRows(TakeRows {
        change: ChangeId(id),
        table: place as u64,
        after: before.cursor.clone(),
        rows,
        next,
        reached: asked.all.then_some(Index(0)),
    });
    let api_here = api.clone();
    api.done(request, body, false, move |index| {
        let catalog = api_here.cluster.catalog();
        let change = catalog.changes.get(&ChangeId(id)).map(|change| &change.subject);
        let now = match change {
            Some(Subject::Migration(migration)) => migration.tables.get(place).cloned().unwrap_or_default(),
            _ => Arrived::default(),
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
pub(super) async fn steer(
    State(api): State<Arc<Api>>,
    UrlPath(id): UrlPath<u64>,
    request: Request,
) -> Result<Response, Refusal> {
    body::check_media(request.headers(), Media::Json)?;
    let request = api.take(request, DOCUMENT_BODY_BYTES_MAX, "a step").await?;
    let asked: MigrationStep = parse(&request.body, "{\"paused\", \"rows_per_second\", \"skip\"}")?;
    check_numbers([asked.rows_per_second])?;
    let body = Body::SteerMigration(SteerMigration {
        change: ChangeId(id),
        paused: asked.paused,
        rate: asked.rows_per_second,
        skip: asked.skip,
        trouble: None,
    });
    api.done(request, body, true, |index| MigrationSteered { index: index.0 })
        .await
}

/// Plans a migration whose rows are sent by a client.
async fn plan_sent(api: &Arc<Api>, request: Forward, asked: &MigrationRequest) -> Result<Response, Refusal> {
    let mut tables = Vec::new();
    for table in &asked.tables {
        for program in table.program.iter() {
            programs::require_program(api, program).await?;
        }
        tables.push(MigrationTable {
            from: table.from.clone(),
            to: table.to.clone().unwrap_or_else(|| table.from.clone()),
            program: of_document(&asked.application, table.program.as_ref()),
            undo: String::new(),
            command: table.command.clone().unwrap_or_default(),
        });
    }
    let plan = PlanMigration {
        application: asked.application.clone(),
        from: Vec::new(),
        cluster: ClusterId(0),
        tables,
        streams: Vec::new(),
        since: None,
        follow: false,
        whole: false,
        rate: asked.rows_per_second.unwrap_or(RATE_DEFAULT),
        deadline: deadline(api, asked.within_ms),
    };
    api.planned(request, Body::PlanMigration(plan)).await
}

/// Returns a client for another cluster. Its requests are served by that cluster itself, even after a handover.
pub(super) fn other_cluster(api: &Api, addresses: &[String]) -> Result<Admin, Refusal> {
    let options = Options::new(addresses).named("another cluster");
    let there = Admin::new(api.environment.clone(), options.deadline(OTHER_CLUSTER_TIME_MAX));
    let there = there.map_err(|error| Refusal::malformed(format!("{error}; the request had no effect")))?;
    Ok(there.here())
}

/// Returns the source cluster's id and the application's tables in that cluster.
async fn look_there(there: &Admin, application: &str) -> Result<(ClusterId, TableList), Refusal> {
    let cluster = cluster_of(&there.status().await.map_err(no_answer)?)?;
    let tables = there.tables(application).await.map_err(no_answer)?;
    Ok((cluster, tables))
}

/// Parses the cluster id in a status response.
pub(super) fn cluster_of(status: &Status) -> Result<ClusterId, Refusal> {
    let cluster = u64::from_str_radix(&status.cluster, 16).map(ClusterId);
    cluster.map_err(|error| {
        let why = format!(
            "the other cluster reported the invalid id {:?}: {error}",
            status.cluster
        );
        Refusal::new(Code::Unavailable, why)
    })
}

pub(super) fn no_answer(error: Error) -> Refusal {
    match &error {
        Error::Problem(problem) if problem.code == Code::UnknownApplication => Refusal::new(
            Code::UnknownApplication,
            format!("in the other cluster, {}; the request had no effect", problem.detail),
        ),
        _ => Refusal::new(
            // The code is not retryable, because another node of this cluster would get the same result.
            Code::ChangeRefused,
            format!("the request to the other cluster failed: {error}; this request had no effect"),
        ),
    }
}

/// Returns the application's streams in the source cluster, excluding table feeds.
async fn streams_of(there: &Admin, application: &str) -> Result<Vec<String>, Refusal> {
    let streams = there.streams().await.map_err(no_answer)?.streams.into_iter();
    let names = streams.map(|stream| stream.name);
    let is_its = |name: &String| name.split('.').next() == Some(application) && !name.ends_with(".changes");
    Ok(names.filter(is_its).collect())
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
async fn of_both(
    api: &Arc<Api>,
    headers: &HeaderMap,
    (there, application): (&Admin, &str),
    tables: &TableList,
) -> Result<Vec<MigrationTable>, Refusal> {
    // Creating the first collection may install the application and its internal tables, so read the catalog
    // afterwards.
    for table in &tables.tables {
        require(api, headers, there, (application, &table.name, &table.name)).await?;
    }
    let catalog = api.decided_catalog().await?.1;
    let here = catalog.in_force(application).map(|version| &version.manifest);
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
    there: &Admin,
    asked: &MigrationRequest,
    tables: &TableList,
) -> Result<Vec<MigrationTable>, Refusal> {
    let mut read = Vec::new();
    for MigrationTableSpec {
        from,
        to,
        program,
        undo,
        command,
    } in &asked.tables
    {
        if tables.tables.iter().all(|table| table.name != *from) {
            let names: Vec<&str> = tables.tables.iter().map(|table| table.name.as_str()).collect();
            let why = format!(
                "{} has no table {from:?} in the other cluster; its tables are {}; the request had no effect",
                asked.application,
                names.join(", ")
            );
            return Err(Refusal::new(Code::UnknownTable, why));
        }
        let to = to.as_ref().unwrap_or(from);
        require(api, headers, there, (&asked.application, from, to)).await?;
        for program in program.iter().chain(undo) {
            programs::require_program(api, program).await?;
        }
        read.push(MigrationTable {
            from: from.clone(),
            to: to.clone(),
            program: of_document(&asked.application, program.as_ref()),
            undo: of_document(&asked.application, undo.as_ref()),
            command: command.clone().unwrap_or_default(),
        });
    }
    Ok(read)
}

/// Adapts a user's program to the application's row format.
fn of_document(application: &str, program: Option<&String>) -> String {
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
    there: &Admin,
    (application, from, to): (&str, &str, &str),
) -> Result<(), Refusal> {
    if application != collections::APPLICATION || collections::is_own(from) {
        return Ok(());
    }
    let path = format!("/v1/collections/{}", client::escape(from));
    let collection: Collection = there.http().get_json(&path).await.map_err(no_answer)?;
    collections::require_with(api, headers, to, &collection.rules).await
}

fn record(id: ChangeId, change: &Change, migration: &Migration) -> MigrationRecord {
    let Migration {
        plan,
        paused,
        trouble,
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

fn table_record(spec: &MigrationTable, one: &Arrived) -> MigrationTableRecord {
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
