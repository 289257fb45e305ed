//! Copies of a running node's snapshots and log, for offline replay. One copy runs at a time. Its pages are read
//! sequentially, outside the driver.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use environment::Instant;
use environment::channel::Semaphore;
use machine::{CopyId, CopyListing, CopySnapshot, Index, ReadError};
use parking_lot::Mutex;
use store::format::SNAPSHOT;
use store::log::{self, Log, Record, write_page};

use super::maintenance::Maintenance;
use super::snapshots::ChunkRequest;
use crate::limits::{COPY_IDLE, COPY_PAGE_BYTES, COPY_PAGE_ENTRIES};
use crate::peer::Peers;
use crate::state::applied_state::AppliedState;

/// Serves copies of this node's snapshots and log.
pub struct Copies {
    peers: Peers,
    maintenance: Maintenance,
    log: Log,
    applied_state: Arc<AppliedState>,
    slot: Mutex<CopySlot>,
    /// Serializes concurrent page requests.
    turn: Semaphore,
}

/// The slot for the single active copy.
#[derive(Debug, Default)]
struct CopySlot(Option<ActiveCopy>);

#[derive(Debug)]
struct ActiveCopy {
    copy: CopyId,
    last: Index,
    started: Instant,
    last_request: Instant,
}

impl CopySlot {
    /// Assigns the slot to a copy that ends at `last`. If another copy is active, returns how long that copy has been
    /// running.
    fn take(&mut self, copy: CopyId, last: Index, now: Instant) -> Result<(), Duration> {
        if let Some(taken) = self.0.as_ref().filter(|taken| now - taken.last_request < COPY_IDLE) {
            return Err(now - taken.started);
        }
        self.0 = Some(ActiveCopy {
            copy,
            last,
            started: now,
            last_request: now,
        });
        Ok(())
    }

    /// Renews the copy's hold on the slot and returns its last index. Returns `None` if the copy no longer has the
    /// slot.
    fn renew(&mut self, copy: CopyId, now: Instant) -> Option<Index> {
        let taken = self.0.as_mut().filter(|taken| taken.copy == copy)?;
        taken.last_request = now;
        Some(taken.last)
    }

    fn release(&mut self, copy: CopyId) {
        if self.0.as_ref().is_some_and(|taken| taken.copy == copy) {
            self.0 = None;
        }
    }
}

impl Copies {
    /// Creates the copy service for the node `owner`.
    pub fn new(peers: Peers, maintenance: Maintenance, log: Log, applied_state: Arc<AppliedState>) -> Copies {
        Copies {
            peers,
            maintenance,
            log,
            applied_state,
            slot: Mutex::default(),
            turn: Semaphore::new(1),
        }
    }

    /// Starts a copy. `committed` is the highest index that this node knows to be committed.
    ///
    /// # Errors
    /// Returns [`ReadError::CopyInProgress`], or an error if the disk cannot be read.
    pub async fn begin(&self, committed: Index) -> Result<CopyListing, ReadError> {
        let summary = self.applied_state.summary();
        // Include committed entries that are not applied. A replay needs the entry at which a node is parked, and any
        // later decision to skip that entry.
        let known = committed.min(self.log.flushed().unwrap_or_default());
        let last = known.max(summary.applied);
        let environment = self.peers.environment();
        let copy = CopyId(environment.chance.next_u64());
        let taken = self.slot.lock().take(copy, last, environment.clock.now());
        taken.map_err(|since| {
            ReadError::CopyInProgress(format!(
                "another client has been copying this node's log for {} s, and a node serves one copy at a time; \
                     an idle copy expires within 30 seconds",
                since.as_secs()
            ))
        })?;
        let snapshot_store = self.maintenance.snapshot_store().clone();
        let digest = summary.digest;
        let found = self.maintenance.work("copy listing", move || {
            Ok((snapshot_store.all_as_rows()?, digest.resolve()?))
        });
        let (found, digest) = found.await.inspect_err(|_| self.end(copy))?;
        let snapshots = found.into_iter().map(|(header, bytes)| CopySnapshot {
            index: header.index,
            digest: header.digest,
            bytes,
        });
        Ok(CopyListing {
            copy,
            cluster: self.peers.cluster(),
            node: self.peers.node(),
            first: self.log.first(),
            last,
            applied: summary.applied,
            digest,
            snapshot_format: SNAPSHOT.number,
            snapshots: snapshots.collect(),
        })
    }

    /// Reads a chunk of a snapshot.
    ///
    /// # Errors
    /// [`ReadError::UnknownCopy`], [`ReadError::UnknownSnapshot`].
    pub async fn chunk(&self, copy: CopyId, index: Index, from: u64) -> Result<Bytes, ReadError> {
        self.enter(copy)?;
        let _turn = self.turn.acquire().await;
        let chunk = ChunkRequest {
            index,
            segment: None,
            from,
        };
        self.maintenance.read_for_client(chunk).await
    }

