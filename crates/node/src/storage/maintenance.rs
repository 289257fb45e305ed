//! Background maintenance of a node: creating snapshots, running integrity scans, and fetching snapshots from other
//! nodes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use environment::channel::{mpsc, oneshot};
use environment::metrics::Counter;
use environment::{Environment, Instant};
use machine::standby::Era;
use machine::{ClusterId, Index, NodeId, Offset, ReadError, Scanned, Stop};
use parking_lot::Mutex;
use store::snapshot::Header;
use store::state::{Backend, Usage};
use tracing::{info, warn};

use super::applier_message::{ApplierMessage, Depth, RowsAsOf};
use super::error::StorageError;
use super::history::{self, TermHistory};
use super::jobs::{Job, Jobs};
use super::repair::{INCOMING, RepairError, Source, sync_incoming};
use super::replay_retention::{LogHolds, ReplayRetention};
use super::snapshots::{ChunkRequest, FileRequest, SnapshotStore, StorageProblem};
use crate::limits::{self, REBUILD_RETRY, SNAPSHOT_CHUNK_TIMEOUT};
use crate::peer::Peers;
use crate::peer::frames::Hello;
use crate::peer::messages::Offer;
use crate::state::applied_state::AppliedState;
use crate::state::lifecycle::Lifecycle;

/// Options for a node's background maintenance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MaintenanceOptions {
    /// Size in bytes of the applied entries that triggers a snapshot.
    pub snapshot_log_bytes: u64,
    /// Number of entries retained in the log before the newest snapshot.
    pub log_keep_entries: u64,
    /// Maximum size in bytes of the snapshot and log that are retained to allow a replay across a change. Zero disables
    /// this retention.
    pub replay_keep_bytes: u64,
    /// Interval between scrubs of all data on disk.
    pub scan_interval: Duration,
    /// Free disk space in bytes below which the node rejects writes.
    pub disk_reserve_bytes: u64,
}

impl Default for MaintenanceOptions {
    fn default() -> Self {
        MaintenanceOptions {
            snapshot_log_bytes: limits::SNAPSHOT_LOG_BYTES,
            log_keep_entries: limits::LOG_KEEP_ENTRIES,
            replay_keep_bytes: limits::REPLAY_KEEP_BYTES,
            scan_interval: limits::SCAN_INTERVAL,
            disk_reserve_bytes: limits::DISK_RESERVE_BYTES,
        }
    }
}

/// A handle for requesting snapshots and scans, and for fetching snapshots from other nodes. Clones share the same
/// state.
#[derive(Clone)]
pub struct Maintenance(Arc<Shared>);

struct Shared {
    environment: Environment,
    cluster: ClusterId,
    node: NodeId,
    snapshot_store: SnapshotStore,
    retained: ReplayRetention,
    lifecycle: Lifecycle,
    applied_state: Arc<AppliedState>,
    applier: mpsc::UnboundedSender<ApplierMessage>,
    fetching: AtomicBool,
    lacks_copied_files: AtomicBool,
    /// Whether the rows of a converted or received state have been verified since the node started.
    has_verified_files: AtomicBool,
    /// Whether the node has been a permanent learner since it last verified its rows for a promotion.
    needs_promotion_check: AtomicBool,
    backend: Weak<dyn Backend>,
    terms: TermHistory,
    /// Held while a snapshot is provided for a download, so that a retry waits for the creation that is already running.
    providing: environment::channel::Mutex<()>,
    /// The number of running requests for a snapshot or a chunk, and the time at which the last one ended.
    downloads: Mutex<(usize, Option<Instant>)>,
    counts: MaintenanceCounts,
    jobs: Jobs,
}

/// Counters of maintenance work since the node started.
#[derive(Debug, Default)]
pub struct MaintenanceCounts {
    /// Snapshots created.
    pub snapshots: Counter,
    /// Scans that found no problem.
    pub scans: Counter,
    /// Scans that failed.
    pub scans_failed: Counter,
}

