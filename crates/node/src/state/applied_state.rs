//! The state that the applier publishes to the node's other tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use machine::{
    Catalog, ChangeId, Comparison, Consumers, Index, LeaderWait, Machine, NodeId, Problem, Service, StateDigest,
    TimeMs, WindowReport,
};
use parking_lot::{Mutex, RwLock};
use store::state::Correction;

use super::apply_activity::ApplyActivity;
use super::cluster_reports::ClusterReports;
use super::partition_waits::PartitionWaits;
use super::pending_digest::PendingDigest;
use super::progress::Progress;
use super::quarantine::truncate_reason;
use super::rounds::Rounds;

/// The state machine's metadata, without its tables, as of the last applied entry.
#[derive(Debug, Clone, Default)]
pub struct AppliedSummary {
    /// Index of the last applied entry.
    pub applied: Index,
    /// Log time of that entry.
    pub time: TimeMs,
    /// The digest after that entry.
    pub digest: PendingDigest,
    /// Metadata about applications, changes and members.
    pub catalog: Arc<Catalog>,
    /// Positions of the named consumers.
    pub consumers: Arc<Consumers>,
    /// Kafka consumer groups and compacted partitions.
    pub kafka: machine::kafka::State,
    /// The offloaded segments.
    pub tiering: Arc<machine::tiering::State>,
    /// The number of calls to other systems.
    pub calls: Arc<machine::calls::State>,
    /// The digests that the nodes reported for the last mark.
    pub comparison: Arc<Comparison>,
    /// The index of the last mark, and this node's digest before that entry.
    pub marked: Option<(Index, PendingDigest)>,
    /// Log time at which the next timer is due.
    pub timer_next: Option<TimeMs>,
    /// The earliest expiry time of a request key.
    pub key_expiry: Option<TimeMs>,
    pub rejects_keys: bool,
    /// The reason why the node is parked, if it is.
    pub parked: Option<String>,
    /// Index of the quarantined entry, if that is why the node is parked.
    pub failed_at: Option<Index>,
}

impl AppliedSummary {
    /// Summarizes a state machine that is not parked, without its last mark.
    pub fn of(machine: &Machine, correction: Correction) -> AppliedSummary {
        AppliedSummary {
            applied: machine.applied(),
            time: machine.time(),
            digest: PendingDigest::new(machine.digest(), correction),
            catalog: machine.catalog().clone(),
            consumers: machine.consumers().clone(),
            kafka: machine.kafka().clone(),
            tiering: machine.tiering().clone(),
            calls: machine.calls().clone(),
            comparison: machine.comparison().clone(),
            marked: None,
            timer_next: machine.timer_next(),
            rejects_keys: machine.rejects_keys(),
            key_expiry: machine.next_key_deletion(),
            parked: None,
            failed_at: None,
        }
    }

    /// Returns the last mark and this node's digest before it, once that digest is known.
    pub fn marked(&self) -> Option<(Index, StateDigest)> {
        let (mark, digest) = self.marked.as_ref()?;
        Some((*mark, digest.get()?))
    }

    /// Returns the time of the next timer or row expiry that this cluster has to run. A cluster that is not serving
    /// runs none.
    pub fn timer_to_run(&self) -> Option<TimeMs> {
        self.timer_next.filter(|_| self.catalog.serves())
    }

    /// Returns the members whose digest differed from the others at the last comparison.
    pub fn differing(&self) -> BTreeSet<NodeId> {
        self.comparison.differing(&self.catalog.voters)
    }
}

/// Members whose id is used by several processes, with the advertised address of each process.
pub type DuplicateNodes = BTreeMap<NodeId, BTreeSet<String>>;

/// Adds the next offsets of the compacted partitions, which are stored as rows, to those of the streams.
pub fn next_offsets(
    streams: impl IntoIterator<Item = (String, machine::Offset)>,
    kafka: &machine::kafka::State,
) -> BTreeMap<String, machine::Offset> {
    let compacted = kafka.extents.iter().map(|(name, extent)| (name.clone(), extent.end));
    streams.into_iter().chain(compacted).collect()
}

