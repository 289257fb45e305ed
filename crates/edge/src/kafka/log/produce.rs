//! Produce. Batches are validated here, so that the log never contains a batch that consumers cannot read.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kafka::Header;
use kafka::batch::Batch;
use kafka::compression::Budget;
use kafka::limits::COMMANDS_MAX;
use kafka::messages::{self, Outcome, ProduceResponse, Produced};
use machine::kafka::{
    Code, Config, KafkaError, Operation, Produce, ProducePayload, Record, Sequenced, Source, Topic, TransactionStep,
};
use machine::{Action, Catalog, Feature, Right, TimeMs};

use super::record_errors::{LISTED_MAX, Rejection, TimeLimits, check_records};
use crate::kafka::batcher::{Queued, await_result};
use crate::kafka::connection::{Connection, Response, find};
use crate::kafka::{add, yield_now};
use crate::limits::{DECOMPRESSION_TIME_MAX, INLINE_BYTES_MAX};
use crate::server::error::ConnectionError;
use crate::telemetry::Volume;

/// The first version of Produce that adds a partition to the transaction.
const ADDS_PARTITION_SINCE: i16 = 12;
/// The largest batch that a node of release 0.2.0 can decompress.
const RELEASED_DECOMPRESSED_BYTES_MAX: usize = 16 << 20;

/// The state that the batches of one request share.
struct RequestContext {
    transactional_id: Option<String>,
    version: i16,
    /// The worker time that the request may still use.
    time_left: Duration,
    record_errors_left: usize,
}

impl RequestContext {
    /// Adds the invalid records to a partition's response, and returns its error.
    fn report(&mut self, Rejection { error, records }: Rejection, produced: &mut Produced) -> KafkaError {
        produced
            .record_errors
            .extend(records.into_iter().take(self.record_errors_left));
        self.record_errors_left -= produced.record_errors.len();
        error
    }
}

/// A batch whose result is not known yet.
#[derive(Default)]
struct PendingBatch {
    produced: Produced,
    topic: String,
    volume: Volume,
}

impl Connection {
    /// Queues the request's batches. The response waits until they are committed and applied, even with `acks=1`.
    pub(in crate::kafka) async fn produce(&self, header: Header, request: messages::Produce) -> Response {
        let broker = self.broker.clone();
        let clock = &self.broker.environment.clock;
        let (mut queued, deadline) = (Vec::new(), clock.now() + broker.limits.hold_max);
        let mut context = RequestContext {
            transactional_id: request.transactional_id.filter(|id| !id.is_empty()),
            version: header.version,
            time_left: DECOMPRESSION_TIME_MAX,
            record_errors_left: LISTED_MAX,
        };
        for (topic, partitions) in request.topics {
            let name = broker.topic_names.resolve(&broker.cluster.catalog(), &topic);
            for (partition, batch) in partitions {
                if !queued.is_empty() {
                    // Yield, because small batches are validated on this thread and a request can contain thousands.
                    yield_now().await;
                }
                let mut pending = PendingBatch::default();
                pending.produced.partition = partition;
                let result = match (&name, request.acks) {
                    _ if clock.now() > deadline => Err(Code::REQUEST_TIMED_OUT.into()),
                    (Ok(name), -1..=1) => self.queue(name, batch, &mut pending, &mut context).await,
                    (Ok(_), _) => Err(Code::INVALID_REQUIRED_ACKS.into()),
                    (Err(code), _) => Err((*code).into()),
                };
                add(&mut queued, &topic, (pending, result));
            }
        }
        let expects_response = request.acks != 0;
        Box::pin(async move {
            let mut response = ProduceResponse::default();
            for (topic, partitions) in queued {
                let mut results = Vec::with_capacity(partitions.len());
                for (pending, queued) in partitions {
                    let result = await_result(queued).await;
                    let base = result.as_ref().map_or(-1, |base| *base as i64);
                    let Outcome { code, message } = result.into();
                    if code == Code::NONE {
                        broker.metrics.count_produced(&pending.topic, pending.volume);
                    } else if !expects_response {
                        // With `acks=0`, closing the connection is the only way to make the client rediscover the
                        // leader.
                        broker.metrics.count_error("Produce", code);
                        let reason = format!("a batch with acks=0 was rejected with error {}", code.0);
                        return Err(ConnectionError::Protocol(reason));
                    }
                    results.push(Produced {
                        code,
                        base,
                        message,
                        ..pending.produced
                    });
                }
                response.topics.push((topic, results));
            }
            Ok(if expects_response {
                broker.respond(&header, &response)
            } else {
                Vec::new()
            })
        })
    }

