//! `GET /v1/apps/{app}/remainders`, `POST …/remainders/purge` and `GET …/tables/{table}/remainders`

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Request;
use axum::http::HeaderMap;
use bytes::Bytes;
use client::wire::{
    Code, DiscardReport, DroppedValues, PlanCheck, PurgeRemaindersRequest, RemainderList, RemainderPage,
    RemainderParameters, RemainderSummary, RemainderValue, RemaindersPurged, Verdict,
};
use machine::limits::NAME_BYTES_MAX;
use machine::remainders::{self, Contents, Page, PurgeRemainders, Purpose, Store, Summary, Value};
use machine::{Action, Body, Caller, Catalog, Consistency, Index, Read, ReadValue, Right, Stage, TableId};

use crate::codes::{self, ApiError};
use crate::http::cursor;
use crate::http::error_sets::{READ, WRITE, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::http::json::parse;
use crate::limits::SCAN_ROWS_DEFAULT;
use crate::principal::principal_of;
use crate::service::{Api, Written};

/// The number of records per store in which a dry run looks for rewritten rows.
const SAMPLED_RECORDS_MAX: usize = 1000;
/// The number of keys per store that a dry run shows.
const SAMPLED_KEYS_MAX: usize = 5;

problems!(SummaryProblems: READ);
problems!(ValuesProblems: READ, &[Code::UnknownTable]);
problems!(PurgeProblems: WRITE, &[Code::UnknownApplication, Code::UnknownTable, Code::ChangeRefused]);

impl Parameters for RemainderParameters {
    const NAMES: &'static [&'static str] = &["limit", "cursor"];
}

/// Summarize an application's remainders
///
/// Remainders are the values that the cluster retains because a conversion or a move would lose them. The response
/// contains no keys or values. It names discarded fields only to a caller that may read their table.
#[utoipa::path(
    get, path = "/v1/apps/{app}/remainders", tag = "applications", operation_id = "summarize_remainders",
    responses((status = 200, description = "The counts and sizes.", body = RemainderList), SummaryProblems),
)]
pub(crate) async fn summary(
    api: Api,
    UrlPath(application): UrlPath<String>,
    headers: HeaderMap,
) -> Result<Json<RemainderList>, ApiError> {
    let (index, page) = read(&api, &application, remainders::Request::Summary).await?;
    let mut list = RemainderList::default();
    list.index = index.0;
    list.remainders = page.stores.into_iter().map(show_summary).collect();
    list.discarded = discard_report(
        &api.cluster.catalog(),
        &application,
        principal_of(&headers).caller.as_ref(),
    );
    Ok(Json(list))
}

fn discard_report(catalog: &Catalog, application: &str, caller: Option<&Caller>) -> Option<DiscardReport> {
    let discards = catalog.discards.get(application)?;
    catalog
        .changes
        .get(&discards.change)
        .filter(|it| it.stage == Stage::Finalized)?;
    let mut report = DiscardReport::default();
    report.change = discards.change.0;
    for (table, counts) in &discards.tables {
        let mut shown = DroppedValues::default();
        (shown.table, shown.examined, shown.dropped) = (table.clone(), counts.examined, counts.values);
        (shown.is_complete, shown.is_estimate) = (counts.is_complete, counts.is_estimate);
        shown.is_redacted = !catalog.allows(caller, &Action::within(Right::Read, application, table));
        if !shown.is_redacted {
            shown.fields = counts.fields.clone();
        }
        report.tables.push(shown);
    }
    Some(report)
}

