//! The requests of transactional producers, other than Produce. Each of them is one operation in the log.

use std::collections::{BTreeMap, BTreeSet};

use kafka::Header;
use kafka::limits::OFFSET_METADATA_BYTES_MAX;
use kafka::messages::{
    AddOffsetsToTxn, AddOffsetsToTxnResponse, AddPartitionsToTxn, AddPartitionsToTxnResponse, EndTxn, EndTxnResponse,
    Producer, TxnOffsetCommit, TxnOffsetCommitResponse,
};
use machine::kafka::{
    Code, KafkaError, Operation, OperationResult, ProducerEpoch, Source, TransactionStep, transaction_permission,
};
use machine::{Action, Feature, Offset, Right};

use crate::kafka::connection::{Connection, find};
use crate::kafka::groups::coordinator::as_coordinator;
use crate::kafka::groups::membership::identity;
use crate::kafka::groups::offsets::with_outcome;
use crate::kafka::map_partitions;

/// The first version of AddPartitionsToTxn, AddOffsetsToTxn and EndTxn in which clients know `PRODUCER_FENCED`.
const FENCED_SINCE: i16 = 2;
/// The first version of EndTxn and TxnOffsetCommit that belongs to version 2 of the transaction protocol.
const PROTOCOL_2_SINCE: i16 = 5;

pub(in crate::kafka) fn epoch_of(producer: &Producer) -> ProducerEpoch {
    ProducerEpoch {
        id: producer.id as u64,
        epoch: producer.epoch as u16,
    }
}

pub(in crate::kafka) fn wire_producer(producer: ProducerEpoch) -> Producer {
    Producer {
        id: producer.id as i64,
        epoch: producer.epoch as i16,
    }
}

/// Returns the error code of a result for a client that may not know `PRODUCER_FENCED`.
pub(in crate::kafka) fn code_for(result: &OperationResult, knows_fenced: bool) -> Code {
    match Code::of(result) {
        Code::PRODUCER_FENCED if !knows_fenced => Code::INVALID_PRODUCER_EPOCH,
        code => code,
    }
}

impl Connection {
    /// Fails below level 3. The code is the closest match among those that all clients treat as fatal. The reason is
    /// also logged, because the Java client does not display it.
    pub(in crate::kafka) fn require_transactions(&self) -> Result<(), KafkaError> {
        if self.broker.cluster.catalog().has(Feature::Transactions) {
            return Ok(());
        }
        let reason = "transactions require cluster level 3: see `seachange level`, or remove transactional.id";
        self.broker.log_rejected(self.transport.peer, reason);
        Err(Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED.with_reason(reason))
    }

    pub(in crate::kafka) async fn step_transaction(&self, id: String, step: TransactionStep) -> OperationResult {
        // A new coordinator first catches up, so that it knows the cluster's level.
        self.broker.ensure_coordinator().await?;
        self.require_transactions()?;
        self.require(
            &transaction_permission(&id),
            Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        )?;
        let request = self.request(Operation::Transaction { id, step });
        let result = self.broker.submit(self.id, request).await.map_err(as_coordinator);
        if let Err(KafkaError {
            code: Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED | Code::INVALID_REQUEST,
            reason: Some(reason),
        }) = &result
        {
            self.broker.log_rejected(self.transport.peer, reason);
        }
        result
    }

    pub(in crate::kafka) async fn add_partitions(
        &self,
        header: &Header,
        request: AddPartitionsToTxn,
    ) -> AddPartitionsToTxnResponse {
        let is_coordinator = self.broker.ensure_coordinator().await;
        let (catalog, mut partitions) = (self.broker.cluster.catalog(), BTreeMap::<_, BTreeSet<_>>::new());
        let checked = map_partitions(request.topics, |topic, partition| {
            let checked = is_coordinator.clone().and_then(|()| {
                if let (Source::Plain(_), _) = find(&catalog, topic, partition)? {
                    self.require(&Action::with(Right::Produce, topic), Code::TOPIC_AUTHORIZATION_FAILED)?;
                }
                partitions.entry(topic.to_owned()).or_default().insert(partition);
                Ok(())
            });
            (partition, Code::of(&checked))
        });
        let mut codes = checked.iter().flat_map(|(_, partitions)| partitions);
        let code = if codes.any(|(_, code)| *code != Code::NONE) {
            Code::OPERATION_NOT_ATTEMPTED
        } else {
            let by = epoch_of(&request.producer);
            let step = TransactionStep::AddPartitions { by, partitions };
            let added = self.step_transaction(request.transactional_id, step).await;
            code_for(&added, header.version >= FENCED_SINCE)
        };
        AddPartitionsToTxnResponse {
            throttle_ms: 0,
            topics: with_outcome(checked, code),
        }
    }

    pub(in crate::kafka) async fn add_offsets(
        &self,
        header: &Header,
        request: AddOffsetsToTxn,
    ) -> AddOffsetsToTxnResponse {
        let step = TransactionStep::AddGroup {
            by: epoch_of(&request.producer),
            group: request.group,
        };
        let added = self.step_transaction(request.transactional_id, step).await;
        AddOffsetsToTxnResponse {
            throttle_ms: 0,
            code: code_for(&added, header.version >= FENCED_SINCE),
        }
    }

    pub(in crate::kafka) async fn txn_offset_commit(
        &self,
        header: &Header,
        request: TxnOffsetCommit,
    ) -> TxnOffsetCommitResponse {
        let update = map_partitions(request.topics, |_, commit| {
            let update = if commit.metadata.len() <= OFFSET_METADATA_BYTES_MAX {
                Ok((commit.offset.try_into().ok().map(Offset), commit.metadata))
            } else {
                Err(Code::OFFSET_METADATA_TOO_LARGE)
            };
            (commit.partition, update)
        });
        let (mut topics, offsets) = self.check_offsets(&request.group, update).await;
        if !offsets.is_empty() {
            // A consumer that assigns partitions to itself presents no member id, but may have an instance id.
            let is_member = request.generation >= 0 || !request.member.is_empty();
            let step = TransactionStep::CommitOffsets {
                by: epoch_of(&request.producer),
                group: request.group,
                member: is_member.then(|| identity(request.member, request.instance, request.generation)),
                offsets,
                adds: header.version >= PROTOCOL_2_SINCE,
            };
            let staged = self.step_transaction(request.transactional_id, step).await;
            topics = with_outcome(topics, Code::of(&staged));
        }
        TxnOffsetCommitResponse { throttle_ms: 0, topics }
    }

    pub(in crate::kafka) async fn end_transaction(&self, header: &Header, request: EndTxn) -> EndTxnResponse {
        let step = TransactionStep::End {
            by: epoch_of(&request.producer),
            commits: request.commits,
            raises_epoch: header.version >= PROTOCOL_2_SINCE,
        };
        let ended = self.step_transaction(request.transactional_id, step).await;
        let metrics = &self.broker.metrics;
        let counter = if request.commits {
            &metrics.commits
        } else {
            &metrics.aborts
        };
        counter.add(ended.is_ok().into());
        EndTxnResponse {
            throttle_ms: 0,
            code: code_for(&ended, header.version >= FENCED_SINCE),
            producer: ended
                .map(ProducerEpoch::from_result)
                .map(wire_producer)
                .unwrap_or_default(),
        }
    }
}
