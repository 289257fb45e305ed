//! Kafka topics, records and consumer groups.

mod group;
mod record;
mod topic;

pub use group::{GroupList, GroupMember, GroupPartition, GroupRecord, GroupState, GroupsParameters};
pub use record::{PartitionRecord, RecordBytes, RecordHeader, RecordPage, RecordsParameters};
pub use topic::{TopicChanged, TopicDefaults, TopicList, TopicRecord, TopicRequest};
