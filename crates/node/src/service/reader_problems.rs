//! The problems that keep readers from receiving a stream's events.

use machine::{Catalog, Feature, Offset, Problem, ProblemKind};

use super::handle::Handle;

/// The maximum number of problems of each kind that are reported.
const REPORTED_MAX: usize = 8;

pub(super) fn of(handle: &Handle, catalog: &Catalog) -> Vec<Problem> {
    let hidden = catalog.hidden_streams().take(REPORTED_MAX).map(|(topic, stream)| {
        ProblemKind::StreamHidden.with(format!(
            "Kafka clients that read {topic} receive the topic of that name, and not the events of stream {stream}"
        ))
    });
    let ignored = catalog.ignored_pins().take(REPORTED_MAX).map(|(stream, group, pin)| {
        let topic = catalog.committed_topic(stream, group).unwrap_or_else(|| stream.to_owned());
        ProblemKind::PinIgnored.with(format!(
            "group {group:?} is pinned to version {pin} of {stream}, but reads {topic}: subscribe it to {stream}.v{pin}, or unpin it"
        ))
    });
    let unserved = stranded_readers(handle, catalog)
        .into_iter()
        .chain(failed_reads(handle, catalog));
    let unserved = unserved
        .take(REPORTED_MAX)
        .map(|message| ProblemKind::EventsUnserved.with(message));
    hidden.chain(ignored).chain(unserved).collect()
}

/// Describes the protected readers that have an event without a downcast ahead of them.
fn stranded_readers(handle: &Handle, catalog: &Catalog) -> Vec<String> {
    let (consumers, mut messages) = (handle.applied_state.consumers(), Vec::new());
    for (stream, ranges) in catalog.stream_formats.iter() {
        let end = handle.streams.end(stream).unwrap_or_default();
        for reader in catalog.versioned_readers(stream) {
            let position = consumers.get(stream, reader.name).map_or(Offset(0), |it| it.offset);
            let ends = ranges.iter().skip(1).map(|next| next.start).chain([end]);
            let mut ahead = ranges
                .iter()
                .zip(ends)
                .filter(|(range, end)| position.max(range.start) < *end);
            if let Some((range, _)) = ahead.find(|(range, _)| range.lacks(reader.version)) {
                let (name, version, offset) = (reader.name, reader.version, position.max(range.start));
                messages.push(format!(
                    "{name:?} reads version {version} of {stream}, but the events from offset {offset} have no downcast to it: \
                     deploy a version that declares one"
                ));
            }
        }
    }
    messages
}

fn failed_reads(handle: &Handle, catalog: &Catalog) -> Vec<String> {
    let start_of = |stream: &str| handle.streams.extent(stream).unwrap_or_default().start;
    let unread = handle
        .readers
        .downcasts
        .unread(catalog, handle.metrics.clock.now(), start_of);
    let messages = unread.into_iter().map(|event| {
        let (stream, offset, version) = (&event.stream, event.offset, event.version);
        let remedy = match event.has_downcast {
            false => "it has no downcast to that version; deploy a version that declares one".to_owned(),
            true if catalog.has(Feature::StreamFormats) => {
                format!("its downcast fails; deploy a corrected one with --replace-downcasts {stream}@{offset}")
            }
            true => "its downcast fails; deploy a corrected one".to_owned(),
        };
        format!("a reader cannot receive event {offset} of {stream} in version {version}: {remedy}")
    });
    messages.collect()
}
