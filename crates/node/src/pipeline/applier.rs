//! The applier, which applies committed entries in order on a dedicated thread and replies to their proposers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use environment::channel::{mpsc, oneshot};
use environment::{Disk, Environment, Instant, timeout};
use futures::future::{Either, select};
use host::{Host, RehearsalHost};
use machine::{Entry, Index, Level, Output, RowSums, Scanned, Stop, World};
use parking_lot::RwLock;
use store::EntryTxn;
use store::format::identity;
use store::log::Log;
use store::snapshot::Header;
use store::state::{Backend, View};
use store::streams::{Streams, Trimmed};
use tracing::info;

use super::observed_host::ObservedHost;
use crate::limits::{
    APPEND_BYTES_MAX, APPLY_BATCH_MAX, APPLY_DELAY_MAX, CHECKPOINT_COPIED_OFFSETS, CHECKPOINT_INTERVAL, PARK_RETRY,
    REHEARSAL_BACKLOG_MAX,
};
use crate::metrics::Metrics;
use crate::raft::{self, Applied, Batch, Committed, CommittedPayload, Queue, Responder};
use crate::state::applied_state::{AppliedState, AppliedSummary, next_offsets};
use crate::state::pending_digest::PendingDigest;
use crate::state::progress::Progress;
use crate::state::quarantine::Quarantine;
use crate::state::shared_state::SharedState;
use crate::storage::FILE_SNAPSHOT_LEVEL;
use crate::storage::applier_message::{ApplierMessage, Depth, RowsAsOf};
use crate::storage::checkpoint::{self, Done, MembersRow, Plan};
use crate::storage::error::StorageError;
use crate::storage::snapshots::{SnapshotStore, StorageProblem};

/// The time between the checkpoints that trims trigger, per 100 streams. A checkpoint stores the range of every stream.
const TRIM_PAUSE: Duration = Duration::from_millis(20);

/// The time after which the applier sends its replies and admits reads, although its batch has further entries.
const LOCK_TIME_MAX: Duration = Duration::from_millis(20);

/// The interval between checkpoints while the disk is full.
const URGENT_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(2);