/// A guard that keeps stream segments from being deleted.
pub(crate) struct SegmentHold {
    listing: Option<store::streams::Listing>,
    pinned: Option<store::streams::Pinned>,
    applier: mpsc::UnboundedSender<ApplierMessage>,
}

impl SegmentHold {
    /// Releases all segments except those that are pinned.
    pub fn restrict_to(&mut self, pinned: store::streams::Pinned) {
        (self.pinned, self.listing) = (Some(pinned), None);
        self.remove_released();
    }

    /// Releases one pinned segment.
    pub fn release(&self, path: &std::path::Path) {
        self.pinned.iter().for_each(|pinned| pinned.release(path));
        self.remove_released();
    }

    fn remove_released(&self) {
        // The applier may have stopped.
        self.applier.send(ApplierMessage::ListingReleased).ok();
    }
}

impl Drop for SegmentHold {
    fn drop(&mut self) {
        (self.pinned, self.listing) = (None, None);
        self.remove_released();
    }
}

/// A guard that postpones the eviction of local segments. See [`Maintenance::is_serving_snapshot`].
pub(crate) struct DownloadRequest<'a>(&'a Shared);

impl Drop for DownloadRequest<'_> {
    fn drop(&mut self) {
        let mut downloads = self.0.downloads.lock();
        *downloads = (downloads.0 - 1, Some(self.0.environment.clock.now()));
    }
}

impl Maintenance {
    pub(crate) fn new(
        peers: &Peers,
        backend: &Arc<dyn Backend>,
        retained: ReplayRetention,
        lifecycle: &Lifecycle,
        applied_state: &Arc<AppliedState>,
        applier: mpsc::UnboundedSender<ApplierMessage>,
    ) -> Maintenance {
        Maintenance(Arc::new(Shared {
            environment: peers.environment().clone(),
            backend: Arc::downgrade(backend),
            has_verified_files: AtomicBool::new(false),
            needs_promotion_check: AtomicBool::new(false),
            cluster: peers.cluster(),
            node: peers.node(),
            snapshot_store: retained.snapshot_store().clone(),
            retained,
            lifecycle: lifecycle.clone(),
            applied_state: applied_state.clone(),
            applier,
            fetching: AtomicBool::new(false),
            lacks_copied_files: AtomicBool::new(false),
            terms: TermHistory::read(lifecycle),
            providing: Default::default(),
            downloads: Mutex::default(),
            counts: MaintenanceCounts::default(),
            jobs: Jobs::default(),
        }))
    }

    /// Returns this node's snapshot store.
    pub fn snapshot_store(&self) -> &SnapshotStore {
        &self.0.snapshot_store
    }

    /// Checks that the files of the only voter's second copy exist. Blocks.
    pub(crate) fn look_for_copied_files(&self) {
        let store = &self.0.snapshot_store;
        let is_incomplete = store
            .newest_files()
            .is_some_and(|it| it.list.is_copy && !store.has_files(&it));
        self.0.lacks_copied_files.store(is_incomplete, Ordering::Relaxed);
    }

    /// Returns whether that check has failed, in which case a scrub must replace the snapshot.
    pub(crate) fn lacks_copied_files(&self) -> bool {
        self.0.lacks_copied_files.load(Ordering::Relaxed)
    }

    /// Returns whether a snapshot is being downloaded.
    pub(crate) fn is_fetching(&self) -> bool {
        self.0.fetching.load(Ordering::Acquire)
    }

    /// Returns the backend, unless the node has stopped.
    pub(crate) fn backend(&self) -> Option<Arc<dyn Backend>> {
        self.0.backend.upgrade()
    }

    /// Returns the disk usage of the state, if it consists of immutable files.
    pub(crate) fn usage(&self) -> Option<Usage> {
        self.backend()?.usage().ok()?
    }

    /// Returns whether the state consists of files whose rows this process has not compared with the digest.
    pub(crate) fn has_unverified_files(&self) -> bool {
        !self.0.has_verified_files.load(Ordering::Relaxed) && self.usage().is_some()
    }

