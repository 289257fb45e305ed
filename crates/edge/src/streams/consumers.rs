//! `GET /v1/consumers`, `GET|PUT|DELETE /v1/streams/{stream}/consumers/{name}`

use std::collections::HashMap;

use axum::Json;
use axum::extract::Request;
use axum::http::HeaderMap;
use client::wire::{
    Code, CommitRequest, ConsistencyParameter, ConsumerCommitted, ConsumerList, ConsumerPinned, ConsumerRecord,
    ConsumerRemoved, PinRequest,
};
use machine::{Body, Catalog, CommitConsumer, Consumer, Offset, PinConsumer, RemoveConsumer, StreamStatus};

use super::service;
use crate::codes::ApiError;
use crate::http::consistency;
use crate::http::error_sets::{ANY, BarrierProblems, WRITE, problems};
use crate::http::extract::{UrlPath, UrlQuery};
use crate::service::{Api, Written};

problems!(ShowProblems: ANY, &[Code::UnknownStream, Code::UnknownConsumer, Code::ReadUnconfirmed, Code::Unavailable]);
problems!(
    CommitProblems: WRITE,
    &[
        Code::UnknownStream,
        Code::OffsetPastEnd,
        Code::EventsTrimmed,
        Code::ConsumerMoved,
        Code::ConsumerGoesBack,
        Code::TooManyConsumers,
        Code::ConsumerInvalid,
    ],
);
problems!(PinProblems: WRITE, &[Code::UnknownStream, Code::UnknownConsumer, Code::EventVersionUnserved]);
problems!(RemoveProblems: WRITE, &[Code::UnknownStream, Code::UnknownConsumer]);

/// List consumers
///
/// Returns each named consumer with its committed offset and its lag.
#[utoipa::path(
    get, path = "/v1/consumers", tag = "streams", operation_id = "list_consumers",
    params(
        ConsistencyParameter,
        ("Seachange-Topics" = Option<bool>, Header, description = "Whether to include the offsets in plain topics. The default is true.", example = false),
    ),
    responses((status = 200, description = "The consumers, ordered by stream and name.", body = ConsumerList), BarrierProblems),
)]
pub(crate) async fn list(
    api: Api,
    headers: HeaderMap,
    UrlQuery(parameters): UrlQuery<ConsistencyParameter>,
) -> Result<Json<ConsumerList>, ApiError> {
    let index = api.read_barrier(consistency(parameters.consistency)).await?;
    // Read the consumers before the streams, so that no reported offset is beyond the reported end of its stream.
    let consumers = api.cluster.consumers();
    let catalog = api.cluster.catalog();
    let streams = super::earlier::readable_streams(&*api.cluster, &catalog);
    // This is a header because released nodes reject unknown query parameters on this route.
    let listed: Vec<_> = match headers.get("seachange-topics") {
        Some(value) if value == "false" => consumers.of_streams().collect(),
        Some(_) | None => consumers.iter().collect(),
    };
    let records = listed.into_iter().map(|(stream, name, consumer)| {
        let status = streams.get(stream).copied().unwrap_or_default();
        record(stream, name, consumer, status, catalog.pin(stream, name))
    });
    Ok(Json(ConsumerList {
        index: index.0,
        consumers: records.collect(),
    }))
}

/// Show a consumer
#[utoipa::path(
    get, path = "/v1/streams/{stream}/consumers/{name}", tag = "streams", operation_id = "show_consumer",
    params(ConsistencyParameter),
    responses((status = 200, description = "The consumer's offset and lag.", body = ConsumerRecord), ShowProblems),
)]
pub(crate) async fn show(
    api: Api,
    UrlPath((stream, name)): UrlPath<(String, String)>,
    UrlQuery(parameters): UrlQuery<ConsistencyParameter>,
) -> Result<Json<ConsumerRecord>, ApiError> {
    api.read_barrier(consistency(parameters.consistency)).await?;
    let consumer = service::find_consumer(&api, &stream, &name)?;
    let streams = super::earlier::readable_streams(&*api.cluster, &api.cluster.catalog());
    let status = streams.get(&stream).copied().unwrap_or_default();
    let pin = api.cluster.catalog().pin(&stream, &name);
    Ok(Json(record(&stream, &name, consumer, status, pin)))
}