/// The applied state and related node-local status, shared by all tasks of a node.
#[derive(Debug, Default)]
pub struct AppliedState {
    summary: RwLock<AppliedSummary>,
    /// The last known digest, and its index.
    digest: Mutex<(Index, StateDigest)>,
    /// Tracks that index.
    pub settled: Progress,
    /// Tracks the last index whose digest was not known when it was applied.
    pub unsettled: Progress,
    /// Rehearsal results that this node has not reported through the log yet.
    rehearsed: Mutex<Vec<WindowReport>>,
    /// Changes for which this node is not ready because the server itself failed while testing the new version, with
    /// the reasons.
    rehearsal_failures: Mutex<BTreeMap<ChangeId, String>>,
    /// Members whose id is used by several processes.
    duplicates: Mutex<DuplicateNodes>,
    /// The reason why no cluster is serving, and this cluster's service state at the time of that finding.
    service_fault: Mutex<Option<(Service, Problem)>>,
    /// Whether the cluster was restored and has not been resumed.
    paused: AtomicBool,
    round_trip_us: AtomicU64,
    /// The actions that this node's duties were waiting to take when they last ran.
    pub leader_waits: Mutex<Vec<LeaderWait>>,
    /// The leader's findings about other clusters, and their reports.
    pub cluster_reports: ClusterReports,
    pub activity: ApplyActivity,
    pub rounds: Rounds,
    /// The reason why raising the level would stop a member's writes, if it would.
    pub level_warning: Mutex<Option<String>>,
    pub partition_waits: PartitionWaits,
    /// The next offset of each stream before the last promotion that this process has applied.
    pub ends_before_promotion: Mutex<BTreeMap<String, machine::Offset>>,
    /// The changes that had a deadline before that promotion.
    pub deadlines_before_promotion: Mutex<Vec<ChangeId>>,
    /// Becomes 1 once the node has applied the entries committed before it started, and has checked which cluster is
    /// serving.
    pub started: Progress,
    /// Tracks the applied index.
    pub applied: Progress,
    /// The applied index up to which this node has prepared all required code, successfully or not.
    pub prepared: Progress,
    /// Advances when the catalog or the digest comparison changes, or when the applier parks or resumes. Its value is a
    /// counter, not a log index.
    pub changed: Progress,
    /// Closed when the node stops.
    pub stop: Progress,
}

impl AppliedState {
    /// Publishes the state after an apply batch, and wakes waiting tasks.
    pub fn publish(&self, summary: AppliedSummary) {
        let (applied, digest) = (summary.applied, summary.digest.get());
        let changed = {
            let mut current = self.summary.write();
            let changed = !Arc::ptr_eq(&current.catalog, &summary.catalog)
                || !Arc::ptr_eq(&current.comparison, &summary.comparison)
                || current.parked != summary.parked;
            *current = summary;
            changed
        };
        match digest {
            Some(digest) => self.publish_digest(applied, digest),
            None => self.unsettled.set(applied),
        }
        self.applied.set(applied);
        if changed {
            let count = self.changed.get().next();
            self.changed.set(count);
        }
    }

    /// Publishes the digest at `index`, unless a later one is known.
    pub fn publish_digest(&self, index: Index, digest: StateDigest) {
        let mut known = self.digest.lock();
        if index >= known.0 {
            *known = (index, digest);
        }
        drop(known);
        self.settled.advance(index);
    }

    /// Returns the last known digest, and its index.
    pub fn digest(&self) -> (Index, StateDigest) {
        *self.digest.lock()
    }

    /// Publishes the append times of Kafka records before the rest of the summary. Retention must not see a record
    /// before its append time, because the append time keeps the record from being trimmed too early.
    pub fn publish_append_times(&self, kafka: &machine::kafka::State) {
        self.summary.write().kafka.append_times.clone_from(&kafka.append_times);
    }

    /// Publishes the transactions of Kafka partitions before their records become readable. Otherwise, a consumer could
    /// take the records of an open or aborted transaction for committed ones.
    pub fn publish_partition_transactions(&self, kafka: &machine::kafka::State) {
        let current = &kafka.partition_transactions;
        if !self.summary.read().kafka.partition_transactions.ptr_eq(current) {
            self.summary.write().kafka.partition_transactions = current.clone();
        }
    }

