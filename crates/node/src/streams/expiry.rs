//! Finds the expired events within the segments of streams. That needs reads, because a segment's index is sparse.

use std::collections::BTreeMap;
use std::time::Duration;

use environment::channel::oneshot;
use environment::{Environment, Instant};
use machine::kafka::is_partition;
use machine::migration::model::journal::journal_of;
use machine::{Offset, TimeMs};
use store::streams::StreamReader;

use crate::background::LeaderView;

/// The interval between searches. It is the longest time for which an expired event stays readable.
const INTERVAL: Duration = Duration::from_secs(60);
/// The size of a search's first read, which usually finds that nothing has expired, and of its further reads.
const PAGE_BYTES: [usize; 2] = [1, 256 << 10];

type Starts = BTreeMap<String, Offset>;

pub(super) struct Expiry {
    environment: Environment,
    streams: StreamReader,
    due: Instant,
    /// The running search, and its retention time.
    search: Option<(Duration, oneshot::Receiver<Starts>)>,
}

impl Expiry {
    pub fn new(environment: Environment, streams: StreamReader) -> Expiry {
        Expiry {
            environment,
            streams,
            due: Instant::default(),
            search: None,
        }
    }

    /// Returns the first unexpired offset of each stream when a search has ended. Starts a search if one is due.
    pub fn poll(&mut self, age: Duration, view: &LeaderView<'_>) -> Starts {
        if let Some((searched, mut result)) = self.search.take() {
            match result.try_recv() {
                Ok(starts) if searched == age => return starts,
                Err(oneshot::error::TryRecvError::Empty) => self.search = Some((searched, result)),
                Ok(_) | Err(oneshot::error::TryRecvError::Closed) => {}
            }
        } else if view.now >= self.due {
            self.due = view.now + INTERVAL.min(age / 10);
            self.search = Some((age, self.start(age, view)));
        }
        Starts::new()
    }

    fn start(&self, age: Duration, view: &LeaderView<'_>) -> oneshot::Receiver<Starts> {
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        let (streams, cutoff) = (self.streams.clone(), TimeMs(view.log_time.0.saturating_sub(age_ms)));
        // A journal is trimmed to its readers' positions, and a paused migration must not lose its few changes.
        let journals = Vec::from_iter(view.catalog().journals.keys().map(|name| journal_of(name)));
        let (done, result) = oneshot::channel();
        self.environment.spawn_worker("expiry", async move {
            let names = streams.ends().into_iter().map(|(stream, _)| stream);
            let of_events = names.filter(|stream| !is_partition(stream) && !journals.contains(stream));
            let starts =
                of_events.filter_map(|stream| first_since(&streams, &stream, cutoff).map(|start| (stream, start)));
            // The node may no longer lead.
            done.send(starts.collect()).ok();
        });
        result
    }
}

/// Returns an offset before which all events are older than `time`. It is the last such offset, unless the events are
/// offloaded or unreadable. Blocks.
fn first_since(streams: &StreamReader, stream: &str, time: TimeMs) -> Option<Offset> {
    let (mut next, mut bytes_max) = (streams.near(stream, time)?, PAGE_BYTES[0]);
    while let Ok(Some(page)) = streams.read(stream, next, bytes_max)
        && let Some(last) = page.events.last()
    {
        if let Some(live) = page.events.iter().find(|event| event.time >= time) {
            return Some(live.offset);
        }
        (next, bytes_max) = (Offset(last.offset.0 + 1), PAGE_BYTES[1]);
    }
    Some(next)
}
