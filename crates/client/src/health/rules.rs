//! The rules that need only the members' status and readiness.

use std::collections::BTreeMap;

use super::Observations;
use super::format::{duration, grouped, time, timer_count};
use super::thresholds::{CLOCK_SKEW_MS_MAX, ELECTIONS_MAX, LAG_ENTRIES_MAX, TIMER_LAG_MS_MAX};
use crate::compat;
use crate::wire::{ChangeRecord, ClusterOverview, HealthCode, HealthFinding, MemberHealth, MemberMetrics, Readiness};

/// The number of seconds that it takes to eliminate each second by which log time is ahead of the clocks. During that
/// period, log time runs 10% slower than the clocks.
const RECOVERY_FACTOR: u64 = 10;

/// The codes of the blockers that report the progress of an index build, a move or a verification. Rows that stop such
/// a scan have other codes. A backfill that a hotfix has passed also continues.
const PROGRESS_CODES: [&str; 6] = [
    "checked_rows",
    "filled_index",
    "moved_rows",
    "passed",
    "rows_to_begin",
    "rows",
];

/// Returns the findings that make the cluster unhealthy. `metrics` is empty, or has one element per member.
pub(super) fn problems(
    observations: &Observations,
    overview: &ClusterOverview,
    metrics: &[MemberMetrics],
) -> Vec<HealthFinding> {
    let mut reported = reported_problems(observations);
    let mut findings = Vec::new();
    if overview.leader.is_none() {
        reported.retain(|_, code| !matches!(code, HealthCode::CommitsStalled | HealthCode::ReplicationStalled));
        let cause = "no leader with a quorum is known";
        findings.push(HealthFinding::new(HealthCode::NoLeader, cause));
    }
    let observed = observations.first.members.iter().zip(&observations.members);
    for (position, (member, (record, observed))) in overview.members.iter().zip(observed).enumerate() {
        // A cluster-wide problem is reported once, and not again as the reason why each member is not ready.
        let lacks_only_leader = |readiness| lacks_only_leader(readiness, record.drained);
        let repeats = |reason: &String| reported.keys().any(|problem| compat::is_caused_by(reason, problem));
        let lags = |readiness: &Readiness| readiness.code == Some(HealthCode::MemberLagging);
        let mut troubles = observed.status.iter().flat_map(|status| &status.troubles);
        let is_stalled = troubles.any(|cause| reported.get(cause) == Some(&HealthCode::MemberStalled));
        let is_explained = member.not_ready.as_ref().is_some_and(repeats)
            || ((is_stalled || member.refuses.is_some()) && observed.readiness.as_ref().is_some_and(lags))
            || (overview.leader.is_none() && observed.readiness.as_ref().is_some_and(lacks_only_leader));
        let metrics = metrics.get(position);
        let problems = [
            conflict(member, observed.readiness.as_ref())
                .or_else(|| availability(member, overview, metrics, is_explained)),
            disk_full(member, overview),
            clock_skew(member, metrics),
        ];
        let problems = problems.into_iter().flatten();
        findings.extend(problems.map(|finding| finding.on_node(member.node, &member.name)));
    }
    findings.extend(full_quorum(overview));
    if overview.elections > ELECTIONS_MAX {
        let cause = format!("{} elections in the last ten minutes", overview.elections);
        findings.push(HealthFinding::new(HealthCode::FrequentElections, cause));
    }
    findings.extend(digest_mismatch(&overview.members));
    findings.extend(
        reported
            .into_iter()
            .map(|(cause, code)| with_stalled_member(HealthFinding::new(code, cause), observations)),
    );
    let is_explained = |finding: &HealthFinding| finding.code == HealthCode::SuccessorUnavailable;
    if observations.forwarding_fails && !findings.iter().any(is_explained) {
        let cause = "requests that this cluster forwards to its successor fail";
        findings.push(HealthFinding::new(HealthCode::ForwardingFailed, cause));
    }
    let changes = observations.changes.iter().filter(|change| !change.stage.is_final());
    findings.extend(changes.flat_map(blockers));
    // If there is another problem, such as a parked leader, it probably explains the missing count of failed timers.
    if findings.is_empty() && overview.failed_timers.is_none() {
        let cause = "failed timers could not be counted, because the leader did not respond in time";
        findings.push(HealthFinding::new(HealthCode::TimersUncounted, cause));
    }
    findings.extend(timers(overview));
    findings
}

/// Names the member of a stall, which only that member reports.
fn with_stalled_member(finding: HealthFinding, observations: &Observations) -> HealthFinding {
    let is_stall = matches!(
        finding.code,
        HealthCode::MemberStalled | HealthCode::ReplicationStalled | HealthCode::EvidenceMissing
    );
    let mut members = observations.first.members.iter().zip(&observations.members);
    let reporter = members.find(|(_, it)| it.status.as_ref().is_ok_and(|it| it.troubles.contains(&finding.cause)));
    match reporter.filter(|_| is_stall) {
        Some((member, _)) => finding.on_node(member.node, &member.name),
        None => finding,
    }
}

