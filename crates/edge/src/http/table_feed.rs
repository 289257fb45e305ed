//! `GET`, `PUT` and `DELETE /v1/apps/{app}/tables/{table}/changes`: rows, and then each change of them.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use client::wire::{ChangedBy, Code, FeedSwitched, FollowedRow, RowChange, RowChangesParameters};
use machine::limits::SCAN_ROWS_MAX;
use machine::{
    Body, ChangePage, ChangesFrom, Consistency, EXPIRY, Index, Offset, Read, ReadError, ReadValue, SwitchFeed,
    WantedChanges, feed_of,
};

use super::events::{self, Span, Woken};
use super::extract::{Parameters, UrlPath, UrlQuery};
use super::feed::{Feed, Form};
use super::place::{FeedCursor, InFeed, Place};
use super::problems::{READ, WRITE, problems};
use super::{Api, tables};
use crate::codes::{self, Refusal};
use crate::limits::{DOCUMENT_BODY_BYTES_MAX, EVENT_PAGE_BYTES};

problems!(FollowProblems: READ, &[
    Code::UnknownTable,
    Code::FeedOff,
    Code::ChangesGone,
    Code::MigrationFailed,
]);
problems!(SwitchProblems: WRITE, &[Code::UnknownTable, Code::ChangeRefused]);

impl Parameters for RowChangesParameters {
    const NAMES: &'static [&'static str] = &["from", "cursor", "prefix", "follow"];
    const NUMBERS: &'static [&'static str] = &["from"];
}

/// Follow a table
///
/// Its rows, and then each change of them in the order of the log: as lines of JSON, or as server-sent events. A record with `complete`
/// says that all rows have come as they were with that entry. A row comes in the shape that the version in force reads, a change in the
/// one in which it was written; `shape` names it. Each record has a `cursor`, with which any node goes on behind it; browsers
/// send it back by themselves. The table's feed must be on: `PUT` switches it on.
#[utoipa::path(
    get, path = "/v1/apps/{app}/tables/{table}/changes", tag = "reads", operation_id = "follow_table",
    params(
        ("app" = String, Path, description = "The application's name.", example = "ledger"),
        ("table" = String, Path, description = "The table's name.", example = "accounts"),
        RowChangesParameters,
        ("Last-Event-ID" = Option<String>, Header, description = "The cursor of the last record that came."),
    ),
    responses(
        (status = 200, description = "Rows and changes.", content(
            (RowChange = "application/x-ndjson"), (RowChange = "text/event-stream"),
        )),
        (status = 204, description = "Server-sent events that are resumed: all of them came."),
        FollowProblems,
    ),
)]
pub(super) async fn follow(
    State(api): State<Arc<Api>>,
    UrlPath((application, table)): UrlPath<(String, String)>,
    UrlQuery(parameters): UrlQuery<RowChangesParameters>,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    let form = Form::of(&headers);
    let last = headers.get("last-event-id").and_then(|value| value.to_str().ok());
    let cursor = last.or(parameters.cursor.as_deref());
    let cursor = cursor.filter(|cursor| !cursor.is_empty());
    // Behind this nothing is missing here that the cursor's node may have had.
    let shown = api.shown(Consistency::Linearizable).await?;
    let place = match (cursor, parameters.from) {
        (Some(cursor), _) => {
            let cursor: FeedCursor = cursor.parse().map_err(Refusal::malformed)?;
            if cursor.is_foreign(api.cluster.catalog().history()) {
                return Err(codes::of_read(&ReadError::ChangesGone { table }));
            }
            cursor.place
        }
        (None, Some(from)) if from > shown.0 + 1 => {
            let why =
                format!("there is no entry {from} yet: the last is {shown}; leave `from` out to begin with the rows");
            return Err(Refusal::malformed(why));
        }
        (None, Some(from)) => Place::Entry(Index(from)),
        (None, None) => Place::Begin,
    };
    let span = Span {
        stream: feed_of(&application, &table),
        next: Offset(0),
        left: u64::MAX,
        end: None,
        version: None,
        api,
    };
    let mut followed = Followed {
        span,
        application,
        table: tables::plain(table)?,
        prefix: parameters.prefix.unwrap_or_default().into(),
        follow: parameters.follow,
        form,
        place,
        seen: shown,
        is_told: true,
        ready: Vec::new(),
    };
    // The first page is read before the answer begins: what is wrong is a problem and not an empty body.
    followed.read_on().await?;
    followed.require_there().await?;
    if form.is_again(&headers) && followed.ready.is_empty() && followed.is_through() {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Ok(form.answer(followed))
}

/// Switch a table's feed on
///
/// From the entry of the answer on, all changes of the table's rows are kept, as long as events of streams are. That costs each write of a
/// row the write of an event.
#[utoipa::path(
    put, path = "/v1/apps/{app}/tables/{table}/changes", tag = "applications", operation_id = "switch_feed_on",
    params(
        ("app" = String, Path, description = "The application's name.", example = "ledger"),
        ("table" = String, Path, description = "The table's name.", example = "accounts"),
    ),
    responses((status = 200, description = "The entry.", body = FeedSwitched), SwitchProblems),
)]
pub(super) async fn switch_on(
    state: State<Arc<Api>>,
    path: UrlPath<(String, String)>,
    request: Request,
) -> Result<Response, Refusal> {
    switch(state, path, request, true).await
}

