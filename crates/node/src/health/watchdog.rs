//! The task that checks that each stage advances when it has work. A leader that is stuck alone transfers its leadership.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::Instant;
use machine::{Index, NodeId, Problem, ProblemKind, Role};
use tracing::{info, warn};

use super::links::LinkWatch;
use super::quorum_space;
use super::stall::{COMPARE_AFTER, Stage, Stall, StallTimer};
use super::vitals::{Verdict, Vitals};
use crate::background::StateWatch;
use crate::peer::report::{Report, Space};
use crate::raft::View;
use crate::state::progress::Progress;
use crate::storage::{FILE_SNAPSHOT_LEVEL, history};

const INTERVAL: Duration = Duration::from_millis(250);
/// The most that one round adds to a stall. A longer gap means that the whole process was suspended.
const GAP_MAX: Duration = Duration::from_millis(1500);
/// The decrease of the live bytes that counts as freeing space.
const FREED_BYTES_MIN: u64 = 1 << 20;
/// The time without progress after which health reports a stage, even if all members are equally slow.
const REPORT_AFTER: Duration = Duration::from_secs(5);
/// The same for replication, in which one entry can take several seconds on a slow link.
const REPLICATION_REPORT_AFTER: Duration = Duration::from_secs(10);
const CHECKPOINT_REPORT_AFTER: Duration = Duration::from_secs(60);
const TRANSFER_RETRY: Duration = Duration::from_secs(1);

type Responses = BTreeMap<NodeId, Option<Report>>;

pub struct Watchdog {
    pub watch: StateWatch,
    pub vitals: Arc<Vitals>,
    /// Wakes the requests that wait for a leader.
    pub group_changed: Arc<Progress>,
    /// Returns whether admitted requests are waiting to be proposed.
    pub has_requests: Box<dyn Fn() -> bool + Send + Sync>,
}

#[derive(Default)]
struct Timers {
    log: StallTimer,
    apply: StallTimer,
    commit: StallTimer,
    entries: StallTimer,
    heartbeats: StallTimer,
    links: LinkWatch,
    /// The earliest time of the next leadership transfer.
    transfer_at: Instant,
}

impl Watchdog {
    pub async fn run(mut self) {
        self.watch.report_rounds("watchdog");
        let (mut timers, mut observed_at, mut live_bytes_max) = (Timers::default(), self.watch.now(), 0);
        while self.watch.pause(INTERVAL).await {
            let (view, now) = (self.vitals.group.view(), self.watch.now());
            let passed = (now - std::mem::replace(&mut observed_at, now)).min(GAP_MAX);
            let responses = self.vitals.responses(now);
            let leader = view.leader.and_then(|leader| responses.get(&leader)?.as_ref());
            self.update_space(&responses, leader);
            *self.watch.state.level_warning.lock() = self.level_warning(&responses);
            self.observe_deletions(&mut live_bytes_max);
            let stall = self.observe_local(&mut timers, &view, passed);
            let mut verdict = Verdict {
                problems: Vec::from_iter(self.observe_replication(&mut timers, &view, leader, passed)),
                fault: (timers.entries.age >= COMPARE_AFTER && self.vitals.disk_space.is_low()).then(|| {
                    format!(
                        "node {} has no disk space for new entries",
                        self.name(self.vitals.group.node())
                    )
                }),
                stall_age: timers.log.age.max(timers.apply.age),
                awaits_commit: !timers.commit.age.is_zero(),
            };
            if let Some(stall) = stall {
                let is_faulty = self.handle_stall(stall, &view, &mut timers).await;
                let description = stall.describe(&self.name(self.vitals.group.node()));
                verdict.fault = is_faulty.then(|| description.clone());
                if is_faulty || stall.age >= REPORT_AFTER {
                    verdict.problems = vec![ProblemKind::MemberStalled.with(description)];
                }
            }
            verdict
                .problems
                .extend(self.conflicts(&responses).into_iter().chain(self.slow_checkpoint()));
            self.publish(verdict);
            timers.links.check(&self.vitals, &view, passed, now).await;
        }
    }

