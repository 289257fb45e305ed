//! The limits that depend on the cluster's level.

use crate::{Body, Catalog, Feature, limits};

/// The limits on consumer groups.
pub(crate) struct GroupLimits {
    /// The number of groups. From level 3 on, only those with members count.
    pub groups: usize,
    pub group_bytes: usize,
    /// The number of offsets in partitions of plain topics.
    pub offsets: usize,
    /// The number of offsets and named consumers in streams.
    pub consumers: usize,
}

impl Catalog {
    pub(crate) fn group_limits(&self) -> GroupLimits {
        if self.has(Feature::GroupLimits) {
            GroupLimits {
                groups: limits::ACTIVE_GROUPS_MAX,
                group_bytes: limits::LARGE_GROUP_BYTES_MAX,
                offsets: limits::TOPIC_OFFSETS_MAX,
                consumers: limits::STREAM_OFFSETS_MAX,
            }
        } else {
            GroupLimits {
                groups: limits::GROUPS_MAX,
                group_bytes: limits::GROUP_BYTES_MAX,
                offsets: limits::GROUP_OFFSETS_MAX,
                consumers: limits::CONSUMERS_MAX,
            }
        }
    }

    /// Returns the highest `max.message.bytes` that the cluster can honor.
    #[must_use]
    pub fn kafka_batch_bytes_max(&self) -> usize {
        if self.has(Feature::LargeBatches) {
            limits::LARGE_KAFKA_BATCH_BYTES_MAX
        } else {
            limits::KAFKA_BATCH_BYTES_MAX
        }
    }

    /// Returns the maximum size of the entry that contains `body`. An entry that can contain a Kafka batch or a whole
    /// group has a higher limit.
    #[must_use]
    pub fn entry_bytes_max(&self, body: &Body) -> usize {
        let is_large = matches!(
            body.bare(),
            Body::Kafka(_) | Body::MigrateTopics(_) | Body::ImportKafka(_) | Body::StepTakeover(_)
        );
        if is_large && self.has(Feature::LargeBatches) {
            limits::LARGE_ENTRY_BYTES_MAX
        } else {
            limits::ENTRY_BYTES_MAX
        }
    }
}