/// Returns the code of each distinct problem that the members report, by cause.
fn reported_problems(observations: &Observations) -> BTreeMap<&String, HealthCode> {
    let first = &observations.first;
    let statuses = || observations.members.iter().flat_map(|member| &member.status);
    // `first` may be outdated, so it counts only if its node did not respond again.
    let fallback = statuses().all(|status| status.node != first.node).then_some(first);
    let causes = statuses().chain(fallback).flat_map(|status| &status.troubles);
    let mut reported: BTreeMap<_, _> = causes.map(|cause| (cause, HealthCode::IntegrityProblem)).collect();
    let coded = statuses().chain(fallback).flat_map(|status| &status.problems);
    let known = coded.filter(|problem| problem.code != HealthCode::Unrecognised);
    reported.extend(known.map(|problem| (&problem.cause, problem.code)));
    reported
}

/// Returns whether a readiness check failed only because the member reaches no leader with a quorum.
fn lacks_only_leader(readiness: &Readiness, is_drained: bool) -> bool {
    match readiness.code {
        Some(code) => code == HealthCode::NoLeader,
        // Releases up to 0.2.0 send no code, and 0.1.0 does not send `leader` either.
        None => readiness.health.leader != Some(true) && !is_drained,
    }
}

/// Reports a member that has stopped serving to protect its history. It responds only to readiness checks.
fn conflict(member: &MemberHealth, readiness: Option<&Readiness>) -> Option<HealthFinding> {
    let readiness = readiness.filter(|readiness| readiness.code == Some(HealthCode::HistoryConflict))?;
    let cause = format!(
        "node {} has stopped serving: {}",
        member.name,
        readiness.health.reason.as_ref()?
    );
    Some(HealthFinding::new(HealthCode::HistoryConflict, cause))
}

/// Returns the first reason why a member does not serve.
fn availability(
    member: &MemberHealth,
    overview: &ClusterOverview,
    metrics: Option<&MemberMetrics>,
    is_explained: bool,
) -> Option<HealthFinding> {
    // A node cannot catch up without a leader, so its lag is then not the problem.
    let lag = member
        .lag
        .filter(|lag| *lag > LAG_ENTRIES_MAX && overview.leader.is_some());
    let (code, condition) = if let Some(error) = &member.error {
        let is_up = metrics.is_some_and(|metrics| metrics.reached_by_leader == Some(true));
        let hint = if is_up { ", although the leader reaches it" } else { "" };
        (
            HealthCode::MemberUnreachable,
            format!("cannot be reached{hint}: {error}"),
        )
    } else if let Some(reason) = &member.parked {
        (HealthCode::MemberParked, format!("is parked: {reason}"))
    } else if let Some(lag) = lag {
        (HealthCode::MemberLagging, format!("is {} entries behind", grouped(lag)))
    } else {
        let reason = member.not_ready.as_ref().filter(|_| !is_explained)?;
        (HealthCode::MemberNotReady, format!("is not ready: {reason}"))
    };
    Some(HealthFinding::new(code, format!("node {} {condition}", member.name)))
}

/// Reports that the followers' disks block commands. A full leader has its own finding.
fn full_quorum(overview: &ClusterOverview) -> Option<HealthFinding> {
    let leader = overview.members.iter().find(|it| Some(it.node) == overview.leader)?;
    let voters = || overview.members.iter().filter(|it| it.voter);
    // A full voter may also be unready, because it receives no entries.
    let able = voters().filter(|it| it.reachable && it.not_ready.is_none() && it.refuses.is_none());
    let lacks_quorum = overview.may_fail.is_some() && able.count() * 2 <= voters().count();
    let is_blocked = leader.refuses.is_none() && lacks_quorum && voters().any(|it| it.refuses.is_some());
    is_blocked.then(|| {
        HealthFinding::new(
            HealthCode::DiskFull,
            "commands are failing, because no quorum of the voters has disk space",
        )
    })
}

fn disk_full(member: &MemberHealth, overview: &ClusterOverview) -> Option<HealthFinding> {
    let (name, reason) = (&member.name, member.refuses.as_ref()?);
    let cause = if overview.leader == Some(member.node) {
        format!("the leader {name} is rejecting commands: {reason}")
    } else {
        format!("node {name} would reject commands if it became the leader: {reason}")
    };
    Some(HealthFinding::new(HealthCode::DiskFull, cause))
}

