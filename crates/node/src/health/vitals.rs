//! The watchdog's latest conclusions, and the exchange of reports with the other members.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use environment::Instant;
use futures::future::join_all;
use machine::log::codec::Codec;
use machine::{Index, NodeId, Problem, ProblemKind};
use parking_lot::Mutex;
use store::log::Log;

use crate::limits::CLOCK_CALL_TIMEOUT;
use crate::peer::frames::Kind;
use crate::peer::report::{self, Report, ReportRequest};
use crate::raft::{Group, View};
use crate::state::applied_state::AppliedState;
use crate::storage::disk_space::{DiskSpace, Purpose};
use crate::storage::maintenance::Maintenance;

/// The time after which a member that has not responded counts as down.
const RESPONSE_LIFETIME: Duration = Duration::from_secs(3);
/// The time within which each essential task must complete a round.
const ROUND_TIME_MAX: Duration = Duration::from_secs(15);
/// The largest lag of a follower that is attributed to entries in flight.
const IN_FLIGHT_BYTES_MAX: u64 = 4 << 20;
const STALLS_RETAINED: usize = 256;

/// The evidence of this node's and the other members' progress.
pub struct Vitals {
    pub group: Group,
    pub log: Log,
    pub applied_state: Arc<AppliedState>,
    pub maintenance: Maintenance,
    pub disk_space: DiskSpace,
    pub observations: Mutex<Observations>,
}

#[derive(Default)]
pub struct Observations {
    /// The time of each member's last response, and its report unless its release sends none.
    responses: BTreeMap<NodeId, (Instant, Option<Report>)>,
    /// The durations of recent stalls, each with the position that its stage had reached when it ended.
    stalls: VecDeque<(Index, Duration)>,
    /// An index at or after the last entry that this node proposed to free disk space.
    freed_at: Index,
    pub(super) verdict: Verdict,
}

/// The result of one round of the watchdog.
#[derive(Default)]
pub(super) struct Verdict {
    pub problems: Vec<Problem>,
    /// The description of a stall that makes this node unfit to serve.
    pub fault: Option<String>,
    /// The age of the current stall of the log or the applier.
    pub stall_age: Duration,
    pub awaits_commit: bool,
}

impl Vitals {
    /// Returns the reason if this node is stuck on work that another voter has completed.
    pub fn fault(&self) -> Option<String> {
        self.observations.lock().verdict.fault.clone()
    }

    /// Returns the watchdog's findings, and the tasks that give no evidence, which can include the watchdog itself.
    pub fn problems(&self, now: Instant) -> Vec<Problem> {
        let mut problems = self.observations.lock().verdict.problems.clone();
        let overdue = self.applied_state.rounds.overdue(now, ROUND_TIME_MAX);
        // A stall also blocks the tasks that wait for an entry.
        if problems.is_empty() && !overdue.is_empty() {
            problems.push(ProblemKind::EvidenceMissing.with(format!(
                "essential tasks of node {} have not completed a round for {} s ({})",
                self.applied_state.catalog().node_name(self.group.node()),
                ROUND_TIME_MAX.as_secs(),
                overdue.join(", ")
            )));
        }
        problems
    }

    /// Records that an applied entry has freed disk space.
    pub fn record_freed_space(&self) {
        self.observations.lock().freed_at = self.applied_state.applied.get();
    }

    pub(super) fn record_stall(&self, reached: Index, duration: Duration) {
        let stalls = &mut self.observations.lock().stalls;
        stalls.truncate(STALLS_RETAINED);
        stalls.push_front((reached, duration));
    }

    /// Returns this node's report for `caller`.
    pub fn report(&self, caller: NodeId, request: ReportRequest, now: Instant) -> Report {
        let summary = self.applied_state.summary();
        let members = if self.group.is_leader() {
            self.group.view().members
        } else {
            Vec::new()
        };
        let matched = members
            .iter()
            .find(|member| member.node == caller)
            .map(|member| member.matched.unwrap_or_default());
        let (running, previous) = self.applied_state.activity.checkpoint_times(now);
        let has_log = self.maintenance.lifecycle().votes_from().is_none() && !self.maintenance.is_fetching();
        // Other learners have just built their state from the log.
        let needs_check = self.maintenance.lifecycle().metadata().generation > 0
            || summary.catalog.member_attributes(self.group.node()).learner;
        let is_unverified = self.maintenance.needs_promotion_check()
            || self.maintenance.is_fetching()
            || needs_check && self.maintenance.has_unverified_files();
        // Another follower may already have completed the quorum. The caller cannot serve reads without those entries.
        let lacks_tail =
            matched.is_some_and(|matched| (1..=IN_FLIGHT_BYTES_MAX).contains(&self.log.bytes_after(matched)));
        let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let Observations {
            stalls,
            freed_at,
            verdict,
            ..
        } = &*self.observations.lock();
        let stalls = stalls.iter().filter(|(reached, _)| *reached >= request.index);
        let entry = |index| {
            self.log
                .term_at(index)
                .filter(|_| index <= summary.applied)
                .map(|term| (index, term))
        };
        Report {
            level: summary.catalog.cluster.level,
            applied: entry(summary.applied),
            requested: entry(request.index),
            next_term: self.maintenance.terms().first_after(request.term),
            slowest_ms: milliseconds(
                stalls
                    .map(|(_, duration)| *duration)
                    .fold(verdict.stall_age, Duration::max),
            ),
            checkpoint_ms: milliseconds(running.max(previous)),
            may_lead: has_log && summary.parked.is_none() && verdict.fault.is_none(),
            space: self.disk_space.space(),
            level_shortfall: self.disk_space.level_shortfall(),
            is_unverified,
            needs_reserve: (verdict.awaits_commit || lacks_tail) && self.disk_space.check(Purpose::Normal).is_err(),
            bytes_until_freed: matched
                .filter(|matched| matched < freed_at)
                .map(|matched| self.log.bytes_between(matched, *freed_at)),
        }
    }

    /// Requests a member's wall-clock time in milliseconds and its report, and retains the report.
    pub async fn poll(&self, node: NodeId, request: ReportRequest, now: Instant) -> Option<(u64, Option<Report>)> {
        let caller = self.group.caller(node);
        let response = caller
            .call(Kind::Clock, request.to_bytes(), CLOCK_CALL_TIMEOUT)
            .await
            .ok()?;
        let (wall_ms, report) = report::decode_response(&response).ok()?;
        self.observations.lock().responses.insert(node, (now, report));
        Some((wall_ms, report))
    }

    /// Requests the other voters' reports about the entry at `index`.
    pub(super) async fn poll_voters(&self, view: &View, index: Index, now: Instant) -> Vec<(NodeId, Report)> {
        let request = ReportRequest {
            index,
            ..ReportRequest::default()
        };
        let mut polls = Vec::new();
        for member in view
            .members
            .iter()
            .filter(|it| it.voter && it.node != self.group.node())
        {
            polls.push(async move { Some((member.node, self.poll(member.node, request, now).await?.1?)) });
        }
        join_all(polls).await.into_iter().flatten().collect()
    }

    /// Returns the other members that have responded recently, with their reports.
    pub(super) fn responses(&self, now: Instant) -> BTreeMap<NodeId, Option<Report>> {
        let responses = &mut self.observations.lock().responses;
        responses.retain(|_, (at, _)| now - *at < RESPONSE_LIFETIME);
        responses.iter().map(|(node, (_, report))| (*node, *report)).collect()
    }
}
