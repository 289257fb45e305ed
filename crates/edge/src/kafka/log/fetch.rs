//! Fetch, which any node can serve.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use environment::timeout;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kafka::batch;
use kafka::limits::FETCH_BYTES_MAX;
use kafka::messages::{AbortedTransaction, Fetch, FetchResponse, FetchedPartition, READ_COMMITTED, TopicRef};
use machine::kafka::{Code, KafkaError, Record, Source};
use machine::{Catalog, EVENT_VERSION_FIRST, Event, Fetched, NodeId, Offset, Pending, Prefetch, ReadError};

use super::fetch_session::SessionPartition;
use crate::kafka::brokers::{id_of, members};
use crate::kafka::connection::{Connection, find};
use crate::kafka::{Broker, add};
use crate::limits::{FOLLOW_PAUSE, READY_LAG_MAX};
use crate::telemetry::Volume;

/// The time that a fetch without any local records waits for a download, even if the client asks for less.
const DOWNLOAD_WAIT_MIN: Duration = Duration::from_millis(500);

/// The parameters that all partitions of a fetch share.
#[derive(Clone, Copy)]
struct Options {
    bytes_max: usize,
    is_read_committed: bool,
    preferred_replica: Option<NodeId>,
}

/// The result of one pass over all partitions of a fetch.
#[derive(Default)]
struct Round {
    partitions: Vec<FetchedPartition>,
    bytes: usize,
    /// The estimated size of the readable records that did not fit in the response.
    backlog_bytes: u64,
    /// The amount of data in the response, by topic.
    volumes: Vec<(String, Volume)>,
    /// The streams and their end offsets. A long poll waits for any of them to grow.
    ends: Vec<(String, Offset)>,
    /// The same for compacted partitions, with the last stable offset before the end.
    compacted_ends: Vec<(String, [Offset; 2])>,
    /// The unfinished downloads of offloaded records. A long poll waits for any of them.
    downloads: Vec<Pending<'static, ()>>,
    /// The downloaded blocks that were read. They stay in memory in case the round is repeated.
    blocks: Vec<Arc<Vec<u8>>>,
}

