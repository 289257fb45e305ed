//! Trims the oldest events from streams that exceed their retention limits.
//!
//! The leader decides from its local files and the current log time. The entry contains only the resulting offsets, so
//! every node applies the same trim.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::{Environment, Instant};
use machine::kafka::{Config, State, Topic, is_partition};
use machine::{Body, Catalog, Offset, Setting, TimeMs, TrimStreams};
use store::streams::{StreamReader, StreamSpan};

use super::expiry::Expiry;
use crate::background::{Due, Duty, LeaderView};
use crate::limits::RETENTION_INTERVAL;
use crate::state::applied_state::AppliedState;

/// Minimum time, in milliseconds, by which records must exceed their retention time before a trim within a segment. See
/// [`start_within`].
const OVERDUE_MS_MIN: u64 = 60_000;

/// Retention limits for each stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Retention {
    /// The oldest segments are deleted as long as at least this many bytes remain. `None` means no size limit.
    pub bytes: Option<u64>,
    /// Events that are older than this are trimmed. `None` means no age limit.
    pub age: Option<Duration>,
}

/// The duty that trims streams to their retention limits.
pub(crate) struct Trims {
    retention: Retention,
    streams: StreamReader,
    applied_state: Arc<AppliedState>,
    expiry: Expiry,
    due: Instant,
}

impl Trims {
    pub fn new(
        environment: Environment,
        retention: Retention,
        streams: StreamReader,
        applied_state: Arc<AppliedState>,
    ) -> Trims {
        Trims {
            retention,
            expiry: Expiry::new(environment, streams.clone()),
            streams,
            applied_state,
            due: Instant::default(),
        }
    }
}

impl Duty for Trims {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let retention = self.retention.with_settings(view.catalog());
        if (retention == Retention::default() && view.catalog().topics.is_empty()) || view.now < self.due {
            return None;
        }
        self.due = view.now + RETENTION_INTERVAL;
        let (spans, now_ms) = (self.streams.spans(), view.log_time.0);
        // Read the append times after the spans, so that they cover every record in the spans. The summary in the
        // leader's view may be older.
        let (_, state) = self.applied_state.kafka();
        let expired = retention.age.map(|age| self.expiry.poll(age, view)).unwrap_or_default();
        let of_events = spans
            .iter()
            .filter(|(stream, _)| !is_partition(stream) && !follows_records(view.catalog(), stream, &spans));
        let mut starts: BTreeMap<String, Offset> = of_events
            .filter_map(|(stream, extent)| {
                let by_events = expired.get(stream).copied().filter(|start| *start > extent.start);
                Some((stream.clone(), retention.start_of(extent, now_ms).max(by_events)?))
            })
            .collect();
        let topics = view.catalog().topics.values();
        let topics = topics.filter(|topic| !view.catalog().is_topic_frozen(&topic.name));
        starts.extend(partition_starts(topics, &self.streams, &spans, &state, now_ms));
        let what = format!("trimming streams to their retention limits: {starts:?}");
        (!starts.is_empty()).then(|| Due::new(Body::TrimStreams(TrimStreams { starts }), what))
    }
}

/// Returns whether a stream continues a topic that still has records. A trim would include them, but only the topic's own
/// retention may delete them.
fn follows_records(catalog: &Catalog, stream: &str, spans: &BTreeMap<String, StreamSpan>) -> bool {
    let earlier = catalog
        .earlier_records(stream)
        .and_then(|(partition, _)| spans.get(&partition));
    earlier.is_some_and(|span| span.start < span.end)
}

/// Returns the new start offsets of the partitions in which retention deletes records, by stream. `state` must have been read
/// after `spans`.
pub(crate) fn partition_starts<'t>(
    topics: impl Iterator<Item = &'t Topic>,
    streams: &StreamReader,
    spans: &BTreeMap<String, StreamSpan>,
    state: &State,
    now_ms: u64,
) -> BTreeMap<String, Offset> {
    let mut starts = BTreeMap::new();
    for topic in topics {
        let start = |stream: String| {
            let extent = spans.get(&stream)?;
            let near = |time| streams.near(&stream, time);
            let appended_since = |time| state.append_times.get(&stream)?.first_since(time);
            let start = partition_start(topic, extent, now_ms, near, appended_since)?;
            Some((stream, start))
        };
        starts.extend(topic.streams().filter_map(start));
    }
    starts
}

