use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// `GET /v1/topics`
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopicList {
    /// The index that the answer shows.
    pub index: u64,
    /// By name.
    pub topics: Vec<TopicRecord>,
}

/// A plain topic of Kafka's clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopicRecord {
    /// Its name.
    pub name: String,
    /// The stream of each partition, as lists of streams and consumers name it.
    pub partitions: Vec<String>,
    /// Bytes that it takes on the node that answers.
    pub bytes: u64,
    /// What was set, by Kafka's names.
    pub configs: BTreeMap<String, String>,
}

/// `POST` and `PATCH /v1/topics/{topic}`
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TopicRequest {
    /// How many partitions it is to have; none: one, or as many as it has.
    #[serde(default)]
    pub partitions: Option<u32>,
    /// Configs by Kafka's names; an empty text stands for the default.
    #[serde(default)]
    pub configs: BTreeMap<String, String>,
}

/// The answer to a change of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopicChanged {
    /// The entry that changed it.
    pub index: u64,
}
