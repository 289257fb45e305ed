//! Appends a produced batch to a partition.

use bytes::Bytes;

use super::{ApplyContext, Code, KafkaError, OperationError, Produce, ProducePayload, Source, Topic, TransactionRole};
use crate::command::fuel_budget::Proposer;
use crate::log::codec::put_bytes;
use crate::{Action, Caller, Offset, Right, StateError};

/// The way in which a batch is appended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Append {
    Plain,
    Transactional,
    /// The operation omits this many commands of its batch, which have run.
    After(u32),
}

impl ApplyContext<'_, '_> {
    pub(super) fn produce(
        &mut self,
        caller: Option<&Caller>,
        produce: Produce,
        append: Append,
    ) -> Result<u64, OperationError> {
        let Produce {
            topic,
            partition,
            sequenced,
            load,
        } = produce;
        let catalog = self.machine.catalog.clone();
        let found = catalog
            .source(&topic)
            .and_then(|source| Some((source, source.stream(partition)?)));
        let (source, stream) = found.ok_or(Code::UNKNOWN_TOPIC_OR_PARTITION)?;
        let count = match &load {
            ProducePayload::Batch { count, .. } => *count,
            ProducePayload::Records { records } | ProducePayload::SizedRecords { records, .. } => records.len() as u32,
        };
        let omitted = match (append, source) {
            (_, Source::Commands { application }) if self.machine.defers(Proposer::Kafka, application) => {
                self.commands_left = count;
                return Ok(0);
            }
            (Append::After(done), Source::Commands { .. }) => done,
            (Append::After(_), _) => return Err(Code::UNKNOWN_TOPIC_OR_PARTITION.into()),
            (Append::Plain | Append::Transactional, _) => 0,
        };
        let is_transactional = append == Append::Transactional;
        let producer = sequenced.map(|sequenced| sequenced.producer);
        let role = match producer {
            Some(producer) if is_transactional => TransactionRole::Data { producer },
            Some(_) | None => TransactionRole::None,
        };
        let append = |entry: &mut Self, done: u32| {
            if !is_transactional && producer.is_some_and(|producer| entry.machine.kafka.is_open(&stream, producer)) {
                let reason = "the producer has an open transaction, but the batch is not transactional";
                return Err(Code::INVALID_TXN_STATE.with_reason(reason).into());
            }
            if let Source::Plain(_) = source {
                entry.require_writable(caller, &topic)?;
                // No transaction may be open at the switch.
                if let Some(change) = catalog.planned_continuation(&topic).filter(|_| is_transactional) {
                    let reason = format!("change {change} is about to continue {topic} with an application's stream");
                    return Err(Code::POLICY_VIOLATION.with_reason(reason).into());
                }
            }
            match (source, load) {
                (Source::Commands { application }, ProducePayload::Records { records }) => {
                    let rest = done.checked_sub(omitted).and_then(|done| records.get(done as usize..));
                    let rest = rest.ok_or(Code::OUT_OF_ORDER_SEQUENCE_NUMBER)?;
                    entry.run_commands(caller, application, rest, done, sequenced)
                }
                (Source::Plain(topic), load) => entry.append_to_topic(topic, &stream, load, role),
                // The topic's type has changed since the node decoded the request. This error makes the client retry.
                _ => Err(Code::UNKNOWN_TOPIC_OR_PARTITION.into()),
            }
        };
        let count = count.saturating_add(omitted);
        let base = match sequenced {
            Some(sequenced) => self.append_once(caller, &topic, partition, sequenced, count, append)?,
            None => append(self, omitted)?,
        };
        self.machine.mark_topic_modified(&topic);
        Ok(base.0)
    }

    fn append_to_topic(
        &mut self,
        topic: &Topic,
        stream: &str,
        load: ProducePayload,
        role: TransactionRole,
    ) -> Result<Offset, OperationError> {
        match load {
            ProducePayload::Records { records } if topic.is_compacted() => {
                self.append_records(topic, stream, records, role, None)
            }
            ProducePayload::SizedRecords { records, batch_bytes } if topic.is_compacted() => {
                self.append_records(topic, stream, records, role, Some(batch_bytes))
            }
            ProducePayload::Batch { count, bytes } if !topic.is_compacted() => {
                let base = self.append_batch(stream, count, bytes, role)?;
                self.record_append_time(topic, stream, base)?;
                Ok(base)
            }
            // As above, the client retries.
            _ => Err(Code::UNKNOWN_TOPIC_OR_PARTITION.into()),
        }
    }

    fn require_writable(&self, caller: Option<&Caller>, topic: &str) -> Result<(), KafkaError> {
        let permission = Action::with(Right::Produce, topic);
        self.require(caller, &permission, Code::TOPIC_AUTHORIZATION_FAILED)?;
        if self.machine.catalog.maintained_copy(topic).is_some() {
            let reason = format!("{topic} is being migrated from another cluster, which still serves it");
            return Err(Code::POLICY_VIOLATION.with_reason(reason));
        }
        Ok(())
    }

    pub(super) fn append_batch(
        &mut self,
        stream: &str,
        count: u32,
        batch: Bytes,
        role: TransactionRole,
    ) -> Result<Offset, StateError> {
        // The batch's bytes follow from the entry, so nodes only need to compare its destination.
        put_bytes(stream.as_bytes(), &mut self.machine.trail);
        let ends = &mut self.machine.position.streams;
        let base = ends.get(stream).copied().unwrap_or_default();
        ends.insert(stream.to_owned(), Offset(base.0 + u64::from(count)));
        self.world.txn.emit_batch(stream, base, batch);
        self.track(stream, base, role)?;
        Ok(base)
    }
}
