//! Streaming response bodies for events, either as JSON records or as record batches in their stored format.

use bytes::Bytes;
use client::wire::{EventRecord, heartbeat};
use environment::timeout;
use futures::FutureExt;
use machine::{Event, EventPage, Offset, ReadError};

use crate::http::feed::{Feed, FeedError, FeedFormat, Woken};
use crate::limits::{CATALOG_TIME_MAX, EVENT_BATCHES_BYTES, EVENT_PAGE_BYTES, FOLLOW_PAUSE};
use crate::service::Api;

/// The part of a stream that remains to be sent.
pub(crate) struct Span {
    pub api: Api,
    pub stream: String,
    pub next: Offset,
    /// The maximum number of events that may still be sent.
    pub left: u64,
    /// The offset at which to stop, or `None` to follow the stream.
    pub end: Option<Offset>,
    /// The version to which newer events are downcast.
    pub version: Option<u16>,
}

/// A feed of individual events in JSON.
pub(crate) struct Records {
    pub span: Span,
    pub form: FeedFormat,
    /// A page that has been read but not sent yet.
    pub page: Option<EventPage>,
}

/// A feed of record batches.
pub(crate) struct Batches {
    pub span: Span,
}

impl Feed for Records {
    async fn next(&mut self) -> Result<Option<Bytes>, FeedError> {
        loop {
            if self.span.is_sent() {
                return Ok(None);
            }
            let page = match self.page.take() {
                Some(page) => page,
                None => self.span.next_page().await?,
            };
            let bytes = self.encode(page.events)?;
            if !bytes.is_empty() {
                return Ok(Some(bytes));
            }
            match self.span.wait().await {
                Woken::Updated => {}
                Woken::Stopped => return Ok(None),
                Woken::Heartbeat => {
                    self.span.check().await?;
                    return Ok(Some(self.form.heartbeat()));
                }
            }
        }
    }
}

impl Records {
    fn encode(&mut self, events: Vec<Event>) -> Result<Bytes, FeedError> {
        let mut out = Vec::new();
        for event in events {
            if self.span.left == 0 || self.span.end.is_some_and(|end| event.offset >= end) {
                break;
            }
            self.span.left -= 1;
            self.span.next = Offset(event.offset.0 + 1);
            let record = EventRecord {
                offset: event.offset.0,
                time_ms: event.time.0,
                key: event.key,
                value: event.value,
                version: event.version,
            };
            self.form.put(record.offset, &record, &mut out)?;
        }
        Ok(out.into())
    }
}

impl Feed for Batches {
    async fn next(&mut self) -> Result<Option<Bytes>, FeedError> {
        let span = &mut self.span;
        loop {
            if span.is_sent() {
                return Ok(None);
            }
            let limit = Offset(span.next.0.saturating_add(span.left));
            let range = span.next..span.end.map_or(limit, |end| end.min(limit));
            let cluster = &span.api.cluster;
            let page = cluster
                .event_batches(span.stream.clone(), range, EVENT_BATCHES_BYTES)
                .await?;
            if !page.batches.is_empty() {
                span.left -= page.next.0.saturating_sub(span.next.0).min(span.left);
                span.next = page.next;
                return Ok(Some(page.batches));
            }
            match span.wait().await {
                Woken::Updated => {}
                Woken::Stopped => return Ok(None),
                Woken::Heartbeat => {
                    span.check().await?;
                    return Ok(Some(heartbeat()));
                }
            }
        }
    }
}

impl Span {
    /// Returns whether all requested events have been sent.
    pub fn is_sent(&self) -> bool {
        self.left == 0 || self.end.is_some_and(|end| self.next >= end)
    }

    async fn next_page(&mut self) -> Result<EventPage, ReadError> {
        let (from, page) =
            super::earlier::events(&self.api, &self.stream, self.next, EVENT_PAGE_BYTES, self.version).await?;
        self.next = from;
        Ok(page)
    }

    /// Fails if the stream ends before the next offset, so that a follower does not wait while events at lower offsets
    /// are appended. The client gets the specific error when it reconnects.
    async fn check(&self) -> Result<(), FeedError> {
        match ends_before(&self.api, &self.stream, self.next).await {
            Some(end) => Err(FeedError::PastEnd { end, next: self.next }),
            None => Ok(()),
        }
    }

    /// Waits until new events are available or a heartbeat is due. Returns `Stopped` immediately if the stream is not
    /// being followed.
    pub async fn wait(&self) -> Woken {
        if self.end.is_some() {
            return Woken::Stopped;
        }
        let environment = &self.api.environment;
        let grown = async {
            self.api.cluster.events_beyond(self.stream.clone(), self.next).await;
            // On a stopping node, `events_beyond` returns immediately without new events. Pause to avoid a busy loop.
            let page = self.api.cluster.events(self.stream.clone(), self.next, 1, None).await;
            if page.is_ok_and(|page| page.events.is_empty()) {
                environment.sleep(FOLLOW_PAUSE).await;
            }
        }
        .fuse();
        let heartbeat = environment.sleep(self.api.limits.heartbeat).fuse();
        let stopped = self.api.stopping.triggered().fuse();
        // After a handover, new events come from the successor. End the response, so that the client reconnects and is
        // routed there.
        let handed_over = self.api.cluster.handed_over().fuse();
        futures::pin_mut!(grown, heartbeat, stopped, handed_over);
        futures::select_biased! {
            () = grown => Woken::Updated,
            () = stopped => Woken::Stopped,
            () = handed_over => Woken::Stopped,
            () = heartbeat => Woken::Heartbeat,
        }
    }
}

/// Returns the stream's end offset if a linearizable read shows that it is before `offset`. Returns `None` if the read
/// cannot be confirmed, because this node may only be lagging.
pub(crate) async fn ends_before(api: &Api, stream: &str, offset: Offset) -> Option<Offset> {
    let end = async || {
        let page = api.cluster.events(stream.to_owned(), offset, 1, None).await;
        page.ok().map(|page| page.end).filter(|end| *end < offset)
    };
    end().await?;
    let fresh = timeout(&api.environment, CATALOG_TIME_MAX, api.cluster.fresh()).await;
    match fresh {
        Ok(Ok(_)) => end().await,
        Ok(Err(_)) | Err(_) => None,
    }
}
