//! The state machine that openraft sees: a non-blocking queue to the applier.
//!
//! openraft's state machine worker is sequential, and the core waits on its bounded queue. A slow or parked apply
//! inside that worker would therefore stop votes and replication. For this reason `apply` only enqueues entries, and
//! reads never rely on openraft's applied index.
//!
//! Snapshots are also handled outside openraft. It is only told about snapshots that exist on disk, and a node installs
//! a snapshot by restarting.

use std::io;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use store::snapshot::Header;

use super::group::stored_membership;
use super::queue::Queue;
use super::types::{LogId, StoredMembership, Types, to_log_id};
use crate::storage::checkpoint::MembersRow;
use crate::storage::snapshots::SnapshotStore;

type Snapshot = SnapshotOf<Types, Arc<Header>>;

/// openraft's end of the apply queue.
pub struct StateMachine {
    pub(super) queue: Queue,
    /// The last entry in the checkpoint. openraft starts to apply after it.
    pub(super) applied: Option<LogId>,
    pub(super) membership: StoredMembership,
    pub(super) snapshot_store: SnapshotStore,
}

impl StateMachine {
    fn newest(&self) -> io::Result<Option<Snapshot>> {
        self.snapshot_store.newest().map(as_snapshot).transpose()
    }
}

fn as_snapshot(header: Arc<Header>) -> io::Result<Snapshot> {
    let last_membership = if header.members.is_empty() {
        StoredMembership::default()
    } else {
        let MembersRow(record) = MembersRow::from_bytes(&header.members).map_err(io::Error::other)?;
        stored_membership(record).map_err(io::Error::other)?
    };
    let meta = SnapshotMetaOf::<Types> {
        last_log_id: to_log_id(header.index, header.term),
        last_membership,
    };
    Ok(Snapshot { meta, snapshot: header })
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Arc<Header>;
    type SnapshotBuilder = Newest;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            if !self.queue.push(entry, responder) {
                return Err(io::Error::other("the applier has stopped"));
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Newest> {
        // An error would stop openraft permanently, so return a builder only if a snapshot exists.
        self.newest().ok().flatten().map(Newest)
    }

    async fn get_snapshot_builder(&mut self) -> Newest {
        // Unreachable, because openraft calls `try_create_snapshot_builder` instead.
        Newest(Snapshot {
            meta: SnapshotMetaOf::<Types>::default(),
            snapshot: Arc::new(Header::default()),
        })
    }

    async fn install_snapshot(&mut self, _meta: &SnapshotMetaOf<Types>, _snapshot: Arc<Header>) -> io::Result<()> {
        Err(io::Error::other(
            "snapshots are installed before Raft starts, never by openraft",
        ))
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.newest()
    }
}

/// A snapshot builder that returns the newest snapshot on disk.
pub struct Newest(Snapshot);

impl RaftSnapshotBuilder<Types> for Newest {
    type SnapshotData = Arc<Header>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Ok(Snapshot {
            meta: self.0.meta.clone(),
            snapshot: self.0.snapshot.clone(),
        })
    }
}
