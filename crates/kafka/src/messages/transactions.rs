//! Producer ids and transactions.

use machine::kafka::Code;

use super::{ByTopic, Outcome};
use crate::wire::messages;

messages! {
    Producer { id: i64 = -1, epoch: i16 = -1 }

    InitProducerId { transactional_id: Option<String>, timeout_ms: i32, current: Producer [3..] }
    InitProducerIdResponse { throttle_ms: i32, code: Code, producer: i64 = -1, epoch: i16 = -1 }

    AddPartitionsToTxn { transactional_id: String, producer: Producer, topics: ByTopic<u32> }
    AddPartitionsToTxnResponse { throttle_ms: i32, topics: ByTopic<(u32, Code)> }

    AddOffsetsToTxn { transactional_id: String, producer: Producer, group: String }
    AddOffsetsToTxnResponse { throttle_ms: i32, code: Code }

    TxnOffsetCommit {
        transactional_id: String,
        group: String,
        producer: Producer,
        generation: i32 [3..] = -1,
        member: String [3..],
        instance: Option<String> [3..],
        topics: ByTopic<TxnCommit>,
    }
    TxnCommit { partition: u32, offset: i64, leader_epoch: i32 [2..] = -1, metadata: String }
    TxnOffsetCommitResponse { throttle_ms: i32, topics: ByTopic<(u32, Code)> }

    EndTxn { transactional_id: String, producer: Producer, commits: bool }
    EndTxnResponse { throttle_ms: i32, code: Code, producer: Producer [5..] }

    DescribeProducers { topics: ByTopic<u32> }
    DescribeProducersResponse { throttle_ms: i32, topics: ByTopic<PartitionProducers> }
    PartitionProducers { partition: u32, outcome: Outcome, producers: Vec<ActiveProducer> }
    ActiveProducer {
        id: i64,
        epoch: i32,
        last_sequence: i32,
        last_time_ms: i64,
        coordinator_epoch: i32,
        transaction_start: i64,
    }

    DescribeTransactions { transactional_ids: Vec<String> }
    DescribeTransactionsResponse { throttle_ms: i32, transactions: Vec<DescribedTransaction> }
    DescribedTransaction {
        code: Code,
        transactional_id: String,
        state: String,
        timeout_ms: i32,
        start_time_ms: i64 = -1,
        producer: Producer,
        topics: ByTopic<u32>,
    }

    ListTransactions {
        states: Vec<String>,
        producers: Vec<i64>,
        duration_ms_min: i64 [1..] = -1,
        pattern: Option<String> [2..],
    }
    ListTransactionsResponse {
        throttle_ms: i32,
        code: Code,
        unknown_states: Vec<String>,
        transactions: Vec<ListedTransaction>,
    }
    ListedTransaction { transactional_id: String, producer: i64, state: String }
}