/// List the values in a table's remainders
///
/// Returns one page. While the response has `next`, repeat the request with `cursor` set to it. A value that came from
/// another table is omitted unless the caller may also read that table.
#[utoipa::path(
    get, path = "/v1/apps/{app}/tables/{table}/remainders", tag = "reads", operation_id = "list_remainders",
    params(RemainderParameters),
    responses((status = 200, description = "The page.", body = RemainderPage), ValuesProblems),
)]
pub(crate) async fn values(
    api: Api,
    UrlPath((application, table)): UrlPath<(String, String)>,
    headers: HeaderMap,
    UrlQuery(parameters): UrlQuery<RemainderParameters>,
) -> Result<Json<RemainderPage>, ApiError> {
    let limit = parameters.limit.unwrap_or(SCAN_ROWS_DEFAULT);
    if limit == 0 {
        return Err(ApiError::malformed("limit must be at least 1"));
    }
    let position = Position::parse(parameters.cursor.as_deref())?;
    let (index, Page { mut stores, .. }) = read(&api, &application, remainders::Request::Summary).await?;
    let catalog = api.cluster.catalog();
    stores.retain(|store| store.table == table);
    let is_declared = (catalog.applications.get(&application)).is_some_and(|it| it.tables.contains_key(&table));
    if stores.is_empty() && !is_declared && parameters.cursor.is_none() {
        let detail = format!("{application} has no table {table:?}, and no remainders of such a table");
        return Err(ApiError::new(Code::UnknownTable, detail));
    }
    let caller = principal_of(&headers).caller;
    let may_read = |table: &str| catalog.allows(caller.as_ref(), &Action::within(Right::Read, &application, table));
    stores.retain(|it| may_list(catalog.stores(&application), it.store, may_read));
    // A step keeps the previous version's values in the old table, and not in a store.
    let old_table = catalog.table_before_step(&application, &table);
    let sources = stores.iter().map(|it| (it.store, it.purpose));
    let mut sources = BTreeMap::from_iter(sources.chain(old_table.map(|id| (id, Purpose::Previous))));
    let mut sources = sources.split_off(&position.table).into_iter();
    let mut response = RemainderPage::default();
    response.index = index.0;
    let Some((store, purpose)) = sources.next() else {
        return Ok(Json(response));
    };
    let after = position.key_in(store);
    let request = if old_table == Some(store) {
        remainders::Request::Dropped { table, after, limit }
    } else {
        remainders::Request::Values { store, after, limit }
    };
    let (index, page) = read(&api, &application, request).await?;
    let readable = page.values.into_iter().filter(|value| may_read(&value.table));
    response.index = index.0;
    response.values = readable.map(|value| show_value(value, purpose)).collect();
    response.next = match page.next {
        Some(key) => Some(Position::cursor(store, &key)),
        None => sources.next().map(|(next, _)| Position::cursor(next, &[])),
    };
    Ok(Json(response))
}

/// Returns whether a reader of a store's table may list the store. The cursors of a move's store contain source keys.
fn may_list(stores: &[Store], id: TableId, may_read: impl Fn(&str) -> bool) -> bool {
    let store = stores.iter().find(|store| store.id == id);
    store.is_some_and(|store| match &store.contents {
        Contents::Moved { moves, .. } => moves.moves.iter().all(|one| may_read(&one.spec.from)),
        Contents::Step { step, .. } => step.spec.table_names().all(|table| may_read(table)),
        Contents::Shape { .. } | Contents::Displaced { .. } | Contents::Fields { .. } => true,
    })
}

/// Purge remainders
///
/// Permanently deletes the values of reverted versions, displaced values, or both. The request is rejected below level
/// 4, while the application has an open change, and while a selected table is being converted.
#[utoipa::path(
    post, path = "/v1/apps/{app}/remainders/purge", tag = "applications", operation_id = "purge_remainders",
    request_body(content = PurgeRemaindersRequest, description = "The values to delete.", example = json!({"displaced": true})),
    responses((status = 200, description = "The index of the log entry that applied the request.", body = RemaindersPurged), PurgeProblems),
)]
pub(crate) async fn purge(
    api: Api,
    UrlPath(application): UrlPath<String>,
    request: Request,
) -> Result<Written<RemaindersPurged>, ApiError> {
    let request = api.buffer_json(request, "a purge request").await?;
    let body = purge_entry(application, &request.body)?;
    let response = |index: Index| {
        let mut purged = RemaindersPurged::default();
        purged.index = index.0;
        purged
    };
    api.commit(request, body, false, response).await
}