/// Returns a partition's new start offset, if its topic's retention deletes records.
///
/// A record expires when both its timestamp and its append time are older than `retention.ms`. `near` returns an offset before
/// which all timestamps are older than a time. `appended_since` returns the first offset that may have been appended since a time.
fn partition_start(
    topic: &Topic,
    extent: &StreamSpan,
    now_ms: u64,
    near: impl Fn(TimeMs) -> Option<Offset>,
    appended_since: impl Fn(TimeMs) -> Option<Offset>,
) -> Option<Offset> {
    let bytes = topic.retention(Config::RETENTION_BYTES);
    let by_size = Retention { bytes, age: None }.start_of(extent, now_ms);
    let by_age = topic.retention(Config::RETENTION_MS).and_then(|age_ms| {
        // `near` can see records that arrived after `extent` was read. Their append times may be unknown here.
        let expired = |time, start: Offset| start.min(appended_since(time).unwrap_or(extent.end));
        let cutoff = TimeMs(now_ms.saturating_sub(age_ms));
        let by_segments = start_by_segments(extent, age_ms, now_ms).map(|start| expired(cutoff, start));
        by_segments.or_else(|| start_within(topic, extent, now_ms, |time| Some(expired(time, near(time)?))))
    });
    by_size.max(by_age).filter(|start| *start > extent.start)
}

/// Returns the offset after the leading segments whose timestamps are all older than `age_ms`. This includes the last segment.
fn start_by_segments(extent: &StreamSpan, age_ms: u64, now_ms: u64) -> Option<Offset> {
    let latest = extent.segments.iter().map(|segment| segment.last.0).max()?;
    if latest.saturating_add(age_ms) < now_ms {
        return Some(extent.end);
    }
    let age = Some(Duration::from_millis(age_ms));
    Retention { bytes: None, age }.start_of(extent, now_ms)
}

/// Returns a new start offset within a segment, because a low-traffic partition may take years to fill one. Each trim
/// causes a checkpoint, so this waits until records exceed the retention time by a tenth, and by at least
/// `OVERDUE_MS_MIN`. `near` returns an offset before which all records are older than a time.
fn start_within(
    topic: &Topic,
    extent: &StreamSpan,
    now_ms: u64,
    near: impl Fn(TimeMs) -> Option<Offset>,
) -> Option<Offset> {
    let age_ms = topic.retention(Config::RETENTION_MS)?;
    let oldest_ms = now_ms.checked_sub(age_ms)?;
    let overdue = near(TimeMs(oldest_ms.checked_sub((age_ms / 10).max(OVERDUE_MS_MIN))?))?;
    near(TimeMs(oldest_ms)).filter(|_| overdue > extent.start)
}

impl Retention {
    /// Returns the effective limits. Cluster settings override this node's flags.
    pub(crate) fn with_settings(self, catalog: &Catalog) -> Retention {
        let hours = catalog
            .setting(Setting::StreamRetainHours)
            .map(|hours| Duration::from_secs(hours.saturating_mul(3600)));
        Retention {
            bytes: catalog
                .setting(Setting::StreamRetainBytes)
                .or(self.bytes)
                .filter(|bytes| *bytes > 0),
            age: hours.or(self.age).filter(|age| !age.is_zero()),
        }
    }

    /// Returns a stream's new start offset, if it is later than the current one.
    fn start_of(&self, extent: &StreamSpan, now_ms: u64) -> Option<Offset> {
        // Skip segments that are already trimmed. Their files can remain until the next checkpoint.
        let trimmed = extent.segments.partition_point(|segment| segment.base <= extent.start);
        let retained = &extent.segments[trimmed.saturating_sub(1)..];
        let mut bytes: u64 = retained.iter().map(|segment| segment.bytes).sum();
        let mut start = extent.start;
        for pair in retained.windows(2) {
            let rest = bytes - pair[0].bytes;
            let too_many = self.bytes.is_some_and(|most| rest >= most);
            let too_old = self.age.is_some_and(|age| {
                let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
                pair[0].last.0.saturating_add(age_ms) < now_ms
            });
            if !too_many && !too_old {
                break;
            }
            bytes = rest;
            start = pair[1].base;
        }
        (start > extent.start).then_some(start)
    }
}

