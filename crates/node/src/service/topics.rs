//! Implements [`Topics`] for the node. A partition is stored in a stream's segments, or in rows if it is compacted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use machine::kafka::{Aborted, ProducerPage, ProducerQuery, State, Topic, Transaction};
use machine::{Fetched, Index, NodeId, Offset, Pending, Prefetch, ReadError, Role, TimeMs, Topics};

use super::handle::Handle;
use crate::streams::retention::partition_starts;

impl Handle {
    /// Returns the stream that stores an offset, which is a partition for the records of a continued topic.
    fn storing(&self, stream: &str, offset: Offset) -> String {
        let earlier = self.applied_state.catalog().earlier_records(stream);
        earlier
            .filter(|(_, first)| offset < *first)
            .map_or_else(|| stream.to_owned(), |(partition, _)| partition)
    }
}

impl Topics for Handle {
    fn state(&self) -> (Index, State) {
        self.applied_state.kafka()
    }

    fn unresponsive_members(&self) -> BTreeSet<NodeId> {
        let view = self.group.view();
        let members = view.members.iter();
        let silent = members.filter(|member| view.role == Role::Leader && !member.alive && member.node != self.node);
        silent.map(|member| member.node).collect()
    }

    fn extent(&self, stream: &str) -> Range<Offset> {
        let compacted = || {
            let (_, state) = self.state();
            state.extents.get(stream).map(|extent| extent.start..extent.end)
        };
        let own = self.streams.extent(stream).or_else(compacted).unwrap_or_default();
        match self.applied_state.catalog().earlier_records(stream) {
            Some((partition, first)) if own.start <= first => self.extent(&partition).start..own.end.max(first),
            Some(_) | None => own,
        }
    }

    fn compacted_beyond(&self, stream: String, seen: [Offset; 2]) -> Pending<'_, ()> {
        Box::pin(async move {
            let has_moved = || {
                let extent = self.extent(&stream);
                [self.state().1.stable_end(&stream, &extent), extent.end] != seen
            };
            self.applied_state.partition_waits.until(&stream, has_moved).await;
        })
    }

    fn near(&self, stream: &str, time: TimeMs) -> Offset {
        if let Some((partition, first)) = self.applied_state.catalog().earlier_records(stream) {
            let earlier = self.near(&partition, time).max(self.extent(stream).start);
            if earlier < first {
                return earlier;
            }
        }
        self.streams
            .near(stream, time)
            .unwrap_or_else(|| self.extent(stream).start.max(self.state().1.near(stream, time)))
    }

    fn fetch(&self, stream: String, from: Offset, bytes_max: usize) -> Pending<'_, Result<Fetched, ReadError>> {
        Box::pin(self.readers.fetch(self.storing(&stream, from), from, bytes_max))
    }

    fn prefetch(&self, stream: &str, from: Offset) -> Option<Prefetch> {
        Some(
            self.tier
                .prefetch(&self.streams.remote_block(&self.storing(stream, from), from)?),
        )
    }

    fn retention_starts(&self, topics: &[&Topic], now: TimeMs) -> BTreeMap<String, Offset> {
        let spans = self.streams.spans();
        partition_starts(topics.iter().copied(), &self.streams, &spans, &self.state().1, now.0)
    }

    fn bytes_from(&self, stream: &str, from: Offset) -> u64 {
        // A compacted partition is assumed to have its bytes spread evenly over its offsets.
        let compacted = || {
            let extent = self.state().1.extents.get(stream)?.clone();
            let offsets_from = |offset: Offset| u128::from(extent.end.0.saturating_sub(offset.0));
            let bytes = (u128::from(extent.bytes) * offsets_from(from)).checked_div(offsets_from(extent.start));
            bytes?.try_into().ok()
        };
        let storing = self.storing(stream, from);
        let earlier = self.streams.bytes_from(&storing, from).filter(|_| storing != stream);
        let own = self.streams.bytes_from(stream, from).or_else(compacted);
        earlier.unwrap_or(0).saturating_add(own.unwrap_or(0))
    }

    fn has_aborts_from(&self, stream: &str, from: Offset) -> bool {
        self.state().1.has_aborts_from(&self.storing(stream, from), from)
    }

    fn aborted(&self, stream: String, offsets: Range<Offset>) -> Pending<'_, Result<Vec<Aborted>, ReadError>> {
        Box::pin(self.readers.aborted(self.storing(&stream, offsets.start), offsets))
    }

    fn producers(&self, query: ProducerQuery) -> Pending<'_, Result<ProducerPage, ReadError>> {
        Box::pin(self.readers.producers(query))
    }

    fn transactions(&self, from: String, count: usize) -> Pending<'_, Result<Vec<(String, Transaction)>, ReadError>> {
        Box::pin(self.readers.transactions(from, count))
    }
}
