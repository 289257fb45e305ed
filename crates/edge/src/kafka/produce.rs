//! Produce. Batches are validated here, so that the log never contains a batch that consumers cannot read.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kafka::Header;
use kafka::batch::Batch;
use kafka::compression::Budget;
use kafka::limits::COMMANDS_MAX;
use kafka::messages::{self, Outcome, ProduceResponse, Produced};
use machine::kafka::{Code, Config, KafkaError, Operation, Produce, ProducePayload, Record, Sequenced, Source, Topic};
use machine::{Action, Right, TimeMs};

use super::batcher::{Queued, await_result};
use super::connection::{Connection, Response, find};
use super::{add, flat};
use crate::limits::{DECOMPRESSION_TIME_MAX, INLINE_BYTES_MAX};
use crate::server::error::ConnectionError;

impl Connection {
    /// Returns the error for transactional requests. Its code is the closest match among those that all clients treat
    /// as fatal. The reason is also logged, because the Java client does not display it.
    pub(super) fn no_transactions(&self) -> KafkaError {
        let reason = "transactions are not supported: remove transactional.id; idempotent producers are supported";
        self.broker.log_rejected(self.transport.peer, reason);
        Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED.with_reason(reason)
    }

    /// Queues the request's batches. The response waits until they are committed and applied, even with `acks=1`.
    pub(super) async fn produce(&self, header: Header, request: messages::Produce) -> Response {
        let clock = &self.broker.environment.clock;
        let (mut queued, deadline) = (Vec::new(), clock.now() + self.broker.limits.hold_max);
        let mut time_left = DECOMPRESSION_TIME_MAX;
        for (topic, (partition, batch)) in flat(&request.topics) {
            if !queued.is_empty() {
                // Yield, because small batches are validated on this thread and a request can contain thousands.
                yield_now().await;
            }
            let mut produced = Produced {
                partition: *partition,
                ..Default::default()
            };
            let answer = match request.acks {
                _ if request.transactional_id.as_ref().is_some_and(|id| !id.is_empty()) => Err(self.no_transactions()),
                _ if clock.now() > deadline => Err(Code::REQUEST_TIMED_OUT.into()),
                -1..=1 => self.queue(topic, batch.clone(), &mut produced, &mut time_left).await,
                _ => Err(Code::INVALID_REQUIRED_ACKS.into()),
            };
            add(&mut queued, topic, (produced, answer));
        }
        let expects_response = request.acks != 0;
        Box::pin(async move {
            let mut response = ProduceResponse::default();
            for (topic, partitions) in queued {
                for (produced, queued) in partitions {
                    let answer = await_result(queued).await;
                    let base = answer.as_ref().map_or(-1, |base| *base as i64);
                    let Outcome { code, message } = answer.into();
                    if code != Code::NONE && !expects_response {
                        // With `acks=0`, closing the connection is the only way to make the client rediscover the
                        // leader.
                        let reason = format!("a batch with acks=0 was rejected with error {}", code.0);
                        return Err(ConnectionError::Protocol(reason));
                    }
                    add(
                        &mut response.topics,
                        &topic,
                        Produced {
                            code,
                            base,
                            message,
                            ..produced
                        },
                    );
                }
            }
            Ok(if expects_response {
                header.response_frame(&response)
            } else {
                Vec::new()
            })
        })
    }

