//! Implements [`Topics`] for the node. A partition is stored in a stream's segments, or in rows if it is compacted.

use std::collections::BTreeSet;
use std::ops::Range;

use machine::kafka::State;
use machine::{Fetched, Index, NodeId, Offset, Pending, ReadError, Role, TimeMs, Topics};

use super::handle::Handle;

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
        self.streams.extent(stream).or_else(compacted).unwrap_or_default()
    }

    fn near(&self, stream: &str, time: TimeMs) -> Offset {
        self.streams
            .near(stream, time)
            .unwrap_or_else(|| self.extent(stream).start)
    }

    fn fetch(&self, stream: String, from: Offset, bytes_max: usize) -> Pending<'_, Result<Fetched, ReadError>> {
        Box::pin(self.readers.fetch(stream, from, bytes_max))
    }
}