    /// Checks and queues one batch.
    async fn queue(
        &self,
        name: &str,
        batch: Bytes,
        pending: &mut PendingBatch,
        context: &mut RequestContext,
    ) -> Queued {
        let (broker, partition) = (&self.broker, pending.produced.partition);
        let catalog = broker.cluster.catalog();
        let (source, stream) = find(&catalog, name, partition)?;
        let (topic, permission, needs_records) = match source {
            Source::Plain(topic) => (topic, Action::with(Right::Produce, name), topic.is_compacted()),
            Source::Commands { application } => (&Topic::default(), Action::with(Right::Send, application), true),
            Source::Stream { .. } => {
                let reason = format!(
                    "{name} is a stream that only the cluster writes to: send commands to APP.commands.in, or create a \
                     topic"
                );
                return Err(Code::INVALID_TOPIC_EXCEPTION.with_reason(reason));
            }
        };
        self.require(&permission, Code::TOPIC_AUTHORIZATION_FAILED)?;
        let (now, bytes) = (TimeMs(broker.environment.clock.wall_ms()), batch.len() as u64);
        let checked = if Batch::is_compressed(&batch) || batch.len() > INLINE_BYTES_MAX {
            let topic = topic.clone();
            let checking = broker.workers.run_within(&mut context.time_left, move |is_expired| {
                check(batch, &topic, needs_records, now, Budget::for_client(is_expired))
            });
            checking.await
        } else {
            check(batch, topic, needs_records, now, Budget::for_client(&|| false))
        };
        let checked = checked.map_err(|rejection| context.report(rejection, &mut pending.produced))?;
        if checked.decompressed_bytes > RELEASED_DECOMPRESSED_BYTES_MAX && !catalog.has(Feature::LargeBatches) {
            let reason = "below cluster level 3, a batch can have at most 16 MiB after decompression";
            return Err(Code::MESSAGE_TOO_LARGE.with_reason(reason));
        }
        if let (Source::Commands { application }, ProducePayload::Records { records }) = (source, &checked.load) {
            self.admit_commands(&catalog, application, records).await?;
        }
        pending.produced.start = broker.topics.extent(&stream).start.0 as i64;
        pending.produced.append_time_ms = if checked.is_append_time { now.0 as i64 } else { -1 };
        let records = checked.count.into();
        (pending.topic, pending.volume) = (name.to_owned(), Volume { records, bytes });
        let produce = Produce {
            topic: name.to_owned(),
            partition,
            sequenced: checked.sequenced,
            load: with_size(checked.load, bytes, topic, &catalog),
        };
        let operation = if checked.is_transactional {
            self.require_transactions()?;
            let missing = || Code::INVALID_RECORD.with_reason("a transactional batch needs a transactional id");
            let adds = context.version >= ADDS_PARTITION_SINCE;
            Operation::Transaction {
                id: context.transactional_id.clone().ok_or_else(missing)?,
                step: TransactionStep::Produce { produce, adds },
            }
        } else {
            Operation::Produce { produce }
        };
        broker.queue(self.id, self.request(operation)).await
    }

    /// Authorizes a batch of commands, and counts them against the client's quota.
    async fn admit_commands(&self, catalog: &Catalog, application: &str, records: &[Record]) -> Result<(), KafkaError> {
        if records.len() > COMMANDS_MAX {
            let reason = format!("a batch can contain at most {COMMANDS_MAX} commands");
            return Err(Code::MESSAGE_TOO_LARGE.with_reason(reason));
        }
        let permissions = records.iter().filter_map(|record| {
            let payload = record.value.as_deref().unwrap_or_default();
            Some(catalog.permission_to_send(self.caller(), application, record.command()?, payload))
        });
        for permission in permissions.collect::<BTreeSet<_>>() {
            self.require(&permission.action(), Code::TOPIC_AUTHORIZATION_FAILED)?;
        }
        if !catalog.has(Feature::CommandRecords)
            && records.iter().any(Record::has_idempotency_key)
            && let Some(also) = self
                .broker
                .ignored_key_log
                .happened(self.broker.environment.clock.now())
        {
            tracing::warn!(
                application,
                also_since_the_last_line = also,
                "a Kafka record's idempotency key is ignored below level 5, so a repeat runs again: raise the level"
            );
        }
        // The request itself has already been counted.
        let quotas = &self.broker.authenticator.quotas;
        let permit = quotas.acquire(&self.client, records.len() - 1, 0, catalog).await;
        permit.map_err(|refusal| Code::REQUEST_TIMED_OUT.with_reason(refusal.0.detail))?;
        Ok(())
    }
}