/// The reason that the applier stopped before the node did.
#[derive(Debug, thiserror::Error)]
pub enum ApplierError {
    /// The applier cannot continue with the next entry.
    #[error("{0}")]
    Halted(String),
    #[error(transparent)]
    Checkpoint(#[from] StorageError),
}

/// The state and dependencies of the apply loop.
pub struct Applier {
    /// Clock, tasks and I/O.
    pub environment: Environment,
    /// The state machine and its tables.
    pub shared: Arc<RwLock<SharedState>>,
    /// The writer for all streams.
    pub streams: Streams,
    /// The log, from which entries are read back if they did not fit in the queue.
    pub log: Log,
    /// Highest index that is durable in the local log.
    pub flushed: Arc<Progress>,
    /// The applied state that is published to other tasks.
    pub applied_state: Arc<AppliedState>,
    /// Committed entries that are waiting to be applied.
    pub queue: Queue,
    /// The host that runs commands.
    pub applications: ObservedHost,
    /// Loads the rows of the next commands.
    pub prefetcher: super::prefetch::Prefetcher,
    /// The host that converts documents between shapes.
    pub converter: Host,
    /// The host that rehearses new versions.
    pub rehearsal: RehearsalHost,
    /// Highest level that this node supports.
    pub level_max: Level,
    /// Highest level recorded in the data directory.
    pub level_recorded: Level,
    /// The membership as of the last applied membership entry.
    pub members: Option<MembersRow>,
    /// Records an entry that crashed this node, so that it does not cause a crash loop.
    pub quarantine: Quarantine,
    /// The reason why the node is parked, if it is.
    pub park_reason: Option<String>,
    /// The last mark, and the digest before it.
    pub marked: Option<(Index, PendingDigest)>,
    /// Thresholds that trigger a checkpoint: dirty bytes, and time spent applying entries.
    pub checkpoint_after: (usize, Duration),
    /// Size of the dirty rows at which the applier waits for the checkpoint in progress.
    pub dirty_bytes_max: usize,
    /// Checksums of the state machine's internal rows on disk.
    pub sums: RowSums,
    /// The snapshot store.
    pub snapshot_store: SnapshotStore,
    /// Total size in bytes of the entries applied since startup.
    pub applied_bytes: Arc<AtomicU64>,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
}

/// The reason why the apply loop ended.
enum End {
    Stopped,
    Halted(String),
}

impl Applier {
    /// Runs the apply loop until it is asked to stop. Returns the reason as an error if the node must halt.
    pub async fn run(
        mut self,
        mut messages: mpsc::UnboundedReceiver<ApplierMessage>,
        message_sender: mpsc::UnboundedSender<ApplierMessage>,
    ) -> Result<(), ApplierError> {
        let mut checkpoints = Checkpoints {
            running: false,
            interval: CHECKPOINT_INTERVAL,
            last: self.environment.clock.now(),
            applying: Duration::ZERO,
            trimmed: Trimmed::default(),
            standby_zones: self.shared.read().machine.catalog().cluster.standby.zones.clone(),
            sender: message_sender,
            requests: CheckpointRequests::default(),
        };
        let queue = self.queue.clone();
        loop {
            let mut may_delay = false;
            let is_full = checkpoints.running && self.shared.read().state.dirty_bytes() >= self.dirty_bytes_max;
            self.applied_state.activity.set_awaits_checkpoint(is_full);
            let end = if is_full {
                // The disk is slower than the writes. Applying more entries would use memory without a limit.
                self.handle_message(messages.recv().await, &mut checkpoints).await
            } else {
                futures::select_biased! {
                    message = futures::FutureExt::fuse(messages.recv()) => self.handle_message(message, &mut checkpoints).await,
                    batch = futures::FutureExt::fuse(Box::pin(queue.next(APPLY_BATCH_MAX))) => {
                        may_delay = !batch.has_proposer();
                        self.apply_batch(batch, &mut messages, &mut checkpoints).await
                    },
                }
            };
            match end {
                None => {}
                Some(End::Stopped) => return Ok(()),
                Some(End::Halted(reason)) => return Err(ApplierError::Halted(reason)),
            }
            self.checkpoint_if_due(&mut checkpoints)?;
            // No client waits for the replies of entries that another node proposed, and one larger batch costs less
            // than a wake-up for each entry.
            if may_delay && queue.waiting().0 == 0 {
                let awaited = self.applied_state.applied.awaited();
                timeout(&self.environment, APPLY_DELAY_MAX, awaited).await.ok();
            }
        }
    }

