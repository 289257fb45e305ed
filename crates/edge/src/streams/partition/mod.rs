//! Decodes the records of a stream, or of a topic's partition, for time lookups and for pages of JSON.

mod page;
#[cfg(test)]
mod tests;

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use environment::{Environment, Instant};
use kafka::batch::Batch;
use kafka::compression::Budget;
use machine::kafka::{Aborted, KafkaError};
use machine::{Fetched, Offset, ReadError, TimeMs, Topics};

pub(crate) use self::page::Page;
use crate::server::workers::Workers;

/// The size of one read from the partition, in bytes.
const READ_BYTES: usize = 64 << 10;

/// Reads one partition on behalf of one request.
pub(crate) struct PartitionReader<'a> {
    pub environment: &'a Environment,
    pub topics: &'a dyn Topics,
    pub workers: &'a Workers,
    /// The stream that stores the partition.
    pub stream: &'a str,
    pub deadline: Instant,
}

/// The reason that a partition could not be read.
#[derive(Debug)]
pub(crate) enum PartitionError {
    Read(ReadError),
    /// A stored batch could not be decoded within the limits.
    Batch(KafkaError),
    TimedOut,
}

impl PartitionReader<'_> {
    /// Returns the offset and timestamp of the first record that is not older than `since`.
    pub async fn first_since(&self, since: TimeMs) -> Result<Option<(Offset, TimeMs)>, PartitionError> {
        let mut from = self.topics.near(self.stream, since);
        let end = self.topics.extent(self.stream).end;
        while from < end {
            let searched = match self.fetch(from).await? {
                None => break,
                Some(Fetched::Records(records)) => {
                    let next = records.last().map_or(from, |(last, _)| Offset(last.0 + 1));
                    let times = records.into_iter().filter_map(|(offset, it)| Some((offset, it?.time)));
                    search(times, from, since).map_continue(|_| next)
                }
                Some(Fetched::Batches(batches)) => {
                    let work = move |budget: Budget<'_>| search_batches(batches, from, since, budget);
                    self.decode(work).await?
                }
            };
            match searched {
                ControlFlow::Break(found) => return Ok(Some(found)),
                ControlFlow::Continue(next) => from = next,
            }
        }
        Ok(None)
    }

    /// Returns the first records in `offsets` that fit in a page of at most `limit` records. Transaction markers and
    /// aborted records are omitted. The page ends before a lost range.
    pub async fn first(&self, offsets: Range<Offset>, limit: usize) -> Result<Page, PartitionError> {
        let (mut page, end) = (Page::at(offsets.start, limit), offsets.end);
        while page.offsets.end < end && page.has_space() {
            let fetched = match self.fetch(page.offsets.end).await {
                Err(PartitionError::Read(ReadError::EventsLost { .. })) if !page.offsets.is_empty() => break,
                fetched => fetched?,
            };
            match fetched {
                None => page.offsets.end = end,
                Some(Fetched::Records(records)) => {
                    for (offset, record) in records {
                        match record {
                            Some(record) if !page.push_back(offset, &record, end) => break,
                            Some(_) => {}
                            None => page.offsets.end = end.min(Offset(offset.0 + 1)),
                        }
                    }
                }
                Some(Fetched::Batches(mut batches)) => {
                    let next = kafka::batch::truncate(&mut batches, end).map_or(end, |(next, _)| next);
                    let aborted = self.aborted(page.offsets.end..next).await?;
                    let work = move |budget: Budget<'_>| append_batches(page, batches, end, &aborted, budget);
                    page = self.decode(work).await?;
                }
            }
        }
        Ok(page)
    }

    /// Returns the last records in `offsets` that fit in a page of at most `limit` records.
    ///
    /// A partition can only be read forward, so this reads consecutive windows from the end of the range. The window
    /// grows to cross the gaps of a compacted partition, and shrinks if its records do not fit in a page. The page
    /// starts after a lost range.
    pub async fn last(&self, mut offsets: Range<Offset>, limit: usize) -> Result<Page, PartitionError> {
        let (mut page, mut width) = (Page::at(offsets.end, limit), limit as u64);
        while page.offsets.start > offsets.start && page.has_space() {
            let end = page.offsets.start;
            let start = Offset(end.0.saturating_sub(width)).max(offsets.start);
            let window = match self.first(start..end, limit).await {
                Err(PartitionError::Read(ReadError::EventsLost { next, .. })) if next.min(end) < offsets.end => {
                    offsets.start = next;
                    continue;
                }
                window => window?,
            };
            if window.offsets.end < end {
                // The first record always fits in a page, so this window had at least two offsets.
                width = (end.0 - start.0) / 2;
            } else {
                page.prepend(window);
                width = width.saturating_mul(2);
            }
        }
        Ok(page)
    }

    async fn aborted(&self, offsets: Range<Offset>) -> Result<Vec<Aborted>, PartitionError> {
        if !self.topics.has_aborts_from(self.stream, offsets.start) {
            return Ok(Vec::new());
        }
        let aborted = self.topics.aborted(self.stream.to_owned(), offsets).await;
        aborted.map_err(PartitionError::Read)
    }

    /// Reads records from `from` on. Returns `None` if there are none.
    async fn fetch(&self, from: Offset) -> Result<Option<Fetched>, PartitionError> {
        if self.environment.clock.now() > self.deadline {
            return Err(PartitionError::TimedOut);
        }
        let fetched = self.topics.fetch(self.stream.to_owned(), from, READ_BYTES).await;
        Ok(match fetched.map_err(PartitionError::Read)? {
            Fetched::Batches(batches) if batches.is_empty() => None,
            Fetched::Records(records) if records.is_empty() => None,
            fetched @ (Fetched::Batches(_) | Fetched::Records(_)) => Some(fetched),
        })
    }

    /// Runs `work` on a worker thread, because it may decompress batches.
    async fn decode<T: Send + 'static>(
        &self,
        work: impl FnOnce(Budget<'_>) -> Result<T, KafkaError> + Send + 'static,
    ) -> Result<T, PartitionError> {
        let mut time_left = self.deadline - self.environment.clock.now();
        let running = self
            .workers
            .run_within(&mut time_left, move |is_expired| work(Budget::for_stored(is_expired)));
        running.await.map_err(PartitionError::Batch)
    }
}

