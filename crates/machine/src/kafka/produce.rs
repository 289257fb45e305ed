//! Appends a produced batch to a partition.

use bytes::Bytes;

use super::{ApplyContext, Code, OperationError, Produce, ProducePayload, Source, TransactionRole};
use crate::log::codec::put_bytes;
use crate::{Action, Caller, Offset, Right, StateError};

impl ApplyContext<'_, '_> {
    pub(super) fn produce(
        &mut self,
        caller: Option<&Caller>,
        produce: Produce,
        is_transactional: bool,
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
            ProducePayload::Records { records } => records.len() as u32,
        };
        let producer = sequenced.map(|sequenced| sequenced.producer);
        let role = match producer {
            Some(producer) if is_transactional => TransactionRole::Data { producer },
            Some(_) | None => TransactionRole::None,
        };
        let append = |entry: &mut Self| {
            if !is_transactional && producer.is_some_and(|producer| entry.machine.kafka.is_open(&stream, producer)) {
                let reason = "the producer has an open transaction, but the batch is not transactional";
                return Err(Code::INVALID_TXN_STATE.with_reason(reason).into());
            }
            if let Source::Plain(_) = source {
                entry.require(
                    caller,
                    &Action::with(Right::Produce, &topic),
                    Code::TOPIC_AUTHORIZATION_FAILED,
                )?;
                if catalog.maintained_copy(&topic).is_some() {
                    let reason = format!("{topic} is being migrated from another cluster, which still serves it");
                    return Err(Code::POLICY_VIOLATION.with_reason(reason).into());
                }
            }
            match (source, load) {
                (Source::Commands { application }, ProducePayload::Records { records }) => {
                    entry.run_commands(caller, application, &records)
                }
                (Source::Plain(topic), ProducePayload::Records { records }) if topic.is_compacted() => {
                    entry.append_records(topic, &stream, records, role)
                }
                (Source::Plain(topic), ProducePayload::Batch { bytes, .. }) if !topic.is_compacted() => {
                    let base = entry.append_batch(&stream, count, bytes, role)?;
                    entry.record_append_time(topic, &stream, base)?;
                    Ok(base)
                }
                // The topic's type has changed since the node decoded the request. This error makes the client retry.
                _ => Err(Code::UNKNOWN_TOPIC_OR_PARTITION.into()),
            }
        };
        let base = match sequenced {
            Some(sequenced) => self.append_once(caller, &topic, partition, sequenced, count, append)?,
            None => append(self)?,
        };
        self.machine.mark_topic_modified(&topic);
        Ok(base.0)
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
