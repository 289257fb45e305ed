//! The applier, which applies committed entries in order on a dedicated thread and replies to their proposers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use environment::channel::{mpsc, oneshot};
use environment::{Disk, Environment, Moment};
use host::{Host, RehearsalHost};
use machine::{Index, Level, Machine, Output, RowSums, Scanned, Stop, World};
use parking_lot::RwLock;
use store::EntryTxn;
use store::format::identity;
use store::log::Log;
use store::snapshot::Header;
use store::state::{Backend, State, View};
use store::streams::{Streams, Trimmed};
use tracing::info;

use crate::checkpoint::{self, Done, MembersRow, Plan};
use crate::limits::{APPEND_BYTES_MAX, APPLY_BATCH_MAX, CHECKPOINT_INTERVAL, PARK_RETRY, REHEARSAL_BEHIND};
use crate::measures::Measures;
use crate::progress::Progress;
use crate::published::{Facts, Published};
use crate::quarantine::Quarantine;
use crate::raft::{Applied, Batch, Committed, Queue, Responder, What};
use crate::snapshots::{Keeper, Trouble};

/// The state machine and its tables. Only the applier writes to them, and many tasks read them.
pub struct Held {
    /// The deterministic state machine.
    pub machine: Machine,
    /// The state machine's tables.
    pub state: State,
}

/// The state and dependencies of the apply loop.
pub struct Applier {
    /// Clock, tasks and I/O.
    pub environment: Environment,
    /// The state machine and its tables.
    pub held: Arc<RwLock<Held>>,
    /// The writer for all streams.
    pub streams: Streams,
    /// The log, from which entries are read back if they did not fit in the queue.
    pub log: Log,
    /// Highest index that is durable in the local log.
    pub flushed: Arc<Progress>,
    /// The applied state that is published to other tasks.
    pub published: Arc<Published>,
    /// Committed entries that are waiting to be applied.
    pub queue: Queue,
    /// The host that runs commands.
    pub applications: Host,
    /// The host that converts documents between shapes.
    pub converter: Host,
    /// The host that rehearses new versions.
    pub rehearsal: RehearsalHost,
    /// Highest level that this node supports.
    pub level_max: Level,
    /// Highest level recorded in the data directory.
    pub level_noted: Level,
    /// The membership as of the last applied membership entry.
    pub members: Option<MembersRow>,
    /// Records an entry that crashed this node, so that it does not cause a crash loop.
    pub quarantine: Quarantine,
    /// The reason why the node is parked, if it is.
    pub parked_for: Option<String>,
    /// Thresholds that trigger a checkpoint: dirty bytes, and time spent applying entries.
    pub checkpoint_after: (usize, Duration),
    /// Checksums of the state machine's internal rows on disk.
    pub sums: RowSums,
    /// The snapshot store.
    pub keeper: Keeper,
    /// Total size in bytes of the entries applied since startup.
    pub applied_bytes: Arc<AtomicU64>,
    /// The node's metrics.
    pub measures: Arc<Measures>,
}

/// A view of all rows, and the index of the last entry that it reflects.
pub type RowsAsOf = (Index, Arc<dyn View>);

