//! `GET /v1/streams`, `GET /v1/streams/{stream}`, `POST /v1/streams/{stream}/trim`

pub(crate) mod consumers;
pub(crate) mod earlier;
pub(crate) mod events;
pub(crate) mod formats;
pub(crate) mod partition;
pub(crate) mod records;
mod service;

use axum::Json;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use client::wire::{
    Code, ConsistencyParameter, EventRecord, EventsParameters, RECORD_BATCH_MEDIA_TYPE, STREAM_END_HEADER,
    STREAM_FROM_HEADER, STREAM_GAPS_HEADER, STREAM_START_HEADER, StreamList, StreamRecord, StreamTrimmed, TrimRequest,
};
use machine::{Body, Offset, TrimStreams};

use crate::codes::ApiError;
use crate::http::error_sets::{ANY, BarrierProblems, WRITE, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::http::feed::{self, FeedFormat, last_event_id};
use crate::limits::EVENT_PAGE_BYTES;
use crate::service::{Api, Written};
use events::Span;

impl Parameters for EventsParameters {
    const NAMES: &'static [&'static str] = &["from", "consumer", "limit", "follow", "event_version", "consistency"];
    const NUMBERS: &'static [&'static str] = &["from", "limit"];
}

/// The `consistency` parameter of a stream read. The released type [`EventsParameters`] has the other parameters.
#[derive(serde::Deserialize)]
#[serde(transparent)]
pub(super) struct EventsConsistency(ConsistencyParameter);

impl Parameters for EventsConsistency {
    const NAMES: &'static [&'static str] = EventsParameters::NAMES;
}

/// List streams
///
/// Returns the streams that any retained application version emits, with their start and end offsets.
#[utoipa::path(
    get, path = "/v1/streams", tag = "streams", operation_id = "list_streams",
    params(ConsistencyParameter),
    responses((status = 200, description = "The streams, sorted by name.", body = StreamList), BarrierProblems),
)]
pub(super) async fn list(
    api: Api,
    UrlQuery(parameters): UrlQuery<ConsistencyParameter>,
) -> Result<Json<StreamList>, ApiError> {
    let index = api
        .read_barrier(crate::http::consistency(parameters.consistency))
        .await?
        .0;
    let streams = api.cluster.streams().into_iter().map(|(name, status)| StreamRecord {
        name,
        start: status.start.0,
        end: status.end.0,
        bytes: status.bytes,
        segments: status.segments,
    });
    Ok(Json(StreamList {
        index,
        streams: streams.collect(),
    }))
}

problems!(ReadProblems: ANY, &[Code::UnknownStream, Code::UnknownConsumer, Code::EventsTrimmed, Code::OffsetPastEnd, Code::EventVersionUnserved, Code::ReadUnconfirmed, Code::Unavailable, Code::Timeout]);
problems!(TrimProblems: WRITE, &[Code::UnknownStream, Code::OffsetPastEnd]);

