//! Applies the operations of transactional producers.

use std::collections::{BTreeMap, BTreeSet};

use crate::kafka::model::transaction::{ProducerEpoch, Transaction, TransactionStatus, TransactionStep};
use crate::kafka::produce::Append;
use crate::kafka::rows::Kind;
use crate::kafka::{ApplyContext, Code, KafkaError, OperationError, Produce, Source, name_of, transaction_permission};
use crate::{Action, Caller, Right, StateError, limits};

/// The transactional id of an operation, with its caller and its position in the entry.
#[derive(Clone, Copy)]
struct Context<'a> {
    id: &'a str,
    caller: Option<&'a Caller>,
    position: usize,
}

impl ApplyContext<'_, '_> {
    pub(in crate::kafka) fn step_transaction(
        &mut self,
        position: usize,
        caller: Option<&Caller>,
        id: &str,
        step: TransactionStep,
    ) -> Result<u64, OperationError> {
        if id.is_empty() || id.len() > limits::TRANSACTIONAL_ID_BYTES_MAX {
            let max = limits::TRANSACTIONAL_ID_BYTES_MAX;
            let reason = format!("a transactional id must have 1 to {max} bytes");
            return Err(Code::INVALID_REQUEST.with_reason(reason).into());
        }
        let denied = Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
        self.require(caller, &transaction_permission(id), denied)?;
        self.adopt_copy(&Kind::Transaction.key(&[id.as_bytes()]))?;
        let context = Context { id, caller, position };
        match step {
            TransactionStep::Init { timeout_ms, current } => self.init_producer(context, timeout_ms, current),
            TransactionStep::AddPartitions { by, partitions } => self.add_partitions(context, by, partitions),
            TransactionStep::AddGroup { by, group } => {
                self.require_group(caller, &group)?;
                let mut transaction = self.opened(self.current(context, by)?)?;
                transaction.offsets.entry(group).or_default();
                self.save_with_offsets(id, transaction)
            }
            TransactionStep::Produce { produce, adds } => self.produce_in(context, produce, adds),
            TransactionStep::CommitOffsets {
                by,
                group,
                member,
                offsets,
                adds,
            } => {
                let transaction = self.current(context, by).map_err(as_invalid_epoch)?;
                let is_added =
                    transaction.status == TransactionStatus::Open && transaction.offsets.contains_key(&group);
                if !is_added && !adds {
                    return Err(Code::INVALID_TXN_STATE.into());
                }
                let mut transaction = self.opened(transaction)?;
                let staged = self.stage_offsets(&mut transaction, &group, offsets);
                self.check_staged_offsets(caller, &group, member.as_ref(), staged)?;
                self.save_with_offsets(id, transaction)
            }
            TransactionStep::End {
                by,
                commits,
                raises_epoch,
            } => self.end_transaction(context, by, commits, raises_epoch),
        }
    }

    fn init_producer(
        &mut self,
        context: Context<'_>,
        timeout_ms: u32,
        current: Option<ProducerEpoch>,
    ) -> Result<u64, OperationError> {
        if !(1..=limits::TRANSACTION_MS_MAX).contains(&timeout_ms) {
            return Err(Code::INVALID_TRANSACTION_TIMEOUT.into());
        }
        let (producer, partitions) = match self.transaction(context.id)? {
            None => (self.new_transactional_producer(context.position)?, BTreeMap::new()),
            Some(mut known) => {
                self.require_takeover(context.caller, &known)?;
                let is_outdated = known.is_outdated(&self.machine.catalog);
                match current {
                    Some(_) if is_outdated => return Err(outdated().into()),
                    // The response to this request was lost, or the transaction has timed out.
                    Some(_) if current == known.previous => return Ok(known.producer.to_result()),
                    Some(current) if current != known.producer => return Err(Code::PRODUCER_FENCED.into()),
                    Some(_) | None => {}
                }
                self.complete(&mut known, false)?;
                // The lost entries may have issued the next epoch to another producer.
                let producer = if is_outdated {
                    self.new_transactional_producer(context.position)?
                } else {
                    self.next_epoch(known.producer, context.position)?
                };
                (producer, known.partitions)
            }
        };
        self.register_producer(producer.id, name_of(context.caller))?;
        let transaction = Transaction {
            principal: name_of(context.caller).to_owned(),
            producer,
            previous: current,
            history: Some(self.machine.catalog.id_seed()),
            timeout_ms,
            status: TransactionStatus::Empty,
            since: self.machine.time(),
            partitions,
            offsets: BTreeMap::new(),
        };
        self.save_transaction(context.id, transaction)?;
        Ok(producer.to_result())
    }

