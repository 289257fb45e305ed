//! Finds the trimmed events that no pass can erase, because their segment also has live events.
//!
//! A segment cannot be rewritten: it is identical on all members, and snapshots and backups refer to it by its checksum.

use machine::kafka::Config;
use machine::migration::model::journal::journal_of;
use machine::{Catalog, TimeMs};
use store::streams::{PartlyTrimmed, StreamReader};

use crate::streams::retention::Retention;

pub(super) struct OverdueTrim {
    stream: String,
    segment: PartlyTrimmed,
    /// The longest time for which the events may have been trimmed.
    pub age_ms: u64,
}

impl OverdueTrim {
    pub fn message(&self) -> String {
        let PartlyTrimmed { live, .. } = &self.segment;
        let (stream, start, end) = (&self.stream, live.start, live.end);
        format!(
            "stream {stream} may store events that were trimmed more than erasure-seconds ago, because their segment also has \
             later events: `seachange stream trim {stream} --before {end}` deletes the segment, including the live events \
             from offset {start}"
        )
    }
}

/// Returns the overdue trims, oldest first. `flags` has this node's retention limits.
pub(super) fn overdue(streams: &StreamReader, flags: Retention, catalog: &Catalog, now: TimeMs) -> Vec<OverdueTrim> {
    let Some((erasure, erasure_ms)) = catalog.erasure.zip(catalog.erasure_ms()) else {
        return Vec::new();
    };
    let mut trims = Vec::new();
    for (stream, segment) in streams.partly_trimmed() {
        // The time of a trim is not stored, but a segment receives no events after it. A topic's producers choose their
        // timestamps, which can therefore be in the future.
        let last = Some(segment.last).filter(|last| *last <= now || catalog.partition_of(&stream).is_none());
        let age_ms = now.0.saturating_sub(erasure.since.max(last.unwrap_or_default()).0);
        if age_ms > erasure_ms && !is_trimmed_automatically(&stream, flags, catalog) {
            trims.push(OverdueTrim {
                stream,
                segment,
                age_ms,
            });
        }
    }
    trims.sort_by_key(|trim| std::cmp::Reverse(trim.age_ms));
    trims
}

/// Returns whether an age limit or a migration trims a stream. Its first segment is then partly trimmed most of the time.
fn is_trimmed_automatically(stream: &str, flags: Retention, catalog: &Catalog) -> bool {
    if let Some((topic, _)) = catalog.partition_of(stream) {
        return topic.retention(Config::RETENTION_MS).is_some();
    }
    flags.with_settings(catalog).age.is_some() || catalog.journals.keys().any(|name| journal_of(name) == stream)
}
