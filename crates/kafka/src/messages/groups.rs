//! Consumer groups and their offsets.

use bytes::Bytes;
use machine::kafka::Code;

use super::{ByTopic, Outcome};
use crate::wire::{Nested, Uuid, messages};

messages! {
    JoinGroup {
        group: String,
        session_ms: u32,
        rebalance_ms: i32 [1..] = -1,
        member: String,
        instance: Option<String> [5..],
        protocol_type: String,
        protocols: Vec<(String, Bytes)>,
        reason: Option<String> [8..],
    }
    JoinGroupResponse {
        throttle_ms: i32 [2..],
        code: Code,
        generation: i32 = -1,
        protocol_type: Option<String> [7..],
        protocol: String,
        leader: String,
        skips_assignment: bool [9..],
        member: String,
        members: Vec<JoinedMember>,
    }
    JoinedMember { member: String, instance: Option<String> [5..], subscription: Bytes }

    SyncGroup {
        group: String,
        generation: i32,
        member: String,
        instance: Option<String> [3..],
        protocol_type: Option<String> [5..],
        protocol: Option<String> [5..],
        assignments: Vec<(String, Bytes)>,
    }
    SyncGroupResponse {
        throttle_ms: i32 [1..],
        code: Code,
        protocol_type: Option<String> [5..],
        protocol: Option<String> [5..],
        assignment: Bytes,
    }

    Heartbeat { group: String, generation: i32, member: String, instance: Option<String> [3..] }
    HeartbeatResponse { throttle_ms: i32 [1..], code: Code }

    LeaveGroup { group: String, member: String [..3], members: Vec<Leaving> [3..] }
    Leaving { member: String, instance: Option<String>, reason: Option<String> [5..] }
    LeaveGroupResponse { throttle_ms: i32 [1..], code: Code, members: Vec<LeftMember> [3..] }
    LeftMember { member: String, instance: Option<String>, code: Code }

    OffsetCommit {
        group: String,
        generation: i32 [1..] = -1,
        member: String [1..],
        instance: Option<String> [7..],
        retention_ms: i64 [2..5] = -1,
        topics: ByTopic<Commit>,
    }
    Commit { partition: u32, offset: i64, leader_epoch: i32 [6..] = -1, time_ms: i64 [1] = -1, metadata: String }
    OffsetCommitResponse { throttle_ms: i32 [3..], topics: ByTopic<(u32, Code)> }

    OffsetFetch {
        group: String [..8],
        topics: Option<ByTopic<u32>> [..8],
        groups: Vec<GroupQuery> [8..],
        requires_stable: bool [7..],
    }
    GroupQuery { group: String, member: Option<String> [9..], member_epoch: i32 [9..] = -1, topics: Option<ByTopic<u32>> }
    OffsetFetchResponse {
        throttle_ms: i32 [3..],
        topics: ByTopic<GroupOffset> [..8],
        code: Code [2..8],
        groups: Vec<GroupOffsets> [8..],
    }
    GroupOffsets { group: String, topics: ByTopic<GroupOffset>, code: Code }
    GroupOffset { partition: u32, offset: i64 = -1, leader_epoch: i32 [5..] = -1, metadata: String, code: Code }

    OffsetDelete { group: String, topics: ByTopic<u32> }
    OffsetDeleteResponse { code: Code, throttle_ms: i32, topics: ByTopic<(u32, Code)> }

    ListGroups { states: Vec<String> [4..], types: Vec<String> [5..] }
    ListGroupsResponse { throttle_ms: i32 [1..], code: Code, groups: Vec<ListedGroup> }
    ListedGroup { group: String, protocol_type: String, state: String [4..], group_type: String [5..] }

    DescribeGroups { groups: Vec<String>, with_operations: bool [3..] }
    DescribeGroupsResponse { throttle_ms: i32 [1..], groups: Vec<DescribedGroup> }
    DescribedGroup {
        code: Code,
        message: Option<String> [6..],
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

    ConsumerGroupHeartbeat {
        group: String,
        member: String,
        member_epoch: i32,
        instance: Option<String>,
        rack: Option<String>,
        rebalance_ms: i32 = -1,
        topics: Option<Vec<String>>,
        topic_pattern: Option<String> [1..],
        assignor: Option<String>,
        partitions: Option<Vec<(Uuid, Vec<u32>)>>,
    }
    ConsumerGroupHeartbeatResponse {
        throttle_ms: i32,
        outcome: Outcome,
        member: Option<String>,
        member_epoch: i32,
        interval_ms: i32,
        assignment: Option<Nested<MemberAssignment>>,
    }
    MemberAssignment { topics: Vec<(Uuid, Vec<u32>)> }

    ConsumerGroupDescribe { groups: Vec<String>, with_operations: bool }
    ConsumerGroupDescribeResponse { throttle_ms: i32, groups: Vec<DescribedConsumerGroup> }
    DescribedConsumerGroup {
        outcome: Outcome,
        group: String,
        state: String,
        epoch: i32,
        assignment_epoch: i32,
        assignor: String,
        members: Vec<DescribedConsumer>,
        operations: i32 = i32::MIN,
    }
    DescribedConsumer {
        member: String,
        instance: Option<String>,
        rack: Option<String>,
        member_epoch: i32,
        client: String,
        host: String,
        topics: Vec<String>,
        topic_pattern: Option<String>,
        assignment: Nested<DescribedAssignment>,
        target: Nested<DescribedAssignment>,
        member_type: i8 [1..] = -1,
    }
    DescribedAssignment { topics: Vec<AssignedTopic> }
    AssignedTopic { id: Uuid, name: String, partitions: Vec<u32> }

    ShareGroupHeartbeat {
        group: String,
        member: String,
        member_epoch: i32,
        rack: Option<String>,
        topics: Option<Vec<String>>,
    }

    // The start of a consumer's subscription.
    Subscription { version: i16, topics: Vec<String> }
}