/// The offset and timestamp of the record that a search found, or the offset at which to continue it.
type Searched = ControlFlow<(Offset, TimeMs), Offset>;

/// Looks for the first record at or after offset `from` that is not older than `since`.
fn search(times: impl IntoIterator<Item = (Offset, TimeMs)>, mut from: Offset, since: TimeMs) -> Searched {
    for (offset, time) in times {
        if offset >= from && time >= since {
            return ControlFlow::Break((offset, time));
        }
        from = from.max(Offset(offset.0 + 1));
    }
    ControlFlow::Continue(from)
}

fn search_batches(
    mut batches: Bytes,
    mut from: Offset,
    since: TimeMs,
    budget: Budget<'_>,
) -> Result<Searched, KafkaError> {
    while !batches.is_empty() {
        let batch = Batch::take_within(&mut batches, budget)?;
        if batch.is_control() {
            from = from.max(batch.offsets().end);
            continue;
        }
        match search(batch.times()?, from, since) {
            found @ ControlFlow::Break(_) => return Ok(found),
            ControlFlow::Continue(next) => from = next,
        }
    }
    Ok(ControlFlow::Continue(from))
}

/// Extends a page with the records before `end`, for as long as they fit.
fn append_batches(
    mut page: Page,
    mut batches: Bytes,
    end: Offset,
    aborted: &[Aborted],
    budget: Budget<'_>,
) -> Result<Page, KafkaError> {
    while !batches.is_empty() && page.offsets.end < end && page.has_space() {
        let batch = Batch::take_within(&mut batches, budget)?;
        let producer = batch
            .sequenced()
            .filter(|_| batch.is_transactional())
            .map(|it| it.producer);
        let is_aborted = |producer| aborted.iter().any(|it| it.contains(producer, batch.offsets().start));
        if batch.is_control() || producer.is_some_and(is_aborted) {
            page.offsets.end = end.min(batch.offsets().end);
            continue;
        }
        batch.scan(page.offsets.end, |offset, record| page.push_back(offset, &record, end))?;
    }
    Ok(page)
}