/// A control message for the applier.
pub enum Order {
    /// A checkpoint has completed or failed.
    Checkpointed(Result<Done, String>),
    /// Create a snapshot from the next checkpoint.
    Snapshot(oneshot::Sender<Result<Arc<Header>, Trouble>>),
    /// Verify all data on disk as of the next checkpoint.
    Scan(oneshot::Sender<Result<Scanned, Trouble>>),
    /// Return a view of the rows as of the next checkpoint.
    View(oneshot::Sender<Result<RowsAsOf, Trouble>>),
    /// A snapshot or scrub has finished and no longer needs the stream files.
    Looked,
    /// Write a checkpoint and stop.
    Stop(oneshot::Sender<()>),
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
        mut orders: mpsc::UnboundedReceiver<Order>,
        orders_back: mpsc::UnboundedSender<Order>,
    ) -> Result<(), String> {
        let mut checkpoints = Checkpoints {
            running: false,
            last: self.environment.clock.now(),
            applying: Duration::ZERO,
            trimmed: Trimmed::default(),
            orders: orders_back,
            wishes: Wishes::default(),
        };
        let queue = self.queue.clone();
        loop {
            let end = futures::select_biased! {
                order = futures::FutureExt::fuse(orders.recv()) => match order {
                    Some(order) => self.obey(order, &mut checkpoints).await,
                    None => Some(End::Stopped),
                },
                batch = futures::FutureExt::fuse(Box::pin(queue.next(APPLY_BATCH_MAX))) => {
                    self.apply_batch(batch, &mut orders, &mut checkpoints).await
                },
            };
            match end {
                None => {}
                Some(End::Stopped) => return Ok(()),
                Some(End::Halted(reason)) => return Err(reason),
            }
            self.checkpoint_if_due(&mut checkpoints)?;
        }
    }

    /// Applies a batch. If an entry cannot be applied yet, parks and retries that entry until it succeeds.
    async fn apply_batch(
        &mut self,
        batch: Batch,
        orders: &mut mpsc::UnboundedReceiver<Order>,
        checkpoints: &mut Checkpoints,
    ) -> Option<End> {
        let last = match &batch {
            Batch::Entries(entries) => entries.last().map(|committed| committed.index).unwrap_or_default(),
            Batch::InLog(_, last) => *last,
        };
        if let Some(end) = self.wait_for_log(last, orders, checkpoints).await {
            return Some(end);
        }
        if self.rehearsal.is_open() && self.queue.waiting().0 > REHEARSAL_BEHIND {
            self.rehearsal.pass_by();
        }
        let mut rest = match self.entries_of(batch) {
            Ok(entries) => entries,
            Err(reason) => return Some(End::Halted(reason)),
        };
        loop {
            let begun = self.environment.clock.now();
            let applied = self.apply_some(&mut rest);
            checkpoints.applying += self.environment.clock.now() - begun;
            match applied {
                Ok(()) => {
                    if self.parked_for.take().is_some() {
                        self.measures.applying_again(last);
                    }
                    return None;
                }
                Err(Stop::Halt(reason)) => return Some(End::Halted(reason)),
                Err(Stop::Fault(reason)) => {
                    let index = rest.first().map(|committed| committed.index).unwrap_or_default();
                    self.quarantine.note(index, &reason);
                    return Some(End::Halted(format!("this program failed at entry {index}: {reason}")));
                }
                Err(Stop::Diverged { entry, by, reason }) => {
                    return Some(match self.quarantine.note_skip(entry, by) {
                        // Record the skip first. After the rebuild, the node may reach this entry again and must not
                        // apply it.
                        Ok(()) => {
                            self.quarantine.condition().diverged(&reason);
                            End::Stopped
                        }
                        Err(error) => {
                            End::Halted(format!("{reason}; recording the skipped entry also failed: {error}"))
                        }
                    });
                }
                Err(Stop::Park(reason)) => {
                    if let Some(end) = self.park(reason, orders, checkpoints).await {
                        return Some(end);
                    }
                }
            }
        }
    }

    /// Returns the entries of a batch, reading them from the log if they did not fit in the queue.
    fn entries_of(&self, batch: Batch) -> Result<Vec<Committed>, String> {
        let (mut next, last) = match batch {
            Batch::Entries(entries) => return Ok(entries),
            Batch::InLog(first, last) => (first, last),
        };
        let mut entries = Vec::new();
        while next <= last {
            let records = self
                .log
                .read(next, last.next(), APPEND_BYTES_MAX)
                .map_err(|error| error.to_string())?;
            if records.is_empty() {
                return Err(format!("entry {next} is committed but is missing from the log"));
            }
            for record in records {
                next = record.index.next();
                entries.push(Committed::read(record).map_err(|error| error.to_string())?);
            }
        }
        Ok(entries)
    }

    /// Waits until the local log is durable up to `last`. The node never applies an entry that it could lose in a
    /// crash.
    async fn wait_for_log(
        &mut self,
        last: Index,
        orders: &mut mpsc::UnboundedReceiver<Order>,
        checkpoints: &mut Checkpoints,
    ) -> Option<End> {
        while self.flushed.get() < last {
            if self.flushed.is_closed() {
                return Some(End::Halted("the log could not be written".to_owned()));
            }
            let flushed = self.flushed.clone();
            let order = {
                let (reached, order) = (flushed.reach(last), orders.recv());
                futures::pin_mut!(reached, order);
                match futures::future::select(reached, order).await {
                    futures::future::Either::Left(_) => continue,
                    futures::future::Either::Right((order, _)) => order,
                }
            };
            let end = match order {
                Some(order) => self.obey(order, checkpoints).await,
                None => Some(End::Stopped),
            };
            if end.is_some() {
                return end;
            }
        }
        None
    }

    /// Applies and removes entries from the front of `rest` while holding the write lock. If an entry fails, it stays
    /// at the front.
    fn apply_some(&mut self, rest: &mut Vec<Committed>) -> Result<(), Stop> {
        let mut answers: Vec<(Responder, Applied)> = Vec::with_capacity(rest.len());
        let mut applied = 0;
        let held = self.held.clone();
        let mut guard = held.write();
        let mut stopped = Ok(());
        let mut begun = self.measures.clock.now();
        for committed in rest.iter_mut() {
            match self.apply_one(&mut guard, committed) {
                Ok(answer) => {
                    begun = self.measures.entry_applied(committed, begun, &answer);
                    answers.push((std::mem::replace(&mut committed.responder, Responder::nobody()), answer));
                    applied += 1;
                }
                Err(stop) => {
                    stopped = Err(stop);
                    break;
                }
            }
        }
        rest.drain(..applied);
        self.measures.apply.batch.size(applied);
        self.measures.apply.fuel.set(self.applications.fuel_spent_in_all());
        self.published.publish_append_times(guard.machine.kafka());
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
            self.published.keep_rehearsed(rehearsed);
        }
        for (change, why) in self.rehearsal.take_faults() {
            let why = format!("it could not be rehearsed on this node: {why}");
            self.published.found_unfit(change, &why);
        }
        let machine = &guard.machine;
        let facts = Facts {
            applied: machine.applied(),
            time: machine.time(),
            digest: machine.digest(),
            catalog: machine.catalog().clone(),
            consumers: machine.consumers().clone(),
            kafka: machine.kafka().clone(),
            comparison: machine.comparison().clone(),
            marked: machine.marked(),
            timer_next: machine.timer_next(),
            failed_at: Some(machine.applied().next())
                .filter(|next| parked.is_some() && self.quarantine.stands_at(*next)),
            parked,
        };
        drop(guard);
        if !matches!(stopped, Err(Stop::Halt(_) | Stop::Fault(_) | Stop::Diverged { .. })) {
            self.published.publish(facts);
            for (responder, answer) in answers {
                responder.send(|| answer);
            }
        }
        stopped
    }

    fn apply_one(&mut self, held: &mut Held, committed: &mut Committed) -> Result<Applied, Stop> {
        let (index, term) = (committed.index, committed.term);
        let machine = &mut held.machine;
        if index <= machine.applied() {
            // After a restart from an older saved position, Raft delivers some entries again.
            return Ok(Applied::Unknown(format!("entry {index} was already applied")));
        }
        if let What::Machine(payload) = &committed.what {
            self.applied_bytes.fetch_add(payload.len() as u64, Ordering::Relaxed);
        }
        match &committed.what {
            What::Blank => {
                machine.apply_blank(index);
                Ok(Applied::Nothing)
            }
            What::Members(membership) => {
                let row = checkpoint::members_row(index, term, membership.clone());
                let (voters, learners) = checkpoint::members_of(membership);
                machine.apply_members(index, voters, learners);
                self.members = row;
                Ok(Applied::Nothing)
            }
            What::Machine(payload) => {
                let payload = payload.clone();
                let output = self.apply_machine(held, index, &payload)?;
                Ok(Applied::Output(output))
            }
        }
    }

    fn apply_machine(&mut self, held: &mut Held, index: Index, payload: &[u8]) -> Result<Output, Stop> {
        let mut txn = EntryTxn::new(&mut held.state);
        if held.machine.catalog().has(machine::Feature::Topics) {
            txn.split_batches();
        }
        let mut world = World {
            txn: &mut txn,
            applications: &mut self.applications,
            converter: &mut self.converter,
            rehearser: Some(&mut self.rehearsal),
            level_max: self.level_max,
        };
        let machine = &mut held.machine;
        let output = match self.queue.skip_of(index) {
            Some((by, skip)) => self
                .quarantine
                .skip(index, by, || machine.skip(index, payload, (by, &skip), self.level_max))?,
            None => self
                .quarantine
                .guard(index, || machine.apply(index, payload, &mut world))?,
        };
        self.quarantine.passed(index);
        txn.append_events(held.machine.time(), &mut self.streams)
            .map_err(|error| Stop::Halt(error.to_string()))?;
        self.streams.trim(held.machine.stream_starts());
        Ok(output)
    }

    /// Waits until the applied state changes or the retry interval expires. Handles a control message if one arrives
    /// first.
    async fn park(
        &mut self,
        reason: String,
        orders: &mut mpsc::UnboundedReceiver<Order>,
        checkpoints: &mut Checkpoints,
    ) -> Option<End> {
        // Report each reason once, regardless of the number of retries.
        if self.parked_for.as_ref() != Some(&reason) {
            self.measures.parked(self.published.facts().applied, &reason);
            self.parked_for = Some(reason);
        }
        let published = self.published.clone();
        let seen = published.changed.get();
        let woken = published.changed.until(|| published.changed.get() != seen);
        let retry = self.environment.clone();
        let waited = async move {
            let sleep = retry.sleep(PARK_RETRY);
            futures::pin_mut!(woken, sleep);
            futures::future::select(woken, sleep).await;
        };
        futures::pin_mut!(waited);
        let order = orders.recv();
        futures::pin_mut!(order);
        match futures::future::select(waited, order).await {
            futures::future::Either::Left(_) => None,
            futures::future::Either::Right((Some(order), _)) => self.obey(order, checkpoints).await,
            futures::future::Either::Right((None, _)) => Some(End::Stopped),
        }
    }

    async fn obey(&mut self, order: Order, checkpoints: &mut Checkpoints) -> Option<End> {
        match order {
            Order::Checkpointed(Ok(Done { written, plan })) => {
                match plan {
                    Some(plan) => self.look_at(checkpoints, plan, written.view()),
                    // No entry has been applied yet, so there is no checkpoint to read.
                    None => std::mem::take(&mut checkpoints.wishes.under_way).fail(),
                }
                let retired = self.held.write().state.finish(written);
                let removal = self.streams.remove_trimmed(&std::mem::take(&mut checkpoints.trimmed));
                // Freeing a large checkpoint and deleting files are too slow for the apply thread.
                self.environment.spawn_worker("retire", async move {
                    drop(retired);
                    checkpoint::remove(removal);
                });
                checkpoints.running = false;
                checkpoints.last = self.environment.clock.now();
            }
            Order::Checkpointed(Err(reason)) => return Some(End::Halted(reason)),
            Order::Snapshot(done) => checkpoints.wishes.waiting.snapshots.push(done),
            Order::Looked => {
                let removal = self.streams.remove_postponed();
                self.environment
                    .spawn_worker("retire", async move { checkpoint::remove(removal) });
            }
            Order::Scan(done) => checkpoints.wishes.waiting.scans.push(done),
            Order::View(done) => checkpoints.wishes.waiting.views.push(done),
            Order::Stop(done) => {
                let end = match self.last_checkpoint(checkpoints) {
                    Ok(()) => End::Stopped,
                    Err(reason) => End::Halted(reason),
                };
                done.send(()).ok();
                return Some(end);
            }
        }
        // This also runs while parked, so that requests do not have to wait for the next entry.
        self.checkpoint_if_due(checkpoints).err().map(End::Halted)
    }

    /// Serves the view, snapshot and scrub requests for a completed checkpoint on a worker thread.
    fn look_at(&self, checkpoints: &mut Checkpoints, plan: Plan, view: Arc<dyn View>) {
        let wished = std::mem::take(&mut checkpoints.wishes.under_way);
        let (keeper, log) = (self.keeper.clone(), self.log.clone());
        let backend = self.held.read().state.backend();
        let disk = self.environment.disk.clone();
        let orders = checkpoints.orders.clone();
        self.environment.spawn_worker("snapshot", async move {
            // The requester may have stopped waiting.
            for done in wished.views {
                done.send(Ok((plan.index, view.clone()))).ok();
            }
            if !wished.snapshots.is_empty() {
                let made = keeper.make(&plan, &*view);
                for done in wished.snapshots {
                    done.send(made.clone()).ok();
                }
            }
            if !wished.scans.is_empty() {
                let scanned = scan(&plan, &*view, &*backend, &log, &*disk);
                for done in wished.scans {
                    done.send(scanned.clone()).ok();
                }
            }
            drop(plan);
            // The applier may have stopped in the meantime.
            orders.send(Order::Looked).ok();
        });
    }

    fn checkpoint_if_due(&mut self, checkpoints: &mut Checkpoints) -> Result<(), String> {
        if checkpoints.running {
            return Ok(());
        }
        let bytes = self.held.read().state.dirty_bytes();
        self.measures.apply.dirty_bytes.set(bytes as u64);
        let waited = self.environment.clock.now() - checkpoints.last;
        let wished = !checkpoints.wishes.waiting.is_empty();
        let (bytes_max, applying_max) = self.checkpoint_after;
        // Dirty bytes alone do not bound the replay time: a row that is overwritten repeatedly counts once, but all of
        // its commands would be replayed.
        let is_large = bytes >= bytes_max || checkpoints.applying >= applying_max;
        let is_due = is_large || (bytes > 0 && waited >= CHECKPOINT_INTERVAL);
        // A trim triggers a checkpoint. Its purpose is to free disk space, and no further writes may arrive for a long
        // time.
        if !wished && !is_due && !self.streams.is_trimmed_anew() {
            return Ok(());
        }
        let Some(job) = self.begin_checkpoint(wished)? else {
            return Ok(());
        };
        if wished {
            checkpoints.wishes.under_way = std::mem::take(&mut checkpoints.wishes.waiting);
        }
        checkpoints.running = true;
        checkpoints.applying = Duration::ZERO;
        checkpoints.trimmed = self.streams.trimmed();
        let (orders, measures) = (checkpoints.orders.clone(), self.measures.clone());
        self.environment.spawn_worker("checkpoint", async move {
            // If the applier has stopped in the meantime, the result is not needed.
            let written = measures.checkpoint(|| job.write());
            orders.send(Order::Checkpointed(written)).ok();
        });
        Ok(())
    }

    fn begin_checkpoint(&mut self, planned: bool) -> Result<Option<checkpoint::Job>, String> {
        self.note_level()?;
        let applied = self.published.facts().applied;
        let term = self.log.term_at(applied).filter(|_| planned);
        checkpoint::begin(
            &self.held,
            &mut self.streams,
            self.members.as_ref(),
            &mut self.sums,
            term,
        )
    }

    /// Records the cluster's level in the data directory. This must precede any data written at a new level, so that an
    /// older binary detects that it cannot read the data.
    fn note_level(&mut self) -> Result<(), String> {
        let level = self.published.facts().catalog.cluster.level;
        if level > self.level_noted {
            let condition = self.quarantine.condition();
            let noted = identity::raise(&*self.environment.disk, condition.data(), level);
            noted.map_err(|error| error.to_string())?;
            self.level_noted = level;
        }
        Ok(())
    }

    /// Writes the final checkpoint synchronously. Blocking the apply thread is acceptable during shutdown.
    fn last_checkpoint(&mut self, checkpoints: &Checkpoints) -> Result<(), String> {
        if checkpoints.running {
            info!("a checkpoint is in progress; later entries will be replayed from the log");
            return Ok(());
        }
        match self.begin_checkpoint(false)? {
            Some(job) => {
                let done = self.measures.checkpoint(|| job.write())?;
                drop(self.held.write().state.finish(done.written));
                let trimmed = self.streams.trimmed();
                checkpoint::remove(self.streams.remove_trimmed(&trimmed));
                Ok(())
            }
            None => Ok(()),
        }
    }
}

