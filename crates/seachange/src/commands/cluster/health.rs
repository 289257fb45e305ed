//! Obtains the health report that `status`, `doctor` and `roll` use, from a node or by querying the members directly.

use std::time::Duration;

use client::Admin;
use client::health::{self, Observations, Prober, SAMPLE_SECONDS_MAX};
use client::wire::{Health, HealthCode, HealthFinding, HealthReport, Readiness, Status};
use environment::Environment;

/// Requests the report from `GET /v1/health`. Returns `None` if no node provides it.
pub(super) async fn from_node(admin: &Admin, first: &Status, sample_seconds: Option<u64>) -> Option<HealthReport> {
    let report = match sample_seconds {
        None => admin.health().await,
        Some(seconds @ ..=SAMPLE_SECONDS_MAX) => admin.health_with_metrics(seconds).await,
        Some(_) => return None,
    };
    let report = report.inspect_err(|error| tracing::debug!(%error, "no node provides a health report"));
    // An older node that has handed over forwards unknown routes to its successor.
    report.ok().filter(|report| report.overview.cluster == first.cluster)
}

/// Returns whether a node's report needs no confirmation. A node that is not ready, or that cannot reach a member, may
/// itself be isolated or have an outdated member list.
pub(super) fn is_conclusive(report: &HealthReport) -> bool {
    let mut members = report.overview.members.iter();
    members.all(|member| member.reachable && (member.node != report.node || member.not_ready.is_none()))
}

/// Returns the report that covers more members, or the `direct` one if they are equal in that respect.
pub(super) fn more_complete(from_node: Option<HealthReport>, direct: HealthReport) -> HealthReport {
    let reachable = |report: &HealthReport| report.overview.members.iter().filter(|it| it.reachable).count();
    let better = from_node.filter(|report| reachable(report) > reachable(&direct));
    better.unwrap_or(direct)
}

/// Queries the members that `first` lists from this machine.
pub(super) async fn observe(
    admin: &Admin,
    environment: &Environment,
    first: &Status,
    sample_interval: Option<Duration>,
) -> Observations {
    let prober = Prober {
        environment,
        headers: Vec::new(),
        retries: true,
        with_metrics: sample_interval.is_some(),
    };
    let observe = |member| prober.observe(member, first);
    let mut observations = health::observe_members(environment, first, sample_interval, observe).await;
    let own = first.members.iter().position(|member| member.node == first.node);
    if let Some(own) = own.filter(|_| observations.members.iter().all(|member| member.readiness.is_none())) {
        // No member responds at its advertised address, but this node was reached at the address that the user gave.
        let health = Health {
            ok: admin.ready().await.is_ok(),
            reason: None,
            leader: None,
        };
        observations.members[own].readiness = Some(Readiness::new(health, None));
    }
    observations
}

/// Formats a finding as one clause. The remedy is omitted if the cause quotes a message that has its own advice.
pub(super) fn summary(finding: &HealthFinding) -> String {
    use HealthCode::{ChangeBlocked, DiskFull, IntegrityProblem, MemberNotReady, MemberParked, MemberUnreachable};
    match finding.code {
        MemberUnreachable | MemberParked | MemberNotReady | DiskFull | IntegrityProblem | ChangeBlocked => {
            finding.cause.clone()
        }
        _ => format!("{}: {}", finding.cause, finding.remedy),
    }
}

/// Returns the notice that log time is ahead of the clocks, if the report has one.
pub(super) fn log_time_notice(findings: &[HealthFinding]) -> Option<String> {
    let notice = findings.iter().find(|it| it.code == HealthCode::LogTimeAhead)?;
    Some(format!("Note: {}; {}.", notice.cause, notice.remedy))
}

#[cfg(test)]
pub(super) mod tests {
    use client::health::{MemberObservation, Unreachable};
    use serde_json::json;

    use super::*;

    /// Evaluates three healthy voters after `change` has been applied to their responses.
    pub fn report(change: impl FnOnce(&mut Observations)) -> HealthReport {
        let members = [1, 2, 3].map(|node| {
            json!({
                "node": node, "name": format!("n{node}"), "http_address": format!("127.0.0.1:{node}"),
                "peer_address": format!("127.0.0.1:1{node}"), "voter": true, "leader": node == 1, "binary": "0.1.0"
            })
        });
        let status = |node: u64| -> Status {
            let status = json!({
                "node": node, "name": format!("n{node}"), "cluster": "c", "binary": "0.1.0", "term": 2, "leader": 1,
                "level": 2, "role": if node == 1 { "leader" } else { "follower" }, "last": 20_000, "committed": 20_000,
                "applied": 20_000, "digest": "d-1", "members": members, "process_ms": node * 1000
            });
            serde_json::from_value(status).unwrap()
        };
        let observed = [1, 2, 3].map(|node| MemberObservation {
            status: Ok(status(node)),
            readiness: serde_json::from_value(json!({"ok": true})).unwrap(),
            metrics: None,
        });
        let mut observations = Observations::new(status(1), observed.to_vec());
        change(&mut observations);
        health::evaluate(&observations)
    }

    pub fn stop(observations: &mut Observations, position: usize) {
        observations.members[position].status = Err(Unreachable::Failed("connection refused".into()));
    }

    #[test]
    fn report_of_isolated_node_is_not_conclusive() {
        assert!(is_conclusive(&report(|_| {})));
        assert!(is_conclusive(&report(|it| it.members[1].readiness = None)));
        assert!(!is_conclusive(&report(|it| it.members[0].readiness = None)));
        assert!(!is_conclusive(&report(|it| stop(it, 1))));
    }

    #[test]
    fn report_with_more_members_is_preferred() {
        let (all, second_down, third_down) = (report(|_| {}), report(|it| stop(it, 1)), report(|it| stop(it, 2)));
        assert_eq!(more_complete(Some(all.clone()), second_down.clone()), all);
        assert_eq!(more_complete(Some(second_down.clone()), all.clone()), all);
        assert_eq!(more_complete(Some(second_down), third_down.clone()), third_down);
    }

    #[test]
    fn failed_timers_level_matches_state_machine() {
        let level = machine::Feature::FailedTimers.level().0;
        assert_eq!(health::thresholds::FAILED_TIMERS_LEVEL, level);
    }
}
