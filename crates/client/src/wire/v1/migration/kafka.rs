use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The request body of `POST /v1/kafka-migrations` and its dry run.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
#[serde(default, deny_unknown_fields)]
pub struct KafkaMigrationRequest {
    /// The source's bootstrap brokers, as `HOST:PORT`.
    pub from: Vec<String>,
    /// The topics to copy, as names or as prefixes that end in `*`. By default, all topics are copied.
    pub include: Vec<String>,
    /// The topics not to copy, in the same form.
    pub exclude: Vec<String>,
    /// The names of the copies that differ from those of the source topics.
    pub rename: BTreeMap<String, String>,
    /// Whether the switch copies the ACLs, which requires an administrator.
    pub acls: bool,
    /// The mapping of principals that a dry run assumes. The migration does not store it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub principals: BTreeMap<String, String>,
    /// The rate limit, in records per second.
    pub records_per_second: Option<u64>,
    /// The time limit for the initial copy, in milliseconds, after which the migration is stopped.
    pub within_ms: Option<u64>,
}

/// The request body of `POST /v1/kafka-migrations/{migration}/switch` and its dry run.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
#[serde(default, deny_unknown_fields)]
pub struct KafkaSwitchRequest {
    /// The names of the losses to accept, or prefixes that end in `*`.
    pub accept: Vec<String>,
    /// The principals that receive the ACLs of the source's principals, by their names there, such as `CN=billing,O=Acme`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub principals: BTreeMap<String, String>,
}

/// The data that a migration from Kafka copies, and the data that it cannot copy.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct KafkaMigrationReport {
    /// The name of each source topic's copy.
    pub topics: BTreeMap<String, String>,
    /// The number of groups that have offsets in those topics.
    pub groups: u64,
    /// The number of ACLs.
    pub acls: u64,
    /// The size of one replica of those topics on the source's disks. Only the dry run of the start has it, if the source
    /// reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_bytes: Option<u64>,
    /// The conditions that the switch has to wait for, by name.
    pub blockers: BTreeMap<String, String>,
    /// The data that cannot be copied or retained, and the clients that cannot continue, by name. The switch requires their acceptance.
    pub losses: BTreeMap<String, String>,
    /// The losses that the request has accepted.
    pub accepted: BTreeMap<String, String>,
    /// The differences that lose no data, by name.
    pub warnings: BTreeMap<String, String>,
}

/// The state of a migration from Kafka.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct KafkaMigrationState {
    /// The source's bootstrap brokers.
    pub brokers: Vec<String>,
    /// The number of topics that have a copy.
    pub topics: u64,
    /// The number of copies whose initial contents have been verified.
    pub verified_topics: u64,
    /// The time for which the oldest uncopied record may have existed.
    pub lag_seconds: u64,
    /// The reason why each source topic is not being copied. After the switch, the records that the source has still received.
    pub problems: BTreeMap<String, String>,
    /// The offsets that the source deleted before they were copied, by source topic.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub skipped: BTreeMap<String, String>,
    /// The groups that have used the source since the switch, and how.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub late_groups: BTreeMap<String, String>,
}