/// Reads and verifies all data on disk as of a checkpoint.
fn scan(plan: &Plan, view: &dyn View, backend: &dyn Backend, log: &Log, disk: &dyn Disk) -> Result<Scanned, Trouble> {
    let (_, sums) = checkpoint::check_rows(view)?;
    backend.check_files()?;
    plan.streams.check(disk)?;
    log.check().map_err(|error| match error {
        store::log::Error::Disk { .. } | store::log::Error::Format(store::format::Error::Disk { .. }) => {
            Trouble::Failed(error.to_string())
        }
        store::log::Error::Format(_)
        | store::log::Error::Damaged { .. }
        | store::log::Error::Missing { .. }
        | store::log::Error::Purged { .. }
        | store::log::Error::Options(_) => Trouble::LogDamaged(error.to_string()),
    })?;
    Ok(Scanned {
        index: plan.index,
        rows: sums.rows,
    })
}

struct Checkpoints {
    running: bool,
    last: Moment,
    /// Time spent applying entries since the last checkpoint began.
    applying: Duration,
    /// The stream start offsets that the running checkpoint makes durable.
    trimmed: Trimmed,
    orders: mpsc::UnboundedSender<Order>,
    wishes: Wishes,
}

/// Pending requests that need a checkpoint.
#[derive(Default)]
struct Wishes {
    /// Requests for the next checkpoint.
    waiting: Wished,
    /// Requests for the checkpoint that is being written.
    under_way: Wished,
}

#[derive(Default)]
struct Wished {
    snapshots: Vec<oneshot::Sender<Result<Arc<Header>, Trouble>>>,
    scans: Vec<oneshot::Sender<Result<Scanned, Trouble>>>,
    views: Vec<oneshot::Sender<Result<RowsAsOf, Trouble>>>,
}

impl Wished {
    fn fail(self) {
        let nothing = || Trouble::Failed("this node has not applied any entries yet".to_owned());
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
