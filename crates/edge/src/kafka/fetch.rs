//! Fetch, which any node can serve. Nodes expose only committed data, so `read_committed` returns the same records.

use std::time::Duration;

use bytes::Bytes;
use environment::timeout;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kafka::batch;
use kafka::limits::FETCH_BYTES_MAX;
use kafka::messages::{Fetch, FetchResponse, FetchedPartition};
use machine::kafka::{Code, KafkaError, Record, Source};
use machine::{EVENT_VERSION_FIRST, Event, Fetched, NodeId, Offset, ReadError};

use super::connection::{Connection, find};
use super::fetch_session::SessionPartition;
use super::metadata::{id_of, members};
use super::{Broker, add};
use crate::limits::{FOLLOW_PAUSE, READY_LAG_MAX};

/// The result of one pass over all partitions of a fetch.
#[derive(Default)]
struct Round {
    partitions: Vec<FetchedPartition>,
    bytes: usize,
    /// The streams and their end offsets. A long poll waits for any of them to grow.
    ends: Vec<(String, Offset)>,
    /// Whether any partition is compacted. Compacted partitions have no stream, so a long poll waits for the next
    /// applied entry instead.
    has_compacted: bool,
}

impl Round {
    fn has(&self, code: Code) -> bool {
        self.partitions.iter().any(|partition| partition.code == code)
    }
}

impl Connection {
    pub(super) async fn fetch(&mut self, request: Fetch) -> FetchResponse {
        let new_id = (self.broker.environment.chance.next_u64() >> 33) as i32 | 1;
        if let Err(code) = self.fetches.update(&request, new_id) {
            return FetchResponse {
                code,
                ..Default::default()
            };
        }
        let mut session = std::mem::take(&mut self.fetches);
        let mut response = FetchResponse {
            session: session.id,
            ..Default::default()
        };
        let followed = session.in_read_order();
        let fetched = self.long_poll(&request, &followed).await;
        for (followed, fetched) in followed.into_iter().zip(fetched) {
            let is_quiet = fetched.code == Code::NONE && fetched.batches.is_empty() && fetched.preferred_replica < 0;
            let extent = (fetched.start, fetched.end);
            if followed.reported.replace(extent) != Some(extent) || !is_quiet {
                add(&mut response.topics, &followed.topic, fetched);
            }
        }
        self.fetches = session;
        response
    }

    async fn long_poll(&self, request: &Fetch, followed: &[&mut SessionPartition]) -> Vec<FetchedPartition> {
        let Broker {
            environment,
            cluster,
            topics,
            limits,
            ..
        } = &*self.broker;
        let wait = Duration::from_millis(request.wait_ms_max.try_into().unwrap_or(0));
        let deadline = environment.clock.now() + wait.min(limits.request_time_max);
        let bytes_max = usize::try_from(request.bytes_max).unwrap_or(0).min(FETCH_BYTES_MAX);
        let preferred_replica = self.broker.preferred_replica(&request.rack);
        loop {
            if self.broker.has_successor() {
                let moved = Code::NOT_LEADER_OR_FOLLOWER.into();
                return followed.iter().map(|followed| failed(followed, &moved)).collect();
            }
            let applied = topics.state().0;
            let round = self.round(followed, bytes_max, preferred_replica).await;
            let now = environment.clock.now();
            let has_failed = round.partitions.iter().any(|partition| partition.code != Code::NONE);
            if has_failed
                || preferred_replica.is_some()
                || now >= deadline
                || round.bytes as i64 >= request.bytes_min.into()
            {
                // Only an up-to-date, connected node may report that records, offsets or topics do not exist.
                let is_negative = round.bytes == 0
                    || round.has(Code::OFFSET_OUT_OF_RANGE)
                    || round.has(Code::UNKNOWN_TOPIC_OR_PARTITION);
                if !is_negative {
                    return round.partitions;
                }
                return match self.broker.fresh().await {
                    Ok(_) => self.round(followed, bytes_max, preferred_replica).await.partitions,
                    Err(refusal) => followed.iter().map(|followed| failed(followed, &refusal)).collect(),
                };
            }
            let mut news: FuturesUnordered<_> = round
                .ends
                .into_iter()
                .map(|(stream, end)| cluster.events_beyond(stream, end))
                .collect();
            if round.has_compacted || news.is_empty() {
                news.push(cluster.applied(applied.next()));
            }
            let grown = async {
                news.next().await;
                // Pause so that a result below `bytes_min` is not reread for every entry, and so that the loop does not
                // spin on a stopped node.
                if round.bytes > 0 {
                    environment.sleep(FOLLOW_PAUSE).await;
                } else if topics.state().0 == applied {
                    environment.sleep(crate::limits::TICK_MIN).await;
                }
            };
            let _ = timeout(environment, deadline - now, grown).await;
        }
    }

    async fn round(
        &self,
        followed: &[&mut SessionPartition],
        bytes_max: usize,
        preferred_replica: Option<NodeId>,
    ) -> Round {
        let mut round = Round::default();
        for followed in followed {
            let fetched = self.partition(followed, bytes_max, preferred_replica, &mut round).await;
            round
                .partitions
                .push(fetched.unwrap_or_else(|refusal| failed(followed, &refusal)));
        }
        round
    }

