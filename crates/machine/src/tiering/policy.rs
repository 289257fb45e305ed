//! Selects the streams that are offloaded, and the part of them that stays on local disks.

use crate::kafka::{Config, Topic, is_partition};
use crate::{Catalog, Feature, Setting};

/// The value of a `local.retention.*` config that selects the corresponding `retention.*` config.
const SAME_AS_RETENTION: &str = "-2";

/// The limits beyond which a node deletes its copies of a stream's offloaded segments. `None` means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalRetention {
    /// The size of all local segments, including those that are not offloaded.
    pub bytes: Option<u64>,
    /// The age of a segment's latest event.
    pub age_ms: Option<u64>,
}

impl Catalog {
    /// Returns the streams to offload, with their local retention. `streams` are the names of the existing streams.
    pub fn tiered_streams(&self, streams: impl Iterator<Item = String>) -> Vec<(String, LocalRetention)> {
        let mut tiered = Vec::new();
        if let Some(retention) = self.stream_local_retention() {
            let streams = streams.filter(|stream| !is_partition(stream));
            tiered.extend(streams.map(|stream| (stream, retention)));
        }
        for topic in self.topics.values() {
            if let Some(retention) = self.topic_local_retention(topic) {
                tiered.extend(topic.streams().map(|stream| (stream, retention)));
            }
        }
        tiered
    }

    /// Returns whether a setting or a topic's config enables offloading.
    #[must_use]
    pub fn enables_tiering(&self) -> bool {
        let mut topics = self.topics.values();
        self.stream_local_retention().is_some() || topics.any(|topic| self.topic_local_retention(topic).is_some())
    }

    fn stream_local_retention(&self) -> Option<LocalRetention> {
        let bytes = self.setting(Setting::StreamLocalRetainBytes);
        let hours = self.setting(Setting::StreamLocalRetainHours);
        let age_ms = hours.map(|hours| hours.saturating_mul(3_600_000));
        bytes.or(age_ms).map(|_| LocalRetention { bytes, age_ms })
    }

    fn topic_local_retention(&self, topic: &Topic) -> Option<LocalRetention> {
        let limit = |local, total| match topic.text(local) {
            SAME_AS_RETENTION => topic.number(total),
            _ => topic.number(local),
        };
        let is_set = |config| topic.text(config) == "true";
        let is_enabled =
            self.has(Feature::TieredStorage) && is_set(Config::REMOTE_STORAGE) && !is_set(Config::REMOTE_COPY_DISABLED);
        is_enabled.then(|| LocalRetention {
            bytes: limit(Config::LOCAL_RETENTION_BYTES, Config::RETENTION_BYTES),
            age_ms: limit(Config::LOCAL_RETENTION_MS, Config::RETENTION_MS),
        })
    }
}
