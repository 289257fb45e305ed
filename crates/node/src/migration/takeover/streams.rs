//! Verifies that each copied stream ends where the fenced source's stream ends, and with the same event.

use client::wire::{Code, EventRecord, StreamRecord};
use client::{Admin, Error};
use futures::{StreamExt, TryStreamExt};
use machine::{Body, Offset, ReadError, Streams, TrimStreams};

use super::assessment::{Assessment, Inventory};
use crate::limits::TAKEOVER_CONCURRENT_READS;

/// The end of a stream in the source cluster.
pub(super) struct StreamEnd {
    name: String,
    start: u64,
    end: u64,
    /// The last event, if it is retained.
    last: Option<EventRecord>,
}

/// Reads the ends of the streams that the migrations copy.
pub(super) async fn read_ends(
    assessment: Assessment<'_>,
    inventory: &Inventory,
    source: &Admin,
) -> Result<Vec<StreamEnd>, Error> {
    let mut reads = Vec::new();
    for (.., migration) in assessment.catalog.migrations_from(assessment.plan.cluster) {
        let plan = &migration.plan;
        for name in &plan.streams {
            if plan.follow && !plan.is_for_topics() && !assessment.excludes(name) {
                let listed = inventory.streams.iter().find(|listed| listed.name == *name);
                reads.push(read_end(source, name, listed));
            }
        }
    }
    let reads = futures::stream::iter(reads).buffered(TAKEOVER_CONCURRENT_READS);
    reads.try_collect().await
}

async fn read_end(source: &Admin, name: &str, listed: Option<&StreamRecord>) -> Result<StreamEnd, Error> {
    let (start, end) = listed.map_or((0, 0), |listed| (listed.start, listed.end));
    let mut last = None;
    if start < end {
        last = match source.events(name, end - 1, false).next().await {
            Err(error) if error.code() == Code::EventsTrimmed => None,
            read => read?,
        };
    }
    let name = name.to_owned();
    Ok(StreamEnd { name, start, end, last })
}

/// Returns the entry that deletes the events which the source has trimmed, if this cluster still has any.
pub(super) fn trim(local: &dyn Streams, source: &[StreamEnd]) -> Option<Body> {
    let statuses = local.streams();
    let is_behind = |it: &&StreamEnd| statuses.get(&it.name).is_some_and(|own| own.start.0 < it.start);
    let starts = source
        .iter()
        .filter(is_behind)
        .map(|it| (it.name.clone(), Offset(it.start)));
    let trim = TrimStreams {
        starts: starts.collect(),
    };
    (!trim.starts.is_empty()).then_some(Body::TrimStreams(trim))
}

/// Describes the first stream that differs from the source's.
pub(super) async fn difference(local: &dyn Streams, source: &[StreamEnd]) -> Result<Option<String>, ReadError> {
    let statuses = local.streams();
    for StreamEnd { name, end, last, .. } in source {
        let own = statuses.get(name).copied().unwrap_or_default();
        let remedy = format!("To switch without it, use --exclude {name}");
        if own.end.0 != *end {
            let own = own.end;
            return Ok(Some(format!(
                "stream {name} ends at offset {end} at the source, but at {own} at the destination. {remedy}"
            )));
        }
        let Some(theirs) = last.as_ref().filter(|_| own.start < own.end) else {
            continue;
        };
        let page = local.events(name.clone(), Offset(theirs.offset), 1, None).await?;
        let is_same = page.events.first().is_some_and(|ours| {
            (ours.time.0, &ours.key, &ours.value, ours.version)
                == (theirs.time_ms, &theirs.key, &theirs.value, theirs.version)
        });
        if !is_same {
            return Ok(Some(format!(
                "the last event of stream {name} differs between the clusters. {remedy}"
            )));
        }
    }
    Ok(None)
}
