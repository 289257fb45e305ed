use std::sync::mpsc;

use environment::real;
use futures::{FutureExt, Stream, StreamExt};
use machine::ClusterId;
use openraft::entry::RaftPayload;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::{EntryPayload, RaftSnapshotBuilder, StorageError};
use parking_lot::Mutex;
use store::log::{Identity, LogOptions};
use tempfile::TempDir;

use super::*;
use crate::raft::types::StoredMembership;
use crate::storage::snapshots::SnapshotStore;

fn open() -> (TempDir, LogStore) {
    let environment = real::environment();
    let directory = tempfile::tempdir().expect("a directory");
    let identity = Identity {
        cluster: ClusterId(7),
        node: NodeId(1),
    };
    let options = LogOptions {
        segment_bytes: 64 << 10,
        ..LogOptions::default()
    };
    let log = Log::open(&environment, directory.path(), identity, options);
    let log = log.expect("a log").log;
    let metrics = Arc::new(Metrics::new(NodeId(1), environment.clock.clone()));
    let snapshot_store =
        SnapshotStore::open(environment.disk.clone(), directory.path(), ClusterId(7)).expect("it opens");
    let retained = ReplayRetention::new(log, snapshot_store, 0);
    let (lifecycle, _) =
        crate::state::lifecycle::Lifecycle::read(environment.disk.clone(), directory.path()).expect("it opens");
    (
        directory,
        LogStore::new(environment, lifecycle, Arc::default(), retained, metrics),
    )
}

fn id(index: u64) -> LogId {
    to_log_id(to_index(index), Term(1)).expect("an id")
}

async fn append(store: &mut LogStore, indexes: std::ops::Range<u64>) {
    let entries = indexes.map(|index| Entry {
        log_id: id(index),
        payload: EntryPayload::Blank,
    });
    store.append(entries, IOFlushed::noop()).await.expect("queued");
}

/// Blocks the log's writer until the returned sender is dropped.
fn stall(log: &Log) -> mpsc::Sender<()> {
    let (release, released) = mpsc::channel();
    let (stalled, is_stalled) = mpsc::channel();
    let block = move |_| {
        stalled.send(()).expect("the test waits");
        released.recv().ok();
    };
    log.append(Vec::new(), Box::new(block));
    is_stalled.recv().expect("the writer runs");
    release
}

#[tokio::test]
async fn vote_waits_for_queued_appends() {
    let (_directory, mut store) = open();
    let log = store.log.clone();
    let release = stall(&log);
    append(&mut store, 0..3).await;
    let vote = Vote::new(2, 3);
    let mut saving = std::pin::pin!(store.save_vote(&vote));
    assert!((&mut saving).now_or_never().is_none());
    assert_eq!(log.read_vote(), None);
    drop(release);
    saving.await.expect("saved");
    assert_eq!(log.flushed(), Some(Index(3)));
    assert_eq!(log.read_vote().map(|vote| vote.term), Some(Term(2)));
    log.shutdown().await;
}

#[tokio::test]
async fn vote_fails_if_log_rejects_writes() {
    let (_directory, mut store) = open();
    store.log.shutdown().await;
    assert!(store.save_vote(&Vote::new(2, 3)).await.is_err());
    assert_eq!(store.log.read_vote(), None);
}

#[tokio::test]
async fn failed_truncation_does_not_advance_flushed() {
    let (_directory, mut store) = open();
    store.log.shutdown().await;
    append(&mut store, 0..5).await;
    assert!(store.truncate_after(Some(id(2))).await.is_err());
    assert_eq!(store.flushed.get(), Index(0));
}

#[tokio::test]
async fn committed_entry_is_not_truncated() {
    let (directory, mut store) = open();
    append(&mut store, 0..5).await;
    store.save_committed(Some(id(3))).await.expect("saved");
    store
        .truncate_after(Some(id(3)))
        .await
        .expect("entry 4 is not committed");
    assert!(store.truncate_after(Some(id(2))).await.is_err());
    assert_eq!(store.log.last(), Some((Index(4), Term(1))));
    assert!(directory.path().join("conflict").exists());
    store.log.shutdown().await;
}

#[tokio::test]
async fn reads_tolerate_purged_entries() {
    let (_directory, mut store) = open();
    append(&mut store, 0..10).await;
    store.purge(id(5)).await.expect("purged");
    assert_eq!(store.limited_get_log_entries(4, 10).await.expect("no error").len(), 0);
    assert_eq!(store.limited_get_log_entries(6, 10).await.expect("no error").len(), 4);
    assert_eq!(store.try_get_log_entries(4..10).await.expect("no error").len(), 4);
    store.log.shutdown().await;
}

#[tokio::test]
async fn passes_openraft_storage_suite() {
    Suite::test_all(Builder).await.expect("every case passes");
}

struct Builder;

impl StoreBuilder<Types, LogStore, MemoryMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, MemoryMachine), StorageError<Types>> {
        let (directory, store) = open();
        Ok((directory, store, MemoryMachine::default()))
    }
}

/// The state machine that the suite requires in addition to the log. The node's state machine cannot be used, because
/// it applies asynchronously and installs snapshots only at startup.
#[derive(Clone, Default)]
struct MemoryMachine {
    applied: SnapshotMetaOf<Types>,
    snapshot: Arc<Mutex<Option<SnapshotMetaOf<Types>>>>,
}

impl RaftStateMachine<Types> for MemoryMachine {
    type SnapshotData = ();
    type SnapshotBuilder = MemoryMachine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied.last_log_id, self.applied.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, _) = next?;
            self.applied.last_log_id = Some(entry.log_id);
            if let Some(membership) = entry.payload.get_membership() {
                self.applied.last_membership = StoredMembership::new(Some(entry.log_id), membership);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> MemoryMachine {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, (): ()) -> io::Result<()> {
        self.applied = meta.clone();
        *self.snapshot.lock() = Some(meta.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, ()>>> {
        let meta = self.snapshot.lock().clone();
        Ok(meta.map(|meta| SnapshotOf::<Types, ()> { meta, snapshot: () }))
    }
}

impl RaftSnapshotBuilder<Types> for MemoryMachine {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, ()>> {
        let meta = self.applied.clone();
        *self.snapshot.lock() = Some(meta.clone());
        Ok(SnapshotOf::<Types, ()> { meta, snapshot: () })
    }
}
