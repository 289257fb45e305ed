//! Combines the members' views of the standbys, and applies the rules for them.

use super::Observations;
use super::format::time;
use super::thresholds::STANDBY_LAG_MS_MAX;
use crate::wire::{HealthCode, HealthFinding, Standby, StandbyLag, StandbyStatus};

/// Returns the state of the standbys, unless the cluster has neither standbys nor a bound on their lag.
pub(super) fn status(observations: &Observations, leader: Option<u64>) -> Option<StandbyStatus> {
    let status_of = |node| {
        let mut responses = observations.members.iter().flat_map(|member| &member.status);
        responses.find(|status| status.node == node)
    };
    // A leader without a quorum may have been superseded, so its measurements are ignored.
    let of_leader = leader.and_then(status_of);
    let view = of_leader.unwrap_or(observations.newest()).standby.as_ref()?;
    let has_leader = of_leader.is_some();
    let describe = |standby: &StandbyLag| {
        let mut members = observations.first.members.iter();
        let member = members.find(|member| member.node == standby.node)?;
        let status = status_of(standby.node);
        let own = status.and_then(|status| status.standby.as_ref());
        Some(Standby {
            node: standby.node,
            name: member.name.clone(),
            zone: member.zone.clone(),
            counted: standby.counted,
            lag_ms: standby.lag_ms.filter(|_| has_leader),
            reachable: status.is_some(),
            obstacles: own.map(|own| own.obstacles.clone()).unwrap_or_default(),
            last: status.map(|status| status.last),
            applied_time_ms: own.map(|own| own.applied_time_ms),
            silence_ms: own.and_then(|own| own.silence_ms),
        })
    };
    let standbys: Vec<Standby> = view.standbys.iter().filter_map(describe).collect();
    let counted = view.standbys.iter().filter(|standby| standby.counted).count();
    let able = standbys
        .iter()
        .filter(|standby| standby.counted && standby.can_take_over());
    Some(StandbyStatus {
        leader,
        can_take_over: able.count() * 2 > counted,
        standbys,
        lag_ms: view.lag_ms.filter(|_| has_leader),
        lag_max_ms: view.lag_max_ms,
        suspended: view.suspended && has_leader,
    })
}

/// Returns the finding about the bound, which explains others.
pub(super) fn bound_finding(status: &StandbyStatus) -> Option<HealthFinding> {
    let bound_ms = status.lag_max_ms?;
    if status.suspended {
        let cause = format!(
            "writes, linearizable reads and calls are suspended, because a majority of the standbys lags by more than \
             standby-lag-max-ms ({bound_ms} ms)"
        );
        return Some(HealthFinding::new(HealthCode::StandbyLagExceeded, cause));
    }
    let cause = "standby-lag-max-ms is set but has no effect, because no standby has joined and caught up";
    let is_ineffective = !status.standbys.iter().any(|standby| standby.counted);
    is_ineffective.then(|| HealthFinding::new(HealthCode::StandbyBoundIneffective, cause))
}