impl Round {
    /// Returns whether a partition can be read now. Waiting for the bucket would delay the other partitions.
    fn is_readable(&mut self, prefetch: Option<Prefetch>) -> Result<bool, Code> {
        match prefetch {
            None => {}
            Some(Prefetch::Ready(block)) => self.blocks.push(block),
            Some(Prefetch::Failed(error)) => return Err(read_error_code(&error)),
            Some(Prefetch::Loading(download)) => {
                self.downloads.push(download);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether the result says that records, offsets or topics do not exist.
    fn is_negative(&self) -> bool {
        let codes = [
            Code::OFFSET_OUT_OF_RANGE,
            Code::UNKNOWN_TOPIC_OR_PARTITION,
            Code::UNKNOWN_TOPIC_ID,
        ];
        self.bytes == 0 || self.partitions.iter().any(|partition| codes.contains(&partition.code))
    }

    fn failed(followed: &[&mut SessionPartition], refusal: &KafkaError) -> Round {
        Round {
            partitions: followed.iter().map(|followed| failed(followed, refusal)).collect(),
            ..Round::default()
        }
    }
}

impl Connection {
    pub(in crate::kafka) async fn fetch(&mut self, request: Fetch) -> FetchResponse {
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
        let round = self.long_poll(&request, &followed).await;
        for (topic, volume) in round.volumes {
            self.broker.metrics.count_fetched(&topic, volume);
        }
        for (followed, fetched) in followed.into_iter().zip(round.partitions) {
            let is_quiet = fetched.code == Code::NONE && fetched.batches.is_empty() && fetched.preferred_replica < 0;
            let offsets = [fetched.start, fetched.stable_end, fetched.end];
            if followed.reported.replace(offsets) != Some(offsets) || !is_quiet {
                add(&mut response.topics, &*followed.topic, fetched);
            }
        }
        self.fetches = session;
        response
    }

    async fn long_poll(&self, request: &Fetch, followed: &[&mut SessionPartition]) -> Round {
        let Broker {
            environment,
            cluster,
            topics,
            limits,
            ..
        } = &*self.broker;
        let wait = Duration::from_millis(request.wait_ms_max.try_into().unwrap_or(0));
        let (started, wait) = (environment.clock.now(), wait.min(limits.request_time_max));
        let bytes_min = u64::try_from(request.bytes_min).unwrap_or(0);
        let options = Options {
            bytes_max: usize::try_from(request.bytes_max).unwrap_or(0).min(FETCH_BYTES_MAX),
            is_read_committed: request.isolation == READ_COMMITTED,
            preferred_replica: self.preferred_replica(&request.rack),
        };
        loop {
            if self.broker.has_successor() {
                return Round::failed(followed, &Code::NOT_LEADER_OR_FOLLOWER.into());
            }
            let applied = topics.state().0;
            let round = self.round(followed, options).await;
            let now = environment.clock.now();
            let has_failed = round.partitions.iter().any(|partition| partition.code != Code::NONE);
            let awaits_bucket = round.bytes == 0 && !round.downloads.is_empty();
            let deadline = started
                + if awaits_bucket {
                    wait.max(DOWNLOAD_WAIT_MIN)
                } else {
                    wait
                };
            let has_enough = !awaits_bucket && round.backlog_bytes.saturating_add(round.bytes as u64) >= bytes_min;
            if has_failed || has_enough || options.preferred_replica.is_some() || now >= deadline {
                // Only an up-to-date, connected node may give a negative result.
                if !round.is_negative() {
                    return round;
                }
                return match self.broker.fresh().await {
                    Ok(_) => self.round(followed, options).await,
                    Err(refusal) => Round::failed(followed, &refusal),
                };
            }
            let mut news: FuturesUnordered<_> = round
                .ends
                .into_iter()
                .map(|(stream, end)| cluster.events_beyond(stream, end))
                .collect();
            for download in round.downloads {
                news.push(download);
            }
            for (stream, seen) in round.compacted_ends {
                news.push(topics.compacted_beyond(stream, seen));
            }
            // A fetch without partitions waits for its deadline.
            news.push(Box::pin(std::future::pending()));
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

    async fn round(&self, followed: &[&mut SessionPartition], options: Options) -> Round {
        let (catalog, mut round) = (self.broker.cluster.catalog(), Round::default());
        let mut resolved: Option<(&Arc<TopicRef>, Result<String, Code>)> = None;
        for followed in followed {
            // Consecutive partitions usually belong to one topic.
            let topic = &followed.topic;
            resolved.take_if(|(previous, _)| !Arc::ptr_eq(previous, topic));
            let (_, name) = resolved.get_or_insert_with(|| (topic, self.broker.topic_names.resolve(&catalog, topic)));
            let fetched = match name {
                Ok(name) => self.partition(&catalog, name, followed, options, &mut round).await,
                Err(code) => Err((*code).into()),
            };
            round
                .partitions
                .push(fetched.unwrap_or_else(|refusal| failed(followed, &refusal)));
        }
        round
    }

    async fn partition(
        &self,
        catalog: &Catalog,
        topic: &str,
        followed: &SessionPartition,
        options: Options,
        round: &mut Round,
    ) -> Result<FetchedPartition, KafkaError> {
        let (broker, requested) = (&self.broker, &followed.request);
        let (source, stream) = find(catalog, topic, requested.partition)?;
        self.require(&source.read_permission(), Code::TOPIC_AUTHORIZATION_FAILED)?;
        let (extent, state) = (broker.topics.extent(&stream), broker.topics.state().1);
        let stable_end = state.stable_end(&stream, &extent);
        let from = u64::try_from(requested.offset).ok().map(Offset);
        let from = from
            .filter(|from| (extent.start..=extent.end).contains(from))
            .ok_or(Code::OFFSET_OUT_OF_RANGE)?;
        let mut fetched = FetchedPartition {
            partition: requested.partition,
            start: extent.start.0 as i64,
            end: extent.end.0 as i64,
            stable_end: stable_end.0 as i64,
            preferred_replica: id_of(options.preferred_replica),
            ..Default::default()
        };
        let is_compacted = matches!(source, Source::Plain(topic) if topic.is_compacted());
        let end = if options.is_read_committed {
            stable_end
        } else {
            extent.end
        };
        let left = options.bytes_max.saturating_sub(round.bytes);
        if options.preferred_replica.is_none() && from < end && (round.bytes == 0 || left > 0) {
            if !round.is_readable(broker.topics.prefetch(&stream, from))? {
                return Ok(fetched);
            }
            let capacity = left.min(requested.bytes_max.try_into().unwrap_or(0));
            let mut batches = broker.batches(source, &stream, from..end, capacity.max(1)).await?;
            let (next, records) = batch::truncate(&mut batches, end).unwrap_or((end, 0));
            let bytes = batches.len();
            // Only the first batch of a response may exceed the size limits (KIP-74).
            if round.bytes == 0 || bytes <= capacity {
                // The aborted records of a compacted partition have already been removed.
                if let Source::Stream { .. } = source {
                    batches = broker.without_aborted(&stream, from..next, batches).await?;
                } else if options.is_read_committed && !is_compacted && state.has_aborts_from(&stream, from) {
                    fetched.aborted = broker.aborted(&stream, from..next).await?;
                }
                let bytes = bytes as u64;
                round.volumes.push((topic.to_owned(), Volume { records, bytes }));
                fetched.batches = batches;
            }
            round.bytes += bytes;
            if next < end {
                round.backlog_bytes += broker.bytes_in(&stream, next..end);
            }
        } else if from < end {
            round.backlog_bytes += broker.bytes_in(&stream, from..end);
        }
        if is_compacted {
            round.compacted_ends.push((stream, [stable_end, extent.end]));
        } else {
            round.ends.push((stream, extent.end));
        }
        Ok(fetched)
    }

    /// Returns a caught-up member in the client's zone, if this node is the leader and is in a different zone
    /// (KIP-392).
    fn preferred_replica(&self, rack: &str) -> Option<NodeId> {
        let (broker, catalog) = (&self.broker, self.broker.cluster.catalog());
        if rack.is_empty() || catalog.member_attributes(broker.node).zone == rack || !broker.is_leader() {
            return None;
        }
        let (status, silent) = (broker.cluster.status(), broker.topics.unresponsive_members());
        let listed = self.own_brokers(None).live;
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
            .filter(|node| listed.iter().any(|it| it.endpoint.node == id_of(Some(*node))))
            .find(is_following)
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
    /// Estimates the size of the records at `offsets`.
    fn bytes_in(&self, stream: &str, offsets: Range<Offset>) -> u64 {
        let bytes_from = |offset| self.topics.bytes_from(stream, offset);
        match bytes_from(offsets.start) {
            // The estimate for a large backlog saturates.
            bytes if bytes >= u32::MAX.into() => bytes,
            bytes => bytes.saturating_sub(bytes_from(offsets.end)),
        }
    }

    async fn aborted(&self, stream: &str, offsets: Range<Offset>) -> Result<Vec<AbortedTransaction>, KafkaError> {
        let aborted = self.topics.aborted(stream.to_owned(), offsets).await;
        let mut aborted = aborted.map_err(|error| read_error_code(&error))?;
        aborted.sort_by_key(|aborted| aborted.first);
        let listed = aborted.into_iter().map(|aborted| AbortedTransaction {
            producer: aborted.producer as i64,
            first: aborted.first.0 as i64,
        });
        Ok(listed.collect())
    }

    /// Removes the aborted records of a topic that the stream continues, whatever the consumer's isolation level.
    async fn without_aborted(&self, stream: &str, offsets: Range<Offset>, batches: Bytes) -> Result<Bytes, KafkaError> {
        if !self.topics.has_aborts_from(stream, offsets.start) {
            return Ok(batches);
        }
        let aborted = self.topics.aborted(stream.to_owned(), offsets).await;
        let aborted = aborted.map_err(|error| read_error_code(&error))?;
        Ok(batch::without_aborted(&batches, |producer, offset| {
            aborted.iter().any(|it| it.contains(producer, offset))
        }))
    }

    /// Reads record batches, starting with the batch that contains the start of `offsets`. Whole batches after their end
    /// may follow.
    async fn batches(
        &self,
        source: Source<'_>,
        stream: &str,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Bytes, KafkaError> {
        let (stream, from) = (stream.to_owned(), offsets.start);
        let is_topic = |stream: &str| {
            self.cluster
                .catalog()
                .earlier_records(stream)
                .is_some_and(|(_, first)| from < first)
        };
        let fetched = match source {
            Source::Stream {
                version: version @ Some(_),
                ..
            } if !is_topic(&stream) => {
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
        match fetched.map_err(|error| read_error_code(&error))? {
            Fetched::Batches(batches) => Ok(batches),
            Fetched::Records(mut records) => {
                let is_past_end = records.first().is_some_and(|(first, _)| *first >= offsets.end);
                records.retain(|(offset, _)| *offset < offsets.end);
                if is_past_end {
                    // Compaction has removed all remaining offsets, so only a marker can advance the reader to the end.
                    records.push((Offset(offsets.end.0 - 1), None));
                }
                let is_append_time = matches!(source, Source::Plain(topic) if topic.uses_append_time());
                Ok(batch::encode_page(records, is_append_time))
            }
        }
    }
}

pub(in crate::kafka) fn read_error_code(error: &ReadError) -> Code {
    match error {
        ReadError::EventsTrimmed { .. } => Code::OFFSET_OUT_OF_RANGE,
        // With OFFSET_OUT_OF_RANGE, a consumer would silently jump to the start or the end.
        ReadError::EventsLost { .. } => Code::CORRUPT_MESSAGE,
        ReadError::EventVersionUnserved { .. } => Code::UNSUPPORTED_FOR_MESSAGE_FORMAT,
        _ => Code::KAFKA_STORAGE_ERROR,
    }
}

fn record_of(event: Event) -> (Offset, Option<Record>) {
    let version = event.version;
    let header = (version != EVENT_VERSION_FIRST).then(|| ("version".into(), Some(version.to_string().into())));
    let record = Record {
        time: event.time,
        key: event.key,
        value: Some(event.value),
        headers: header.into_iter().collect(),
    };
    (event.offset, Some(record))
}
