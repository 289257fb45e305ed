//! Kafka topics, records and consumer groups.

mod group;
mod record;
mod topic;

pub use group::{
    GroupChanged, GroupList, GroupMember, GroupPartition, GroupRecord, GroupReset, GroupState, GroupType,
    GroupsParameters, ResetOffset, ResetTarget,
};
pub use record::{PartitionRecord, RecordBytes, RecordHeader, RecordPage, RecordsParameters};
pub use topic::{TopicChanged, TopicDefaults, TopicList, TopicRecord, TopicRequest};
