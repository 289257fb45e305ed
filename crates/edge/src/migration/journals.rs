//! `/v1/journals`: the source cluster's side of a verified migration.

use axum::Json;
use axum::extract::Request;
use axum::http::{HeaderMap, Uri};
use client::wire::{Code, JournalChanged, JournalList, JournalRecord};
use machine::limits::MANIFEST_ITEMS_MAX;
use machine::log::codec::Codec;
use machine::migration::model::journal::{ControlJournal, JournalStep, PageRequest};
use machine::{Action, Body, ClusterId, Consistency, Feature, Right};

use super::remainders;
use crate::codes::ApiError;
use crate::http::error_sets::{CALL, READ, WRITE, problems};
use crate::http::extract::{UrlPath, parameter_bytes};
use crate::principal::principal_of;
use crate::service::{Api, Written};
use crate::tables::remainders::Position;

problems!(ListProblems: READ, CALL);
problems!(ReaderProblems: WRITE, &[Code::ChangeRefused]);
problems!(PageProblems: READ);

/// List the journals
///
/// A journal records all changes to an application's rows for the clusters that migrate the application.
#[utoipa::path(
    get, path = "/v1/journals", tag = "migrations", operation_id = "list_journals",
    params((
        "previous" = Option<String>, Query, example = "ledger",
        description = "An application whose open upgrade's retained values are counted. The caller must be its reader."
    ), ("cursor" = Option<String>, Query, description = "The position at which that count continues.", example = "0-")),
    responses((status = 200, description = "The journals, ordered by application.", body = JournalList), ListProblems),
)]
pub(crate) async fn list(api: Api, uri: Uri, headers: HeaderMap) -> Result<Json<JournalList>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let mut list = JournalList::default();
    list.index = index.0;
    list.enabled = catalog.has(Feature::VerifiedMigrations);
    list.history = catalog.history().map_or(0, |history| history.0);
    for (application, journal) in &catalog.journals {
        let mut record = JournalRecord::default();
        record.application.clone_from(application);
        record.readers = journal.readers.keys().map(|cluster| cluster.name()).collect();
        record.has_digests = !journal.needs_backfill;
        list.journals.push(record);
    }
    list.remainders = remainders::counts(&api, &catalog).await?;
    list.retained_tables = remainders::retained_tables(&api, &catalog).await?;
    list.held_applications = catalog.held_schedules().map(str::to_owned).collect();
    if let Some(name) = parameter_bytes(&uri, "previous") {
        let name = String::from_utf8_lossy(&name).into_owned();
        api.require(&catalog, &principal_of(&headers), &Action::with(Right::Read, &name))?;
        let cursor = parameter_bytes(&uri, "cursor").unwrap_or_default();
        let position = Position::parse(Some(&String::from_utf8_lossy(&cursor)))?;
        list.previous_values = Some(remainders::previous_values(&api, &catalog, &name, &position).await?);
    }
    Ok(Json(list))
}

/// Add a reader to a journal
///
/// From the returned log index on, all changes to the application's rows are retained for as long as stream events are.
/// The target cluster of a migration makes this request.
#[utoipa::path(
    put, path = "/v1/journals/{app}/readers/{cluster}", tag = "migrations", operation_id = "add_journal_reader",
    params(("cluster" = String, Path, description = "The id of the cluster that reads.", example = "00000000000000a1")),
    responses((status = 200, description = "The index of the log entry that applied the request.", body = JournalChanged), ReaderProblems),
)]
pub(crate) async fn add_reader(
    api: Api,
    UrlPath((application, cluster)): UrlPath<(String, String)>,
    request: Request,
) -> Result<Written<JournalChanged>, ApiError> {
    let cluster = parse_cluster(&cluster)?;
    control(&api, request, application, JournalStep::AddReader { cluster }).await
}

/// Remove a reader from a journal
///
/// Removing the last reader discards the recorded changes. If the reader's migration is still running, it adds itself
/// again and scans all rows.
#[utoipa::path(
    delete, path = "/v1/journals/{app}/readers/{cluster}", tag = "migrations", operation_id = "remove_journal_reader",
    params(("cluster" = String, Path, description = "The id of the cluster that reads.", example = "00000000000000a1")),
    responses((status = 200, description = "The index of the log entry that applied the request.", body = JournalChanged), ReaderProblems),
)]
pub(crate) async fn remove_reader(
    api: Api,
    UrlPath((application, cluster)): UrlPath<(String, String)>,
    request: Request,
) -> Result<Written<JournalChanged>, ApiError> {
    let cluster = parse_cluster(&cluster)?;
    control(&api, request, application, JournalStep::RemoveReader { cluster }).await
}

/// Read a page of changes and rows
///
/// The request and the response are in the binary format that the target cluster of a migration uses. A page has about
/// 1 MiB.
#[utoipa::path(
    post, path = "/v1/journals/{app}/pages", tag = "migrations", operation_id = "read_journal_page",
    params(
        ("remainders" = Option<bool>, Query, description = "Whether to include the values that rows lose in an earlier shape.", example = true),
        ("commands" = Option<bool>, Query, description = "Whether to identify the command that made each change.", example = true),
    ),
    request_body(content = Vec<u8>, description = "The position and the tables to read.", content_type = "application/octet-stream"),
    responses(
        (status = 200, description = "One page.", body = Vec<u8>, content_type = "application/octet-stream"),
        PageProblems,
    ),
)]
pub(crate) async fn page(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Vec<u8>, ApiError> {
    let has_remainders = parameter_bytes(request.uri(), "remainders").is_some_and(|value| value == "true");
    let has_commands = parameter_bytes(request.uri(), "commands").is_some_and(|value| value == "true");
    let request = api.buffer(request, "a page request").await?;
    let request = PageRequest::from_bytes(&request.body)
        .map_err(|error| ApiError::malformed(format!("the page request cannot be decoded: {error}")))?;
    if request.tables.len() > MANIFEST_ITEMS_MAX {
        let message = format!("a page request must name at most {MANIFEST_ITEMS_MAX} tables");
        return Err(ApiError::malformed(message));
    }
    api.read_barrier(Consistency::Linearizable).await?;
    let mut page = api.cluster.source_page(application, request).await?;
    if !has_remainders {
        page.omit_extensions();
    }
    if !has_commands {
        page.omit_commands();
    }
    Ok(page.to_bytes())
}

async fn control(
    api: &Api,
    request: Request,
    application: String,
    step: JournalStep,
) -> Result<Written<JournalChanged>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    let body = Body::ControlJournal(ControlJournal { application, step });
    api.commit(request, body, true, |index| {
        let mut changed = JournalChanged::default();
        changed.index = index.0;
        changed
    })
    .await
}

fn parse_cluster(id: &str) -> Result<ClusterId, ApiError> {
    let parsed = u64::from_str_radix(id, 16).map(ClusterId);
    parsed.map_err(|_| ApiError::malformed(format!("{id:?} is not a valid cluster id; the request had no effect")))
}
