//! Determines where a reader starts in a stream, and which event version it receives.

use client::wire::{Code, EventsParameters};
use machine::{Consistency, Consumer, EventPage, Offset, ReadError};

use super::events::ends_before;
use crate::codes::ApiError;
use crate::service::Api;

/// Fails if `name` is a plain topic and not a stream, with an error that says how to read the topic.
pub(super) fn reject_topic(api: &Api, name: &str) -> Result<(), ApiError> {
    let catalog = api.cluster.catalog();
    if let Some(continued) = catalog.continued_topic(name).filter(|_| !catalog.has_stream(name)) {
        let detail = format!(
            "{name} is a topic that the stream {} continues: read that stream",
            continued.stream
        );
        return Err(ApiError::new(Code::UnknownStream, detail));
    }
    if catalog.topics.contains_key(name) && !catalog.has_stream(name) {
        let detail = format!(
            "{name} is a plain topic, not a stream: read one of its partitions with `seachange tail {name} --partition \
             0` or `GET /v1/topics/{name}/partitions/0/records`"
        );
        return Err(ApiError::new(Code::UnknownStream, detail));
    }
    Ok(())
}

/// Returns the event version that the reader requested, or that its consumer is pinned to.
pub(super) async fn event_version(
    api: &Api,
    stream: &str,
    parameters: &EventsParameters,
) -> Result<Option<u16>, ApiError> {
    match (parameters.event_version, &parameters.consumer) {
        (Some(0), _) => Err(ApiError::malformed("`event_version` must be at least 1")),
        (Some(version), _) => Ok(Some(version)),
        (None, Some(name)) => {
            // Catch up first, because the consumer may have just been pinned.
            api.read_barrier(Consistency::Linearizable).await?;
            Ok(api.cluster.catalog().pin(stream, name))
        }
        (None, None) => Ok(None),
    }
}

/// Returns the offset at which the reader originally started. `None` means that it started at the first available
/// event.
pub(super) fn original_offset(api: &Api, stream: &str, parameters: &EventsParameters) -> Option<Offset> {
    let consumer = || find_consumer(api, stream, parameters.consumer.as_ref()?).ok();
    let from = parameters.from.map(Offset);
    from.or_else(|| Some(consumer()?.offset))
}

/// Returns the first page of a response and its offset. In order of precedence, the page starts at `resume_at`,
/// at `from`, at the consumer's offset, or at the first available event.
pub(super) async fn first_page(
    api: &Api,
    stream: &str,
    parameters: &EventsParameters,
    resume_at: Option<u64>,
    version: Option<u16>,
    bytes_max: usize,
) -> Result<(Offset, EventPage), ApiError> {
    let page = |from| super::earlier::events(api, stream, from, bytes_max, version);
    if let Some(from) = resume_at.or(parameters.from).map(Offset) {
        let page = page(from).await?;
        return match ends_before(api, stream, from).await {
            Some(end) => Err(past_end(stream, from, end)),
            None => Ok(page),
        };
    }
    if let Some(name) = &parameters.consumer {
        // A stale offset would redeliver events that the consumer has already committed.
        api.read_barrier(Consistency::Linearizable).await?;
        let from = find_consumer(api, stream, name)?.offset;
        return page(from).await.map_err(|error| from_read_error(error, name, from));
    }
    let mut from = Offset(0);
    loop {
        match page(from).await {
            Ok(page) => return Ok(page),
            // The stream may be trimmed repeatedly in the meantime, but its start only moves forward.
            Err(ReadError::EventsTrimmed { start, .. }) if start > from => from = start,
            Err(error) => return Err(error.into()),
        }
    }
}

fn past_end(stream: &str, from: Offset, end: Offset) -> ApiError {
    let detail = format!(
        "offset {from} is past the end of stream {stream}, which is {end}: read from {end}; if the offset \
             existed before, the cluster was restored from an older backup, and new events will reuse it"
    );
    ApiError::new(Code::OffsetPastEnd, detail)
}

/// Looks up a consumer in this node's state.
pub(super) fn find_consumer(api: &Api, stream: &str, name: &str) -> Result<Consumer, ApiError> {
    if let Some(consumer) = api.cluster.consumers().get(stream, name) {
        return Ok(consumer);
    }
    if !api.cluster.streams().contains_key(stream) {
        return Err(ReadError::UnknownStream(stream.to_owned()).into());
    }
    Err(ApiError::new(
        Code::UnknownConsumer,
        format!(
            "stream {stream} has no consumer {name:?}: `GET /v1/consumers` lists the consumers, and a commit creates \
             one"
        ),
    ))
}

/// Converts the failure to read a stream from a consumer's offset.
fn from_read_error(error: ReadError, name: &str, position: Offset) -> ApiError {
    let ReadError::EventsTrimmed { stream, start } = &error else {
        return error.into();
    };
    let missed = start.0.saturating_sub(position.0);
    let detail = format!(
        "consumer {name} is at offset {position}, but stream {stream} starts at {start}: {missed} events were \
             removed before the consumer read them. To continue, commit offset {start} or later (seachange consumer \
             reset {stream} {name} --to start)"
    );
    ApiError::new(Code::EventsTrimmed, detail).with_first_offset(*start)
}
