//! ListOffsets and OffsetForLeaderEpoch: offset lookups in a partition.

use environment::Instant;
use kafka::messages::{
    EpochEnd, ListOffsets, ListOffsetsResponse, ListedOffset, OffsetForLeaderEpoch, OffsetForLeaderEpochResponse,
    OffsetQuery,
};
use machine::kafka::{Code, KafkaError};
use machine::{Catalog, Offset, TimeMs};

use super::connection::{Connection, find};
use super::fetch::read_error_code;
use super::{Broker, add, flat, map_partitions};
use crate::streams::partition::{PartitionError, PartitionReader};

/// Special timestamp values.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

impl Connection {
    pub(super) async fn list_offsets(&self, request: ListOffsets) -> ListOffsetsResponse {
        let (fresh, mut response) = (self.broker.fresh().await, ListOffsetsResponse::default());
        let deadline = self.broker.environment.clock.now() + self.broker.limits.request_time_max;
        for (topic, query) in flat(&request.topics) {
            let found = async { self.list_offset(&*fresh.clone()?, topic, query, deadline).await }.await;
            let (code, (offset, time_ms)) = (Code::of(&found), found.unwrap_or((-1, -1)));
            let listed = ListedOffset {
                partition: query.partition,
                code,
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
        deadline: Instant,
    ) -> Result<(i64, i64), KafkaError> {
        let (source, stream) = find(catalog, topic, query.partition)?;
        let extent = self.broker.topics.extent(&stream);
        match query.time_ms {
            LATEST => Ok((extent.end.0 as i64, -1)),
            EARLIEST => Ok((extent.start.0 as i64, -1)),
            time_ms @ 0.. => {
                self.require(&source.read_permission(), Code::TOPIC_AUTHORIZATION_FAILED)?;
                let found = self
                    .broker
                    .first_since(&stream, TimeMs(time_ms as u64), deadline)
                    .await?;
                Ok(found.map_or((-1, -1), |(offset, time)| (offset.0 as i64, time.0 as i64)))
            }
            _ => Err(Code::UNSUPPORTED_VERSION.into()),
        }
    }

    /// Returns the partition's end offset for every epoch, because records that were served are never truncated.
    pub(super) async fn offset_for_leader_epoch(&self, request: OffsetForLeaderEpoch) -> OffsetForLeaderEpochResponse {
        let fresh = self.broker.fresh().await;
        let topics = map_partitions(request.topics, |topic, query| {
            let stream = fresh
                .clone()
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