    /// Checks that the caller may fence the current producer: it is the same principal, or it may write wherever that
    /// producer's latest transaction wrote.
    fn require_takeover(&self, caller: Option<&Caller>, known: &Transaction) -> Result<(), KafkaError> {
        let denied = Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
        let mut topics = known.partitions.keys().filter(|_| known.principal != name_of(caller));
        topics.try_for_each(|topic| self.require(caller, &Action::with(Right::Produce, topic), denied))
    }

    fn add_partitions(
        &mut self,
        context: Context<'_>,
        by: ProducerEpoch,
        partitions: BTreeMap<String, BTreeSet<u32>>,
    ) -> Result<u64, OperationError> {
        let mut transaction = self.opened(self.current(context, by)?)?;
        for (name, numbers) in partitions {
            // Produce rejects the batch for any other kind of topic, and its response can give the reason.
            let Some(topic) = self.machine.catalog.topics.get(&name) else {
                continue;
            };
            let permission = Action::with(Right::Produce, &name);
            self.require(context.caller, &permission, Code::TOPIC_AUTHORIZATION_FAILED)?;
            let numbers = numbers.into_iter().filter(|number| *number < topic.partitions);
            transaction.partitions.entry(name).or_default().extend(numbers);
        }
        self.save_transaction(context.id, transaction)?;
        Ok(0)
    }

    fn produce_in(&mut self, context: Context<'_>, produce: Produce, adds: bool) -> Result<u64, OperationError> {
        let sequenced = produce.sequenced.ok_or(Code::INVALID_RECORD)?;
        let by = ProducerEpoch {
            id: sequenced.producer,
            epoch: sequenced.epoch,
        };
        if let Some(Source::Commands { .. }) = self.machine.catalog.source(&produce.topic) {
            let reason = "commands cannot be sent in a transaction, because they run when they arrive and an abort \
                 could not undo them: send them with a producer that has no transactional.id";
            return Err(Code::INVALID_RECORD.with_reason(reason).into());
        }
        let has_partition = |open: &Transaction| {
            let numbers = open.partitions.get(&produce.topic);
            numbers.is_some_and(|numbers| numbers.contains(&produce.partition))
        };
        let open = self.machine.kafka.open_transactions.get(context.id);
        debug_assert!(
            open.is_none_or(|open| open.status == TransactionStatus::Open),
            "an ended transaction is not listed as open"
        );
        if open
            .is_some_and(|open| open.producer == by && has_partition(open) && !open.is_outdated(&self.machine.catalog))
        {
            return self.produce(context.caller, produce, Append::Transactional);
        }
        let transaction = self.current(context, by).map_err(as_invalid_epoch)?;
        if !adds {
            let reason = "the partition has not been added to an open transaction";
            return Err(Code::INVALID_TXN_STATE.with_reason(reason).into());
        }
        let mut transaction = self.opened(transaction)?;
        let numbers = transaction.partitions.entry(produce.topic.clone()).or_default();
        numbers.insert(produce.partition);
        let base = self.produce(context.caller, produce, Append::Transactional)?;
        self.save_transaction(context.id, transaction)?;
        Ok(base)
    }

    fn end_transaction(
        &mut self,
        context: Context<'_>,
        by: ProducerEpoch,
        commits: bool,
        raises_epoch: bool,
    ) -> Result<u64, OperationError> {
        use TransactionStatus::{Aborted, Committed, Empty, Open};
        let known = self.initialized(context, by)?;
        let is_repeated = raises_epoch && known.previous == Some(by) && known.principal == name_of(context.caller);
        if is_repeated && !known.is_outdated(&self.machine.catalog) {
            // The response to this request was lost, or the transaction has timed out.
            return match (known.status, commits) {
                (Committed, true) | (Aborted, false) => Ok(known.producer.to_result()),
                (Committed, false) => Err(Code::INVALID_TXN_STATE.into()),
                (Empty | Open | Aborted, _) => Err(Code::PRODUCER_FENCED.into()),
            };
        }
        let mut transaction = self.current(context, by)?;
        match (transaction.status, commits) {
            (Open, true) if transaction.is_expired(&self.machine.catalog, self.machine.time()) => {
                return Err(Code::PRODUCER_FENCED.into());
            }
            (Open, _) => self.complete(&mut transaction, commits)?,
            // The producer cannot know whether a batch that it has sent has begun a transaction.
            (Empty | Committed | Aborted, false) if raises_epoch => {
                (transaction.status, transaction.since) = (Aborted, self.machine.time());
            }
            (Committed, true) | (Aborted, false) if !raises_epoch => return Ok(by.to_result()),
            (Empty | Committed | Aborted, _) => return Err(Code::INVALID_TXN_STATE.into()),
        }
        debug_assert_eq!(
            transaction.status,
            if commits { Committed } else { Aborted },
            "a transaction ends with the acknowledged outcome"
        );
        transaction.previous = raises_epoch.then_some(by);
        if raises_epoch {
            transaction.producer = self.next_epoch(by, context.position)?;
            self.register_producer(transaction.producer.id, &transaction.principal)?;
        }
        let result = transaction.producer.to_result();
        self.save_transaction(context.id, transaction)?;
        Ok(result)
    }

