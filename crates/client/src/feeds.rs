//! Streaming responses that resume on any available node: stream events, table feeds, and watches of a change or of the
//! cluster.

use environment::timeout;
use serde::de::DeserializeOwned;

use crate::feed_layout::{Layout, VERSION_HEADER};
use crate::http::{Batches, Http, HttpRequest, Lines, escape, query_string};
use crate::wire::{
    ChangeRecord, Code, Consistency, EventRecord, RECORD_BATCH_MEDIA_TYPE, RecordBatch, RowChange,
    RowChangesParameters, STREAM_GAPS_HEADER, WatchRecord,
};
use crate::{Error, limits};

/// A reader of a stream's events. It returns them in order and without gaps, from any available node.
#[derive(Debug)]
pub struct Events {
    http: Http,
    stream: String,
    /// The next offset. `None` before the first event if the stream is read from its start.
    next: Option<u64>,
    follow: bool,
    version: Option<u16>,
    consistency: Consistency,
    source: Option<Source>,
    /// See [`STREAM_GAPS_HEADER`].
    gaps_before: u64,
}

/// The open response from which events are read.
#[derive(Debug)]
enum Source {
    /// JSON lines, which are used if the node supports no other format or if events must be converted to another
    /// version.
    Lines(Option<Lines>),
    Batches(Batches, Option<RecordBatch>),
}

impl Events {
    pub(crate) fn new(http: Http, stream: &str, from: Option<u64>, follow: bool) -> Self {
        Events {
            http,
            stream: stream.to_owned(),
            next: from,
            follow,
            version: None,
            consistency: Consistency::Linearizable,
            source: None,
            gaps_before: 0,
        }
    }

    /// Requests that events of later versions be downcast to `version`. With `None`, events are returned as they were
    /// emitted.
    #[must_use]
    pub fn in_version(mut self, version: Option<u16>) -> Self {
        self.version = version;
        self
    }

    /// Sets the consistency level, which is linearizable by default. A stale read needs no quorum, but can end before
    /// the latest events. On nodes of release 0.2.0 and earlier, every read is stale.
    #[must_use]
    pub fn with_consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// Returns the next event, or `None` at the end of a stream that is not followed. This method is cancel safe.
    ///
    /// # Errors
    /// See [`Http::send`]. Returns [`Error::Unreadable`] if the node sends events other than the requested ones.
    pub async fn next(&mut self) -> Result<Option<EventRecord>, Error> {
        loop {
            let event = match self.record().await? {
                Record::Some(event) => event,
                Record::End if !self.follow => return Ok(None),
                // The node is shutting down or the connection failed, so reconnect.
                Record::End | Record::Broken => continue,
            };
            if let Some(next) = self.next
                && !(next..=next.max(self.gaps_before)).contains(&event.offset)
            {
                let (stream, offset) = (&self.stream, event.offset);
                let what = format!("received event {offset} of stream {stream}, but expected {next}");
                return Err(self.unreadable(what));
            }
            self.next = Some(event.offset + 1);
            return Ok(Some(event));
        }
    }

    /// Returns the offset of the next event. Returns `None` before the first event if the stream is read from its
    /// start.
    #[must_use]
    pub fn offset(&self) -> Option<u64> {
        self.next
    }

    async fn record(&mut self) -> Result<Record<EventRecord>, Error> {
        let source = match &mut self.source {
            Some(source) => source,
            None => {
                let opened = self.open().await?;
                self.source.insert(opened)
            }
        };
        let record = match source {
            Source::Lines(lines) => next_of(&self.http, lines).await?,
            Source::Batches(batches, current) => match next_in(&self.http, batches, current).await {
                Ok(record) => record,
                Err(Error::Unreadable { what, .. }) => return Err(self.unreadable(what)),
                Err(error) => return Err(error),
            },
        };
        if let Record::End | Record::Broken = record {
            self.source = None;
        }
        Ok(record)
    }

    async fn open(&mut self) -> Result<Source, Error> {
        let is_stale = self.consistency == Consistency::Stale;
        match self.request(is_stale).await {
            // Release 0.2.0 rejects the parameter, and does not need it.
            Err(error) if is_stale && error.code() == Code::Malformed => self.request(false).await,
            opened => opened,
        }
    }

    async fn request(&mut self, is_stale: bool) -> Result<Source, Error> {
        let query = query_string(&[
            ("from", self.next.map(|from| from.to_string())),
            ("follow", self.follow.then(|| "true".to_owned())),
            ("event_version", self.version.map(|version| version.to_string())),
            ("consistency", is_stale.then(|| self.consistency.to_string())),
        ]);
        let path = format!("/v1/streams/{}{query}", escape(&self.stream));
        let accept = format!("{RECORD_BATCH_MEDIA_TYPE}, application/x-ndjson;q=0.5");
        let request = HttpRequest::get(path).header("accept", accept);
        let (address, response) = self.http.send_for_body(&request).await?;
        let gaps = response.headers().get(STREAM_GAPS_HEADER);
        self.gaps_before = gaps.and_then(|it| it.to_str().ok()?.parse().ok()).unwrap_or(0);
        let batches = response
            .headers()
            .get("content-type")
            .is_some_and(|kind| kind.as_bytes() == RECORD_BATCH_MEDIA_TYPE.as_bytes());
        let body = response.into_body();
        Ok(if batches {
            Source::Batches(Batches::new(address, body), None)
        } else {
            Source::Lines(Some(Lines::new(address, body)))
        })
    }