/// Switch a table's feed off
///
/// Whoever follows the table begins again with the rows once it is on again.
#[utoipa::path(
    delete, path = "/v1/apps/{app}/tables/{table}/changes", tag = "applications", operation_id = "switch_feed_off",
    params(
        ("app" = String, Path, description = "The application's name.", example = "ledger"),
        ("table" = String, Path, description = "The table's name.", example = "accounts"),
    ),
    responses((status = 200, description = "The entry.", body = FeedSwitched), SwitchProblems),
)]
pub(super) async fn switch_off(
    state: State<Arc<Api>>,
    path: UrlPath<(String, String)>,
    request: Request,
) -> Result<Response, Refusal> {
    switch(state, path, request, false).await
}

async fn switch(
    State(api): State<Arc<Api>>,
    UrlPath((application, table)): UrlPath<(String, String)>,
    request: Request,
    on: bool,
) -> Result<Response, Refusal> {
    let request = api.take(request, DOCUMENT_BODY_BYTES_MAX, "nothing").await?;
    let body = Body::SwitchFeed(SwitchFeed { application, table, on });
    api.done(request, body, true, |index| FeedSwitched { on, index: index.0 })
        .await
}

/// A table that somebody follows.
struct Followed {
    span: Span,
    application: String,
    table: String,
    prefix: Bytes,
    follow: bool,
    form: Form,
    place: Place,
    /// All changes up to this entry have been looked at, once the rows have come.
    seen: Index,
    /// Whether the last record that came has the cursor of this place.
    is_told: bool,
    /// Records that were read and not sent yet.
    ready: Vec<u8>,
}

impl Feed for Followed {
    async fn next(&mut self) -> Result<Option<Bytes>, String> {
        let api = self.span.api.clone();
        let (begun, heartbeat) = (api.environment.clock.now(), api.limits.heartbeat);
        let said = |refusal: Refusal| refusal.0.detail.clone();
        loop {
            if !self.ready.is_empty() {
                return Ok(Some(std::mem::take(&mut self.ready).into()));
            }
            if self.is_through() {
                return Ok(None);
            }
            let before = self.place.clone();
            self.read_on().await.map_err(said)?;
            let is_quiet = self.ready.is_empty() && self.place == before;
            let woken = if is_quiet { self.span.wait().await } else { Woken::Grown };
            // Changes of other rows than those that are wanted may wake it all the time.
            let waited = api.environment.clock.now() - begun;
            match woken {
                Woken::Stopped => return Ok(None),
                Woken::Grown if !self.ready.is_empty() || waited < heartbeat => {}
                Woken::Grown | Woken::Heartbeat if is_quiet => {
                    self.require_there().await.map_err(said)?;
                    return self.sign_of_life().map(Some).map_err(said);
                }
                Woken::Grown | Woken::Heartbeat => return Ok(Some(self.form.heartbeat())),
            }
        }
    }
}