    /// Checks and queues one batch. `time_left` is the worker time that the request may still use.
    async fn queue(&self, name: &str, batch: Bytes, produced: &mut Produced, time_left: &mut Duration) -> Queued {
        let (broker, partition) = (&self.broker, produced.partition);
        let catalog = broker.cluster.catalog();
        let (source, stream) = find(&catalog, name, partition)?;
        let (topic, permission, needs_records) = match source {
            Source::Plain(topic) => (topic, Action::with(Right::Produce, name), topic.is_compacted()),
            Source::Commands { application } => (&Topic::default(), Action::with(Right::Send, application), true),
            Source::Stream { .. } => {
                let reason = format!("only its application can write to {name}: send commands to APP.commands.in");
                return Err(Code::INVALID_TOPIC_EXCEPTION.with_reason(reason));
            }
        };
        self.require(&permission, Code::TOPIC_AUTHORIZATION_FAILED)?;
        let now = TimeMs(broker.environment.clock.wall_ms());
        let checked = if Batch::is_compressed(&batch) || batch.len() > INLINE_BYTES_MAX {
            let topic = topic.clone();
            let checking = broker.workers.run_within(time_left, move |is_expired| {
                check(batch, &topic, needs_records, now, Budget::for_client(is_expired))
            });
            checking.await
        } else {
            check(batch, topic, needs_records, now, Budget::for_client(&|| false))
        };
        let Checked {
            sequenced,
            load,
            is_append_time,
        } = checked?;
        if let (Source::Commands { application }, ProducePayload::Records { records }) = (source, &load) {
            if records.len() > COMMANDS_MAX {
                return Err(
                    Code::MESSAGE_TOO_LARGE.with_reason(format!("a batch can contain at most {COMMANDS_MAX} commands"))
                );
            }
            let caller = self.client.principal.caller.as_ref();
            let permissions = records.iter().filter_map(|record| {
                let payload = record.value.as_deref().unwrap_or_default();
                Some(catalog.permission_to_send(caller, application, record.command()?, payload))
            });
            for permission in permissions.collect::<BTreeSet<_>>() {
                self.require(&permission.action(), Code::TOPIC_AUTHORIZATION_FAILED)?;
            }
            // Each command counts as one request against the client's quota.
            let permit = broker
                .authenticator
                .quotas
                .acquire(&self.client, records.len() - 1, 0, &catalog)
                .await;
            permit.map_err(|refusal| Code::REQUEST_TIMED_OUT.with_reason(refusal.0.detail))?;
        }
        produced.start = broker.topics.extent(&stream).start.0 as i64;
        produced.append_time_ms = if is_append_time { now.0 as i64 } else { -1 };
        let produce = Produce {
            topic: name.to_owned(),
            partition,
            sequenced,
            load,
        };
        broker.batcher.queue(self.request(Operation::Produce { produce })).await
    }
}

async fn yield_now() {
    let mut has_waited = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            std::task::Poll::Ready(())
        } else {
            context.waker().wake_by_ref();
            std::task::Poll::Pending
        }
    })
    .await;
}

/// A validated batch, in the form in which it is written to the log.
struct Checked {
    sequenced: Option<Sequenced>,
    load: ProducePayload,
    is_append_time: bool,
}

fn check(
    mut bytes: Bytes,
    topic: &Topic,
    needs_records: bool,
    now: TimeMs,
    budget: Budget<'_>,
) -> Result<Checked, KafkaError> {
    if let Some(limit) = topic
        .number(Config::BATCH_BYTES)
        .filter(|limit| bytes.len() as u64 > *limit)
    {
        let reason = format!(
            "the batch has {} bytes, and the topic's max.message.bytes is {limit}",
            bytes.len()
        );
        return Err(Code::MESSAGE_TOO_LARGE.with_reason(reason));
    }
    let batch = Batch::take_within(&mut bytes, budget)?;
    if !bytes.is_empty() {
        return Err(Code::INVALID_RECORD.with_reason("a request must contain exactly one batch per partition"));
    }
    // Assign a timestamp to records that have none. Otherwise retention would treat them as expired.
    let created = batch
        .check()?
        .filter(|_| topic.text(Config::TIMESTAMP_TYPE) == Config::TIMESTAMP_TYPE.default);
    let (latest, is_append_time) = (created.unwrap_or(now), created.is_none());
    let ahead_ms = latest.0.saturating_sub(now.0);
    if let Some(limit) = topic.number(Config::AHEAD_MS).filter(|limit| ahead_ms > *limit) {
        let reason = format!(
            "a timestamp is {ahead_ms} ms ahead of the node's clock, but {} is {limit}",
            Config::AHEAD_MS.name
        );
        return Err(Code::INVALID_TIMESTAMP.with_reason(reason));
    }
    let stamped = |(_, record): (_, Record)| Record {
        time: if is_append_time { now } else { record.time },
        ..record
    };
    let load = if needs_records {
        ProducePayload::Records {
            records: batch.records()?.into_iter().map(stamped).collect(),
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
        is_append_time,
    })
}
