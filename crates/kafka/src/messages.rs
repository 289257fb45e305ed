//! Requests and responses, as specified in <https://kafka.apache.org/protocol#protocol_messages>.
//!
//! Partition numbers are decoded as unsigned, so a negative number refers to a partition that does not exist.

#![expect(missing_docs, reason = "the Kafka protocol guide documents each field")]

use bytes::Bytes;
use machine::kafka::{Code, KafkaError};

use crate::wire::{Error, Reader, Wire, messages};

/// A list of topic names, each with values for some of its partitions.
pub type ByTopic<T> = Vec<(String, Vec<T>)>;

impl<T> From<Result<T, KafkaError>> for Outcome {
    fn from(result: Result<T, KafkaError>) -> Outcome {
        Outcome {
            code: Code::of(&result),
            message: result.err().and_then(|refusal| refusal.reason),
        }
    }
}

messages! {
    // The connection and the cluster.
    ApiVersions {}
    ApiVersionsResponse { code: Code, apis: Vec<ApiRange>, throttle_ms: i32 [1..] }
    ApiRange { key: i16, min: i16, max: i16 }
    SaslHandshake { mechanism: String }
    SaslHandshakeResponse { code: Code, mechanisms: Vec<String> }
    SaslAuthenticate { bytes: Bytes }
    SaslAuthenticateResponse { outcome: Outcome, bytes: Bytes, lifetime_ms: i64 [1..] }
    Metadata {
        topics: Option<Vec<String>>,
        may_create: bool [4..] = true,
        with_cluster_operations: bool [8..],
        with_topic_operations: bool [8..],
    }
    MetadataResponse {
        throttle_ms: i32 [3..],
        brokers: Vec<Broker>,
        cluster: String [2..],
        controller: i32 [1..],
        topics: Vec<TopicMetadata>,
        operations: i32 [8..] = i32::MIN,
    }
    Broker { endpoint: Endpoint, rack: Option<String> [1..] }
    Endpoint { node: i32 = -1, host: String, port: i32 = -1 }
    TopicMetadata {
        code: Code,
        name: String,
        is_internal: bool [1..],
        partitions: Vec<PartitionMetadata>,
        operations: i32 [8..] = i32::MIN,
    }
    PartitionMetadata {
        code: Code,
        partition: u32,
        leader: i32,
        leader_epoch: i32 [7..],
        replicas: Vec<i32>,
        in_sync: Vec<i32>,
        offline: Vec<i32> [5..],
    }
    Outcome { code: Code, message: Option<String> }

    // Records.
    InitProducerId { transactional_id: Option<String>, timeout_ms: i32 }
    InitProducerIdResponse { throttle_ms: i32, code: Code, producer: i64 = -1, epoch: i16 }
    Produce { transactional_id: Option<String> [3..], acks: i16, timeout_ms: i32, topics: ByTopic<(u32, Bytes)> }
    ProduceResponse { topics: ByTopic<Produced>, throttle_ms: i32 [1..] }
    Produced {
        partition: u32,
        code: Code,
        base: i64 = -1,
        append_time_ms: i64 [2..] = -1,
        start: i64 [5..] = -1,
        record_errors: Vec<(i32, Option<String>)> [8..],
        message: Option<String> [8..],
    }
    Fetch {
        replica: i32 = -1,
        wait_ms_max: i32,
        bytes_min: i32,
        bytes_max: i32,
        isolation: i8,
        session: i32 [7..],
        session_epoch: i32 [7..] = -1,
        topics: ByTopic<FetchPartition>,
        forgotten: ByTopic<u32> [7..],
        rack: String [11..],
    }
    FetchPartition { partition: u32, leader_epoch: i32 [9..] = -1, offset: i64, start: i64 [5..], bytes_max: i32 }
    FetchResponse { throttle_ms: i32, code: Code [7..], session: i32 [7..], topics: ByTopic<FetchedPartition> }
    FetchedPartition {
        partition: u32,
        code: Code,
        end: i64 = -1,
        stable_end: i64 = -1,
        start: i64 [5..] = -1,
        aborted: Vec<(i64, i64)>,
        preferred_replica: i32 [11..] = -1,
        batches: Bytes,
    }
    ListOffsets { replica: i32 = -1, isolation: i8 [2..], topics: ByTopic<OffsetQuery> }
    OffsetQuery { partition: u32, leader_epoch: i32 [4..] = -1, time_ms: i64 }
    ListOffsetsResponse { throttle_ms: i32 [2..], topics: ByTopic<ListedOffset> }
    ListedOffset { partition: u32, code: Code, time_ms: i64 = -1, offset: i64 = -1, leader_epoch: i32 [4..] = -1 }
    OffsetForLeaderEpoch { replica: i32 [3..], topics: ByTopic<EpochQuery> }
    EpochQuery { partition: u32, current_epoch: i32, epoch: i32 }
    OffsetForLeaderEpochResponse { throttle_ms: i32, topics: ByTopic<EpochEnd> }
    EpochEnd { code: Code, partition: u32, epoch: i32, end: i64 }

    // Groups.
    FindCoordinator { key: String, is_of_transaction: bool [1..] }
    FindCoordinatorResponse { throttle_ms: i32 [1..], code: Code, message: Option<String> [1..], endpoint: Endpoint }
    JoinGroup {
        group: String,
        session_ms: u32,
        rebalance_ms: i32 [1..] = -1,
        member: String,
        instance: Option<String> [5..],
        protocol_type: String,
        protocols: Vec<(String, Bytes)>,
    }
    JoinGroupResponse {
        throttle_ms: i32 [2..],
        code: Code,
        generation: i32 = -1,
        protocol: String,
        leader: String,
        member: String,
        members: Vec<JoinedMember>,
    }
    JoinedMember { member: String, instance: Option<String> [5..], subscription: Bytes }
    SyncGroup {
        group: String,
        generation: i32,
        member: String,
        instance: Option<String> [3..],
        assignments: Vec<(String, Bytes)>,
    }
    SyncGroupResponse { throttle_ms: i32 [1..], code: Code, assignment: Bytes }
    Heartbeat { group: String, generation: i32, member: String, instance: Option<String> [3..] }
    HeartbeatResponse { throttle_ms: i32 [1..], code: Code }
    LeaveGroup { group: String, member: String [..3], members: Vec<Leaving> [3..] }
    Leaving { member: String, instance: Option<String> }
    LeaveGroupResponse { throttle_ms: i32 [1..], code: Code, members: Vec<(Leaving, Code)> [3..] }
    OffsetCommit {
        group: String,
        generation: i32 = -1,
        member: String,
        instance: Option<String> [7..],
        retention_ms: i64 [..5],
        topics: ByTopic<Commit>,
    }
    Commit { partition: u32, offset: i64, leader_epoch: i32 [6..] = -1, metadata: String }
    OffsetCommitResponse { throttle_ms: i32 [3..], topics: ByTopic<(u32, Code)> }
    OffsetFetch { group: String, topics: Option<ByTopic<u32>> }
    OffsetFetchResponse { throttle_ms: i32 [3..], topics: ByTopic<GroupOffset>, code: Code [2..] }
    GroupOffset { partition: u32, offset: i64 = -1, leader_epoch: i32 [5..] = -1, metadata: String, code: Code }
    OffsetDelete { group: String, topics: ByTopic<u32> }
    OffsetDeleteResponse { code: Code, throttle_ms: i32, topics: ByTopic<(u32, Code)> }
    ListGroups {}
    ListGroupsResponse { throttle_ms: i32 [1..], code: Code, groups: Vec<(String, String)> }
    DescribeGroups { groups: Vec<String>, with_operations: bool [3..] }
    DescribeGroupsResponse { throttle_ms: i32 [1..], groups: Vec<DescribedGroup> }
    DescribedGroup {
        code: Code,
        group: String,
        state: String,
        protocol_type: String,
        protocol: String,
        members: Vec<DescribedMember>,
        operations: i32 [3..] = i32::MIN,
    }
    DescribedMember {
        member: String,
        instance: Option<String> [4..],
        client: String,
        host: String,
        subscription: Bytes,
        assignment: Bytes,
    }
    DeleteGroups { groups: Vec<String> }
    DeleteGroupsResponse { throttle_ms: i32, groups: Vec<(String, Code)> }
    Subscription { version: i16, topics: Vec<String> }

    // Topics and their configs.
    CreateTopics { topics: Vec<NewTopic>, timeout_ms: i32, validate_only: bool }
    NewTopic {
        name: String,
        partitions: i32,
        replicas: i16,
        assignments: Vec<(u32, Vec<i32>)>,
        configs: Vec<(String, Option<String>)>,
    }
    CreateTopicsResponse { throttle_ms: i32, topics: Vec<(String, Outcome)> }
    CreatePartitions { topics: Vec<NewPartitions>, timeout_ms: i32, validate_only: bool }
    NewPartitions { name: String, count: i32, assignments: Option<Vec<Vec<i32>>> }
    CreatePartitionsResponse { throttle_ms: i32, topics: Vec<(String, Outcome)> }
    DeleteTopics { topics: Vec<String>, timeout_ms: i32 }
    DeleteTopicsResponse { throttle_ms: i32, topics: Vec<(String, Code)> }
    DeleteRecords { topics: ByTopic<(u32, i64)>, timeout_ms: i32 }
    DeleteRecordsResponse { throttle_ms: i32, topics: ByTopic<Trimmed> }
    Trimmed { partition: u32, start: i64, code: Code }
    Resource { kind: i8, name: String }
    DescribeConfigs { resources: Vec<(Resource, Option<Vec<String>>)>, with_synonyms: bool }
    DescribeConfigsResponse { throttle_ms: i32, resources: Vec<DescribedResource> }
    DescribedResource { outcome: Outcome, resource: Resource, configs: Vec<DescribedConfig> }
    DescribedConfig {
        name: String,
        value: String,
        is_read_only: bool,
        source: i8,
        is_sensitive: bool,
        synonyms: Vec<Synonym>,
    }
    Synonym { name: String, value: String, source: i8 }
    AlterConfigs { resources: Vec<(Resource, Vec<NewConfig>)>, validate_only: bool }
    NewConfig { name: String, value: Option<String> }
    AlterConfigsResponse { throttle_ms: i32, resources: Vec<(Outcome, Resource)> }
    IncrementalAlterConfigs { resources: Vec<(Resource, Vec<ConfigChange>)>, validate_only: bool }
    ConfigChange { name: String, operation: i8, value: Option<String> }

    // ACLs. In a filter, null matches any value.
    AclResource { kind: i8, name: Option<String>, pattern: i8 }
    AclEntry { principal: Option<String>, host: Option<String>, operation: i8, permission: i8 }
    Acl { resource: AclResource, entry: AclEntry }
    DescribeAcls { filter: Acl }
    DescribeAclsResponse { throttle_ms: i32, outcome: Outcome, resources: Vec<(AclResource, Vec<AclEntry>)> }
    CreateAcls { acls: Vec<Acl> }
    CreateAclsResponse { throttle_ms: i32, outcomes: Vec<Outcome> }
    DeleteAcls { filters: Vec<Acl> }
    DeleteAclsResponse { throttle_ms: i32, filters: Vec<(Outcome, Vec<(Outcome, Acl)>)> }
}