    /// Applies a batch. If an entry cannot be applied yet, parks and retries that entry until it succeeds.
    async fn apply_batch(
        &mut self,
        batch: Batch,
        messages: &mut mpsc::UnboundedReceiver<ApplierMessage>,
        checkpoints: &mut Checkpoints,
    ) -> Option<End> {
        let last = match &batch {
            Batch::Entries(entries) => entries.last().map(|committed| committed.index).unwrap_or_default(),
            Batch::InLog(_, last) => *last,
        };
        if let Some(end) = self.wait_for_log(last, messages, checkpoints).await {
            return Some(end);
        }
        if self.rehearsal.is_open() && self.queue.waiting().0 > REHEARSAL_BACKLOG_MAX {
            self.rehearsal.skip_open_windows();
        }
        let mut rest = match self.entries_of(batch) {
            Ok(entries) => entries,
            Err(reason) => return Some(End::Halted(reason)),
        };
        let mut prefetch = self.prefetch(rest.iter());
        loop {
            if let Err(error) = self.log.write_committed() {
                return Some(End::Halted(format!(
                    "the commit position could not be written: {error}"
                )));
            }
            let started = self.environment.clock.now();
            let applied = self.apply_some(&mut rest);
            checkpoints.applying += self.environment.clock.now() - started;
            match applied {
                Ok(()) if !rest.is_empty() => {}
                Ok(()) => {
                    if self.park_reason.take().is_some() {
                        self.metrics.applying_again(last);
                    }
                    return None;
                }
                Err(Stop::Halt(reason)) => return Some(End::Halted(reason)),
                Err(Stop::Fault(reason)) => {
                    let index = rest.first().map(|committed| committed.index).unwrap_or_default();
                    self.quarantine.record_failure(index, &reason);
                    tracing::error!(code = crate::log_code::ENTRY_FAILED, %index, "internal error while applying an entry; stopping");
                    return Some(End::Halted(format!(
                        "internal error while applying entry {index}: {reason}"
                    )));
                }
                Err(Stop::Diverged { entry, by, reason }) => {
                    return Some(match self.quarantine.record_skip(entry, by) {
                        // Record the skip first. After the rebuild, the node may reach this entry again and must not
                        // apply it.
                        Ok(()) => {
                            self.quarantine.lifecycle().diverged(&reason);
                            End::Stopped
                        }
                        Err(error) => {
                            End::Halted(format!("{reason}; recording the skipped entry also failed: {error}"))
                        }
                    });
                }
                Err(Stop::Park(reason)) => {
                    drop(prefetch.take());
                    if let Some(end) = self.park(reason, messages, checkpoints).await {
                        return Some(end);
                    }
                }
            }
        }
    }

    fn prefetch<'a>(&self, entries: impl Iterator<Item = &'a Committed>) -> Option<super::prefetch::Prefetch> {
        let is_safe = |entry: &&Committed| {
            !self.quarantine.is_quarantined(entry.index) && self.queue.skip_of(entry.index).is_none()
        };
        let entries = entries.take_while(is_safe).filter_map(Committed::machine_entry);
        self.prefetcher.start(&self.shared.read(), entries)
    }

    /// Returns the entries of a batch, reading them from the log if they did not fit in the queue. One read bounds their size,
    /// and the remaining entries return to the queue.
    fn entries_of(&self, batch: Batch) -> Result<Vec<Committed>, String> {
        let (first, last) = match batch {
            Batch::Entries(entries) => return Ok(entries),
            Batch::InLog(first, last) => (first, last),
        };
        let records = self.log.read(first, last.next(), APPEND_BYTES_MAX);
        let records = records.map_err(|error| error.to_string())?;
        match records.last() {
            None => return Err(format!("entry {first} is committed but is missing from the log")),
            Some(record) if record.index < last => self.queue.put_back(record.index.next(), last),
            Some(_) => {}
        }
        let entries = records.into_iter().map(Committed::read);
        entries.collect::<Result<_, _>>().map_err(|error| error.to_string())
    }

    /// Waits until the local log is durable up to `last`. The node never applies an entry that it could lose in a
    /// crash.
    async fn wait_for_log(
        &mut self,
        last: Index,
        messages: &mut mpsc::UnboundedReceiver<ApplierMessage>,
        checkpoints: &mut Checkpoints,
    ) -> Option<End> {
        while self.flushed.get() < last {
            if self.flushed.is_closed() {
                return Some(End::Halted("the log could not be written".to_owned()));
            }
            let flushed = self.flushed.clone();
            let message = {
                let (reached, message) = (flushed.reach(last), messages.recv());
                futures::pin_mut!(reached, message);
                match select(reached, message).await {
                    Either::Left(_) => continue,
                    Either::Right((message, _)) => message,
                }
            };
            if let Some(end) = self.handle_message(message, checkpoints).await {
                return Some(end);
            }
        }
        None
    }