    /// Returns the error for unexpected data, and discards the source so that the next call reconnects.
    fn unreadable(&mut self, what: String) -> Error {
        let address = match self.source.take() {
            Some(Source::Lines(Some(lines))) => lines.address().to_owned(),
            Some(Source::Batches(batches, _)) => batches.address().to_owned(),
            Some(Source::Lines(None)) | None => String::new(),
        };
        Error::Unreadable { address, what }
    }
}

/// Returns the next event of `current`, or of the next batch that has one.
async fn next_in(
    http: &Http,
    batches: &mut Batches,
    current: &mut Option<RecordBatch>,
) -> Result<Record<EventRecord>, Error> {
    loop {
        if let Some(event) = current.as_mut().and_then(Iterator::next) {
            return event.map(Record::Some).map_err(|what| Error::Unreadable {
                address: batches.address().to_owned(),
                what: what.to_owned(),
            });
        }
        match next_with_timeout(http, batches.next()).await? {
            Record::Some(batch) => *current = Some(batch),
            Record::End => return Ok(Record::End),
            Record::Broken => return Ok(Record::Broken),
        }
    }
}

/// A watch that yields a change's record after every update.
#[derive(Debug)]
pub struct ChangeWatch {
    http: Http,
    id: u64,
    lines: Option<Lines>,
    last: Option<ChangeRecord>,
}

impl ChangeWatch {
    pub(crate) fn new(http: Http, id: u64) -> Self {
        ChangeWatch {
            http,
            id,
            lines: None,
            last: None,
        }
    }

    /// Returns the next record that differs from the previous one, or `None` after a record in a final stage. This
    /// method is cancel safe.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn next(&mut self) -> Result<Option<ChangeRecord>, Error> {
        let path = format!("/v1/changes/{}/watch", self.id);
        let environment = self.http.environment().clone();
        let mut gone_since = None;
        while !self.last.as_ref().is_some_and(|last| last.stage.is_final()) {
            let next = next_record(&self.http, &mut self.lines, &HttpRequest::get(path.as_str())).await;
            let record = match next {
                // A node that has just started may not know the change yet.
                Err(Error::Problem(problem)) if problem.code == Code::UnknownChange && self.last.is_some() => {
                    let now = environment.clock.now();
                    if now - *gone_since.get_or_insert(now) >= self.http.options().deadline {
                        return Err(Error::Problem(problem));
                    }
                    environment.sleep(limits::PAUSE_MAX).await;
                    continue;
                }
                next => next?,
            };
            match record {
                // After a reconnect, the node can start with the same record or an older one.
                Record::Some(record) if self.last.as_ref().is_some_and(|last| !is_newer(&record, last)) => {}
                Record::Some(record) => {
                    self.last = Some(record.clone());
                    return Ok(Some(record));
                }
                Record::End | Record::Broken => {}
            }
        }
        Ok(None)
    }
}

fn is_newer(record: &ChangeRecord, last: &ChangeRecord) -> bool {
    let newest = |record: &ChangeRecord| record.history.last().map(|event| event.index);
    record != last && newest(record) >= newest(last)
}

/// A watch of all updates to the cluster, from any available node.
#[derive(Debug)]
pub struct Watch {
    http: Http,
    lines: Option<Lines>,
    last: Option<u64>,
}

impl Watch {
    pub(crate) fn new(http: Http) -> Self {
        Watch {
            http,
            lines: None,
            last: None,
        }
    }

    /// Returns the next record. After a reconnect, the node starts with the current state, so records can repeat. This
    /// method is cancel safe.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn next(&mut self) -> Result<WatchRecord, Error> {
        loop {
            let mut request = HttpRequest::get("/v1/watch");
            if let Some(last) = self.last {
                request = request.header("last-event-id", last.to_string());
            }
            if let Record::Some(record) = next_record::<WatchRecord>(&self.http, &mut self.lines, &request).await? {
                self.last = Some(record.index);
                return Ok(record);
            }
        }
    }
}

/// A reader of a table's feed: its rows, followed by every later change. It reads from any available node.
#[derive(Debug)]
pub struct RowChanges {
    http: Http,
    path: String,
    parameters: RowChangesParameters,
    layout: Option<Layout>,
    /// The shape that documents must have, if the node of the open response does not convert them.
    checked_shape: Option<u16>,
    lines: Option<Lines>,
}

