//! Writing and reading records, and looking up offsets.

use bytes::Bytes;
use machine::kafka::Code;

use super::ByTopic;
use crate::wire::{Uuid, messages};

/// A list of topics in Produce and Fetch, which identify topics by id from version 13 on.
pub type ByTopicRef<T> = Vec<(TopicRef, Vec<T>)>;

messages! {
    TopicRef { name: String [..13], id: Uuid [13..] }

    Produce { transactional_id: Option<String> [3..], acks: i16, timeout_ms: i32, topics: ByTopicRef<(u32, Bytes)> }
    ProduceResponse { topics: ByTopicRef<Produced>, throttle_ms: i32 [1..] }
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
        replica: i32 [..15] = -1,
        wait_ms_max: i32,
        bytes_min: i32,
        bytes_max: i32,
        isolation: i8,
        session: i32 [7..],
        session_epoch: i32 [7..] = -1,
        topics: ByTopicRef<FetchPartition>,
        forgotten: ByTopicRef<u32> [7..],
        rack: String [11..],
    }
    FetchPartition {
        partition: u32,
        leader_epoch: i32 [9..] = -1,
        offset: i64,
        last_fetched_epoch: i32 [12..] = -1,
        start: i64 [5..],
        bytes_max: i32,
    }
    FetchResponse { throttle_ms: i32, code: Code [7..], session: i32 [7..], topics: ByTopicRef<FetchedPartition> }
    FetchedPartition {
        partition: u32,
        code: Code,
        end: i64 = -1,
        stable_end: i64 = -1,
        start: i64 [5..] = -1,
        aborted: Vec<AbortedTransaction>,
        preferred_replica: i32 [11..] = -1,
        batches: Bytes,
    }
    AbortedTransaction { producer: i64, first: i64 }

    ListOffsets { replica: i32 = -1, isolation: i8 [2..], topics: ByTopic<OffsetQuery>, timeout_ms: i32 [10..] }
    OffsetQuery { partition: u32, leader_epoch: i32 [4..] = -1, time_ms: i64, count_max: i32 [0] = 1 }
    ListOffsetsResponse { throttle_ms: i32 [2..], topics: ByTopic<ListedOffset> }
    ListedOffset {
        partition: u32,
        code: Code,
        offsets: Vec<i64> [0],
        time_ms: i64 [1..] = -1,
        offset: i64 [1..] = -1,
        leader_epoch: i32 [4..] = -1,
    }

    OffsetForLeaderEpoch { replica: i32 [3..], topics: ByTopic<EpochQuery> }
    EpochQuery { partition: u32, current_epoch: i32 [2..] = -1, epoch: i32 }
    OffsetForLeaderEpochResponse { throttle_ms: i32 [2..], topics: ByTopic<EpochEnd> }
    EpochEnd { code: Code, partition: u32, epoch: i32 [1..], end: i64 }
}

/// The isolation level that hides the records of open and aborted transactions.
pub const READ_COMMITTED: i8 = 1;

impl From<&str> for TopicRef {
    fn from(name: &str) -> TopicRef {
        TopicRef {
            name: name.to_owned(),
            id: Uuid::default(),
        }
    }
}
