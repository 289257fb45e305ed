//! Retains the data that is needed to replay the log across a change, within a size limit: the last state before the
//! change switched versions, and the log after that state. It also retains the log that a backup has yet to upload.

use std::sync::Arc;

use machine::{Catalog, Index, Stage, Term};
use parking_lot::Mutex;
use store::log::{Flushed, Log};
use tracing::{info, warn};

use super::error::StorageError;
use super::snapshots::SnapshotStore;

/// The snapshot and log that this node retains for replay. Clones share the same state.
#[derive(Clone)]
pub struct ReplayRetention(Arc<Shared>);

struct Shared {
    log: Log,
    snapshot_store: SnapshotStore,
    bytes_max: u64,
    purges: Mutex<Purges>,
}

/// Tracks how far Raft has requested the log to be purged, and how much of that range is still retained. Raft considers
/// the requested purge complete.
#[derive(Debug, Default)]
struct Purges {
    /// Index of the state after which the log is retained.
    pinned: Option<Index>,
    /// Index after which the log is retained for the continuous backup.
    backup: Option<Index>,
    /// Index after which the backup lacks the log, even if that is not retained.
    awaited: Option<Index>,
    /// Index up to which Raft has requested a purge.
    requested: Index,
}

impl Purges {
    /// Returns the index up to which the log may actually be purged.
    fn allowed(&self) -> Index {
        self.pinned
            .into_iter()
            .chain(self.backup)
            .fold(self.requested, Index::min)
    }
}

/// The entries after which the log is needed, by purpose.
pub struct LogHolds {
    pub replay: Option<Index>,
    pub backup: Option<Index>,
}

impl ReplayRetention {
    pub fn holds(&self) -> LogHolds {
        let purges = self.0.purges.lock();
        LogHolds {
            replay: purges.pinned,
            backup: purges.awaited,
        }
    }

    pub fn log(&self) -> &Log {
        &self.0.log
    }

    /// Creates the retention with a limit of `bytes_max` for the snapshot and the log. Zero disables it.
    pub fn new(log: Log, snapshot_store: SnapshotStore, bytes_max: u64) -> ReplayRetention {
        ReplayRetention(Arc::new(Shared {
            log,
            snapshot_store,
            bytes_max,
            purges: Mutex::default(),
        }))
    }

    /// Returns this node's snapshot store.
    pub fn snapshot_store(&self) -> &SnapshotStore {
        &self.0.snapshot_store
    }

    /// Returns whether retention for replay is enabled.
    pub fn is_enabled(&self) -> bool {
        self.0.bytes_max > 0
    }

    /// Returns whether any data is currently retained for replay.
    pub fn is_retaining(&self) -> bool {
        self.0.purges.lock().pinned.is_some()
    }