impl RowChanges {
    pub(crate) fn new(
        http: Http,
        application: &str,
        table: &str,
        version: Option<u32>,
        parameters: RowChangesParameters,
    ) -> Self {
        RowChanges {
            http,
            path: format!("/v1/apps/{}/tables/{}/changes", escape(application), escape(table)),
            parameters,
            layout: version.map(|version| Layout {
                application: application.to_owned(),
                table: table.to_owned(),
                version,
            }),
            checked_shape: None,
            lines: None,
        }
    }

    /// Returns the next record, or `None` at the end of a feed that is not followed. This method is cancel safe.
    ///
    /// # Errors
    /// See [`Http::send`]. The code `changes_gone` means that changes were missed, so the caller must start again with
    /// the rows. After [`Admin::for_version`](crate::Admin::for_version), the code is `unknown_table` if that version's
    /// layout is not available.
    pub async fn next(&mut self) -> Result<Option<RowChange>, Error> {
        loop {
            if self.lines.is_none() {
                self.open().await?;
            }
            match next_of::<RowChange>(&self.http, &mut self.lines).await? {
                Record::Some(record) => {
                    self.check_shape(&record)?;
                    self.parameters.cursor = Some(record.cursor.clone());
                    return Ok(Some(record));
                }
                Record::End if !self.parameters.follow => return Ok(None),
                Record::End | Record::Broken => {}
            }
        }
    }

    async fn open(&mut self) -> Result<(), Error> {
        let query = query_string(&[
            ("from", self.parameters.from.map(|from| from.to_string())),
            ("cursor", self.parameters.cursor.clone()),
            ("prefix", self.parameters.prefix.clone()),
            ("follow", self.parameters.follow.then(|| "true".to_owned())),
        ]);
        let mut request = HttpRequest::get(format!("{}{query}", self.path));
        if let Some(layout) = &self.layout {
            request = request.header(VERSION_HEADER, layout.version.to_string());
        }
        let (address, response) = self.http.send_for_body(&request).await?;
        self.checked_shape = match &self.layout {
            Some(layout) if !response.headers().contains_key(VERSION_HEADER) => {
                Box::pin(layout.expected_shape(&self.http)).await?
            }
            Some(_) | None => None,
        };
        self.lines = Some(Lines::new(address, response.into_body()));
        Ok(())
    }

    fn check_shape(&mut self, record: &RowChange) -> Result<(), Error> {
        let document = record.row.as_ref().and_then(|row| row.document.as_ref());
        match (&self.layout, self.checked_shape, document) {
            (Some(layout), Some(expected), Some((shape, _))) if *shape != expected => {
                // The next call must not continue after this record.
                self.lines = None;
                Err(layout.unavailable())
            }
            _ => Ok(()),
        }
    }
}

enum Record<T> {
    Some(T),
    /// The response ended normally.
    End,
    /// The connection failed or timed out.
    Broken,
}

/// Awaits the next item of a streaming response, with a timeout.
async fn next_with_timeout<T>(
    http: &Http,
    next: impl Future<Output = Result<Option<T>, Error>>,
) -> Result<Record<T>, Error> {
    match timeout(http.environment(), limits::STREAM_SILENCE, next).await {
        Ok(Ok(Some(record))) => Ok(Record::Some(record)),
        Ok(Ok(None)) => {
            // Pause, because a response that ends immediately would otherwise cause a busy loop.
            http.environment().sleep(limits::PAUSE_MIN).await;
            Ok(Record::End)
        }
        Ok(Err(Error::Unavailable(_))) | Err(_) => Ok(Record::Broken),
        Ok(Err(error)) => Err(error),
    }
}

/// Returns the next record of `lines`. If no response is open, sends `request` first.
async fn next_record<T: DeserializeOwned>(
    http: &Http,
    lines: &mut Option<Lines>,
    request: &HttpRequest,
) -> Result<Record<T>, Error> {
    if lines.is_none() {
        *lines = Some(http.send_for_lines(request).await?);
    }
    next_of(http, lines).await
}

/// Parses the next non-empty line of `lines`. Sets `lines` to `None` if the response ends or fails.
async fn next_of<T: DeserializeOwned>(http: &Http, lines: &mut Option<Lines>) -> Result<Record<T>, Error> {
    let Some(current) = lines else {
        return Ok(Record::Broken);
    };
    let record = loop {
        match next_with_timeout(http, current.next_or_empty()).await? {
            Record::Some(line) if line.is_empty() => {}
            Record::Some(line) => {
                let parsed = serde_json::from_slice(&line).map_err(|error| Error::Unreadable {
                    address: current.address().to_owned(),
                    what: format!("cannot parse a record: {error}"),
                });
                break parsed.map(Record::Some);
            }
            Record::End => break Ok(Record::End),
            Record::Broken => break Ok(Record::Broken),
        }
    };
    if !matches!(record, Ok(Record::Some(_))) {
        *lines = None;
    }
    record
}