    /// Returns whether the node must verify the rows of its files before it may become a voter.
    pub(crate) fn needs_promotion_check(&self) -> bool {
        let needed = &self.0.needs_promotion_check;
        if self.is_permanent_learner() {
            needed.store(true, Ordering::Relaxed);
        }
        needed.load(Ordering::Relaxed) && self.usage().is_some()
    }

    /// Returns whether a promotion is waiting for that check.
    pub(crate) fn delays_promotion(&self) -> bool {
        self.needs_promotion_check() && !self.is_permanent_learner()
    }

    /// Returns whether the node is a learner that is neither due to become a voter nor replaces a member.
    fn is_permanent_learner(&self) -> bool {
        let (catalog, node) = (self.0.applied_state.catalog(), self.0.node);
        let is_planned = catalog
            .members_change()
            .is_some_and(|(_, _, roster)| roster.after.contains(&node));
        (catalog.member_attributes(node).learner || catalog.is_standby(node))
            && !is_planned
            && !catalog.voters.contains(&node)
            && (catalog.is_standby(node) || catalog.members_with_same_name(node).count() <= 1)
    }

    /// Lets an idle applier write a checkpoint that has become due.
    pub(crate) fn wake_applier(&self, is_urgent: bool) {
        self.0.applier.send(ApplierMessage::Tick { is_urgent }).ok();
    }

    /// Deletes the files of a failed download, unless another is in progress. Blocks.
    pub(crate) fn discard_download(&self) {
        let (disk, incoming) = (&self.0.environment.disk, self.0.lifecycle.data().join(INCOMING));
        if disk.exists(&incoming).unwrap_or(false) && !self.0.fetching.swap(true, Ordering::AcqRel) {
            // The next call tries again.
            disk.remove_dir_all(&incoming).ok();
            self.0.fetching.store(false, Ordering::Release);
        }
    }

    pub(crate) fn terms(&self) -> &TermHistory {
        &self.0.terms
    }

    pub(crate) fn counts(&self) -> &MaintenanceCounts {
        &self.0.counts
    }

    pub(crate) fn jobs(&self) -> &Jobs {
        &self.0.jobs
    }

    /// Runs a job, and records its health.
    async fn tracked<T, E: ToString>(&self, job: Job, work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let (jobs, clock) = (&self.0.jobs, &self.0.environment.clock);
        let _running = jobs.start(job, clock.now());
        let result = work.await;
        jobs.record(job, result.as_ref().err().map(E::to_string), clock.now());
        result
    }

    /// Returns this node's lifecycle state.
    pub fn lifecycle(&self) -> &Lifecycle {
        &self.0.lifecycle
    }

    /// Returns the newest snapshot if it is intact and its index is `at_least` or later. Otherwise, creates a new
    /// snapshot.
    ///
    /// # Errors
    /// Returns a message if the snapshot cannot be created.
    pub async fn snapshot(&self, at_least: Index) -> Result<Arc<Header>, StorageError> {
        let _providing = self.0.providing.lock().await;
        if let Some(newest) = self.0.snapshot_store.newest().filter(|header| header.index >= at_least) {
            let (snapshot_store, header) = (self.0.snapshot_store.clone(), newest.clone());
            let is_complete = move || Ok(snapshot_store.is_complete(&header));
            if self.work("snapshot files", is_complete).await? {
                return Ok(newest);
            }
        }
        self.create().await
    }

    /// Returns the maximum number of bytes that a download of the snapshot transfers.
    pub async fn bytes_of(&self, header: &Arc<Header>) -> u64 {
        let (snapshot_store, header) = (self.0.snapshot_store.clone(), header.clone());
        let listing = self
            .work("snapshot files", move || snapshot_store.listing(&header))
            .await;
        // The size is informational. A read error surfaces when the snapshot is read.
        listing.map_or(0, |listing| listing.files.iter().map(|file| file.bytes).sum())
    }

    /// Creates a snapshot now.
    ///
    /// # Errors
    /// Returns a message if the snapshot cannot be created.
    pub async fn create(&self) -> Result<Arc<Header>, StorageError> {
        self.tracked(Job::Snapshot, self.create_untracked()).await
    }

