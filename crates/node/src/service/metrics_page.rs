//! Renders the node's metrics.

use std::sync::{Arc, Weak};
use std::time::Duration;

use environment::metrics::{Counter, Page};
use machine::{Index, MemberStatus, NodeId, ProblemKind, Role};
use parking_lot::RwLock;

use super::handle::Handle;
use crate::metrics::{EntryTimes, FAILURES};
use crate::raft::Queue;
use crate::state::shared_state::SharedState;
use crate::storage::jobs::Job;

/// Maximum time that a scrape waits for the state lock, which a slow command can hold for a long time.
const STATE_LOCK_TIMEOUT: Duration = Duration::from_millis(20);

/// A monitoring handle for a node, which exports its metrics and the status of its components.
pub struct Observed {
    pub(crate) handle: Arc<Handle>,
    pub(crate) queue: Queue,
    /// A weak reference, so that a node that restarts within the process can reopen its files while a monitoring handle
    /// for the old node still exists.
    pub(crate) shared: Weak<RwLock<SharedState>>,
}

impl Observed {
    /// Returns the node's id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.handle.metrics.node
    }

    /// Returns the records of offloaded segments, as of the last applied entry.
    #[must_use]
    pub fn tiering(&self) -> Arc<machine::tiering::State> {
        self.handle.applied_state.tiering()
    }

    /// Returns the stage timestamps of a recent entry on this node.
    #[must_use]
    pub fn entry(&self, index: Index) -> EntryTimes {
        self.handle.metrics.entries.times(index)
    }

    /// Writes all of this node's metrics to `page`.
    pub fn page(&self, page: &mut Page) {
        self.log_part(page);
        self.raft_part(page);
        self.peers_part(page);
        self.driver_part(page);
        self.apply_part(page);
        self.handle.metrics.module_cache.page(page);
        self.state_part(page);
        self.timers_part(page);
        self.maintenance_part(page);
        self.jobs_part(page);
        self.erasure_part(page);
        self.migrations_part(page);
        self.handle.backup_metrics(page);
        self.handle.tiering_metrics(page);
        self.handle.call_metrics(page);
        self.handle.standby_metrics(page);
    }

    fn jobs_part(&self, page: &mut Page) {
        let problems = super::problems::of_jobs(&self.handle, &self.handle.applied_state.summary());
        let mut failing = page.gauge(
            "seachange_maintenance_failing",
            "1 if this node's scrub, snapshot or compaction hangs or keeps failing.",
        );
        for job in Job::ALL {
            // Prometheus reserves the label `job` for its targets.
            failing.of(
                &[("task", job.name())],
                problems.iter().any(|(failed, _)| *failed == job),
            );
        }
    }

    fn erasure_part(&self, page: &mut Page) {
        let catalog = self.handle.applied_state.catalog();
        let now = self.handle.clocks.lower_bound();
        let age_ms = self.handle.erasure.age_ms(&catalog, &self.handle.streams, now);
        let overdue_ms = age_ms
            .zip(catalog.erasure_ms())
            .map_or(0, |(age, allowed)| age.saturating_sub(allowed));
        page.gauge(
            "seachange_erasure_overdue_seconds",
            "Time by which this node may have stored a deleted value for longer than `erasure-seconds`.",
        )
        .is(overdue_ms as f64 / 1000.0);
    }

    fn migrations_part(&self, page: &mut Page) {
        let summary = self.handle.applied_state.summary();
        let problems = super::problems::of(&self.handle, &summary);
        let mut counts = page.gauge(
            "seachange_migration_problems",
            "Health findings about migrations to or from this cluster, by code. Only the leader reports all of them.",
        );
        for (kind, code) in ProblemKind::SHARED {
            counts.of(&[("code", code)], problems.iter().filter(|it| it.kind == kind).count());
        }
        let mut lag = page.gauge(
            "seachange_migration_lag_seconds",
            "Replication lag of a migration that follows its source cluster. Reported only by the leader.",
        );
        let lags = self.handle.applied_state.cluster_reports.findings().lags;
        for (id, _, migration) in summary.catalog.migrations().filter(|_| self.handle.group.is_leader()) {
            if let Some(behind) = lags.get(&id) {
                let (id, application) = (id.to_string(), &migration.plan.application);
                lag.of(
                    &[("migration", &id), ("application", application)],
                    behind.as_secs_f64(),
                );
            }
        }
    }

    fn timers_part(&self, page: &mut Page) {
        let backlog = machine::Overview::timer_backlog(&*self.handle);
        page.gauge(
            "seachange_timer_backlog",
            "Timers and row expiries that are due and have not run.",
        )
        .is(backlog.due);
        page.gauge(
            "seachange_timer_lag_seconds",
            "Time since the oldest pending timer or row expiry became due.",
        )
        .is(backlog.lag_ms as f64 / 1000.0);
    }

    fn maintenance_part(&self, page: &mut Page) {
        page.gauge(
            "seachange_members_running_twice",
            "Members whose id is used by more than one process.",
        )
        .is(self.handle.applied_state.duplicates().len());
        let (maintenance, counts) = (&self.handle.maintenance, self.handle.maintenance.counts());
        let newest = maintenance.snapshot_store().newest().map_or(0, |header| header.index.0);
        page.gauge(
            "seachange_snapshot_index",
            "Index of the newest snapshot, or 0 if there is none.",
        )
        .is(newest);
        let usage = maintenance.usage();
        let mut live = page.gauge(
            "seachange_state_live_bytes",
            "Size of the rows as of the last checkpoint. Requires level 4.",
        );
        usage
            .iter()
            .filter_map(|usage| usage.live_bytes)
            .for_each(|bytes| live.is(bytes));
        let mut stored = page.gauge(
            "seachange_state_stored_bytes",
            "Size of the state's files, including overwritten and deleted rows. Requires level 4.",
        );
        usage.iter().for_each(|usage| stored.is(usage.stored_bytes));
        page.gauge(
            "seachange_disk_reserved_bytes",
            "Free disk space below which writes are rejected: the reserve, and the space for a compaction.",
        )
        .is(self.handle.disk_space.reserved());
        page.counter("seachange_snapshots_made_total", "Snapshots created by this node.")
            .is(counts.snapshots.get());
        page.gauge(
            "seachange_replicas_differ",
            "Members whose digest differed from the others at the last comparison.",
        )
        .is(self.handle.applied_state.summary().differing().len());
        page.gauge(
            "seachange_disk_short",
            "1 if free disk space is below the reserve, in which case a leader rejects commands.",
        )
        .is(self.handle.disk_space.is_low());
        let mut scans = page.counter(
            "seachange_scans_total",
            "Integrity checks of all data on this node's disk.",
        );
        for (result, count) in [("ok", &counts.scans), ("failed", &counts.scans_failed)] {
            scans.of(&[("result", result)], count.get());
        }
    }

    fn log_part(&self, page: &mut Page) {
        let metrics = self.handle.log.metrics();
        page.histogram(
            "seachange_log_write_seconds",
            "Time to write one round of entries to the log.",
        )
        .shows(&[], &metrics.write);
        page.histogram(
            "seachange_log_fsync_seconds",
            "Time to fdatasync one round of entries in the log.",
        )
        .shows(&[], &metrics.sync);
        page.histogram("seachange_log_round_records", "Entries made durable by one fdatasync.")
            .shows(&[], &metrics.round_records);
        page.counter("seachange_log_written_bytes_total", "Bytes written to the log.")
            .is(metrics.bytes.get());
        page.gauge("seachange_log_segments", "Number of log segment files.")
            .is(self.handle.log.segment_count());
        page.gauge("seachange_log_first_index", "First index in the log.")
            .is(self.handle.log.first().0);
        let last = self.handle.log.last().map_or(0, |(index, _)| index.0);
        page.gauge("seachange_log_last_index", "Last index in the log.")
            .is(last);
        let flushed = self.handle.log.flushed().unwrap_or_default();
        page.gauge(
            "seachange_log_flushed_index",
            "Last index that is durable on this node.",
        )
        .is(flushed.0);
    }

    fn raft_part(&self, page: &mut Page) {
        let view = self.handle.group.view();
        let raft = &self.handle.metrics.raft;
        page.gauge("seachange_raft_term", "The current term.").is(view.term.0);
        page.gauge(
            "seachange_raft_recent_elections",
            "Unplanned elections in the last ten minutes, or 0 on a learner.",
        )
        .is(raft.elections.recent_count(self.handle.metrics.clock.now()));
        page.gauge("seachange_raft_is_leader", "1 if this node is the leader.")
            .is(view.role == Role::Leader);
        page.gauge("seachange_raft_has_leader", "1 if a leader is known.")
            .is(view.leader.is_some());
        page.counter(
            "seachange_raft_leader_changes_total",
            "Leader changes seen by this node.",
        )
        .is(raft.leader_changes.get());
        page.gauge("seachange_raft_committed_index", "Last index known to be committed.")
            .is(view.committed.0);
        let mut votes = page.counter("seachange_raft_votes_total", "Vote requests received by this node.");
        for (kind, counts) in [("vote", &raft.votes), ("pre_vote", &raft.pre_votes)] {
            for (granted, count) in ["false", "true"].into_iter().zip(counts) {
                votes.of(&[("kind", kind), ("granted", granted)], count.get());
            }
        }
        let reported = super::member_status::of(&self.handle, &view);
        let mut members = page.gauge("seachange_members", "Members of the cluster.");
        for (role, voter) in [("voter", true), ("learner", false)] {
            let count = reported.iter().filter(|member| member.voter == voter).count();
            members.of(&[("role", role)], count);
        }
    }

    fn peers_part(&self, page: &mut Page) {
        let status = machine::Overview::status(&*self.handle);
        let mut matched = page.gauge(
            "seachange_peer_matched_index",
            "Last index known to be in a peer's log. Reported only by the leader.",
        );
        for (peer, index) in matched_of(&status.members, status.node) {
            matched.of(&[("peer", &peer)], index.0);
        }
        let mut lag = page.gauge(
            "seachange_peer_lag_entries",
            "Entries by which a peer's log lags behind the leader's. Reported only by the leader.",
        );
        for (peer, index) in matched_of(&status.members, status.node) {
            lag.of(&[("peer", &peer)], status.last.0.saturating_sub(index.0));
        }
        page.gauge(
            "seachange_clock_off_seconds",
            "Absolute difference between this node's clock and the majority of the voters' clocks.",
        )
        .is(self.handle.metrics.clock_skew_ms.get() as f64 / 1000.0);
        page.gauge(
            "seachange_log_time_ahead_seconds",
            "Time by which log time is ahead of the majority of the voters' clocks.",
        )
        .is(self.handle.metrics.log_ahead_ms.get() as f64 / 1000.0);
        let peers = self.handle.metrics.peers.all().into_iter();
        let peers: Vec<_> = peers.map(|(peer, metrics)| (peer.to_string(), metrics)).collect();
        let mut append = page.histogram(
            "seachange_peer_append_seconds",
            "Time from sending entries to a peer until the peer has synced them.",
        );
        for (peer, metrics) in &peers {
            append.shows(&[("peer", peer)], &metrics.append);
        }
        let mut heartbeat = page.histogram(
            "seachange_peer_heartbeat_seconds",
            "Round-trip time of a heartbeat to a peer, which involves no disk I/O.",
        );
        for (peer, metrics) in &peers {
            heartbeat.shows(&[("peer", peer)], &metrics.heartbeat);
        }
        let mut reached = page.gauge("seachange_peer_reached", "1 if the peer is responding to requests.");
        for (peer, metrics) in &peers {
            reached.of(&[("peer", peer)], metrics.is_reached());
        }
        let mut failures = page.counter(
            "seachange_peer_failures_total",
            "Failed connection attempts, broken connections and request timeouts for a peer.",
        );
        for (peer, metrics) in &peers {
            failures.of(&[("peer", peer)], metrics.failures.get());
        }
        let mut saved = page.counter(
            "seachange_peer_compression_saved_bytes_total",
            "Bytes that compression has saved in the entries and snapshots for a peer in another zone.",
        );
        for (peer, metrics) in &peers {
            saved.of(&[("peer", peer)], metrics.saved_bytes.get());
        }
    }

    fn driver_part(&self, page: &mut Page) {
        let (requests, bytes) = self.handle.admission.waiting();
        page.gauge(
            "seachange_requests_waiting",
            "Requests that are queued or awaiting a reply.",
        )
        .is(requests);
        page.gauge(
            "seachange_requests_waiting_bytes",
            "Size in bytes of the requests that are queued or awaiting a reply.",
        )
        .is(bytes);
        let driver = &self.handle.metrics.driver;
        page.histogram("seachange_entry_commands", "Commands batched into one entry.")
            .shows(&[], &driver.entry_commands);
        page.gauge(
            "seachange_entries_in_flight",
            "Entries proposed by this node and not yet applied.",
        )
        .is(driver.in_flight.get());
        let refused = &self.handle.metrics.refused;
        let reasons: [(&str, &Counter); 6] = [
            ("not_leader", &refused.not_leader),
            ("outcome_unknown", &refused.outcome_unknown),
            ("overloaded", &refused.overloaded),
            ("too_large", &refused.too_large),
            ("unavailable", &refused.unavailable),
            ("disk_full", &refused.disk_full),
        ];
        let mut refusals = page.counter(
            "seachange_refusals_total",
            "Requests that this node rejected or could not complete, by reason.",
        );
        for (reason, count) in &reasons {
            refusals.of(&[("reason", reason)], count.get());
        }
        page.histogram(
            "seachange_module_compile_seconds",
            "Time to prepare an application version, which is mostly compilation.",
        )
        .shows(&[], &self.handle.metrics.compile);
        page.counter(
            "seachange_module_failures_total",
            "Failed attempts to prepare an application version.",
        )
        .is(self.handle.metrics.compile_failures.get());
    }

    fn slow_commands_part(&self, page: &mut Page) {
        let metrics = &self.handle.metrics;
        let mut slow = page.gauge(
            "seachange_apply_slow_command_milliseconds",
            "Time in the last 10 seconds that the applier spent in commands of at least 10 ms, by application and command.",
        );
        for ((application, command), time) in metrics.slow_commands.recent(metrics.clock.now()) {
            slow.of(
                &[("application", &application), ("command", &command)],
                time.as_millis() as u64,
            );
        }
    }

    fn apply_part(&self, page: &mut Page) {
        let apply = &self.handle.metrics.apply;
        let summary = self.handle.applied_state.summary();
        let committed = self.handle.group.view().committed;
        page.gauge("seachange_applied_index", "Last index applied.")
            .is(summary.applied.0);
        page.gauge("seachange_apply_lag_entries", "Entries committed and not yet applied.")
            .is(committed.0.saturating_sub(summary.applied.0));
        page.histogram("seachange_apply_entry_seconds", "Time to apply one entry.")
            .shows(&[], &apply.entry);
        page.histogram(
            "seachange_apply_command_seconds",
            "Time to apply one command, averaged over its entry.",
        )
        .shows(&[], &apply.command);
        page.histogram(
            "seachange_apply_batch_entries",
            "Entries applied per acquisition of the state lock.",
        )
        .shows(&[], &apply.batch);
        let (entries, bytes) = self.queue.waiting();
        page.gauge(
            "seachange_apply_queue_entries",
            "Committed entries that are queued in memory to be applied.",
        )
        .is(entries);
        page.gauge(
            "seachange_apply_queue_bytes",
            "Size in bytes of the committed entries that are queued in memory.",
        )
        .is(bytes);
        page.gauge("seachange_parked", "1 if this node is parked.")
            .is(summary.parked.is_some());
        page.counter("seachange_parks_total", "Number of times that this node has parked.")
            .is(apply.parks.get());
        let failed = apply.failed.iter().map(Counter::get).sum();
        let outcomes = [
            ("applied", apply.applied.get()),
            ("refused", apply.refused.get()),
            ("failed", failed),
            ("session_expired", apply.session_expired.get()),
        ];
        let mut commands = page.counter("seachange_commands_total", "Commands applied on this node, by outcome.");
        for (outcome, count) in &outcomes {
            commands.of(&[("outcome", outcome)], *count);
        }
        let mut failures = page.counter(
            "seachange_command_failures_total",
            "Commands that failed or trapped, by code.",
        );
        for (code, count) in FAILURES.iter().zip(&apply.failed) {
            failures.of(&[("code", code.name())], count.get());
        }
        page.counter("seachange_apply_fuel_total", "Fuel consumed by commands.")
            .is(apply.fuel.get());
        self.slow_commands_part(page);
        page.gauge(
            "seachange_checkpoint_dirty_bytes",
            "Bytes of rows that the next checkpoint will write.",
        )
        .is(apply.dirty_bytes.get());
        page.histogram("seachange_checkpoint_seconds", "Time to write a checkpoint.")
            .shows(&[], &apply.checkpoint);
        page.counter(
            "seachange_checkpoint_failures_total",
            "Checkpoints that could not be written.",
        )
        .is(apply.checkpoint_failures.get());
    }

    /// Writes the state and stream metrics. The state metrics have no samples if the state lock is not available in
    /// time.
    fn state_part(&self, page: &mut Page) {
        let alive = self.shared.upgrade();
        let shared = alive
            .as_ref()
            .and_then(|shared| shared.try_read_for(STATE_LOCK_TIMEOUT));
        let state = shared.as_ref().map(|shared| (&shared.state, &shared.machine));
        let cache = state.map(|(state, _)| state.cache_hits_and_misses());
        let mut hits = page.counter(
            "seachange_state_cache_hits_total",
            "Row reads that were served from the row cache.",
        );
        cache.iter().for_each(|(count, _)| hits.is(*count));
        let mut misses = page.counter(
            "seachange_state_cache_misses_total",
            "Row reads that missed the row cache.",
        );
        cache.iter().for_each(|(_, count)| misses.is(*count));
        let mut rows = page.gauge(
            "seachange_state_rows",
            "Approximate number of rows in the store as of the last checkpoint.",
        );
        state.iter().for_each(|(state, _)| rows.is(state.approximate_rows()));
        let mut sessions = page.gauge("seachange_sessions", "Open client sessions.");
        state
            .iter()
            .for_each(|(_, machine)| sessions.is(machine.sessions_open()));
        let mut keys = page.gauge(
            "seachange_idempotency_key_bytes",
            "Size of the stored idempotency keys and their replies.",
        );
        state
            .iter()
            .for_each(|(_, machine)| keys.is(machine.request_keys().bytes));
        drop(shared);
        drop(alive);
        let streams = &self.handle.streams;
        page.counter("seachange_stream_written_bytes_total", "Bytes written to streams.")
            .is(streams.bytes_written());
        let mut ends = page.gauge("seachange_stream_end", "Offset of a stream's next event.");
        for (stream, end) in streams.ends() {
            ends.of(&[("stream", &stream)], end.0);
        }
    }
}

/// Returns the last index known to be in each other member's log.
fn matched_of(members: &[MemberStatus], me: NodeId) -> impl Iterator<Item = (String, Index)> + '_ {
    let others = members.iter().filter(move |member| member.node != me);
    others.filter_map(|member| Some((member.node.to_string(), member.matched?)))
}