#[cfg(test)]
mod tests {
    use machine::TimeMs;
    use store::streams::SegmentSpan;

    use super::*;

    /// Returns a span in which each segment has ten events and 100 bytes, and covers ten seconds.
    fn extent(start: u64, segments: u64) -> StreamSpan {
        let segment = |number: u64| SegmentSpan {
            base: Offset(number * 10),
            bytes: 100,
            last: TimeMs((number + 1) * 10_000),
        };
        StreamSpan {
            start: Offset(start),
            end: Offset(segments * 10),
            segments: (0..segments).map(segment).collect(),
        }
    }

    fn new_start(bytes: Option<u64>, seconds: Option<u64>, extent: &StreamSpan, now_s: u64) -> Option<u64> {
        let retention = Retention {
            bytes,
            age: seconds.map(Duration::from_secs),
        };
        retention.start_of(extent, now_s * 1000).map(|start| start.0)
    }

    #[test]
    fn size_limit_trims_oldest_segments() {
        for (bytes, start) in [
            (1, Some(40)),
            (100, Some(40)),
            (101, Some(30)),
            (300, Some(20)),
            (401, None),
        ] {
            assert_eq!(new_start(Some(bytes), None, &extent(0, 5), 0), start, "{bytes}");
        }
        assert_eq!(
            new_start(Some(1), None, &extent(0, 1), 0),
            None,
            "the last segment is retained"
        );
        assert_eq!(new_start(Some(1), None, &extent(0, 0), 0), None);
    }

    #[test]
    fn age_limit_trims_expired_segments() {
        for (now, start) in [
            (15, None),
            (40, Some(10)),
            (41, Some(10)),
            (51, Some(20)),
            (1000, Some(40)),
        ] {
            assert_eq!(new_start(None, Some(25), &extent(0, 5), now), start, "{now}");
        }
        assert_eq!(new_start(None, Some(u64::MAX), &extent(0, 5), 1000), None);
    }

    #[test]
    fn continued_records_suspend_stream_retention() {
        let (mut catalog, name) = (Catalog::default(), "payments".to_owned());
        let topic = Topic {
            name: name.clone(),
            partitions: 1,
            ..Topic::default()
        };
        let spans = |start| BTreeMap::from([(topic.stream(0), extent(start, 5))]);
        catalog.topics.insert(name.clone(), topic.clone());
        let continued = machine::formats::ContinuedTopic {
            stream: "ledger.transfers".to_owned(),
            incarnation: catalog.topic_incarnation(&name),
            end: Offset(50),
        };
        catalog.continued_topics.topics.insert(name, continued);
        assert!(follows_records(&catalog, "ledger.transfers", &spans(49)));
        assert!(!follows_records(&catalog, "ledger.transfers", &spans(50)));
        assert!(!follows_records(&catalog, "ledger.other", &spans(0)));
    }

    #[test]
    fn trimmed_segments_are_not_counted() {
        // Two segments are trimmed but their files still exist, so three segments count.
        assert_eq!(new_start(Some(300), None, &extent(20, 5), 0), None);
        assert_eq!(new_start(Some(200), None, &extent(20, 5), 0), Some(30));
        // After a manual trim in the middle of a segment, that segment still counts.
        assert_eq!(new_start(Some(300), None, &extent(25, 5), 0), None);
        assert_eq!(new_start(Some(200), None, &extent(25, 5), 0), Some(30));
        assert_eq!(new_start(Some(1), None, &extent(50, 5), 0), None);
    }