    /// Recomputes what to retain for the changes in `catalog`, and releases the rest. This call blocks.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn update(&self, catalog: &Catalog) -> Result<(), StorageError> {
        let shared = &*self.0;
        let purged = shared.log.purged().map(|(purged, _)| purged).unwrap_or_default();
        let whole = (purged == Index(0)).then_some((Index(0), 0));
        let snapshots = shared.snapshot_store.all()?;
        let snapshots = snapshots.iter().map(|(header, bytes)| (header.index, *bytes));
        let starts: Vec<(Index, u64)> = whole
            .into_iter()
            .chain(snapshots.filter(|(index, _)| *index >= purged && *index > Index(0)))
            .collect();
        let log_bytes = |start| shared.log.segment_bytes_after(start);
        self.hold(choose(&crossings(catalog), &starts, log_bytes, shared.bytes_max))
    }

    /// Releases everything that is retained for replay, to free disk space. This call blocks.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn release_all(&self) -> Result<(), StorageError> {
        let before = self.0.purges.lock().pinned;
        self.hold(None)?;
        if let Some(before) = before {
            // The space is needed, so delete the snapshot even if that forces a download to start over.
            self.0.snapshot_store.drop_old(before, 1)?;
        }
        Ok(())
    }

    /// Records that the continuous backup lacks the log after the entry `awaited`. Retains it if `retains`, or else releases it.
    pub fn hold_for_backup(&self, awaited: Option<Index>, retains: bool) {
        self.0.purges.lock().awaited = awaited;
        let after = awaited.filter(|_| retains);
        if std::mem::replace(&mut self.0.purges.lock().backup, after) != after {
            self.purge_allowed();
        }
    }

    fn hold(&self, pinned: Option<Index>) -> Result<(), StorageError> {
        let before = std::mem::replace(&mut self.0.purges.lock().pinned, pinned);
        match (before, pinned) {
            (before, pinned) if before == pinned => {}
            (_, Some(pinned)) => info!(%pinned, "retaining the log after this entry so that a change can be replayed"),
            (_, None) => info!("no longer retaining additional data for replay"),
        }
        let result = self.0.snapshot_store.pin(pinned);
        self.purge_allowed();
        result.map_err(StorageError::from)
    }

    /// Purges the entries that are no longer retained for replay. It does not wait for completion, because Raft already
    /// considers them purged.
    fn purge_allowed(&self) {
        let through = self.0.purges.lock().allowed();
        let log = &self.0.log;
        let is_due = log.purged().is_none_or(|(purged, _)| through > purged) && through > Index(0);
        if let Some(term) = log.term_at(through).filter(|_| is_due) {
            let done = |result: std::io::Result<()>| {
                if let Err(error) = result {
                    warn!(%error, "the log could not be purged");
                }
            };
            log.purge_through(through, term, Box::new(done));
        }
    }

    /// Handles Raft's request to purge the log up to `through`.
    pub fn purge(&self, through: Index, term: Term, done: Flushed) {
        let log = &self.0.log;
        let allowed = {
            let mut purges = self.0.purges.lock();
            purges.requested = purges.requested.max(through);
            purges.allowed().min(through)
        };
        let last = log.last().map(|(last, _)| last).unwrap_or_default();
        if allowed == through || through > last {
            return log.purge_through(through, term, done);
        }
        match log.term_at(allowed).filter(|_| allowed > Index(0)) {
            Some(term) => log.purge_through(allowed, term, done),
            // The whole range is retained.
            None => done(Ok(())),
        }
    }
}

/// Returns the indexes of the version switches that a replay should be able to span, oldest first: all that can still
/// be reverted, and the latest one that cannot. An installation does not count, because no version preceded it.
fn crossings(catalog: &Catalog) -> Vec<Index> {
    let upgrades = catalog.upgrades().filter(|(_, _, upgrade)| upgrade.from.is_some());
    let switched = upgrades.filter_map(|(_, change, _)| Some((change.switch_index?, change.stage)));
    let (open, over): (Vec<_>, Vec<_>) = switched.partition(|(_, stage)| *stage == Stage::Switched);
    let last = over.into_iter().max();
    let mut crossings: Vec<Index> = open.into_iter().chain(last).map(|(index, _)| index).collect();
    crossings.sort_unstable();
    crossings
}