    /// Reads a page of entries.
    ///
    /// # Errors
    /// [`ReadError::UnknownCopy`], [`ReadError::EntriesPurged`].
    pub async fn entries(&self, copy: CopyId, from: Index) -> Result<Bytes, ReadError> {
        let last = self.enter(copy)?;
        let _turn = self.turn.acquire().await;
        let log = self.log.clone();
        let read = move || Ok(read(&log, from.max(Index(1)), last));
        match self.maintenance.work("copy read", read).await? {
            Ok(records) => Ok(write_page(&records).into()),
            Err(log::Error::Purged { index, first }) => Err(ReadError::EntriesPurged {
                requested: index,
                first,
            }),
            Err(error) => Err(ReadError::Unavailable(error.to_string())),
        }
    }

    /// Ends a copy.
    pub fn end(&self, copy: CopyId) {
        self.slot.lock().release(copy);
    }

    fn enter(&self, copy: CopyId) -> Result<Index, ReadError> {
        let now = self.peers.environment().clock.now();
        self.slot.lock().renew(copy, now).ok_or(ReadError::UnknownCopy)
    }
}

/// Reads one page of entries, starting at `from` and ending no later than `last`.
fn read(log: &Log, from: Index, last: Index) -> Result<Vec<Record>, log::Error> {
    if from > last {
        return Ok(Vec::new());
    }
    let end = Index(last.0.min(from.0.saturating_add(COPY_PAGE_ENTRIES - 1))).next();
    log.read(from, end, COPY_PAGE_BYTES)
}

#[cfg(test)]
mod tests {
    use machine::Term;
    use store::log::{Identity, LogOptions};

    use super::*;
    use crate::storage::repair::wait_for;

    #[test]
    fn slot_is_exclusive_until_released_or_idle() {
        let at = |seconds: u64| Instant(Duration::from_secs(seconds));
        let idle = COPY_IDLE.as_secs();
        let (first, second) = (CopyId(1), CopyId(2));
        let mut slot = CopySlot::default();
        assert_eq!(slot.renew(first, at(0)), None);
        assert_eq!(slot.take(first, Index(9), at(0)), Ok(()));
        assert_eq!(
            slot.take(second, Index(9), at(idle - 1)),
            Err(Duration::from_secs(idle - 1))
        );
        assert_eq!(slot.renew(first, at(idle - 1)), Some(Index(9)), "it is being used");
        assert_eq!(slot.renew(second, at(idle)), None);
        assert!(slot.take(second, Index(9), at(2 * idle - 2)).is_err());
        // No other copy took the slot, so the idle copy can continue.
        assert_eq!(slot.renew(first, at(3 * idle)), Some(Index(9)));
        assert_eq!(slot.take(second, Index(12), at(4 * idle)), Ok(()));
        assert_eq!(slot.renew(first, at(4 * idle)), None);
        slot.release(first);
        assert_eq!(slot.renew(second, at(4 * idle)), Some(Index(12)));
        slot.release(second);
        assert_eq!(slot.take(first, Index(9), at(4 * idle)), Ok(()));
    }

    #[tokio::test]
    async fn page_respects_size_limit_and_last_index() {
        let environment = environment::real::environment();
        let directory = tempfile::tempdir().expect("a directory");
        let identity = Identity {
            cluster: machine::ClusterId(7),
            node: machine::NodeId(1),
        };
        let log = Log::open(&environment, directory.path(), identity, LogOptions::default());
        let log = log.expect("a log").log;
        let record = |index: u64| Record {
            index: Index(index),
            term: Term(1),
            kind: 1,
            group: machine::GroupId::FIRST,
            payload: vec![7; 3].into(),
        };
        let last = COPY_PAGE_ENTRIES + 10;
        wait_for(|done| log.append((1..=last + 5).map(record).collect(), done))
            .await
            .expect("appended");
        let indexes = |from: u64| {
            let records = read(&log, Index(from), Index(last)).expect("it can be read");
            let ends = records.first().zip(records.last());
            (
                records.len() as u64,
                ends.map(|(first, last)| (first.index.0, last.index.0)),
            )
        };
        assert_eq!(indexes(1), (COPY_PAGE_ENTRIES, Some((1, COPY_PAGE_ENTRIES))));
        assert_eq!(indexes(12), (COPY_PAGE_ENTRIES - 1, Some((12, last))));
        assert_eq!(indexes(last), (1, Some((last, last))));
        assert_eq!(indexes(last + 1), (0, None));
        assert_eq!(indexes(u64::MAX), (0, None));
        log.shutdown().await;
    }
}