fn clock_skew(member: &MemberHealth, metrics: Option<&MemberMetrics>) -> Option<HealthFinding> {
    // Release 0.1.0 reports the offset only as a metric.
    let measured = metrics.and_then(|metrics| metrics.clock_off_seconds).unwrap_or(0.0);
    let skew_ms = member.clock_off_ms?.max((measured * 1000.0) as u64);
    (skew_ms > CLOCK_SKEW_MS_MAX).then(|| {
        let (name, skew) = (&member.name, time(skew_ms as f64 / 1000.0));
        let cause = format!("the clock of node {name} differs from most voters' clocks by {skew}");
        HealthFinding::new(HealthCode::ClockSkew, cause)
    })
}

/// Reports the first two members that have applied the same index but have different digests.
fn digest_mismatch(members: &[MemberHealth]) -> Option<HealthFinding> {
    members.iter().find_map(|one| {
        let applied = one.applied?;
        let differs = |other: &&MemberHealth| other.applied == one.applied && other.digest != one.digest;
        let cause = format!(
            "nodes {} and {} have different digests at index {}, so their data has diverged",
            one.name,
            members.iter().find(differs)?.name,
            grouped(applied)
        );
        Some(HealthFinding::new(HealthCode::DigestMismatch, cause))
    })
}

fn blockers(change: &ChangeRecord) -> impl Iterator<Item = HealthFinding> {
    let blockers = change.blockers.iter();
    // A rehearsal that has reached its length, and is the only blocker, belongs to a client that has stopped.
    let is_rehearsing = change.blockers.len() > 1
        || change.rehearsal.as_ref().is_some_and(|it| {
            it.commands < it.asked.commands.unwrap_or_default() || it.lasted_ms < it.asked.for_ms.unwrap_or_default()
        });
    let is_progress = move |code: &str| PROGRESS_CODES.contains(&code) || code == "rehearsal" && is_rehearsing;
    let problems = blockers.filter(move |blocker| !is_progress(&blocker.code));
    problems.map(move |blocker| {
        let (id, application) = (change.id, &change.application);
        let cause = format!("change {id} of {application} is blocked: {}", blocker.what);
        HealthFinding {
            node: blocker.node,
            name: blocker.name.clone(),
            ..HealthFinding::new(HealthCode::ChangeBlocked, cause).in_application(application)
        }
    })
}

fn timers(overview: &ClusterOverview) -> impl Iterator<Item = HealthFinding> {
    let backlog = overview.timer_backlog;
    let late = (backlog.lag_ms > TIMER_LAG_MS_MAX).then(|| {
        let (seconds, due) = (backlog.lag_ms / 1000, grouped(backlog.due));
        let cause = format!("timers and row expiries run {seconds} s late, with a backlog of {due}");
        HealthFinding::new(HealthCode::TimersLate, cause)
    });
    let failed = overview.failed_timers.iter().flatten().map(|failed| {
        let (name, plural) = (&failed.application, if failed.count == 1 { "" } else { "s" });
        let cause = format!("application {name} has {} failed timer{plural}", timer_count(failed));
        HealthFinding::new(HealthCode::TimersFailed, cause).in_application(name)
    });
    late.into_iter().chain(failed)
}

/// Returns the members' notices. A cluster-wide notice is listed once, even if several members report it.
pub(super) fn member_notices(observations: &Observations) -> Vec<HealthFinding> {
    let mut findings: Vec<HealthFinding> = Vec::new();
    for (member, observed) in observations.first.members.iter().zip(&observations.members) {
        let notices = observed.status.iter().flat_map(|status| &status.notices);
        // The severity of a later release's notice is unknown, and must not make the cluster unhealthy.
        for notice in notices.filter(|it| it.code != HealthCode::Unrecognised) {
            let finding = HealthFinding::new(notice.code, &notice.cause);
            if matches!(
                notice.code,
                HealthCode::CertificateExpiring | HealthCode::JwtKeysMissing | HealthCode::TlsQuietPeriod
            ) {
                findings.push(finding.on_node(member.node, &member.name));
            } else if !findings.contains(&finding) {
                findings.push(finding);
            }
        }
    }
    findings
}

/// Returns the cluster-wide findings that do not make the cluster unhealthy.
pub(super) fn notices(overview: &ClusterOverview) -> impl Iterator<Item = HealthFinding> {
    let ahead = (overview.log_ahead_ms > CLOCK_SKEW_MS_MAX).then(|| {
        let seconds = overview.log_ahead_ms / 1000;
        let cause = format!(
            "log time is {} ahead of the clocks, because the clocks were once set too far ahead; it runs 10% slower \
             for the next {}, during which deadlines take longer and events have timestamps in the future",
            duration(seconds),
            duration(seconds * RECOVERY_FACTOR)
        );
        HealthFinding::new(HealthCode::LogTimeAhead, cause)
    });
    let faults = overview.level_faults.iter().map(|fault| {
        let cause = format!("level {} has a known fault: {fault}", overview.level);
        HealthFinding::new(HealthCode::LevelFault, cause)
    });
    ahead.into_iter().chain(faults)
}