/// Returns the last state before the oldest switch whose data fits in `bytes_max`. `starts` lists the available states
/// with their sizes, oldest first.
fn choose(
    crossings: &[Index],
    starts: &[(Index, u64)],
    log_bytes: impl Fn(Index) -> u64,
    bytes_max: u64,
) -> Option<Index> {
    crossings.iter().find_map(|switch| {
        let (start, bytes) = starts.iter().rfind(|(start, _)| start < switch)?;
        (log_bytes(*start).saturating_add(*bytes) <= bytes_max).then_some(*start)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use environment::channel::oneshot;
    use environment::real;
    use machine::{Change, ChangeId, ClusterId, NodeId, Subject, Upgrade, Version};
    use store::log::{Identity, LogOptions, Record};

    use super::*;
    use crate::storage::repair::wait_for;

    fn change(from: Option<u32>, stage: Stage, switch: Option<u64>) -> Change {
        Change {
            subject: Subject::Application(Upgrade {
                application: "adder".to_owned(),
                from: from.map(Version),
                to: Version(9),
                finalize: false,
                tables_before: BTreeMap::new(),
            }),
            stage,
            readiness: BTreeMap::new(),
            switch_index: switch.map(Index),
            history: Vec::new(),
        }
    }

    #[test]
    fn revertible_and_latest_switches_are_retained() {
        let of = |changes: Vec<Change>| {
            let changes = changes.into_iter().enumerate();
            let catalog = Catalog {
                changes: changes.map(|(at, change)| (ChangeId(at as u64), change)).collect(),
                ..Catalog::default()
            };
            crossings(&catalog).iter().map(|index| index.0).collect::<Vec<_>>()
        };
        assert_eq!(
            of(vec![change(None, Stage::Finalized, Some(5))]),
            [] as [u64; 0],
            "an installation"
        );
        assert_eq!(of(vec![change(Some(1), Stage::Aborted, None)]), [] as [u64; 0]);
        let over = vec![
            change(Some(1), Stage::Finalized, Some(10)),
            change(Some(2), Stage::Reverted, Some(20)),
        ];
        assert_eq!(of(over.clone()), [20]);
        let open = [
            change(Some(1), Stage::Switched, Some(7)),
            change(Some(1), Stage::Switched, Some(30)),
            change(Some(1), Stage::Ready, None),
        ];
        assert_eq!(of([over, open.to_vec()].concat()), [7, 20, 30]);
    }

    #[test]
    fn oldest_affordable_start_is_chosen() {
        let starts = [(Index(0), 0), (Index(10), 5), (Index(20), 5)];
        let log_bytes = |start: Index| 100 - start.0;
        let choose = |crossings: &[u64], bytes_max: u64| {
            let crossings: Vec<Index> = crossings.iter().copied().map(Index).collect();
            choose(&crossings, &starts, log_bytes, bytes_max).map(|start| start.0)
        };
        assert_eq!(choose(&[], 1000), None);
        assert_eq!(choose(&[5], 100), Some(0));
        assert_eq!(choose(&[5], 99), None);
        assert_eq!(
            choose(&[10], 1000),
            Some(0),
            "a state at the switch does not precede it"
        );
        assert_eq!(choose(&[11, 50], 95), Some(10));
        assert_eq!(choose(&[11, 50], 94), Some(20), "only the later switch fits");
        assert_eq!(choose(&[11, 50], 84), None);
        assert_eq!(super::choose(&[Index(5)], &[(Index(10), 0)], log_bytes, 1000), None);
    }

    async fn log(directory: &std::path::Path, last: u64) -> Log {
        let identity = Identity {
            cluster: ClusterId(7),
            node: NodeId(1),
        };
        let opened = Log::open(&real::environment(), directory, identity, LogOptions::default());
        let log = opened.expect("a log").log;
        let records = (1..=last).map(|index| Record {
            index: Index(index),
            term: Term(1 + index / 10),
            kind: 1,
            group: machine::GroupId::FIRST,
            payload: vec![7; 3].into(),
        });
        wait_for(|done| log.append(records.collect(), done))
            .await
            .expect("appended");
        log
    }

    #[tokio::test]
    async fn purge_is_deferred_while_log_is_pinned() {
        let directory = tempfile::tempdir().expect("a directory");
        let log = log(&directory.path().join("log"), 100).await;
        let snapshot_store =
            SnapshotStore::open(real::environment().disk, directory.path(), ClusterId(7)).expect("it opens");
        let retained = ReplayRetention::new(log.clone(), snapshot_store, 1 << 20);
        let shared = &retained;
        let purge = |through: u64| {
            let term = Term(1 + through / 10);
            wait_for(move |done| shared.purge(Index(through), term, done))
        };
        let purged = || log.purged().map(|(index, term)| (index.0, term.0));
        retained.hold(Some(Index(0))).expect("no I/O error");
        purge(20).await.expect("it is held");
        assert_eq!(purged(), None);
        retained.hold(Some(Index(15))).expect("no I/O error");
        assert_eq!(purged(), Some((15, 2)));
        purge(40).await.expect("some of it is held");
        assert_eq!(purged(), Some((15, 2)));
        assert_eq!(log.first(), Index(16));
        retained.release_all().expect("no I/O error");
        assert_eq!(purged(), Some((40, 5)));
        purge(50).await.expect("nothing is held");
        assert_eq!(purged(), Some((50, 6)));
        // A purge beyond the end of the log replaces the whole log, regardless of retention.
        retained.hold(Some(Index(60))).expect("no I/O error");
        wait_for(|done| retained.purge(Index(200), Term(30), done))
            .await
            .expect("purged");
        assert_eq!(purged(), Some((200, 30)));
        log.shutdown().await;
        let (done, ended) = oneshot::channel();
        retained.purge(Index(210), Term(30), Box::new(|result| drop(done.send(result))));
        let ended = ended.await.expect("the callback is called");
        assert!(ended.is_err(), "the log has stopped");
    }
}