/// A validated batch, in the form in which it is written to the log.
struct Checked {
    sequenced: Option<Sequenced>,
    load: ProducePayload,
    count: u32,
    decompressed_bytes: usize,
    is_append_time: bool,
    is_transactional: bool,
}

fn check(
    mut bytes: Bytes,
    topic: &Topic,
    needs_records: bool,
    now: TimeMs,
    budget: Budget<'_>,
) -> Result<Checked, Rejection> {
    check_size(topic, "batch", bytes.len())?;
    let batch = Batch::take_within(&mut bytes, budget)?;
    if !needs_records {
        check_size(topic, "recompressed batch", batch.stored_bytes())?;
    }
    if !bytes.is_empty() {
        return Err(Code::INVALID_RECORD
            .with_reason("a request must contain exactly one batch per partition")
            .into());
    }
    // Assign a timestamp to records that have none. Otherwise retention would treat them as expired.
    let created = batch.check()?.filter(|_| !topic.uses_append_time());
    let (latest, is_append_time) = (created.unwrap_or(now), created.is_none());
    let records = if needs_records { batch.records()? } else { Vec::new() };
    let lacks_key = topic.is_compacted() && records.iter().any(|(_, record)| record.key.is_none());
    let limits = Some(TimeLimits::of(topic, now)).filter(|it| !is_append_time && !it.allow_all_until(latest));
    if lacks_key || limits.is_some() {
        check_records(&batch, lacks_key, limits.as_ref())?;
    }
    let stamped = |(_, record): (_, Record)| Record {
        time: if is_append_time { now } else { record.time },
        ..record
    };
    let load = if needs_records {
        ProducePayload::Records {
            records: records.into_iter().map(stamped).collect(),
        }
    } else {
        ProducePayload::Batch {
            count: batch.count(),
            bytes: batch.stamped(latest, is_append_time),
        }
    };
    Ok(Checked {
        sequenced: batch.sequenced(),
        load,
        count: batch.count(),
        decompressed_bytes: batch.decompressed_bytes(),
        is_append_time,
        is_transactional: batch.is_transactional(),
    })
}

/// Adds the size that a compacted topic's retention counts.
fn with_size(load: ProducePayload, batch_bytes: u64, topic: &Topic, catalog: &Catalog) -> ProducePayload {
    match load {
        ProducePayload::Records { records } if topic.is_compacted() && catalog.has(Feature::ProducedBytes) => {
            ProducePayload::SizedRecords { records, batch_bytes }
        }
        load => load,
    }
}

fn check_size(topic: &Topic, what: &str, bytes: usize) -> Result<(), KafkaError> {
    if let Some(limit) = topic.number(Config::BATCH_BYTES).filter(|limit| bytes as u64 > *limit) {
        let reason = format!("the {what} has {bytes} bytes, and the topic's max.message.bytes is {limit}");
        return Err(Code::MESSAGE_TOO_LARGE.with_reason(reason));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_limit_applies_after_recompression() {
        // The header has format version 2, the LZ4 codec, and a count of 1.
        let mut batch = vec![0_u8; 61];
        (batch[16], batch[22], batch[60]) = (2, 3, 1);
        // A legacy frame is shorter than the standard frame that replaces it. It contains one empty record.
        batch.extend_from_slice(&[0x02, 0x21, 0x4c, 0x18, 8, 0, 0, 0, 0x70, 12, 0, 0, 0, 1, 1, 0]);
        let batch = kafka::batch::sealed(batch);
        let rejection = |limit: usize| {
            let mut topic = Topic::default();
            topic.configs.insert("max.message.bytes".into(), limit.to_string());
            let checked = check(batch.clone(), &topic, false, TimeMs(0), Budget::for_client(&|| false));
            checked.err().map(|rejection| rejection.error.code)
        };
        assert_eq!(rejection(batch.len()), Some(Code::MESSAGE_TOO_LARGE));
        assert_eq!(rejection(1000), None);
    }
}
