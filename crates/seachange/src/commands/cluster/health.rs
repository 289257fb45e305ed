//! Obtains the health report that `status`, `doctor` and `roll` use, from a node or by querying the members directly.

use std::collections::BTreeSet;

use client::Admin;
use client::health::{self, Prober, SAMPLE_SECONDS_MAX};
use client::wire::{HealthCode, HealthFinding, HealthReport, NodeStatus};
use environment::Environment;
pub(super) use server::operator::health::{observe, summary};

/// Requests the report from `GET /v1/health`. Returns `None` if no node provides it.
pub(super) async fn from_node(admin: &Admin, first: &NodeStatus, sample_seconds: Option<u64>) -> Option<HealthReport> {
    let report = match sample_seconds {
        None => admin.health().await,
        Some(seconds @ ..=SAMPLE_SECONDS_MAX) => admin.health_with_metrics(seconds).await,
        Some(_) => return None,
    };
    let report = report.inspect_err(|error| tracing::debug!(%error, "no node provides a health report"));
    // An older node whose cluster has handed over forwards unknown routes to the successor cluster, so the report may
    // describe a different cluster.
    report.ok().filter(|report| report.overview.cluster == first.cluster)
}

/// Returns whether a node's report can be used without querying all members from this machine. A node does not check
/// that its own advertised address is reachable, so this function checks that too.
pub(super) async fn is_confirmed(report: &HealthReport, first: &NodeStatus, environment: &Environment) -> bool {
    if !is_conclusive(report) {
        return false;
    }
    let Some(reporter) = first.members.iter().find(|member| member.node == report.node) else {
        return true;
    };
    let prober = Prober {
        environment,
        headers: Vec::new(),
        retries: false,
        with_metrics: false,
    };
    prober.observe(reporter, first).await.status.is_ok()
}

/// Returns whether a node's report covers the whole cluster. A node that is not ready, or that cannot reach a member,
/// may itself be isolated or have an outdated member list.
fn is_conclusive(report: &HealthReport) -> bool {
    let mut members = report.overview.members.iter();
    members.all(|member| member.reachable && (member.node != report.node || member.not_ready.is_none()))
}

/// Returns the report from the node if that node reached more of the same members than this machine did, and otherwise
/// the `direct` report.
///
/// If this machine reaches other members but not the reporting node, that node's advertised address is at fault, which
/// only the `direct` report shows. If it reaches no member, it is probably outside the cluster's network.
pub(super) fn more_complete(from_node: Option<HealthReport>, direct: HealthReport) -> HealthReport {
    let ids = |report: &HealthReport| BTreeSet::from_iter(report.overview.members.iter().map(|it| it.node));
    let reachable = |report: &HealthReport| report.overview.members.iter().filter(|it| it.reachable).count();
    let members = &direct.overview.members;
    let is_missed = |node| members.iter().any(|it| it.node == node && !it.reachable);
    let better = from_node
        .filter(|report| ids(report) == ids(&direct) && reachable(report) > reachable(&direct))
        .filter(|report| reachable(&direct) == 0 || !is_missed(report.node));
    better.unwrap_or(direct)
}

/// Returns the notices about log time and about waits, one sentence each.
pub(super) fn notes(findings: &[HealthFinding]) -> impl Iterator<Item = String> {
    use HealthCode as C;
    let shown = [
        C::LogTimeAhead,
        C::ChangeWaiting,
        C::TlsQuietPeriod,
        C::LevelPending,
        C::MembershipPending,
        C::LeaderDisplaced,
    ];
    let notices = findings.iter().filter(move |it| shown.contains(&it.code));
    notices.map(|notice| {
        if health::cause_includes_remedy(notice.code) {
            format!("Note: {}.", notice.cause)
        } else {
            format!("Note: {}; {}.", notice.cause, notice.remedy)
        }
    })
}

/// Returns the current text of the countdowns with this code. They only supplement other output, so the list is empty
/// if no node provides a health report.
pub(crate) async fn countdowns(admin: &Admin, code: HealthCode) -> Vec<String> {
    let findings = admin.health().await.into_iter().flat_map(|report| report.findings);
    findings.filter(|it| it.code == code).map(|it| it.cause).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use client::health::{MemberObservation, Observations, Unreachable};
    use serde_json::json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Evaluates three healthy voters after `change` has been applied to their responses.
    pub fn report(change: impl FnOnce(&mut Observations)) -> HealthReport {
        let members = [1, 2, 3].map(|node| {
            json!({
                "node": node, "name": format!("n{node}"), "http_address": format!("127.0.0.1:{node}"),
                "peer_address": format!("127.0.0.1:1{node}"), "voter": true, "leader": node == 1, "binary": "0.1.0"
            })
        });
        let status = |node: u64| -> NodeStatus {
            let status = json!({
                "node": node, "name": format!("n{node}"), "cluster": "c", "binary": "0.1.0", "term": 2, "leader": 1,
                "level": 2, "role": if node == 1 { "leader" } else { "follower" }, "last": 20_000, "committed": 20_000,
                "applied": 20_000, "digest": "d-1", "members": members, "process_ms": node * 1000
            });
            serde_json::from_value(status).unwrap()
        };
        let observed = [1, 2, 3]
            .map(|node| MemberObservation::new(status(node), serde_json::from_value(json!({"ok": true})).unwrap()));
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

    /// Returns whether a healthy report of node 1 is confirmed if `responder` listens at that node's advertised
    /// address.
    async fn is_confirmed_by(responder: usize) -> bool {
        let mut statuses = Vec::new();
        let healthy = report(|it| statuses.extend(it.statuses().cloned()));
        let body = serde_json::to_string(&statuses[responder - 1]).unwrap();
        let length = body.len();
        let response = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
        let environment = environment::real::environment();
        let listener = environment.network.bind("127.0.0.1:0").await.unwrap();
        let mut first = statuses.remove(0);
        first.members[0].http_address = listener.local_addr().to_string();
        environment.spawn("member", async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        is_confirmed(&healthy, &first, &environment).await
    }

    #[tokio::test]
    async fn advertised_address_of_reporting_node_is_probed() {
        assert!(is_confirmed_by(1).await);
        assert!(!is_confirmed_by(2).await);
    }

    #[test]
    fn report_with_outdated_members_is_ignored() {
        let direct = report(|it| {
            it.first.members.remove(0);
            it.members.remove(0);
        });
        assert_eq!(more_complete(Some(report(|_| {})), direct.clone()), direct);
    }

    #[test]
    fn wrong_address_of_reporting_node_is_shown() {
        let direct = report(|it| stop(it, 0));
        assert!(!direct.ok);
        assert_eq!(more_complete(Some(report(|_| {})), direct.clone()), direct);
    }

    #[test]
    fn node_report_is_used_behind_nat() {
        let (all, none) = (report(|_| {}), report(|it| (0..3).for_each(|at| stop(it, at))));
        assert_eq!(more_complete(Some(all.clone()), none), all);
    }

    #[test]
    fn failed_timers_level_matches_state_machine() {
        let level = machine::Feature::FailedTimers.level().0;
        assert_eq!(health::thresholds::FAILED_TIMERS_LEVEL, level);
    }
}