    /// Queues rehearsal results for the task that reports them through the log.
    pub fn queue_rehearsed(&self, found: Vec<WindowReport>) {
        self.rehearsed.lock().extend(found);
    }

    /// Removes and returns the queued rehearsal results.
    pub fn take_rehearsed(&self) -> Vec<WindowReport> {
        std::mem::take(&mut self.rehearsed.lock())
    }

    /// Records an internal error that occurred while testing the new version of a change. This node reports that it is
    /// not ready for the change until it restarts.
    pub fn record_rehearsal_failure(&self, change: ChangeId, why: &str) {
        let reason = format!(
            "{}; this is a bug in Seachange, not in the version, which is tried again after the node restarts",
            truncate_reason(why)
        );
        self.rehearsal_failures.lock().entry(change).or_insert(reason);
    }

    /// Returns the reason why this node is not ready for a change whose code it compiled successfully, if there is one.
    pub fn rehearsal_failure(&self, change: ChangeId) -> Option<String> {
        self.rehearsal_failures.lock().get(&change).cloned()
    }

    /// Returns a consistent copy of the state as of one index.
    pub fn summary(&self) -> AppliedSummary {
        self.summary.read().clone()
    }

    /// Replaces the set of duplicate nodes, and returns the previous set.
    pub fn set_duplicates(&self, duplicates: DuplicateNodes) -> DuplicateNodes {
        std::mem::replace(&mut self.duplicates.lock(), duplicates)
    }

    /// Returns the members whose id is used by several processes.
    pub fn duplicates(&self) -> DuplicateNodes {
        self.duplicates.lock().clone()
    }

    /// Records why no cluster is serving. The record is valid only while the service state matches that of `catalog`.
    pub fn set_service_fault(&self, catalog: &Catalog, fault: Option<Problem>) {
        *self.service_fault.lock() = fault.map(|reason| (catalog.cluster.service.clone(), reason));
    }

    /// Returns why no cluster is serving, unless the service state in `catalog` has changed since the reason was
    /// recorded.
    pub fn service_fault(&self, catalog: &Catalog) -> Option<Problem> {
        let fault = self.service_fault.lock();
        let (service, reason) = fault.as_ref()?;
        (*service == catalog.cluster.service).then(|| reason.clone())
    }

    /// Returns whether the cluster was restored and has not been resumed.
    pub fn is_paused(&self) -> bool {
        self.paused.load(Ordering::Acquire)
    }

    pub fn set_paused(&self, is_paused: bool) {
        self.paused.store(is_paused, Ordering::Release);
    }

    /// Returns the round trip to the farthest voter, without queueing delays.
    pub fn round_trip(&self) -> Duration {
        Duration::from_micros(self.round_trip_us.load(Ordering::Relaxed))
    }

    pub fn set_round_trip(&self, round_trip: Duration) {
        self.round_trip_us
            .store(round_trip.as_micros() as u64, Ordering::Relaxed);
    }

    /// Returns the log time of the last applied entry.
    pub fn time(&self) -> TimeMs {
        self.summary.read().time
    }

    /// Returns the current catalog.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.summary.read().catalog.clone()
    }

    /// Returns the records of offloaded segments.
    pub fn tiering(&self) -> Arc<machine::tiering::State> {
        self.summary.read().tiering.clone()
    }

    /// Returns the number of calls to other systems.
    pub fn calls(&self) -> Arc<machine::calls::State> {
        self.summary.read().calls.clone()
    }

    /// Returns the named consumers.
    pub fn consumers(&self) -> Arc<Consumers> {
        self.summary.read().consumers.clone()
    }

    /// Returns the applied index, and the Kafka groups and compacted partitions as of that index.
    pub fn kafka(&self) -> (Index, machine::kafka::State) {
        let summary = self.summary.read();
        (summary.applied, summary.kafka.clone())
    }

    /// Wakes all waiting tasks because the node is stopping.
    pub fn close(&self) {
        self.applied.close();
        self.settled.close();
        self.unsettled.close();
        self.prepared.close();
        self.changed.close();
        self.stop.close();
    }
}