    /// Applies and removes entries from the front of `rest` while holding the write lock, for about [`LOCK_TIME_MAX`] at
    /// most. If an entry fails, it stays at the front.
    fn apply_some(&mut self, rest: &mut Vec<Committed>) -> Result<(), Stop> {
        let mut replies: Vec<(Responder, Applied)> = Vec::with_capacity(rest.len());
        let mut applied = 0;
        let shared = self.shared.clone();
        let mut guard = shared.write();
        let mut stopped = Ok(());
        let mut started = self.metrics.clock.now();
        let deadline = started + LOCK_TIME_MAX;
        for committed in rest.iter_mut() {
            if started > deadline {
                break;
            }
            let applications = guard.machine.catalog().applications.len();
            match self.apply_one(&mut guard, committed) {
                Ok(reply) => {
                    if guard.machine.catalog().applications.len() < applications {
                        self.metrics.commands.forget_purged(guard.machine.catalog());
                    }
                    started =
                        self.metrics
                            .entry_applied(committed.index, committed.machine_entry(), reply.output(), started);
                    replies.push((std::mem::replace(&mut committed.responder, Responder::none()), reply));
                    applied += 1;
                }
                Err(stop) => {
                    stopped = Err(stop);
                    break;
                }
            }
        }
        rest.drain(..applied);
        self.metrics.apply.batch.size(applied);
        self.metrics.apply.fuel.set(self.applications.total_fuel_spent());
        self.applied_state.publish_append_times(guard.machine.kafka());
        // Flush before replying, so that a command's events are readable once it is acknowledged.
        if let Err(error) = self.streams.flush() {
            stopped = Err(Stop::Halt(error.to_string()));
        }
        let parked = match &stopped {
            Err(Stop::Park(reason)) => Some(reason.clone()),
            Ok(()) | Err(Stop::Halt(_) | Stop::Fault(_) | Stop::Diverged { .. }) => None,
        };
        let rehearsed = self.rehearsal.take_reports();
        if !rehearsed.is_empty() {
            self.applied_state.queue_rehearsed(rehearsed);
        }
        for (change, why) in self.rehearsal.take_faults() {
            let why = format!("it could not be rehearsed on this node: {why}");
            self.applied_state.record_rehearsal_failure(change, &why);
        }
        let next = guard.machine.applied().next();
        let correction = guard.state.correction();
        let summary = AppliedSummary {
            marked: self.marked.clone(),
            failed_at: (parked.is_some() && self.quarantine.is_quarantined(next)).then_some(next),
            parked,
            ..AppliedSummary::of(&guard.machine, correction)
        };
        let changed_partitions = guard.machine.take_changed_partitions();
        drop(guard);
        if !matches!(stopped, Err(Stop::Halt(_) | Stop::Fault(_) | Stop::Diverged { .. })) {
            self.applied_state.publish(summary);
            self.applied_state.partition_waits.wake(&changed_partitions);
            for (responder, reply) in replies {
                responder.send(|| reply);
            }
        }
        stopped
    }

    fn apply_one(&mut self, shared: &mut SharedState, committed: &mut Committed) -> Result<Applied, Stop> {
        let (index, term) = (committed.index, committed.term);
        let machine = &mut shared.machine;
        if index <= machine.applied() {
            // After a restart from an older saved position, Raft delivers some entries again.
            return Ok(Applied::Unknown(format!("entry {index} was already applied")));
        }
        debug_assert!(index <= self.flushed.get(), "an entry is durable before it is applied");
        debug_assert!(
            self.log.term_at(index).is_none_or(|stored| stored == term),
            "a committed entry is never replaced"
        );
        self.applied_state.activity.begin_entry(index);
        if let CommittedPayload::Machine(payload) = &committed.payload {
            self.applied_bytes.fetch_add(payload.len() as u64, Ordering::Relaxed);
        }
        match &committed.payload {
            CommittedPayload::Blank => {
                machine.apply_blank(index);
                Ok(Applied::Nothing)
            }
            CommittedPayload::Members(membership) => {
                let row = raft::members_record(index, term, membership.clone()).map(MembersRow);
                let (voters, learners) = raft::members(membership);
                machine.apply_members(index, voters, learners);
                self.members = row;
                Ok(Applied::Nothing)
            }
            CommittedPayload::Machine(payload) => {
                // Only a promotion is written in the first term of a later era.
                if term.0 > 0 && term == machine::standby::Era::of(term).first_term() {
                    *self.applied_state.ends_before_promotion.lock() =
                        next_offsets(machine.streams().clone(), machine.kafka());
                    *self.applied_state.deadlines_before_promotion.lock() = machine.catalog().changes_with_deadlines();
                }
                let payload = payload.clone();
                let output = self.apply_machine(shared, index, &payload)?;
                if let Output::Replies(replies) = &output {
                    self.prefetcher.observe(replies.len());
                }
                Ok(Applied::Output(output))
            }
        }
    }

