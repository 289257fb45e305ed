use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The response to `GET /v1/topics`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopicList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The topics, ordered by name.
    pub topics: Vec<TopicRecord>,
}

/// A plain topic: a Kafka topic that does not belong to an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopicRecord {
    /// The topic's name.
    pub name: String,
    /// The name of each partition's stream, as it appears in stream and consumer listings.
    pub partitions: Vec<String>,
    /// The topic's size on the responding node, in bytes.
    pub bytes: u64,
    /// The explicitly set configuration values, by Kafka configuration name.
    pub configs: BTreeMap<String, String>,
}

/// The request body of `POST` and `PATCH /v1/topics/{topic}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TopicRequest {
    /// The number of partitions. Defaults to 1 for a new topic, and to the current number for an existing topic.
    #[serde(default)]
    pub partitions: Option<u32>,
    /// Configuration values, by Kafka configuration name. An empty string selects the default.
    #[serde(default)]
    pub configs: BTreeMap<String, String>,
}

/// The response to a request that changes a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopicChanged {
    /// The index of the log entry that changed the topic.
    pub index: u64,
}

/// The cluster's defaults for topic configs, or a change to them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct TopicDefaults {
    /// The values, by topic config. In a change, an empty value restores the built-in default.
    pub configs: BTreeMap<String, String>,
}