/// Read or follow a stream
///
/// Returns events from an offset on, in order and without gaps, as newline-delimited JSON. With `Accept:
/// text/event-stream`, returns server-sent events whose ids are their offsets. With `Last-Event-ID`, which browsers
/// send automatically, the response resumes after that event, and `from` only gives the offset from which `limit` is
/// counted. A browser that reconnects after the end receives a 204, which stops it from reconnecting. With `Accept:
/// application/vnd.seachange.record-batches`, returns events as they are stored on the node's disk, for high-volume
/// readers: a sequence of Kafka record batches (format v2, uncompressed). A batch without records is a heartbeat.
///
/// Events that were emitted in a version later than `event_version`, or than the version that the consumer is pinned
/// to, are downcast by the programs in the application's manifest. Downcasting requires JSON, because record batches
/// are sent as stored.
///
/// Without `follow`, the read is linearizable unless `consistency` is `stale`. With `follow`, it needs no quorum: the
/// node sends each event when it has applied it.
#[utoipa::path(
    get, path = "/v1/streams/{stream}", tag = "streams", operation_id = "read_stream",
    params(
        EventsParameters,
        ConsistencyParameter,
        ("Last-Event-ID" = Option<u64>, Header, description = "The offset of the last event that the client received."),
    ),
    responses(
        (status = 200, description = "Events.", content(
            (EventRecord = "application/x-ndjson"), (EventRecord = "text/event-stream"),
            (Vec<u8> = "application/vnd.seachange.record-batches"),
        )),
        (status = 204, description = "A resumed request for server-sent events has no events left."),
        ReadProblems,
    ),
)]
pub(super) async fn read(
    api: Api,
    UrlPath(stream): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<EventsParameters>,
    UrlQuery(EventsConsistency(wanted)): UrlQuery<EventsConsistency>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    // A follower eventually receives every event, so it must wait only if this node does not know the stream yet.
    let is_known = || api.cluster.catalog().has_stream(&stream) || api.cluster.streams().contains_key(&stream);
    if !parameters.follow || !is_known() {
        api.read_barrier(crate::http::consistency(wanted.consistency)).await?;
    }
    service::reject_topic(&api, &stream)?;
    // Read the first page before starting the response, so that an unknown stream produces an error instead of an empty
    // body.
    let version = service::event_version(&api, &stream, &parameters).await?;
    let media_type = negotiate(&headers, version.is_some())?;
    // Record batches are sent as stored, so this page is needed only for the stream's start and end offsets.
    let bytes_max = if media_type == RECORD_BATCH_MEDIA_TYPE {
        1
    } else {
        EVENT_PAGE_BYTES
    };
    let (from, page) = service::first_page(&api, &stream, &parameters, resumed(&headers)?, version, bytes_max).await?;
    let gaps_before = api.cluster.catalog().earlier_records(&stream).map(|(_, first)| first);
    let media_type = negotiate(&headers, version.is_some() || Some(from) < gaps_before)?;
    let gaps = gaps_before.map(|first| [(STREAM_GAPS_HEADER, HeaderValue::from(first.0))]);
    let extent = [
        (STREAM_FROM_HEADER, HeaderValue::from(from.0)),
        (STREAM_START_HEADER, HeaderValue::from(page.start.0)),
        (STREAM_END_HEADER, HeaderValue::from(page.end.0)),
    ];
    let form = FeedFormat::named(media_type);
    let is_resumed = form.is_reconnect(&headers);
    let mut left = parameters.limit.unwrap_or(u64::MAX);
    if is_resumed && parameters.limit.is_some() {
        // A browser sends the same limit on every reconnect, so subtract the events that it has already received.
        let first = service::original_offset(&api, &stream, &parameters).unwrap_or(page.start);
        left = left.saturating_sub(from.0.saturating_sub(first.0));
    }
    let span = Span {
        stream,
        next: from,
        left,
        // Without `follow`, the response stops at the stream's end at the time of the request, even if the stream keeps
        // growing.
        end: (!parameters.follow).then_some(page.end),
        version,
        api,
    };
    let response = if media_type == RECORD_BATCH_MEDIA_TYPE {
        feed::response(RECORD_BATCH_MEDIA_TYPE, events::Batches { span })
    } else if is_resumed && span.is_sent() {
        StatusCode::NO_CONTENT.into_response()
    } else {
        let page = Some(page);
        form.response(events::Records { span, form, page })
    };
    Ok((extent, gaps, response).into_response())
}

/// Returns the media type of the response. Events that are converted cannot be sent as stored.
fn negotiate(headers: &HeaderMap, is_converted: bool) -> Result<&'static str, ApiError> {
    let media_type = feed::preferred(headers, &[feed::LINES, feed::EVENTS, RECORD_BATCH_MEDIA_TYPE]);
    if media_type != RECORD_BATCH_MEDIA_TYPE || !is_converted {
        return Ok(media_type);
    }
    let media_type = feed::preferred(headers, &[feed::LINES, feed::EVENTS]);
    let message = "record batches contain events as they were emitted: request JSON to receive them in another version, \
         or to receive the records of a continued topic";
    feed::accepts(headers, media_type)
        .then_some(media_type)
        .ok_or_else(|| ApiError::malformed(message))
}

/// Trim a stream
///
/// Permanently removes the events before an offset, on every node.
#[utoipa::path(
    post, path = "/v1/streams/{stream}/trim", tag = "streams", operation_id = "trim_stream",
    request_body(content = TrimRequest, example = json!({"before": 0})),
    responses((status = 200, description = "The stream now starts at or after that offset.", body = StreamTrimmed), TrimProblems),
)]
pub(super) async fn trim(
    api: Api,
    UrlPath(stream): UrlPath<String>,
    request: Request,
) -> Result<Written<StreamTrimmed>, ApiError> {
    let request = api.buffer(request, "a trim request").await?;
    let input: TrimRequest = request.parse_json("a trim request, {\"before\"}")?;
    let body = Body::TrimStreams(TrimStreams {
        starts: [(stream.clone(), Offset(input.before))].into(),
    });
    api.commit(request, body, true, |index| StreamTrimmed {
        stream,
        before: input.before,
        index: index.0,
    })
    .await
}

/// Returns the offset after the last event that the client received, if it sent `Last-Event-ID`.
fn resumed(headers: &HeaderMap) -> Result<Option<u64>, ApiError> {
    match last_event_id(headers)? {
        None => Ok(None),
        Some(last) => last.checked_add(1).map(Some).ok_or_else(|| {
            ApiError::malformed("last-event-id is out of range: send the id of the last event that you received")
        }),
    }
}
