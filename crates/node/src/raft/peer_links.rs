//! The leader's links to the other members: their last acknowledged heartbeats, and the purges that they postpone.

use std::collections::BTreeMap;
use std::sync::Arc;

use environment::Instant;
use futures::{Stream, StreamExt};
use machine::{Index, NodeId};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::NetworkError;
use parking_lot::Mutex;

use super::Group;
use super::responses::Appended;
use super::types::{LogId, to_index};
use crate::state::progress::Progress;

/// The state that the group shares with its network clients.
#[derive(Default)]
pub(super) struct PeerLinks {
    links: Mutex<BTreeMap<NodeId, Arc<PeerLink>>>,
    /// The highest index that was passed to [`Group::purge`].
    pub purge_requested: Progress,
}

#[derive(Default)]
pub(super) struct PeerLink {
    /// openraft has a metric for this, but on the scaled clock, whose past readings cannot be converted to real time.
    heartbeat_sent_at: Mutex<Option<Instant>>,
    /// A counter that ends the current append stream when it advances.
    interruptions: Progress,
}

impl PeerLinks {
    pub fn of(&self, node: NodeId) -> Arc<PeerLink> {
        self.links.lock().entry(node).or_default().clone()
    }
}

impl PeerLink {
    /// Records that the member has accepted this node as the leader, in a heartbeat that was sent at `sent_at`.
    pub fn record_heartbeat(&self, sent_at: Instant) {
        let mut latest = self.heartbeat_sent_at.lock();
        *latest = (*latest).max(Some(sent_at));
    }

    /// Makes a stream of responses fail at the next [`Group::interrupt_replication`].
    pub fn interruptible<S>(self: Arc<Self>, responses: S) -> impl Stream<Item = Appended> + use<S>
    where
        S: Stream<Item = Appended>,
    {
        let next = self.interruptions.get().next();
        let link = self.clone();
        let interrupted = async move { link.interruptions.reach(next).await };
        let failure = futures::stream::once(async move { self.interruptions.get() >= next })
            .filter(|is_interrupted| std::future::ready(*is_interrupted))
            .map(|_| Err(NetworkError::from_string("the member needs entries that are being purged").into()));
        responses.take_until(interrupted).chain(failure)
    }
}

/// A purge that Raft has not carried out, because it still sends those entries to a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PostponedPurge {
    /// The last entry that is purged.
    pub purged: Index,
    /// The last entry that is due to be purged.
    pub due: Index,
}

impl Group {
    /// Returns the time at which this node sent the last heartbeat that `node` has accepted.
    pub fn heartbeat_accepted(&self, node: NodeId) -> Option<Instant> {
        *self.links.of(node).heartbeat_sent_at.lock()
    }

    /// Returns the purge that is due, if there is one. openraft does not publish it, so this repeats its calculation.
    pub fn postponed_purge(&self) -> Option<PostponedPurge> {
        let (config, receiver) = (self.handle().config(), self.handle().metrics());
        let metrics = receiver.borrow_watched();
        let index_of = |id: Option<LogId>| id.map(|id| to_index(id.index)).unwrap_or_default();
        let (purged, snapshot) = (index_of(metrics.purged), index_of(metrics.snapshot));
        let by_count = Some(snapshot.0.saturating_sub(config.max_in_snapshot_log_to_keep))
            .filter(|due| *due >= purged.0 + config.purge_batch_size);
        let requested = self.links.purge_requested.get().min(snapshot);
        let due = requested.max(Index(by_count.unwrap_or(0)));
        (due > purged).then_some(PostponedPurge { purged, due })
    }

    /// Ends the append stream to `node`. Raft then purges what is due, and offers a snapshot if `node` needs those entries.
    pub fn interrupt_replication(&self, node: NodeId) {
        let interruptions = &self.links.of(node).interruptions;
        interruptions.advance(interruptions.get().next());
    }
}