    async fn create_untracked(&self) -> Result<Arc<Header>, StorageError> {
        // Update retention first, because the new snapshot causes older ones to be deleted.
        self.update_replay_retention().await;
        let created = self.ask_applier(ApplierMessage::Snapshot).await?;
        // A change may have switched before the snapshot was created, and the log is purged only now.
        self.update_replay_retention().await;
        self.0.counts.snapshots.increment();
        Ok(created)
    }

    /// Recomputes which data is retained for replay. A failure is only logged, because it must not prevent a snapshot.
    async fn update_replay_retention(&self) {
        let retained = self.0.retained.clone();
        if !retained.is_enabled() {
            return;
        }
        let catalog = self.0.applied_state.catalog();
        if let Err(error) = self.work("retention update", move || retained.update(&catalog)).await {
            warn!(
                error = error.to_string(),
                "cannot determine which data to retain for replay"
            );
        }
    }

    /// Releases all data retained for replay, to free disk space. Returns whether any data was retained.
    pub async fn release_replay_data(&self) -> bool {
        let retained = self.0.retained.clone();
        let is_retaining = retained.is_retaining();
        if is_retaining && let Err(error) = self.work("retention release", move || retained.release_all()).await {
            warn!(error = error.to_string(), "cannot release the data retained for replay");
        }
        is_retaining
    }

    /// Records that the continuous backup lacks the log after the entry `awaited`. Retains it if `retains`, or else releases it.
    pub(crate) fn hold_log_for_backup(&self, awaited: Option<Index>, retains: bool) {
        self.0.retained.hold_for_backup(awaited, retains);
    }

    pub(crate) fn log_holds(&self) -> LogHolds {
        self.0.retained.holds()
    }

    /// Keeps trimmed stream segments from being deleted until the result is dropped.
    pub(crate) async fn hold_segments(&self) -> Result<SegmentHold, StorageError> {
        let listing = Some(self.ask_applier(ApplierMessage::Listing).await?);
        let applier = self.0.applier.clone();
        Ok(SegmentHold {
            listing,
            pinned: None,
            applier,
        })
    }

    /// Deletes a stream's offloaded segments before `before` from the local disk, once the next checkpoint is durable.
    pub(crate) async fn evict(&self, stream: &str, before: Offset) -> Result<(), StorageError> {
        let (done, wait) = oneshot::channel();
        let message = ApplierMessage::Evict(stream.to_owned(), before, done);
        self.0.applier.send(message).map_err(|_| StorageError::Stopping)?;
        wait.await.map_err(|_| StorageError::Stopping)
    }

    /// Returns whether a member or a client may still be downloading a snapshot from this node.
    pub(crate) fn is_serving_snapshot(&self) -> bool {
        self.has_served_within(SNAPSHOT_CHUNK_TIMEOUT)
    }

    /// Returns whether a member may still be downloading or installing a snapshot, and will then need the log after it.
    pub(crate) fn has_recipient(&self) -> bool {
        const INSTALLED_BYTES_PER_SECOND: u64 = 20 << 20;
        let installing = Duration::from_secs(self.0.snapshot_store.created_bytes() / INSTALLED_BYTES_PER_SECOND);
        self.has_served_within(SNAPSHOT_CHUNK_TIMEOUT + installing)
    }

    fn has_served_within(&self, period: Duration) -> bool {
        let (running, ended) = *self.0.downloads.lock();
        running > 0 || ended.is_some_and(|at| self.0.environment.clock.now() < at + period)
    }

