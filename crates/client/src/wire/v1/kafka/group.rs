use serde::{Deserialize, Serialize};

use crate::wire::v1::Consistency;

/// The query string of `GET /v1/groups`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[non_exhaustive]
pub struct GroupsParameters {
    /// Return only the group with this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Return only the groups that have a committed offset or an assigned partition in this topic or stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The consistency level of the read.
    #[serde(default)]
    pub consistency: Consistency,
}

/// The response to `GET /v1/groups`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupList {
    /// A lower bound on the log index that the response reflects.
    pub index: u64,
    /// The groups, ordered by name.
    pub groups: Vec<GroupRecord>,
}

/// A Kafka consumer group, or the named consumers that share a name.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupRecord {
    /// The group's name.
    pub name: String,
    /// The group's state, or null if only named consumers use the name.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub state: Option<GroupState>,
    /// The protocol of the group's latest members. Absent if only named consumers use the name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_type: Option<GroupType>,
    /// The type of the members, such as `consumer` or `connect`. Empty if no member has ever joined.
    pub protocol_type: String,
    /// The assignor, such as `range` or `uniform`. Empty if there are no members.
    pub protocol: String,
    /// The generation, or the group epoch of the consumer protocol. It increases with each rebalance.
    pub generation: u32,
    /// The members, ordered by id.
    pub members: Vec<GroupMember>,
    /// The partitions that have a committed offset or an assigned member, ordered by topic and partition.
    pub partitions: Vec<GroupPartition>,
    /// The total lag of the partitions that have a committed offset.
    pub lag: u64,
}

/// The membership protocol of a Kafka consumer group, which clients select with `group.protocol`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum GroupType {
    /// One of the members assigns the partitions.
    Classic,
    /// The coordinator assigns the partitions (KIP-848).
    Consumer,
}

/// The state of a Kafka consumer group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum GroupState {
    /// The group has no members.
    Empty,
    /// The group waits for its members to join.
    PreparingRebalance,
    /// The group waits for its leader to assign the partitions. With the consumer protocol, some partitions are moving.
    CompletingRebalance,
    /// Each member has its assignment.
    Stable,
}

/// A member of a Kafka consumer group.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupMember {
    /// The member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance_id: Option<String>,
    /// The `client.id` that the member reported.
    pub client_id: String,
    /// The address from which the member connected.
    pub host: String,
}

/// A group's position in one partition. A stream is a topic with the single partition 0.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupPartition {
    /// The name of the topic or stream.
    pub topic: String,
    /// The partition number.
    pub partition: u32,
    /// The partition's name in stream and consumer listings. For a stream, it equals `topic`.
    pub stream: String,
    /// The partition's first retained offset.
    pub start: u64,
    /// The offset that the partition's next record will have.
    pub end: u64,
    /// The committed offset. Absent if the group has not committed one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The number of retained offsets that the group has not read. Absent without a committed offset. In a compacted
    /// topic, some of these offsets may no longer have a record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// The number of offsets that were trimmed before the group read them.
    pub missed: u64,
    /// The log time of the last commit, in milliseconds since the Unix epoch. Absent without a committed offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed_ms: Option<u64>,
    /// The id of the member to which the partition is assigned. Absent if it is not assigned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
}

/// The request of `POST /v1/groups/{group}/reset`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
#[serde(deny_unknown_fields)]
pub struct GroupReset {
    /// The new position in each partition.
    pub to: ResetTarget,
    /// The topic to reset. The default is every partition in which the group has an offset.
    #[serde(default)]
    pub topic: Option<String>,
    /// The only partition of `topic` to reset.
    #[serde(default)]
    pub partition: Option<u32>,
    /// Whether to return the new offsets without storing them.
    #[serde(default)]
    pub dry_run: bool,
}

/// A position in a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
#[serde(rename_all = "snake_case")]
pub enum ResetTarget {
    /// The oldest retained record.
    #[default]
    Earliest,
    /// The end of the partition.
    Latest,
    /// This offset, or the nearest one that the partition has.
    Offset(u64),
    /// The first record with at least this timestamp, in Unix milliseconds, or else the end.
    TimeMs(u64),
}

/// The result of resetting or deleting a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupChanged {
    /// The offsets that a reset sets.
    pub offsets: Vec<ResetOffset>,
}

/// A group's offset in one partition, before and after a reset.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ResetOffset {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
    /// The offset before the reset, if there was one.
    pub previous: Option<u64>,
    /// The offset of the next record that the group reads.
    pub offset: u64,
}