    /// Appends the markers of an open transaction, and applies its offsets if it commits. The caller saves it.
    pub(super) fn complete(&mut self, transaction: &mut Transaction, commits: bool) -> Result<(), StateError> {
        if transaction.status != TransactionStatus::Open {
            return Ok(());
        }
        let catalog = self.machine.catalog.clone();
        for (name, numbers) in &transaction.partitions {
            let Some(topic) = catalog.topics.get(name) else {
                continue;
            };
            for number in numbers {
                self.append_marker(topic, &topic.stream(*number), transaction.producer, commits)?;
                debug_assert!(
                    !self
                        .machine
                        .kafka
                        .is_open(&topic.stream(*number), transaction.producer.id),
                    "a completed transaction is not open in any of its partitions"
                );
            }
        }
        let offsets = std::mem::take(&mut transaction.offsets);
        transaction.since = self.machine.time();
        transaction.status = TransactionStatus::Aborted;
        if commits {
            transaction.status = TransactionStatus::Committed;
            for (group, offsets) in offsets {
                self.apply_staged_offsets(&group, offsets)?;
            }
        }
        Ok(())
    }

    /// Returns the state of the transactional id. If a promotion has lost its first use, the producer is fenced.
    fn initialized(&self, context: Context<'_>, by: ProducerEpoch) -> Result<Transaction, OperationError> {
        match self.transaction(context.id)? {
            Some(known) => Ok(known),
            None if self.machine.catalog.has_lost_producer(by.id, ProducerEpoch::ID_MASK) => Err(outdated().into()),
            None => Err(Code::INVALID_PRODUCER_ID_MAPPING.into()),
        }
    }

    /// Returns the state of the transactional id, if `by` is its current producer.
    fn current(&self, context: Context<'_>, by: ProducerEpoch) -> Result<Transaction, OperationError> {
        let known = self.initialized(context, by)?;
        if known.is_outdated(&self.machine.catalog) {
            return Err(outdated().into());
        }
        if known.producer != by {
            let reason = "a newer producer has the same transactional id, or the transaction has timed out";
            return Err(Code::PRODUCER_FENCED.with_reason(reason).into());
        }
        if known.principal != name_of(context.caller) {
            let reason = "the producer belongs to another principal";
            return Err(Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED.with_reason(reason).into());
        }
        Ok(known)
    }

    /// Begins a transaction, unless one is open. The caller saves it.
    fn opened(&self, mut transaction: Transaction) -> Result<Transaction, KafkaError> {
        if transaction.status != TransactionStatus::Open {
            let max = limits::TRANSACTIONS_OPEN_MAX;
            if self.machine.kafka.open_transactions.size() >= max {
                let reason = format!("the cluster has reached the limit of {max} open transactions");
                return Err(Code::CONCURRENT_TRANSACTIONS.with_reason(reason));
            }
            (transaction.status, transaction.since) = (TransactionStatus::Open, self.machine.time());
            transaction.partitions.clear();
        }
        Ok(transaction)
    }

    pub(super) fn next_epoch(&self, producer: ProducerEpoch, position: usize) -> Result<ProducerEpoch, StateError> {
        if producer.epoch < ProducerEpoch::EPOCH_MAX {
            let epoch = producer.epoch + 1;
            return Ok(ProducerEpoch { epoch, ..producer });
        }
        self.new_transactional_producer(position)
    }
}

fn outdated() -> KafkaError {
    let reason = "the cluster was restored, recovered or reopened after this producer started: start a new producer";
    Code::PRODUCER_FENCED.with_reason(reason)
}

/// Replaces `PRODUCER_FENCED`, which only the transaction coordinator's responses may contain.
fn as_invalid_epoch(mut error: OperationError) -> OperationError {
    if let OperationError::Refused(refusal) = &mut error
        && refusal.code == Code::PRODUCER_FENCED
    {
        refusal.code = Code::INVALID_PRODUCER_EPOCH;
    }
    error
}
