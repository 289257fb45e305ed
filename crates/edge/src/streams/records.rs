//! `GET /v1/topics/{topic}/partitions/{partition}/records`, `GET /v1/streams/{stream}/records`

use std::ops::Range;

use axum::Json;
use axum::response::{IntoResponse, Response};
use client::wire::{Code, RecordPage, RecordsParameters};
use machine::kafka::{self, Source};
use machine::{Offset, ReadError, TimeMs};

use super::partition::{Page, PartitionError, PartitionReader};
use crate::codes::ApiError;
use crate::http::consistency;
use crate::http::error_sets::{ANY, problems};
use crate::http::extract::{Parameters, UrlPath, UrlQuery};
use crate::limits::PAGE_RECORDS_MAX;
use crate::service::Api;

/// The number of records in a page if the client specifies no limit.
const DEFAULT_LIMIT: usize = 100;

impl Parameters for RecordsParameters {
    const NAMES: &'static [&'static str] = &["from", "since_ms", "before", "last", "limit", "consistency"];
    const NUMBERS: &'static [&'static str] = &["from", "since_ms", "before", "limit"];
}

problems!(
    RecordsProblems: ANY,
    &[
        Code::UnknownStream,
        Code::EventsTrimmed,
        Code::OffsetPastEnd,
        Code::EventVersionUnserved,
        Code::TooLarge,
        Code::ReadUnconfirmed,
        Code::Unavailable,
        Code::Timeout,
    ],
);

/// Read a page of a topic's records
///
/// Returns the first records in a range of offsets of one partition of a plain topic, or with `last=true` the last
/// ones. A page has at most 1,000 records, and at most 1 MiB of keys, values and headers unless it has only one record.
/// Compressed batches are decompressed. A `from` that has been trimmed is an error, except with `last=true`. Only the
/// records of committed transactions are returned, and the partition ends before the first open transaction.
/// If a stream continues the topic, its events follow in version 1, and the permission to follow it is required too.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/partitions/{partition}/records", tag = "streams", operation_id = "read_topic_records",
    params(("partition" = u32, Path, description = "The partition number, starting at 0.", example = 0), RecordsParameters),
    responses((status = 200, description = "A page of records.", body = RecordPage), RecordsProblems),
)]
pub(crate) async fn of_topic(
    api: Api,
    UrlPath((topic, partition)): UrlPath<(String, u32)>,
    UrlQuery(parameters): UrlQuery<RecordsParameters>,
    headers: axum::http::HeaderMap,
) -> Result<Response, ApiError> {
    let limit = validate(&parameters)?;
    api.read_barrier(consistency(parameters.consistency)).await?;
    let catalog = api.cluster.catalog();
    if let Some(continued) = catalog.continued_topic(&topic) {
        let permission = machine::Action::to_follow(&continued.stream);
        api.require(&catalog, &crate::principal::principal_of(&headers), &permission)?;
        if partition == 0 {
            return read(&api, &continued.stream, Some(continued.end), &parameters, limit).await;
        }
    }
    let Some(found) = catalog.topics.get(&topic) else {
        let detail = format!("there is no plain topic {topic:?}: `GET /v1/topics` lists the topics");
        return Err(ApiError::new(Code::UnknownStream, detail));
    };
    let Some(stream) = Source::Plain(found).stream(partition) else {
        let last = found.partitions.saturating_sub(1);
        let detail = format!("topic {topic} has no partition {partition}: specify a partition from 0 to {last}");
        return Err(ApiError::new(Code::UnknownStream, detail));
    };
    read(&api, &stream, None, &parameters, limit).await
}

/// Read a page of a stream's events
///
/// Returns events in the same form and with the same limits as the records of a topic. Use it to seek by time or to
/// read backward. Events are returned as they were emitted, and those of a version after 1 have the header `version`.
#[utoipa::path(
    get, path = "/v1/streams/{stream}/records", tag = "streams", operation_id = "read_stream_records",
    params(RecordsParameters),
    responses((status = 200, description = "A page of events.", body = RecordPage), RecordsProblems),
)]
pub(crate) async fn of_stream(
    api: Api,
    UrlPath(stream): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<RecordsParameters>,
) -> Result<Response, ApiError> {
    let limit = validate(&parameters)?;
    api.read_barrier(consistency(parameters.consistency)).await?;
    // This read fails for an unknown stream, and for a topic's partition, which requires the topic's permission.
    api.cluster.events(stream.clone(), Offset(u64::MAX), 1, None).await?;
    read(&api, &stream, None, &parameters, limit).await
}