impl Followed {
    /// Reads the next records, which may be none.
    async fn read_on(&mut self) -> Result<(), Refusal> {
        match self.place.clone() {
            Place::Begin => {
                // Rows that change while others are read come again, with their changes since now.
                let now = self.changes(ChangesFrom::End, None).await?;
                self.rows(now.since, now.end, Bytes::new()).await
            }
            Place::Entry(index) => {
                let page = self.changes(ChangesFrom::Entry(index), None).await?;
                self.show(page, None).await
            }
            Place::Feed { since, at } => match at {
                InFeed::Rows { next, after, .. } => self.rows(since, next, after).await,
                InFeed::Changes { next, complete } => {
                    self.span.next = next;
                    let page = self.changes(ChangesFrom::Offset(next), Some(since)).await?;
                    self.show(page, complete).await
                }
            },
        }
    }

    /// Whether all has come that was there, where nobody waits for more.
    fn is_through(&self) -> bool {
        let (Place::Feed { at, .. }, Some(end)) = (&self.place, self.span.end) else {
            return false;
        };
        matches!(at, InFeed::Changes { next, complete: None } if *next >= end)
    }

    /// Refuses a place behind the end of the feed: that is of another history, and changes would pass it by.
    async fn require_there(&self) -> Result<(), Refusal> {
        let next = match &self.place {
            Place::Feed {
                at: InFeed::Rows { next, .. } | InFeed::Changes { next, .. },
                ..
            } => *next,
            Place::Begin | Place::Entry(_) => return Ok(()),
        };
        match events::ends_before(&self.span.api, &self.span.stream, next).await {
            Some(_) => Err(codes::of_read(&ReadError::ChangesGone {
                table: self.table.clone(),
            })),
            None => Ok(()),
        }
    }

    /// What says that the connection lives: with a cursor, if there were changes that are not wanted here. One of long ago may not be
    /// there any more when somebody wants to go on with it.
    fn sign_of_life(&mut self) -> Result<Bytes, Refusal> {
        if self.is_told {
            return Ok(self.form.heartbeat());
        }
        self.put(self.seen, None, None)?;
        Ok(std::mem::take(&mut self.ready).into())
    }

    async fn changes(&self, from: ChangesFrom, since: Option<Index>) -> Result<ChangePage, Refusal> {
        let wanted = WantedChanges {
            application: self.application.clone(),
            table: self.table.clone(),
            from,
            since,
            bytes_max: EVENT_PAGE_BYTES,
        };
        let page = self.span.api.cluster.changes(wanted).await;
        page.map_err(|error| codes::of_read(&error))
    }

    /// A page of rows.
    async fn rows(&mut self, since: Index, next: Offset, after: Bytes) -> Result<(), Refusal> {
        let start = match after.is_empty() {
            true => self.prefix.clone(),
            false => [&after, &[0][..]].concat().into(),
        };
        let read = Read::Scan {
            application: self.application.clone(),
            table: self.table.clone(),
            start,
            end: tables::after_prefix(&self.prefix),
            limit: SCAN_ROWS_MAX,
            reverse: false,
        };
        // The version that answers may change meanwhile, and with it the shape.
        let (shape, answer) = loop {
            let before = self.shape();
            let answer = self.span.api.read(read.clone(), Consistency::Linearizable).await?;
            self.span.api.caught_up(answer.index).await;
            if self.shape() == before {
                break (before, answer);
            }
        };
        let ReadValue::Pairs { pairs, more } = answer.value else {
            return Err(codes::wrong_value());
        };
        let last = answer.index;
        for (key, document) in pairs {
            let after = key.clone();
            let at = InFeed::Rows { next, last, after };
            self.place = Place::Feed { since, at };
            let row = FollowedRow {
                expires_at_ms: self.expires_at(&key).await?,
                key,
                document: Some((shape, document)),
            };
            self.put(last, None, Some(row))?;
        }
        if !more {
            let complete = Some(last);
            let at = InFeed::Changes { next, complete };
            self.place = Place::Feed { since, at };
        }
        Ok(())
    }