    fn apply_machine(&mut self, shared: &mut SharedState, index: Index, payload: &[u8]) -> Result<Output, Stop> {
        let mut txn = EntryTxn::new(&mut shared.state);
        // A mark reads the digest in the middle of its entry, so the correction must not change during that entry.
        if !Entry::is_mark(payload) {
            txn.defer_reads();
        }
        if shared.machine.catalog().has(machine::Feature::Topics) {
            txn.split_batches();
        }
        let mut world = World {
            txn: &mut txn,
            applications: &mut self.applications,
            converter: &mut self.converter,
            rehearser: Some(&mut self.rehearsal),
            level_max: self.level_max,
        };
        let machine = &mut shared.machine;
        let output = match self.queue.skip_of(index) {
            Some((by, skip)) => self
                .quarantine
                .skip(index, by, || machine.skip(index, payload, by, &skip, &mut world))?,
            None => self
                .quarantine
                .guard(index, || machine.apply(index, payload, &mut world))?,
        };
        self.quarantine.mark_applied(index);
        self.streams.follow_settings(&shared.machine);
        self.applied_state
            .publish_partition_transactions(shared.machine.kafka());
        txn.append_events(shared.machine.time(), &mut self.streams)
            .map_err(|error| Stop::Halt(error.to_string()))?;
        if let Some((mark, digest)) = shared.machine.marked().filter(|(mark, _)| *mark == index) {
            self.marked = Some((mark, PendingDigest::new(digest, shared.state.correction())));
        }
        self.streams.trim(shared.machine.take_trims());
        self.streams.set_offloaded(&shared.machine.tiering().offloaded);
        Ok(output)
    }

    /// Waits until the applied state changes or the retry interval expires. Handles a control message if one arrives
    /// first.
    async fn park(
        &mut self,
        reason: String,
        messages: &mut mpsc::UnboundedReceiver<ApplierMessage>,
        checkpoints: &mut Checkpoints,
    ) -> Option<End> {
        // Report each reason once, regardless of the number of retries.
        if self.park_reason.as_ref() != Some(&reason) {
            self.metrics.parked(self.applied_state.summary().applied, &reason);
            self.park_reason = Some(reason);
        }
        let applied_state = self.applied_state.clone();
        let seen = applied_state.changed.get();
        let woken = applied_state.changed.until(|| applied_state.changed.get() != seen);
        let retry = self.environment.clone();
        let waited = async move {
            let sleep = retry.sleep(PARK_RETRY);
            futures::pin_mut!(woken, sleep);
            select(woken, sleep).await;
        };
        futures::pin_mut!(waited);
        let message = messages.recv();
        futures::pin_mut!(message);
        match select(waited, message).await {
            Either::Left(_) => None,
            Either::Right((message, _)) => self.handle_message(message, checkpoints).await,
        }
    }