/// Returns the findings about one standby. An unreachable one has the same finding as any other member.
pub(super) fn findings(standby: &Standby) -> impl Iterator<Item = HealthFinding> {
    let name = &standby.name;
    let lag_ms = standby
        .lag_ms
        .filter(|lag_ms| standby.reachable && *lag_ms > STANDBY_LAG_MS_MAX);
    let lagging = lag_ms.map(|lag_ms| {
        let cause = format!("standby {name} is {} behind", time(lag_ms as f64 / 1000.0));
        HealthFinding::new(HealthCode::StandbyLagging, cause)
    });
    let obstacles = standby.obstacles.iter().map(move |obstacle| {
        let cause = format!("standby {name} could not take over: {}", obstacle.cause);
        HealthFinding::new(HealthCode::StandbyNotReady, cause)
    });
    let findings = lagging.into_iter().chain(obstacles);
    findings.map(move |finding| finding.on_node(standby.node, name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{MemberObservation, Unreachable, evaluate};
    use super::*;
    use crate::wire::{HealthReport, NodeStandbyStatus, NodeStatus, StandbyObstacle};

    /// Evaluates a cluster with the voter 1 and the standbys 2, 3 and 4.
    fn report(change: impl FnOnce(&mut [MemberObservation; 4])) -> HealthReport {
        let members = [1, 2, 3, 4].map(|node| {
            json!({
                "node": node, "name": format!("n{node}"), "http_address": "", "peer_address": "", "voter": node == 1,
                "leader": node == 1, "binary": "0.5.0"
            })
        });
        let status = |node: u64| {
            let lag_ms = (node == 1).then_some(200);
            let standbys = [2, 3, 4].map(|node| json!({"node": node, "counted": true, "lag_ms": lag_ms}));
            let status = json!({
                "node": node, "name": format!("n{node}"), "cluster": "c", "binary": "0.5.0", "term": 2, "leader": 1,
                "level": 5, "role": if node == 1 { "leader" } else { "learner" }, "last": 9, "committed": 9, "applied": 9,
                "digest": "d", "members": members, "standby": {
                    "standbys": standbys, "lag_ms": lag_ms, "suspended": false, "obstacles": [], "applied_time_ms": 7,
                    "silence_ms": 50
                }
            });
            serde_json::from_value::<NodeStatus>(status).unwrap()
        };
        let ready = || serde_json::from_value(json!({"ok": true})).ok();
        let mut observed = [1, 2, 3, 4].map(|node| MemberObservation::new(status(node), ready()));
        change(&mut observed);
        evaluate(&Observations::new(status(2), observed.to_vec()))
    }

    fn view(member: &mut MemberObservation) -> &mut NodeStandbyStatus {
        member.status.as_mut().unwrap().standby.as_mut().unwrap()
    }

    fn stop(member: &mut MemberObservation) {
        (member.status, member.readiness) = (Err(Unreachable::Failed("refused".into())), None);
    }

    fn codes(report: &HealthReport) -> Vec<(HealthCode, Option<u64>)> {
        let findings = report.findings.iter();
        findings.map(|finding| (finding.code, finding.node)).collect()
    }

    #[test]
    fn majority_without_obstacles_can_take_over() {
        let obstruct = |member: &mut MemberObservation| {
            view(member).obstacles = vec![StandbyObstacle::new("endpoints".into(), "it has no endpoint".into())];
        };
        let healthy = report(|_| {});
        assert_eq!(codes(&healthy), []);
        let roles = healthy.overview.members.iter().map(|member| member.standby);
        assert!(roles.eq([false, true, true, true]));
        let one = report(|members| obstruct(&mut members[1]));
        assert_eq!(codes(&one), [(HealthCode::StandbyNotReady, Some(2))]);
        assert!(one.overview.standby.unwrap().can_take_over);
        let two = report(|members| {
            obstruct(&mut members[1]);
            stop(&mut members[2]);
        });
        assert!(!two.overview.standby.unwrap().can_take_over);
    }

    #[test]
    fn lag_and_bound_are_reported() {
        let lagging = |lag_ms| {
            codes(&report(|members| {
                view(&mut members[0]).standbys[1].lag_ms = Some(lag_ms)
            }))
        };
        assert_eq!(lagging(STANDBY_LAG_MS_MAX), []);
        assert_eq!(lagging(STANDBY_LAG_MS_MAX + 1), [(HealthCode::StandbyLagging, Some(3))]);
        let bounded = |change: fn(&mut NodeStandbyStatus)| {
            codes(&report(|members| {
                view(&mut members[0]).lag_max_ms = Some(1000);
                change(view(&mut members[0]));
            }))
        };
        assert_eq!(bounded(|_| {}), []);
        assert_eq!(
            bounded(|view| view.suspended = true),
            [(HealthCode::StandbyLagExceeded, None)]
        );
        assert_eq!(
            bounded(|view| view.standbys.clear()),
            [(HealthCode::StandbyBoundIneffective, None)]
        );
    }

    #[test]
    fn standbys_are_described_without_a_leader() {
        let report = report(|members| {
            stop(&mut members[0]);
            for member in members {
                member.readiness = serde_json::from_value(json!({"ok": false, "leader": false})).ok();
            }
        });
        let status = report.overview.standby.unwrap();
        assert_eq!((status.leader, status.lag_ms, status.can_take_over), (None, None, true));
        let first = &status.standbys[0];
        assert_eq!(
            (first.last, first.applied_time_ms, first.silence_ms),
            (Some(9), Some(7), Some(50))
        );
    }
}