    /// Updates the timers of the log and the applier. Returns a stall that is long enough to be compared.
    fn observe_local(&self, timers: &mut Timers, view: &View, passed: Duration) -> Option<Stall> {
        let (log, summary, activity) = (&self.vitals.log, self.watch.state.summary(), &self.watch.state.activity);
        let flushed = log.flushed().unwrap_or_default();
        let is_writing = flushed < log.last().unwrap_or_default().0 || self.vitals.group.is_blocked();
        if let Some(duration) = timers.log.observe(flushed, is_writing, passed) {
            self.vitals.record_stall(flushed, duration);
        }
        let applying = activity.entry().max(summary.applied.next());
        let is_applying = summary.applied < view.committed && summary.parked.is_none();
        if let Some(duration) = timers.apply.observe(applying, is_applying, passed) {
            self.vitals
                .record_stall(activity.entry().max(summary.applied), duration);
        }
        let stage = if activity.awaits_checkpoint() {
            Stage::Checkpoint(activity.checkpoint_times(self.watch.now()).0)
        } else {
            Stage::Apply
        };
        // The log comes first, because the applier waits for it.
        let stalls = [
            (Stage::Log, flushed.next(), timers.log.age),
            (stage, applying, timers.apply.age),
        ];
        stalls
            .map(|(stage, entry, age)| Stall { stage, entry, age })
            .into_iter()
            .find(|stall| stall.age >= COMPARE_AFTER)
    }

    /// Updates the timers of the stages that depend on other members, and returns a problem if one has expired.
    fn observe_replication(
        &self,
        timers: &mut Timers,
        view: &View,
        leader: Option<&Report>,
        passed: Duration,
    ) -> Option<Problem> {
        let is_idle = self.watch.state.applied.get() == view.last;
        let has_work = view.committed < view.last || is_idle && (self.has_requests)();
        timers
            .commit
            .observe(view.committed, view.role == Role::Leader && has_work, passed);
        let lags = leader
            .and_then(|leader| leader.applied)
            .is_some_and(|(applied, _)| applied > view.last);
        // A download times out if it makes no progress, but one that does not fit is repeated indefinitely.
        if !self.vitals.maintenance.is_fetching() || self.vitals.disk_space.is_low() {
            timers.entries.observe(view.last, lags, passed);
        }
        timers
            .heartbeats
            .observe(Index(self.vitals.group.heartbeats()), leader.is_some(), passed);
        let name = || self.name(self.vitals.group.node());
        if timers.commit.age >= REPORT_AFTER {
            let (name, seconds) = (name(), REPORT_AFTER.as_secs());
            return Some(ProblemKind::CommitsStalled.with(format!(
                "the leader {name} has work, but has committed nothing for {seconds} s"
            )));
        }
        let waits = [("heartbeat", timers.heartbeats), ("missing entry", timers.entries)];
        let (missing, _) = waits
            .into_iter()
            .find(|(_, timer)| timer.age >= REPLICATION_REPORT_AFTER)?;
        let (name, seconds) = (name(), REPLICATION_REPORT_AFTER.as_secs());
        Some(ProblemKind::ReplicationStalled.with(format!(
            "node {name} has received no {missing} from the leader for {seconds} s"
        )))
    }

    /// Returns whether another voter has overtaken this node. If so, and this node leads, transfers the leadership.
    async fn handle_stall(&self, stall: Stall, view: &View, timers: &mut Timers) -> bool {
        let group = &self.vitals.group;
        let mut ahead = self.vitals.poll_voters(view, stall.entry, self.watch.now()).await;
        ahead.retain(|(_, report)| stall.is_overtaken_by(report));
        let catalog = self.watch.catalog();
        let candidates = ahead.iter().filter(|(_, report)| report.may_lead);
        let successor =
            candidates.max_by_key(|(node, report)| (report.space, !catalog.is_drained(*node), report.applied));
        if !group.is_leader() {
            group.abandon_proposals();
        } else if let Some((to, _)) = successor.filter(|_| self.watch.now() >= timers.transfer_at) {
            warn!(%to, entry = %stall.entry, "this leader is stalled; transferring leadership");
            group.elections().record_unfitness(self.watch.now());
            timers.transfer_at = self.watch.now() + TRANSFER_RETRY;
            group.transfer_leadership(*to).await;
        }
        !ahead.is_empty()
    }