    async fn handle_message(&mut self, message: Option<ApplierMessage>, checkpoints: &mut Checkpoints) -> Option<End> {
        let Some(message) = message else {
            // The channel is closed.
            return Some(End::Stopped);
        };
        match message {
            ApplierMessage::Checkpointed(Ok(Done { written, plan })) => {
                match plan {
                    Some(plan) => self.serve_checkpoint_requests(checkpoints, plan, written.view()),
                    // No entry has been applied yet, so there is no checkpoint to read.
                    None => std::mem::take(&mut checkpoints.requests.in_progress).fail(),
                }
                let retired = self.shared.write().state.finish(written);
                let removal = self.streams.remove_trimmed(&std::mem::take(&mut checkpoints.trimmed));
                let streams = self.streams.reader();
                // Freeing a large checkpoint, and deleting and writing files, are too slow for the apply thread.
                self.environment.spawn_worker("retire", async move {
                    drop(retired);
                    checkpoint::remove(removal);
                    checkpoint::write_indexes(&streams);
                });
                checkpoints.running = false;
                checkpoints.last = self.environment.clock.now();
                self.applied_state.activity.end_checkpoint(checkpoints.last);
            }
            ApplierMessage::Checkpointed(Err(StorageError::Backend(error @ store::state::Error::Damaged { .. }))) => {
                self.quarantine.lifecycle().state_failed(&error);
                return Some(End::Stopped);
            }
            ApplierMessage::Checkpointed(Err(error)) => return Some(End::Halted(error.to_string())),
            ApplierMessage::Snapshot(done) => checkpoints.requests.waiting.snapshots.push(done),
            ApplierMessage::Listing(done) => drop(done.send(Ok(self.streams.listing()))),
            ApplierMessage::ListingReleased => {
                let removal = self.streams.remove_postponed();
                self.environment
                    .spawn_worker("retire", async move { checkpoint::remove(removal) });
            }
            ApplierMessage::Evict(stream, before, done) => {
                self.streams.evict(&stream, before);
                done.send(()).ok();
            }
            ApplierMessage::Scan(depth, done) => {
                checkpoints.requests.waiting.checks_rows |= depth == Depth::Rows;
                checkpoints.requests.waiting.scans.push(done);
            }
            ApplierMessage::Tick { is_urgent } => {
                checkpoints.interval = if is_urgent {
                    URGENT_CHECKPOINT_INTERVAL
                } else {
                    CHECKPOINT_INTERVAL
                }
            }
            ApplierMessage::View(done) => checkpoints.requests.waiting.views.push(done),
            ApplierMessage::Stop(done) => {
                let end = match self.last_checkpoint(checkpoints) {
                    Ok(()) => End::Stopped,
                    Err(error) => End::Halted(error.to_string()),
                };
                done.send(()).ok();
                return Some(end);
            }
        }
        // This also runs while parked, so that requests do not have to wait for the next entry.
        let failed = self.checkpoint_if_due(checkpoints).err();
        failed.map(|error| End::Halted(error.to_string()))
    }

    /// Serves the view, snapshot and scrub requests for a completed checkpoint on a worker thread.
    fn serve_checkpoint_requests(&self, checkpoints: &mut Checkpoints, plan: Plan, view: Arc<dyn View>) {
        let requested = std::mem::take(&mut checkpoints.requests.in_progress);
        let (snapshot_store, log) = (self.snapshot_store.clone(), self.log.clone());
        let backend = self.shared.read().state.backend();
        let disk = self.environment.disk.clone();
        let messages = checkpoints.sender.clone();
        self.environment.spawn_worker("snapshot", async move {
            // The requester may have stopped waiting.
            for done in requested.views {
                done.send(Ok((plan.index, view.clone()))).ok();
            }
            if !requested.snapshots.is_empty() {
                let created = snapshot_store.create(&plan, &*view);
                for done in requested.snapshots {
                    done.send(created.clone()).ok();
                }
            }
            if !requested.scans.is_empty() {
                let scanned = scan(&plan, view, requested.checks_rows, &*backend, &log, &*disk);
                for done in requested.scans {
                    done.send(scanned.clone()).ok();
                }
            }
            drop(plan);
            // The applier may have stopped in the meantime.
            messages.send(ApplierMessage::ListingReleased).ok();
        });
    }

