use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The value of [`MigrationRecord::application`](crate::wire::v1::MigrationRecord::application) in a migration of plain topics.
pub const TOPICS_APPLICATION: &str = "Kafka topics";

/// The request body of `POST /v1/topic-migrations`, which starts copying the plain topics of another cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TopicMigrationRequest {
    /// The HTTP addresses of the source cluster's nodes.
    pub from: Vec<String>,
    /// After the initial copy, continue to replicate the source's changes until the migration is stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follow: bool,
    /// The names of the topics that are not copied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
    /// The rate limit, in records per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records_per_second: Option<u64>,
    /// The time limit for the initial copy, in milliseconds, after which the migration is stopped. By default, there is
    /// no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub within_ms: Option<u64>,
}

impl TopicMigrationRequest {
    /// Creates a request that copies all topics once.
    #[must_use]
    pub fn new(from: Vec<String>) -> Self {
        TopicMigrationRequest {
            from,
            ..TopicMigrationRequest::default()
        }
    }

    /// Sets [`TopicMigrationRequest::follow`].
    #[must_use]
    pub fn following(mut self) -> Self {
        self.follow = true;
        self
    }
}

/// The response to `GET /v1/handover/brokers`: the metadata that leads Kafka clients to this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BrokerList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The cluster's id.
    pub cluster: String,
    /// The live members that have a Kafka port. Empty below level 3, at which a takeover does not copy producer state.
    pub brokers: Vec<BrokerRecord>,
    /// The id of the broker that leads all partitions and coordinates all groups. Absent while no broker does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<u64>,
    /// The number of partitions of each topic, including the topics of applications.
    pub topics: BTreeMap<String, u32>,
    /// For each plain topic, the number from which its topic id is derived.
    pub incarnations: BTreeMap<String, u64>,
}

/// A member that has a Kafka port.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BrokerRecord {
    /// The node's id, which is also its broker id.
    pub id: u64,
    /// The advertised `HOST:PORT`.
    pub address: String,
    /// The node's zone, or an empty string.
    pub zone: String,
    /// The advertised `HOST:PORT` of each additional listener, by name.
    pub listeners: BTreeMap<String, String>,
}