    /// Marks a request that is part of the download of a snapshot, until the result is dropped.
    pub(crate) fn download_request(&self) -> DownloadRequest<'_> {
        self.0.downloads.lock().0 += 1;
        DownloadRequest(&self.0)
    }

    /// Returns a view of the rows at the next checkpoint, with the checkpoint's index.
    ///
    /// # Errors
    /// Returns a message if the view cannot be created.
    pub async fn view(&self) -> Result<RowsAsOf, StorageError> {
        Ok(self.ask_applier(ApplierMessage::View).await?)
    }

    /// Reads and verifies all data on disk.
    ///
    /// # Errors
    /// See [`StorageProblem`]. Corruption also stops the node.
    pub async fn scan(&self) -> Result<Scanned, StorageProblem> {
        self.scan_to(Depth::Rows).await
    }

    pub(crate) async fn scan_to(&self, depth: Depth) -> Result<Scanned, StorageProblem> {
        let scanned = self.tracked(Job::Scrub, self.scan_all(depth)).await;
        match &scanned {
            Ok(_) => self.0.counts.scans.increment(),
            Err(_) => self.0.counts.scans_failed.increment(),
        }
        scanned
    }

    async fn scan_all(&self, depth: Depth) -> Result<Scanned, StorageProblem> {
        let verifies_files = depth == Depth::Rows && self.usage().is_some();
        let precedes_promotion = verifies_files && self.delays_promotion();
        let mut scanned = self.ask_applier(|done| ApplierMessage::Scan(depth, done)).await?;
        self.0
            .needs_promotion_check
            .fetch_and(!precedes_promotion, Ordering::Relaxed);
        self.0.has_verified_files.fetch_or(verifies_files, Ordering::Relaxed);
        // Snapshots are checked last, because a corrupt snapshot only needs to be recreated.
        if let Err(error) = self.check_snapshots(&mut scanned.repairs).await {
            warn!(
                code = crate::log_code::SNAPSHOT_DAMAGED,
                error = error.to_string(),
                "the newest snapshot is damaged: creating a new one"
            );
            let failed = |error: StorageError| {
                if error.is_stopping() {
                    StorageProblem::Stopping
                } else {
                    StorageProblem::Failed(error.to_string())
                }
            };
            // A failure counts for the scrub, which is repeated until it succeeds.
            self.create_untracked().await.map_err(failed)?;
            self.check_snapshots(&mut scanned.repairs).await.map_err(failed)?;
            self.0.lacks_copied_files.store(false, Ordering::Relaxed);
            scanned.repairs.push(format!("replaced the newest snapshot: {error}"));
        }
        Ok(scanned)
    }

    /// Sends a request to the applier and waits for the result. Reports any corruption that the applier finds.
    async fn ask_applier<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<Result<T, StorageProblem>>) -> ApplierMessage,
    ) -> Result<T, StorageProblem> {
        let (done, wait) = oneshot::channel();
        self.0
            .applier
            .send(request(done))
            .map_err(|_| StorageProblem::Stopping)?;
        wait.await
            .map_err(|_| StorageProblem::Stopping)?
            .inspect_err(|problem| match problem {
                StorageProblem::Damaged(reason) => self.0.lifecycle.damaged(reason),
                StorageProblem::LogDamaged(reason) => self.0.lifecycle.log_damaged(self.0.node, reason),
                StorageProblem::Stopping | StorageProblem::Failed(_) => {}
            })
    }

    async fn check_snapshots(&self, repairs: &mut Vec<String>) -> Result<(), StorageError> {
        let snapshot_store = self.0.snapshot_store.clone();
        let state = self.usage().and(self.backend()).map(|backend| backend.view());
        let check = move || {
            let mut removed = Vec::new();
            Ok((snapshot_store.check(state.as_deref(), &mut removed), removed))
        };
        let (checked, removed) = self.work("snapshot check", check).await?;
        repairs.extend(
            removed
                .iter()
                .map(|index| format!("removed the damaged snapshot of entry {index}")),
        );
        Ok(checked?)
    }

    /// Reads one chunk of a snapshot.
    ///
    /// # Errors
    /// Returns a message for the requesting peer.
    pub async fn read(&self, request: ChunkRequest) -> Result<Vec<u8>, StorageError> {
        let _request = self.download_request();
        let snapshot_store = self.0.snapshot_store.clone();
        self.scrub_after_device_error(self.work("snapshot read", move || snapshot_store.read(&request)).await)
            .await
    }

    /// Like [`Maintenance::read`], for a file of a file snapshot.
    pub(crate) async fn read_file(&self, request: FileRequest) -> Result<Vec<u8>, StorageError> {
        let _request = self.download_request();
        let snapshot_store = self.0.snapshot_store.clone();
        self.scrub_after_device_error(
            self.work("snapshot read", move || snapshot_store.read_file(request))
                .await,
        )
        .await
    }

    /// Runs a scrub if a read for another node has failed with `EIO`, because that node would otherwise retry until the next one.
    async fn scrub_after_device_error<T>(&self, read: Result<T, StorageError>) -> Result<T, StorageError> {
        if matches!(&read, Err(StorageError::File { error, .. }) if environment::is_device_error(error)) {
            self.scan_to(Depth::Files).await.ok();
        }
        read
    }

    /// Like [`Maintenance::read`], but for a client, to which any failure means that the snapshot is gone.
    pub(crate) async fn read_for_client(&self, request: ChunkRequest) -> Result<Bytes, ReadError> {
        let chunk = self.read(request).await.map(Bytes::from);
        chunk.map_err(|error| ReadError::UnknownSnapshot(error.to_string()))
    }

    /// Runs blocking work on a separate thread. A panic is converted to an error.
    ///
    /// # Errors
    /// Returns the work's error, or reports that the node is stopping.
    pub async fn work<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let (done, wait) = oneshot::channel();
        self.0.environment.spawn_worker(name, async move {
            let worked = Stop::catch_panic(|| Ok(work()));
            // The caller may have stopped waiting.
            done.send(worked.unwrap_or_else(|stop| Err(StorageError::Panicked(stop.reason().to_owned()))))
                .ok();
        });
        wait.await.unwrap_or(Err(StorageError::Stopping))
    }

    /// Handles the leader's offer of a snapshot, which is sent when the leader has purged entries that this node needs.
    /// Starts a download unless one is in progress. Returns this node's applied index.
    pub fn offered(&self, offer: Offer) -> Index {
        let applied = self.0.applied_state.summary().applied;
        if applied < offer.index && !self.0.fetching.swap(true, Ordering::AcqRel) {
            let maintenance = self.clone();
            self.0.environment.spawn_essential_worker("snapshot fetch", async move {
                maintenance.fetch(offer).await;
            });
        }
        applied
    }

    /// Returns the highest era that this node has promised or entered.
    fn era(&self) -> Era {
        let term = self.0.retained.log().read_vote().map(|vote| vote.term);
        Era::of(term.unwrap_or_default()).max(self.0.lifecycle.promises().era())
    }

    async fn fetch(&self, offer: Offer) {
        let shared = &*self.0;
        info!(applied = %shared.applied_state.summary().applied, offered = %offer.index, "this node needs entries that the leader has purged: fetching a snapshot");
        let hello = Hello::new(shared.cluster, shared.node);
        let era = self.era();
        let fetched = async {
            let mut source = Source::connect(&shared.environment, &offer.from, &hello).await?;
            let committed = history::last_committed(shared.retained.log(), shared.applied_state.applied.get());
            source.require_history(committed).await?;
            let header = source.bundle(shared.lifecycle.data(), offer.index).await?;
            sync_incoming(&*shared.environment.disk, shared.lifecycle.data())?;
            Ok::<_, RepairError>(header)
        };
        match fetched.await {
            // The leader may have had the entries after all, in which case the node has caught up from the log.
            // After a promise, the snapshot of an old voter could replace entries of the new epoch.
            Ok(header) if header.index <= shared.applied_state.summary().applied || self.era() > era => {
                info!(index = %header.index, "the fetched snapshot is no longer needed");
                shared.fetching.store(false, Ordering::Release);
                self.discard_download();
            }
            Ok(header) => shared.lifecycle.install(header.index),
            Err(error @ RepairError::NoSpaceBeside) => shared.lifecycle.replace_data(&error.to_string()),
            Err(RepairError::Conflict(reason)) => shared.lifecycle.conflict(&reason),
            Err(error) => {
                warn!(
                    error = error.to_string(),
                    "a snapshot could not be fetched: the leader will offer it again"
                );
                // The cause of the failure is likely to persist, and the leader repeats its offer five times per
                // second.
                shared.environment.sleep(REBUILD_RETRY).await;
                shared.fetching.store(false, Ordering::Release);
            }
        }
    }
}