    fn checkpoint_if_due(&mut self, checkpoints: &mut Checkpoints) -> Result<(), StorageError> {
        let shared = self.shared.read();
        self.applied_state
            .activity
            .unsaved_bytes
            .store(shared.state.unsaved_bytes() as u64, Ordering::Relaxed);
        if checkpoints.running {
            return Ok(());
        }
        let (bytes, offsets) = (shared.state.dirty_bytes(), shared.machine.unsaved_precopy_offsets());
        let is_file_level = shared.machine.catalog().cluster.level >= FILE_SNAPSHOT_LEVEL;
        let converts = is_file_level && shared.state.backend().can_convert();
        // At earlier levels, no tick would end the pause.
        let trim_pause = TRIM_PAUSE
            * if is_file_level {
                shared.machine.streams().len() as u32 / 100
            } else {
                0
            };
        // After a power loss, a former voter may not know that the switchover is committed, and could then not be promoted.
        let zones = &shared.machine.catalog().cluster.standby.zones;
        let mut has_switched = false;
        if *zones != checkpoints.standby_zones {
            has_switched = !std::mem::replace(&mut checkpoints.standby_zones, zones.clone()).is_empty();
        }
        drop(shared);
        self.metrics.apply.dirty_bytes.set(bytes as u64);
        let waited = self.environment.clock.now() - checkpoints.last;
        let requested = !checkpoints.requests.waiting.is_empty();
        let (bytes_max, applying_max) = self.checkpoint_after;
        // Dirty bytes alone do not bound the replay time: a row that is overwritten repeatedly counts once, but all of
        // its commands would be replayed.
        let is_large =
            bytes >= bytes_max || checkpoints.applying >= applying_max || offsets >= CHECKPOINT_COPIED_OFFSETS;
        let is_due = is_large || converts || has_switched || (bytes > 0 && waited >= checkpoints.interval);
        // A trim triggers a checkpoint. The purpose of a trim is to free disk space, and no further writes may arrive
        // for a long time.
        let frees_space = self.streams.has_new_trims() && waited >= trim_pause;
        if !requested && !is_due && !frees_space {
            return Ok(());
        }
        let Some(job) = self.begin_checkpoint(requested)? else {
            return Ok(());
        };
        if requested {
            checkpoints.requests.in_progress = std::mem::take(&mut checkpoints.requests.waiting);
        }
        checkpoints.running = true;
        self.applied_state
            .activity
            .begin_checkpoint(self.environment.clock.now());
        checkpoints.applying = Duration::ZERO;
        checkpoints.trimmed = self.streams.trimmed();
        let (messages, metrics) = (checkpoints.sender.clone(), self.metrics.clone());
        self.environment.spawn_essential_worker("checkpoint", async move {
            // If the applier has stopped in the meantime, the result is not needed.
            let written = metrics.checkpoint(|| job.write());
            messages.send(ApplierMessage::Checkpointed(written)).ok();
        });
        Ok(())
    }

    fn begin_checkpoint(&mut self, planned: bool) -> Result<Option<checkpoint::Job>, StorageError> {
        self.record_level()?;
        let applied = self.applied_state.summary().applied;
        let term = self.log.term_at(applied).filter(|_| planned);
        checkpoint::begin(
            &self.shared,
            &mut self.streams,
            self.members.as_ref(),
            &mut self.sums,
            term,
        )
    }

    /// Records the cluster's level in the data directory. This must precede any data written at a new level, so that an
    /// older binary detects that it cannot read the data.
    fn record_level(&mut self) -> Result<(), StorageError> {
        let level = self.applied_state.summary().catalog.cluster.level;
        if level > self.level_recorded {
            identity::raise(&*self.environment.disk, self.quarantine.lifecycle().data(), level)?;
            self.level_recorded = level;
        }
        Ok(())
    }