    async fn partition(
        &self,
        followed: &SessionPartition,
        bytes_max: usize,
        preferred_replica: Option<NodeId>,
        round: &mut Round,
    ) -> Result<FetchedPartition, KafkaError> {
        let (broker, requested) = (&self.broker, &followed.request);
        let catalog = broker.cluster.catalog();
        let (source, stream) = find(&catalog, &followed.topic, requested.partition)?;
        self.require(&source.read_permission(), Code::TOPIC_AUTHORIZATION_FAILED)?;
        let extent = broker.topics.extent(&stream);
        let from = u64::try_from(requested.offset).ok().map(Offset);
        let from = from
            .filter(|from| (extent.start..=extent.end).contains(from))
            .ok_or(Code::OFFSET_OUT_OF_RANGE)?;
        let left = bytes_max.saturating_sub(round.bytes);
        let mut batches = Bytes::new();
        if preferred_replica.is_none() && from < extent.end && (round.bytes == 0 || left > 0) {
            let capacity = left.min(requested.bytes_max.try_into().unwrap_or(0));
            batches = broker.batches(source, stream.clone(), from, capacity.max(1)).await?;
            let bytes = batches.len();
            // Only the first batch of a response may exceed the size limits (KIP-74).
            if round.bytes > 0 && bytes > capacity {
                batches.clear();
            }
            round.bytes += bytes;
        }
        // Read the end offset again, so that no returned record is beyond the reported end.
        let end = broker.topics.extent(&stream).end.0 as i64;
        round.has_compacted |= matches!(source, Source::Plain(topic) if topic.is_compacted());
        round.ends.push((stream, extent.end));
        let (partition, start) = (requested.partition, extent.start.0 as i64);
        Ok(FetchedPartition {
            partition,
            start,
            end,
            stable_end: end,
            preferred_replica: id_of(preferred_replica),
            batches,
            ..Default::default()
        })
    }
}

fn failed(followed: &SessionPartition, refusal: &KafkaError) -> FetchedPartition {
    FetchedPartition {
        partition: followed.request.partition,
        code: refusal.code,
        ..Default::default()
    }
}

impl Broker {
    /// Returns a caught-up member in the client's zone, if this node is the leader and is in a different zone
    /// (KIP-392).
    fn preferred_replica(&self, rack: &str) -> Option<NodeId> {
        let catalog = self.cluster.catalog();
        if rack.is_empty() || catalog.member_attributes(self.node).zone == rack || !self.is_leader() {
            return None;
        }
        let (status, silent) = (self.cluster.status(), self.topics.unresponsive_members());
        let is_following = |node: &NodeId| {
            let matched = status
                .members
                .iter()
                .find(|member| member.node == *node)
                .and_then(|member| member.matched);
            !silent.contains(node) && matched.is_some_and(|matched| matched.0 + READY_LAG_MAX >= status.committed.0)
        };
        members(&catalog)
            .filter(|(_, attributes)| attributes.zone == rack && !attributes.drained)
            .map(|(node, _)| node)
            .find(is_following)
    }

    /// Reads record batches, starting with the batch that contains `from`.
    async fn batches(
        &self,
        source: Source<'_>,
        stream: String,
        from: Offset,
        bytes_max: usize,
    ) -> Result<Bytes, KafkaError> {
        let fetched = match source {
            Source::Stream {
                version: version @ Some(_),
                ..
            } => {
                let page = self.cluster.events(stream, from, bytes_max / 2 + 1, version).await;
                page.map(|page| Fetched::Records(page.events.into_iter().map(record_of).collect()))
            }
            // This arm and the previous one request only half of the limit. A page of individual records can exceed the
            // requested size, and must still fit within the limit.
            Source::Plain(topic) if topic.is_compacted() => self.topics.fetch(stream, from, bytes_max / 2).await,
            Source::Plain(_) | Source::Stream { .. } | Source::Commands { .. } => {
                self.topics.fetch(stream, from, bytes_max).await
            }
        };
        match fetched {
            Ok(Fetched::Batches(batches)) => Ok(batches),
            Ok(Fetched::Records(records)) => {
                let fit = records.partition_point(|(offset, _)| offset.0 - records[0].0.0 <= i32::MAX as u64);
                Ok(batch::encode(&records[..fit], None))
            }
            Err(error) => Err(read_error_code(&error).into()),
        }
    }
}

pub(super) fn read_error_code(error: &ReadError) -> Code {
    match error {
        ReadError::EventsTrimmed { .. } => Code::OFFSET_OUT_OF_RANGE,
        ReadError::EventVersionUnserved { .. } => Code::UNSUPPORTED_FOR_MESSAGE_FORMAT,
        _ => Code::KAFKA_STORAGE_ERROR,
    }
}

fn record_of(event: Event) -> (Offset, Record) {
    let version = event.version;
    let header = (version != EVENT_VERSION_FIRST).then(|| ("version".into(), Some(version.to_string().into())));
    let record = Record {
        time: event.time,
        key: event.key,
        value: Some(event.value),
        headers: header.into_iter().collect(),
    };
    (event.offset, record)
}