/// Commit a consumer's offset
///
/// Marks all events before the offset as processed. The offset can only move forward unless `reset` is set. With
/// `expected`, the commit succeeds only if the consumer is at that offset. The first commit creates the consumer.
#[utoipa::path(
    put, path = "/v1/streams/{stream}/consumers/{name}", tag = "streams", operation_id = "commit_consumer",
    request_body(content = CommitRequest, example = json!({"offset": 0})),
    responses((status = 200, description = "The offset was committed.", body = ConsumerCommitted), CommitProblems),
)]
pub(crate) async fn commit(
    api: Api,
    UrlPath((stream, name)): UrlPath<(String, String)>,
    request: Request,
) -> Result<Written<ConsumerCommitted>, ApiError> {
    let request = api.buffer(request, "a commit").await?;
    let requested: CommitRequest = request.parse_json("a commit, {\"offset\", \"expected\", \"reset\"}")?;
    let body = Body::CommitConsumer(CommitConsumer {
        stream: stream.clone(),
        consumer: name.clone(),
        offset: Offset(requested.offset),
        expected: requested.expected.map(Offset),
        reset: requested.reset,
    });
    // A commit is idempotent, except for an unconditional reset, whose retry could undo a commit made in between.
    let repeatable = !requested.reset || requested.expected.is_some();
    api.commit(request, body, repeatable, |index| ConsumerCommitted {
        stream,
        name,
        offset: requested.offset,
        index: index.0,
    })
    .await
}

/// Pin a consumer to an event version
///
/// The consumer then receives newer events downcast to this version, using the programs in the application's manifest.
/// An application version that could no longer provide this event version is rejected, unless its plan allows the
/// breaking change and gives a reason.
#[utoipa::path(
    put, path = "/v1/streams/{stream}/consumers/{name}/event-version", tag = "streams", operation_id = "pin_consumer",
    request_body(content = PinRequest, example = json!({"event_version": 1})),
    responses((status = 200, description = "The consumer is pinned.", body = ConsumerPinned), PinProblems),
)]
pub(crate) async fn pin(
    api: Api,
    UrlPath((stream, name)): UrlPath<(String, String)>,
    request: Request,
) -> Result<Written<ConsumerPinned>, ApiError> {
    let request = api.buffer(request, "a pin").await?;
    let requested: PinRequest = request.parse_json("a pin, {\"event_version\"}")?;
    let body = Body::PinConsumer(PinConsumer {
        stream: stream.clone(),
        consumer: name.clone(),
        version: requested.event_version,
    });
    api.commit(request, body, true, |index| ConsumerPinned {
        stream,
        name,
        event_version: requested.event_version,
        index: index.0,
    })
    .await
}

/// Remove a consumer
#[utoipa::path(
    delete, path = "/v1/streams/{stream}/consumers/{name}", tag = "streams", operation_id = "remove_consumer",
    responses((status = 200, description = "The consumer was removed.", body = ConsumerRemoved), RemoveProblems),
)]
pub(crate) async fn remove(
    api: Api,
    UrlPath((stream, name)): UrlPath<(String, String)>,
    request: Request,
) -> Result<Written<ConsumerRemoved>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    let body = Body::RemoveConsumer(RemoveConsumer {
        stream: stream.clone(),
        consumer: name.clone(),
    });
    // Do not retry: a second removal would fail because the first one succeeded.
    api.commit(request, body, false, |index| ConsumerRemoved {
        stream,
        name,
        index: index.0,
    })
    .await
}

/// The topic and number of each partition of a plain topic, by the name of its stream.
pub(crate) type TopicPartitions<'a> = HashMap<String, (&'a str, u32)>;

/// Indexes the partitions. [`Catalog::partition_of`] searches all topics, which is too slow to repeat for every offset.
pub(crate) fn topic_partitions(catalog: &Catalog) -> TopicPartitions<'_> {
    let partitions = catalog.topics.values().flat_map(|topic| {
        (0..topic.partitions).map(move |number| (topic.stream(number), (topic.name.as_str(), number)))
    });
    partitions.collect()
}

/// Returns the number of retained events after a consumer's committed offset.
pub(crate) fn lag(consumer: Consumer, stream: StreamStatus) -> u64 {
    stream.end.0.saturating_sub(consumer.offset.max(stream.start).0)
}

fn record(
    stream: &str,
    name: &str,
    consumer: Consumer,
    status: StreamStatus,
    event_version: Option<u16>,
) -> ConsumerRecord {
    let (offset, start, end) = (consumer.offset.0, status.start.0, status.end.0);
    ConsumerRecord {
        stream: stream.to_owned(),
        name: name.to_owned(),
        offset,
        start,
        end,
        lag: lag(consumer, status),
        missed: start.saturating_sub(offset),
        committed_ms: consumer.committed.0,
        event_version,
    }
}