/// Validates the body of a purge request, and returns its log entry.
pub(crate) fn purge_entry(application: String, body: &Bytes) -> Result<Body, ApiError> {
    let request: PurgeRemaindersRequest = parse(body, "{\"table\", \"reverted\", \"displaced\"}")?;
    if !request.reverted && !request.displaced {
        return Err(ApiError::malformed(
            "the request selects no values: set `reverted` or `displaced` to true",
        ));
    }
    if request.table.as_ref().is_some_and(|table| table.len() > NAME_BYTES_MAX) {
        return Err(ApiError::malformed(format!(
            "`table` is too long: a name has at most {NAME_BYTES_MAX} bytes"
        )));
    }
    Ok(Body::PurgeRemainders(PurgeRemainders {
        application,
        table: request.table,
        reverted: request.reverted,
        displaced: request.displaced,
    }))
}

/// Reports the rows that have changed since a reverted version left values in them. Only a reader of the table gets keys.
pub(crate) async fn check_rewritten(
    api: &Api,
    application: &str,
    caller: Option<&Caller>,
) -> Result<Vec<PlanCheck>, ApiError> {
    let (catalog, mut checks) = (api.cluster.catalog(), Vec::new());
    if catalog.stores(application).is_empty() || !catalog.serves_application(application) {
        return Ok(checks);
    }
    let (_, Page { mut stores, .. }) = read(api, application, remainders::Request::Summary).await?;
    let is_reverted = |store: &Store| catalog.purpose_of(application, store) == Some(Purpose::Reverted);
    let displaced = stores.iter().filter(|it| it.purpose == Purpose::Displaced);
    let count: u64 = displaced.map(|it| it.totals.records).sum();
    if count > 0 && catalog.stores(application).iter().any(is_reverted) {
        let what = format!(
            "values that later writes have displaced, and that no upgrade restores: {count} so far (seachange app \
             remainders {application} TABLE)"
        );
        checks.push(PlanCheck::new("rewritten_rows", Verdict::Met, what));
    }
    stores.retain(|it| it.purpose == Purpose::Reverted && it.totals.rewritten > 0);
    for summary in stores {
        let mut what = format!(
            "rows of table {} that have values of the reverted version {} and have changed since: {}",
            summary.table,
            summary.version.unwrap_or_default(),
            summary.totals.rewritten
        );
        if catalog.allows(caller, &Action::within(Right::Read, application, &summary.table)) {
            let (store, after, limit) = (summary.store, Bytes::new(), SAMPLED_RECORDS_MAX);
            let (_, mut page) = read(api, application, remainders::Request::Values { store, after, limit }).await?;
            page.values
                .retain(|it| catalog.allows(caller, &Action::within(Right::Read, application, &it.table)));
            what += &describe_rewritten_keys(page.values);
        }
        checks.push(PlanCheck::new("rewritten_rows", Verdict::Met, what));
    }
    Ok(checks)
}

fn describe_rewritten_keys(mut values: Vec<Value>) -> String {
    values.retain(|value| value.is_rewritten);
    values.dedup_by(|one, other| one.key == other.key);
    let quote = |value: &Value| format!("{:?}", String::from_utf8_lossy(&value.key));
    let keys: Vec<String> = values.iter().take(SAMPLED_KEYS_MAX).map(quote).collect();
    if keys.is_empty() {
        String::new()
    } else {
        format!(" (for example {})", keys.join(", "))
    }
}

/// Performs a linearizable read. The caller must check the permissions for the result.
pub(crate) async fn read(
    api: &Api,
    application: &str,
    request: remainders::Request,
) -> Result<(Index, Page), ApiError> {
    let application = application.to_owned();
    let read = Read::Remainders { application, request };
    let result = api.read(read, Consistency::Linearizable).await?;
    let ReadValue::Remainders(page) = result.value else {
        return Err(codes::wrong_value());
    };
    Ok((result.index, *page))
}

