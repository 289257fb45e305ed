//! ListOffsets and OffsetForLeaderEpoch: offset lookups in a partition.

use environment::Instant;
use kafka::messages::{
    EpochEnd, ListOffsets, ListOffsetsResponse, ListedOffset, OffsetForLeaderEpoch, OffsetForLeaderEpochResponse,
    OffsetQuery, READ_COMMITTED,
};
use machine::kafka::{Code, KafkaError};
use machine::{AclResource, Catalog, Offset, TimeMs};

use super::fetch::read_error_code;
use crate::kafka::connection::{Connection, find};
use crate::kafka::{Broker, add, flat, map_partitions};
use crate::streams::partition::{PartitionError, PartitionReader};

/// Special timestamp values.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

impl Connection {
    pub(in crate::kafka) async fn list_offsets(&self, request: ListOffsets) -> ListOffsetsResponse {
        let (fresh, mut response) = (self.broker.fresh().await, ListOffsetsResponse::default());
        let deadline = self.broker.environment.clock.now() + self.broker.limits.request_time_max;
        for (topic, query) in flat(&request.topics) {
            let found = async {
                self.list_offset(&*fresh.clone()?, topic, query, request.isolation, deadline)
                    .await
            }
            .await;
            let (code, (offset, time_ms)) = (Code::of(&found), found.unwrap_or((-1, -1)));
            let listed = ListedOffset {
                partition: query.partition,
                code,
                offsets: Vec::from_iter((offset >= 0 && query.count_max > 0).then_some(offset)),
                time_ms,
                offset,
                ..Default::default()
            };
            add(&mut response.topics, topic, listed);
        }
        response
    }

    /// Returns the matching offset and its timestamp. A missing value is -1.
    async fn list_offset(
        &self,
        catalog: &Catalog,
        topic: &str,
        query: &OffsetQuery,
        isolation: i8,
        deadline: Instant,
    ) -> Result<(i64, i64), KafkaError> {
        self.require_describe(AclResource::Topic, topic)?;
        let (source, stream) = find(catalog, topic, query.partition)?;
        let extent = self.broker.topics.extent(&stream);
        let end = match isolation {
            READ_COMMITTED => self.broker.topics.state().1.stable_end(&stream, &extent),
            _ => extent.end,
        };
        let since = match query.time_ms {
            LATEST => return Ok((end.0 as i64, -1)),
            // Every node serves offloaded records like local ones.
            EARLIEST | EARLIEST_LOCAL => return Ok((extent.start.0 as i64, -1)),
            LATEST_TIERED => return Ok((-1, -1)),
            MAX_TIMESTAMP => None,
            time_ms => Some(TimeMs(time_ms.try_into().map_err(|_| Code::UNSUPPORTED_VERSION)?)),
        };
        self.require(&source.read_permission(), Code::TOPIC_AUTHORIZATION_FAILED)?;
        let found = match since {
            Some(since) => self.broker.first_since(&stream, since, deadline).await?,
            None => self.broker.newest(&stream, deadline).await?,
        };
        let found = found.filter(|(offset, _)| *offset < end || isolation != READ_COMMITTED);
        Ok(found.map_or((-1, -1), |(offset, time)| (offset.0 as i64, time.0 as i64)))
    }

    /// Returns the partition's end offset for every epoch, because records that were served are never truncated.
    pub(in crate::kafka) async fn offset_for_leader_epoch(
        &self,
        request: OffsetForLeaderEpoch,
    ) -> OffsetForLeaderEpochResponse {
        let fresh = self.broker.fresh().await;
        let topics = map_partitions(request.topics, |topic, query| {
            let stream = self
                .require_describe(AclResource::Topic, topic)
                .and(fresh.clone())
                .and_then(|catalog| Ok(find(&catalog, topic, query.partition)?.1));
            let end = stream
                .as_ref()
                .map_or(-1, |stream| self.broker.topics.extent(stream).end.0 as i64);
            EpochEnd {
                code: Code::of(&stream),
                partition: query.partition,
                epoch: query.epoch,
                end,
            }
        });
        OffsetForLeaderEpochResponse { throttle_ms: 0, topics }
    }
}

impl Broker {
    /// Returns the first record that has the highest timestamp. It bisects the range of timestamps, because a search by
    /// time is indexed.
    async fn newest(&self, stream: &str, deadline: Instant) -> Result<Option<(Offset, TimeMs)>, KafkaError> {
        let (mut newest, mut candidates) = (None, 0..i64::MAX as u64 + 1);
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            match self.first_since(stream, TimeMs(middle), deadline).await? {
                Some((offset, time)) => (newest, candidates.start) = (Some((offset, time)), time.0.saturating_add(1)),
                None => candidates.end = middle,
            }
        }
        Ok(newest)
    }

    async fn first_since(
        &self,
        stream: &str,
        since: TimeMs,
        deadline: Instant,
    ) -> Result<Option<(Offset, TimeMs)>, KafkaError> {
        let reader = PartitionReader {
            environment: &self.environment,
            topics: &*self.topics,
            workers: &self.workers,
            stream,
            deadline,
        };
        reader.first_since(since).await.map_err(|error| match error {
            PartitionError::Read(error) => read_error_code(&error).into(),
            PartitionError::Batch(error) => error,
            PartitionError::TimedOut => Code::REQUEST_TIMED_OUT.into(),
        })
    }
}