    #[test]
    fn cluster_settings_override_node_flags() {
        let flags = Retention {
            bytes: Some(5),
            age: Some(Duration::from_secs(7200)),
        };
        let with = |settings: &[(Setting, u64)]| {
            let catalog = Catalog {
                cluster: machine::ClusterCatalog {
                    settings: settings.iter().copied().collect(),
                    ..machine::ClusterCatalog::default()
                },
                ..Catalog::default()
            };
            let set = flags.with_settings(&catalog);
            (set.bytes, set.age.map(|age| age.as_secs()))
        };
        assert_eq!(with(&[]), (Some(5), Some(7200)));
        assert_eq!(with(&[(Setting::StreamRetainHours, 1)]), (Some(5), Some(3600)));
        assert_eq!(
            with(&[(Setting::StreamRetainBytes, 0), (Setting::StreamRetainHours, 0)]),
            (None, None)
        );
    }

    #[test]
    fn topic_uses_its_own_retention_config() {
        let start = |name: &str, value: &str, now_s: u64| {
            let configs = [(name.to_owned(), value.to_owned())].into();
            partition_start(
                &Topic {
                    configs,
                    ..Topic::default()
                },
                &extent(0, 5),
                now_s * 1000,
                |_| None,
                |_| None,
            )
            .map(|start| start.0)
        };
        assert_eq!(start("retention.bytes", "300", 0), Some(20));
        assert_eq!(start("retention.ms", "25000", 40), Some(10));
        assert_eq!(start("retention.ms", "25000", 76), Some(50));
        assert_eq!(start("retention.ms", "-1", 1 << 40), None);
    }

    #[test]
    fn backfill_is_retained_from_its_append() {
        const DAY_MS: u64 = 24 * 3600 * 1000;
        // The records from offset 15 on were appended on day 100, and the earlier ones on day 98.
        let appended_since = |time: TimeMs| {
            let mut windows = [(0, 98), (15, 100)].into_iter();
            windows.find_map(|(start, day)| (day * DAY_MS >= time.0).then_some(Offset(start)))
        };
        let start = |bytes: &str, extent: &StreamSpan, near: u64, day: u64| {
            let topic = Topic {
                configs: [("retention.bytes".to_owned(), bytes.to_owned())].into(),
                ..Topic::default()
            };
            partition_start(&topic, extent, day * DAY_MS, |_| Some(Offset(near)), appended_since).map(|start| start.0)
        };
        let old = extent(0, 5);
        assert_eq!(
            [100, 105, 106, 108].map(|day| start("-1", &old, 50, day)),
            [None, None, Some(15), Some(50)]
        );
        assert_eq!(start("300", &old, 50, 100), Some(20), "the size limit still applies");
        // One segment in which records with current timestamps follow the backfill.
        let mut mixed = extent(0, 5);
        mixed.segments.truncate(1);
        mixed.segments[0].last = TimeMs(108 * DAY_MS);
        assert_eq!(
            [100, 106, 108].map(|day| start("-1", &mixed, 40, day)),
            [None, Some(15), Some(40)]
        );
        assert_eq!(start("-1", &mixed, 60, 108), Some(50), "newer records are not judged");
    }

    #[test]
    fn slow_partition_is_trimmed_within_segment() {
        const DAY_MS: u64 = 24 * 3600 * 1000;
        // One record per day, with a retention of seven days.
        let near = |time: TimeMs| Some(Offset(time.0.div_ceil(DAY_MS)));
        let start = |start, hours: u64| start_within(&Topic::default(), &extent(start, 1), hours * DAY_MS / 24, near);
        assert_eq!(start(0, 6 * 24), None);
        assert_eq!(start(0, 7 * 24 + 16), None);
        assert_eq!(start(0, 7 * 24 + 17), Some(Offset(1)));
        assert_eq!(start(1, 8 * 24 + 16), None);
        assert_eq!(start(1, 12 * 24), Some(Offset(5)));
    }

    #[test]
    fn size_and_age_limits_both_apply() {
        assert_eq!(new_start(Some(300), Some(25), &extent(0, 5), 15), Some(20));
        assert_eq!(new_start(Some(300), Some(5), &extent(0, 5), 40), Some(30));
        assert_eq!(new_start(None, None, &extent(0, 5), 1000), None);
    }
}
