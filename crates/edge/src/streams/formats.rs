//! `GET /v1/streams/{stream}/formats`

use axum::Json;
use client::wire::{Code, ConsistencyParameter, ContinuedTopic, DowncastSpec, EventFormat, StreamFormats};
use machine::formats::FormatRange;
use machine::{Feature, Offset, ReadError};

use crate::codes::ApiError;
use crate::http::consistency;
use crate::http::error_sets::{ANY, problems};
use crate::http::extract::{UrlPath, UrlQuery};
use crate::service::Api;

problems!(Problems: ANY, &[Code::UnknownStream, Code::ReadUnconfirmed, Code::Unavailable, Code::Timeout]);

/// Show a stream's formats
///
/// Returns the event version and the downcasts of each range of offsets, and the readers whose versions are protected.
#[utoipa::path(
    get, path = "/v1/streams/{stream}/formats", tag = "streams", operation_id = "show_stream_formats",
    params(ConsistencyParameter),
    responses((status = 200, description = "The formats.", body = StreamFormats), Problems),
)]
pub(crate) async fn show(
    api: Api,
    UrlPath(stream): UrlPath<String>,
    UrlQuery(parameters): UrlQuery<ConsistencyParameter>,
) -> Result<Json<StreamFormats>, ApiError> {
    api.read_barrier(consistency(parameters.consistency)).await?;
    // The catalog is read last, so that it covers every event before the end.
    let (status, catalog) = (api.cluster.streams().remove(&stream), api.cluster.catalog());
    let status = status.or_else(|| catalog.has_stream(&stream).then(Default::default));
    let status = status.ok_or_else(|| ReadError::UnknownStream(stream.clone()))?;
    let ranges = catalog.formats_of(&stream);
    let ends = ranges.iter().skip(1).map(|next| next.start).chain([status.end]);
    let mut formats = StreamFormats::default();
    formats.recorded = catalog.has(Feature::StreamFormats);
    formats.ranges = ranges
        .iter()
        .zip(ends)
        .map(|(range, end)| render(range, status.start, end))
        .collect();
    formats.readers = catalog
        .versioned_readers(&stream)
        .map(|it| (it.name.to_owned(), it.version))
        .collect();
    formats.continues = catalog.topic_continued_by(&stream).map(|(topic, continued)| {
        let mut shown = ContinuedTopic::default();
        (shown.topic, shown.incarnation, shown.end) = (topic.to_owned(), continued.incarnation.0, continued.end.0);
        shown
    });
    formats.stream = stream.clone();
    Ok(Json(formats))
}

fn render(range: &FormatRange, retained: Offset, end: Offset) -> EventFormat {
    let mut format = EventFormat::default();
    format.start = range.start.max(retained).0;
    format.end = end.0.max(format.start);
    format.event_version = range.event_version;
    (format.first_release, format.last_release) = range.releases.map(|(first, last)| (first.0, last.0)).unzip();
    let spec = |cast: &machine::Downcast| DowncastSpec {
        from: cast.from,
        to: cast.to,
        program: cast.program.clone(),
    };
    format.chains = range
        .chains
        .values()
        .map(|chain| chain.casts.iter().map(spec).collect())
        .collect();
    format
}
