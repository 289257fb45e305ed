//! Presents the records of a continued topic as the first events of its stream.

use std::collections::BTreeMap;

use client::wire::{RecordBytes, RecordPage};
use machine::{Catalog, Cluster, EVENT_VERSION_FIRST, Event, EventPage, Offset, ReadError, StreamStatus, TimeMs};

use super::partition::{PartitionError, PartitionReader};
use crate::limits::{EVENT_PAGE_BYTES, PAGE_RECORDS_MAX};
use crate::service::Api;

/// Returns the status of every stream. A stream that continues a topic starts with that topic's records.
pub(crate) fn readable_streams(cluster: &dyn Cluster, catalog: &Catalog) -> BTreeMap<String, StreamStatus> {
    let mut streams = cluster.streams();
    for continued in catalog.continued_topics.topics.values() {
        let earlier = catalog
            .earlier_records(&continued.stream)
            .and_then(|(partition, _)| streams.get(&partition).copied());
        if let Some((earlier, status)) = earlier
            .zip(streams.get_mut(&continued.stream))
            .filter(|(_, it)| it.start <= continued.end)
        {
            status.start = earlier.start;
        }
    }
    streams
}

/// Reads a page of events. Also returns the offset at which it begins, which is after `from` if that skips only the markers
/// and aborted records of a continued topic.
pub(super) async fn events(
    api: &Api,
    stream: &str,
    mut from: Offset,
    bytes_max: usize,
    version: Option<u16>,
) -> Result<(Offset, EventPage), ReadError> {
    let own = |from| api.cluster.events(stream.to_owned(), from, bytes_max, version);
    let Some(((_, first), topics)) = api.cluster.catalog().earlier_records(stream).zip(api.topics.as_deref()) else {
        return Ok((from, own(from).await?));
    };
    let extent = topics.extent(stream);
    if from < extent.start {
        return Err(ReadError::EventsTrimmed {
            stream: stream.to_owned(),
            start: extent.start,
        });
    }
    if from < first {
        let deadline = api.environment.clock.now() + api.limits.request_time_max;
        let reader = PartitionReader {
            environment: &api.environment,
            topics,
            workers: &api.workers,
            stream,
            deadline,
        };
        let records = reader
            .first(from..first, PAGE_RECORDS_MAX)
            .await
            .map_err(|error| match error {
                PartitionError::Read(error) => error,
                PartitionError::Batch(_) | PartitionError::TimedOut => ReadError::Unavailable(format!(
                    "the records of the topic that {stream} continues could not be decoded within the limits"
                )),
            })?;
        let events = Vec::from_iter(records.into_records().into_iter().map(|record| Event {
            offset: Offset(record.offset),
            time: TimeMs(record.time_ms),
            key: record.key.and_then(|key| key.decode().ok()),
            value: record.value.and_then(|value| value.decode().ok()).unwrap_or_default(),
            version: EVENT_VERSION_FIRST,
        }));
        if let Some(event) = events.first() {
            return Ok((
                event.offset,
                EventPage {
                    events,
                    start: extent.start,
                    end: extent.end,
                },
            ));
        }
        from = first;
    }
    Ok((
        from,
        EventPage {
            start: extent.start,
            ..own(from).await?
        },
    ))
}

/// Converts the stream's own events in a page, which start at `first`, to the version that the continued topic serves.
/// Unless the page is read backward, it ends before an event that cannot be converted.
pub(super) async fn downcast_page(
    api: &Api,
    stream: &str,
    first: Offset,
    page: &mut RecordPage,
    is_backward: bool,
) -> Result<(), ReadError> {
    let mut position = page.records.partition_point(|record| record.offset < first.0);
    while let Some(from) = page.records.get(position).map(|record| Offset(record.offset)) {
        let reading = api
            .cluster
            .events(stream.to_owned(), from, EVENT_PAGE_BYTES, Some(EVENT_VERSION_FIRST));
        let events = match reading.await {
            Ok(read) if !read.events.is_empty() => read.events,
            Ok(_) => return Err(ReadError::Unavailable(format!("{stream} was purged during the read"))),
            Err(error) if position == 0 || is_backward => return Err(error),
            Err(_) => {
                page.records.truncate(position);
                page.next = from.0;
                break;
            }
        };
        for (record, event) in page.records[position..].iter_mut().zip(events) {
            record.value = Some(RecordBytes::new(&event.value));
            // An event's only header is its version, which version 1 omits.
            record.headers.clear();
            position += 1;
        }
    }
    Ok(())
}