    /// When a row is deleted by itself.
    async fn expires_at(&self, key: &Bytes) -> Result<Option<u64>, Refusal> {
        let catalog = self.span.api.cluster.catalog();
        let tables = catalog.applications.get(&self.application).map(|known| &known.tables);
        let table = tables.and_then(|tables| tables.get(&self.table));
        if !table.is_some_and(|table| catalog.expiring.contains(table)) {
            return Ok(None);
        }
        let read = Read::Get {
            application: self.application.clone(),
            table: format!("{EXPIRY}{}", self.table),
            key: key.clone(),
        };
        match self.span.api.read(read, Consistency::Stale).await?.value {
            ReadValue::Document(at) => Ok(at.and_then(|at| std::str::from_utf8(&at).ok()?.parse().ok())),
            _ => Err(codes::wrong_value()),
        }
    }

    /// The shape in which documents are read now.
    fn shape(&self) -> u16 {
        let catalog = self.span.api.cluster.catalog();
        let version = catalog.in_force(&self.application);
        let spec = version.and_then(|version| version.manifest.table(&self.table));
        spec.map_or(1, |spec| spec.shape.0)
    }

    /// Changes, and where all rows have come as they were with an entry, that they have.
    async fn show(&mut self, page: ChangePage, mut complete: Option<Index>) -> Result<(), Refusal> {
        let ChangePage { changes, since, end } = page;
        if !self.follow && self.span.end.is_none() {
            // Where the answer ends, however fast the table changes.
            self.span.end = Some(end);
        }
        let stand = |followed: &mut Followed, next: Offset, complete: Option<Index>| {
            let at = InFeed::Changes { next, complete };
            followed.place = Place::Feed { since, at };
            followed.span.next = next;
        };
        let is_last = changes.is_empty();
        if is_last && !matches!(self.place, Place::Feed { .. }) {
            stand(self, end, complete);
        }
        for change in changes {
            if let Some(index) = complete.take_if(|index| change.index > *index) {
                stand(self, change.offset, None);
                self.put(index, None, None)?;
            }
            stand(self, Offset(change.offset.0 + 1), complete);
            self.seen = change.index;
            self.is_told = false;
            if change.key.starts_with(&self.prefix) {
                let by = ChangedBy {
                    place: change.place,
                    command: change.command,
                    time_ms: change.time.0,
                };
                let expires_at_ms = match &change.document {
                    Some(_) => self.expires_at(&change.key).await?,
                    None => None,
                };
                let row = FollowedRow {
                    expires_at_ms,
                    key: change.key,
                    document: change.document.map(|document| (change.shape.0, document)),
                };
                self.put(change.index, Some(by), Some(row))?;
            }
        }
        if let Some(index) = complete.filter(|_| is_last) {
            let next = self.span.next;
            stand(self, next, None);
            self.put(index, None, None)?;
        }
        Ok(())
    }

    fn put(&mut self, index: Index, by: Option<ChangedBy>, row: Option<FollowedRow>) -> Result<(), Refusal> {
        let cursor = FeedCursor {
            place: self.place.clone(),
            // Read for each record, because the level can rise during a response.
            history: self.span.api.cluster.catalog().history(),
        }
        .to_string();
        let record = RowChange {
            cursor: cursor.clone(),
            index: index.0,
            by,
            row,
        };
        self.is_told = true;
        let put = self.form.put(cursor, &record, &mut self.ready);
        put.map_err(|why| Refusal::new(Code::Internal, why))
    }
}