/// Checks the parameters, and returns the maximum number of records in the page.
fn validate(parameters: &RecordsParameters) -> Result<usize, ApiError> {
    if parameters.from.is_some() && parameters.since_ms.is_some() {
        return Err(ApiError::malformed(
            "`from` and `since_ms` are mutually exclusive: specify only one of them",
        ));
    }
    match parameters.limit {
        None => Ok(DEFAULT_LIMIT),
        Some(0) => Err(ApiError::malformed("`limit` must be at least 1")),
        Some(limit) => Ok(usize::try_from(limit).unwrap_or(usize::MAX).min(PAGE_RECORDS_MAX)),
    }
}

/// Reads a page. The events from `downcast_from` on are converted to version 1.
async fn read(
    api: &Api,
    stream: &str,
    downcast_from: Option<Offset>,
    parameters: &RecordsParameters,
    limit: usize,
) -> Result<Response, ApiError> {
    let Some(topics) = api.topics.as_deref() else {
        return Err(ApiError::new(Code::Unavailable, "this server cannot read records"));
    };
    let reader = PartitionReader {
        environment: &api.environment,
        topics,
        workers: &api.workers,
        stream,
        deadline: api.environment.clock.now() + api.limits.request_time_max,
    };
    loop {
        let extent = topics.extent(stream);
        check_from(parameters, &extent)?;
        // The records of an open transaction may still be aborted.
        let extent = extent.start..topics.state().1.stable_end(stream, &extent);
        match page(&reader, parameters, &extent, limit).await {
            Ok(page) => {
                // A single record can be as large as a decompressed batch.
                let bytes = page.bytes();
                let mut page = render(page, &extent);
                if let Some(first) = downcast_from {
                    super::earlier::downcast_page(api, stream, first, &mut page, parameters.last).await?;
                }
                let serialize = move || Json(page).into_response();
                return Ok(api.workers.run_if_large(bytes, serialize).await);
            }
            // The partition was trimmed during the read. Its start only moves forward.
            Err(PartitionError::Read(ReadError::EventsTrimmed { start, .. })) if start > extent.start => {}
            Err(error) => return Err(explain(error)),
        }
    }
}

fn check_from(parameters: &RecordsParameters, extent: &Range<Offset>) -> Result<(), ApiError> {
    let Range { start, end } = *extent;
    match parameters.from.map(Offset) {
        Some(from) if from > end => {
            let detail = format!("offset {from} is past the end, which is {end}: read from {end} or earlier");
            Err(ApiError::new(Code::OffsetPastEnd, detail))
        }
        Some(from) if from < start && !parameters.last => {
            let detail = format!("the records before offset {start} have been trimmed: read from {start} or later");
            Err(ApiError::new(Code::EventsTrimmed, detail).with_first_offset(start))
        }
        Some(_) | None => Ok(()),
    }
}

async fn page(
    reader: &PartitionReader<'_>,
    parameters: &RecordsParameters,
    extent: &Range<Offset>,
    limit: usize,
) -> Result<Page, PartitionError> {
    let from = match parameters.since_ms {
        Some(since) => {
            let found = reader.first_since(TimeMs(since)).await?;
            found.map_or(extent.end, |(offset, _)| offset)
        }
        None => Offset(parameters.from.unwrap_or(0)),
    };
    let from = from.min(extent.end).max(extent.start);
    let before = parameters.before.map_or(extent.end, Offset).min(extent.end).max(from);
    if parameters.last {
        reader.last(from..before, limit).await
    } else {
        reader.first(from..before, limit).await
    }
}

fn render(page: Page, extent: &Range<Offset>) -> RecordPage {
    let mut rendered = RecordPage::default();
    (rendered.start, rendered.end) = (extent.start.0, extent.end.0);
    (rendered.from, rendered.next) = (page.offsets.start.0, page.offsets.end.0);
    rendered.records = page.into_records();
    rendered
}

pub(crate) fn explain(error: PartitionError) -> ApiError {
    match error {
        PartitionError::Read(error) => error.into(),
        PartitionError::Batch(error) if error.code != kafka::Code::REQUEST_TIMED_OUT => {
            let code = match error.code {
                kafka::Code::MESSAGE_TOO_LARGE => Code::TooLarge,
                _ => Code::Internal,
            };
            let reason = error.reason.unwrap_or_default();
            let detail = format!("a stored batch cannot be decoded: {reason}; read it with a Kafka client");
            ApiError::new(code, detail)
        }
        PartitionError::Batch(_) | PartitionError::TimedOut => ApiError::new(
            Code::Timeout,
            "the read reached its time limit: retry, or specify an offset instead of a time",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_is_capped() {
        for limit in [PAGE_RECORDS_MAX, PAGE_RECORDS_MAX + 1] {
            let mut parameters = RecordsParameters::default();
            parameters.limit = Some(limit as u64);
            assert_eq!(validate(&parameters).ok(), Some(PAGE_RECORDS_MAX));
        }
    }
}