/// A position in a scan of several tables in ascending order of their ids.
pub(crate) struct Position {
    pub table: TableId,
    after: Bytes,
}

impl Position {
    pub fn cursor(table: TableId, after: &[u8]) -> String {
        format!("{}-{}", table.0, cursor::to_hex(after))
    }

    /// Decodes a cursor. An absent or empty one denotes the start of the scan.
    pub fn parse(text: Option<&str>) -> Result<Position, ApiError> {
        let text = text.filter(|text| !text.is_empty()).unwrap_or("0-");
        let position = text.split_once('-').and_then(|(table, after)| {
            Some(Position {
                table: TableId(table.parse().ok()?),
                after: cursor::from_hex(after)?,
            })
        });
        position.ok_or_else(|| ApiError::malformed("the cursor is invalid: use the previous page's `next`"))
    }

    /// Returns the key after which the scan of `table` continues. It is empty at the start of a table.
    pub fn key_in(&self, table: TableId) -> Bytes {
        if table == self.table {
            self.after.clone()
        } else {
            Bytes::new()
        }
    }
}

fn show_summary(store: Summary) -> RemainderSummary {
    let mut shown = RemainderSummary::default();
    shown.table = store.table;
    shown.version = store.version.map(|version| version.0);
    shown.purpose = purpose_name(store.purpose).to_owned();
    shown.count = store.totals.records;
    shown.bytes = store.totals.bytes;
    shown.rewritten = store.totals.rewritten;
    shown
}

fn show_value(value: Value, purpose: Purpose) -> RemainderValue {
    let mut shown = RemainderValue::default();
    shown.table = value.table;
    shown.key = value.key;
    shown.pointer = value.pointer;
    shown.value = value.value;
    shown.version = value.version.0;
    shown.purpose = purpose_name(purpose).to_owned();
    shown.is_rewritten = value.is_rewritten;
    shown
}

fn purpose_name(purpose: Purpose) -> &'static str {
    match purpose {
        Purpose::Active => "active",
        Purpose::Previous => "previous",
        Purpose::Reverted => "reverted",
        Purpose::Displaced => "displaced",
    }
}

#[cfg(test)]
mod tests {
    use machine::{ChangeId, Direction, RunningMoves, Shape, StoredMove, TableMove, TimeMs, Version};

    use super::*;

    fn move_from(table: &str) -> StoredMove {
        StoredMove {
            spec: TableMove {
                from: table.into(),
                to: "users".into(),
                since: Version(2),
                forward: Direction::default(),
                back: Direction::default(),
            },
            from: TableId(1),
            from_shape: Shape(1),
            to: TableId(2),
            to_shape: Shape(1),
            is_converted: false,
            is_linked: true,
            reached: Bytes::new(),
            scanned: 0,
            since: TimeMs(0),
            done: None,
            clashes: 0,
            failed: 0,
            samples: Vec::new(),
        }
    }

    #[test]
    fn listing_requires_every_source_table() {
        let moves = RunningMoves {
            change: ChangeId(1),
            to: Version(2),
            moves: vec![move_from("users"), move_from("codes")],
            links: TableId(3),
            switched: true,
            approved: false,
            paused: false,
            rate: 1,
        };
        let (id, target, restored) = (TableId(4), None, Bytes::new());
        let stores = [Store {
            is_foreign: false,
            copied_from: None,
            id,
            table: "users".into(),
            version: Version(2),
            contents: Contents::Moved {
                moves,
                target,
                restored,
            },
        }];
        assert!(may_list(&stores, id, |_| true));
        assert!(!may_list(&stores, id, |table| table == "users"));
        assert!(!may_list(&[], id, |_| true));
    }
}