    fn update_space(&self, responses: &Responses, leader: Option<&Report>) {
        let Vitals { group, disk_space, .. } = &*self.vitals;
        disk_space.follow(leader);
        // A member of an earlier release is assumed to have space.
        let spaces = responses
            .iter()
            .map(|(node, report)| (*node, report.unwrap_or_default().space));
        let spaces: BTreeMap<NodeId, Space> = spaces.chain([(group.node(), disk_space.space())]).collect();
        // A full standby must delay neither a purge nor a leadership transfer.
        let catalog = self.watch.catalog();
        let full = responses
            .iter()
            .filter(|(node, _)| !catalog.is_standby(**node))
            .filter_map(|(_, report)| report.filter(|report| report.space < Space::Ample));
        if full.clone().next().is_some() {
            disk_space.record_peer_shortage(self.watch.now());
        }
        let own = disk_space.is_low().then(|| self.watch.state.applied.get());
        disk_space.record_full_member(full.map(|report| report.applied.unwrap_or_default().0).chain(own).min());
        let shortage = quorum_space::of(&group.voter_sets(), &spaces).filter(|space| *space < Space::Ample);
        // The leader checks its own disk when it admits a request, with a more recent measurement.
        disk_space.record_quorum(shortage.filter(|_| !responses.is_empty()).map(|limit| {
            let full = spaces.iter().filter(|(_, space)| **space <= limit);
            (limit, Vec::from_iter(full.map(|(node, _)| self.name(*node))).join(", "))
        }));
    }

    /// Notices that the rows have shrunk, for whatever reason, so that a full follower may use its reserve to reach those entries.
    fn observe_deletions(&self, live_bytes_max: &mut u64) {
        let Some(live_bytes) = self.vitals.maintenance.usage().and_then(|usage| usage.live_bytes) else {
            return;
        };
        let has_shrunk = live_bytes.saturating_add(FREED_BYTES_MIN) <= *live_bytes_max;
        if has_shrunk {
            self.vitals.record_freed_space();
        }
        if has_shrunk || live_bytes > *live_bytes_max {
            *live_bytes_max = live_bytes;
        }
    }

    /// Compares the last applied entry of each member with this node's committed entries.
    fn conflicts(&self, responses: &Responses) -> Vec<Problem> {
        let (log, me) = (&self.vitals.log, self.vitals.group.node());
        let own = history::last_committed(log, self.watch.state.applied.get());
        let differs = |entry| history::contradicts(log, own, entry) || history::are_incompatible(own, entry);
        let differing = responses
            .iter()
            .filter(|(_, report)| report.and_then(|it| it.applied).is_some_and(differs));
        let describe = |node: NodeId| {
            let (one, other) = (self.name(me.min(node)), self.name(me.max(node)));
            ProblemKind::HistoryConflict.with(format!("nodes {one} and {other} have committed different entries"))
        };
        differing.map(|(node, _)| describe(*node)).collect()
    }

    fn slow_checkpoint(&self) -> Option<Problem> {
        let (running, _) = self.watch.state.activity.checkpoint_times(self.watch.now());
        (running >= CHECKPOINT_REPORT_AFTER).then(|| {
            let (name, seconds) = (self.name(self.vitals.group.node()), CHECKPOINT_REPORT_AFTER.as_secs());
            ProblemKind::EvidenceMissing.with(format!("a checkpoint of node {name} has not completed in {seconds} s"))
        })
    }

    fn publish(&self, verdict: Verdict) {
        let fault = verdict.fault.clone();
        let before = std::mem::replace(&mut self.vitals.observations.lock().verdict, verdict);
        match (before.fault, &fault) {
            (None, Some(reason)) => warn!(
                code = crate::log_code::NODE_STALLED,
                reason, "this node is not ready until its stalled work completes"
            ),
            (Some(_), None) => info!("this node is no longer stalled"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        // Neither a stuck applier nor a blocked Raft core wakes its waiters.
        if fault.is_some() || self.vitals.group.is_blocked() {
            self.watch.state.applied.wake();
            self.group_changed.wake();
        }
    }

    fn level_warning(&self, responses: &Responses) -> Option<String> {
        let others = responses
            .iter()
            .map(|(node, report)| (report.unwrap_or_default().level_shortfall, *node));
        let (bytes, node) = others
            .chain([(self.vitals.disk_space.level_shortfall(), self.vitals.group.node())])
            .max()?;
        (bytes > 0 && self.watch.catalog().cluster.level.0 + 1 == FILE_SNAPSHOT_LEVEL.0).then(|| {
            let (name, mib) = (self.name(node), bytes.div_ceil(1 << 20));
            format!(
                "node {name} may reject writes at level {FILE_SNAPSHOT_LEVEL}, which reserves disk space for \
                 compactions: give it at least {mib} MiB more"
            )
        })
    }

    fn name(&self, node: NodeId) -> String {
        self.watch.catalog().node_name(node)
    }
}