    /// Writes the final checkpoint synchronously. Blocking the apply thread is acceptable during shutdown.
    fn last_checkpoint(&mut self, checkpoints: &Checkpoints) -> Result<(), StorageError> {
        if checkpoints.running {
            info!("a checkpoint is in progress; later entries will be replayed from the log");
            return Ok(());
        }
        if let Some(job) = self.begin_checkpoint(false)? {
            let done = self.metrics.checkpoint(|| job.write())?;
            drop(self.shared.write().state.finish(done.written));
            let trimmed = self.streams.trimmed();
            checkpoint::remove(self.streams.remove_trimmed(&trimmed));
            checkpoint::write_indexes(&self.streams.reader());
        }
        Ok(())
    }
}

/// Reads and verifies all data on disk as of a checkpoint.
fn scan(
    plan: &Plan,
    view: Arc<dyn View>,
    checks_rows: bool,
    backend: &dyn Backend,
    log: &Log,
    disk: &dyn Disk,
) -> Result<Scanned, StorageProblem> {
    let has_files = view.files().is_some();
    let rows = if checks_rows || !has_files {
        checkpoint::check_rows(&*view)?.1.rows
    } else {
        backend.approximate_rows()
    };
    drop(view);
    backend.check_files()?;

    plan.streams.check(disk)?;
    log.check().map_err(|error| match error {
        store::log::Error::Disk { .. } | store::log::Error::Format(store::format::Error::Disk { .. }) => {
            StorageProblem::Failed(error.to_string())
        }
        store::log::Error::Format(_)
        | store::log::Error::Damaged { .. }
        | store::log::Error::Missing { .. }
        | store::log::Error::Purged { .. }
        | store::log::Error::Options(_) => StorageProblem::LogDamaged(error.to_string()),
    })?;
    Ok(Scanned {
        index: plan.index,
        rows,
        repairs: Vec::new(),
    })
}

struct Checkpoints {
    running: bool,
    /// The longest time for which modified rows stay only in memory.
    interval: Duration,
    last: Instant,
    /// Time spent applying entries since the last checkpoint began.
    applying: Duration,
    /// The start offsets of trimmed streams that the checkpoint in progress will make durable.
    trimmed: Trimmed,
    /// The standby zones that a restart would load, or the first ones since then.
    standby_zones: BTreeSet<String>,
    sender: mpsc::UnboundedSender<ApplierMessage>,
    requests: CheckpointRequests,
}

/// Pending requests that need a checkpoint.
#[derive(Default)]
struct CheckpointRequests {
    /// Requests for the next checkpoint.
    waiting: RequestSet,
    /// Requests for the checkpoint that is being written.
    in_progress: RequestSet,
}

#[derive(Default)]
struct RequestSet {
    /// Whether one of the scans has [`Depth::Rows`].
    checks_rows: bool,
    snapshots: Vec<oneshot::Sender<Result<Arc<Header>, StorageProblem>>>,
    scans: Vec<oneshot::Sender<Result<Scanned, StorageProblem>>>,
    views: Vec<oneshot::Sender<Result<RowsAsOf, StorageProblem>>>,
}

impl RequestSet {
    fn fail(self) {
        let nothing = || StorageProblem::Failed("this node has not applied any entries yet".to_owned());
        // The requester may have stopped waiting.
        for done in self.snapshots {
            done.send(Err(nothing())).ok();
        }
        for done in self.scans {
            done.send(Err(nothing())).ok();
        }
        for done in self.views {
            done.send(Err(nothing())).ok();
        }
    }

    fn is_empty(&self) -> bool {
        self.snapshots.is_empty() && self.scans.is_empty() && self.views.is_empty()
    }
}
