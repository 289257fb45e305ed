use std::time::Duration;

use serde_json::{Value, json};

use super::thresholds::*;
use super::*;
use crate::wire::HealthCode::*;
use crate::wire::{
    ConnectedClients, FailedTimers, Health, HealthCode, HealthFinding, Latency, MemberMetrics, NodeProblem, NodeStatus,
    Readiness, TimerBacklog,
};

/// Returns the status of one of three healthy voters, with only the fields that release 0.1.0 sends.
fn status(node: u64) -> NodeStatus {
    let members = [1, 2, 3].map(|node| {
        json!({
            "node": node, "name": format!("n{node}"), "http_address": "", "peer_address": "", "voter": true,
            "leader": node == 1, "binary": "0.1.0"
        })
    });
    let status = json!({
        "node": node, "name": format!("n{node}"), "cluster": "c", "binary": "0.1.0", "term": 2, "leader": 1, "level": 3,
        "role": if node == 1 { "leader" } else { "follower" }, "last": 20_000, "committed": 20_000, "applied": 20_000,
        "digest": "d-1", "members": members
    });
    serde_json::from_value(status).unwrap()
}

fn readiness(reason: Option<&str>, leader: Option<bool>, code: Option<HealthCode>) -> Option<Readiness> {
    let (ok, reason) = (reason.is_none(), reason.map(str::to_owned));
    Some(Readiness::new(Health { ok, reason, leader }, code))
}

fn report(change: impl FnOnce(&mut Observations)) -> HealthReport {
    let members = [1, 2, 3].map(|node| MemberObservation::new(status(node), readiness(None, None, None)));
    let mut observations = Observations::new(status(1), members.to_vec());
    change(&mut observations);
    evaluate(&observations)
}

/// Returns the code and the node of each finding.
fn check(change: impl FnOnce(&mut Observations)) -> Vec<(HealthCode, Option<u64>)> {
    let findings = report(change).findings.into_iter();
    findings.map(|finding| (finding.code, finding.node)).collect()
}

fn second(observations: &mut Observations) -> &mut NodeStatus {
    observations.members[1].status.as_mut().unwrap()
}

fn stop(member: &mut MemberObservation) {
    (member.status, member.readiness) = (Err(Unreachable::Failed("refused".into())), None);
}

#[test]
fn matching_members_are_healthy() {
    let report = report(|_| {});
    assert_eq!((report.ok, report.findings), (true, Vec::new()));
    assert_eq!((report.overview.leader, report.overview.may_fail), (Some(1), Some(1)));
}

#[test]
fn shared_notices_are_listed_once() {
    let notice = |code| NodeProblem::new(code, "soon".into());
    let findings = check(|it| {
        it.members[0].status.as_mut().unwrap().notices = vec![notice(CaExpiring), notice(Unrecognised)];
        it.members[1].status.as_mut().unwrap().notices = vec![notice(CaExpiring), notice(CertificateExpiring)];
    });
    assert_eq!(findings, [(CaExpiring, None), (CertificateExpiring, Some(2))]);
    assert!(!report(|it| it.members[0].status.as_mut().unwrap().notices = vec![notice(TokenExpiring)]).ok);
    assert!(report(|it| it.members[0].status.as_mut().unwrap().notices = vec![notice(LevelPending)]).ok);
}

#[test]
fn each_problem_has_its_code() {
    type Change = fn(&mut Observations);
    let cases: [(Change, HealthCode, Option<u64>); 8] = [
        (|it| stop(&mut it.members[1]), MemberUnreachable, Some(2)),
        (|it| second(it).parked = Some("why".into()), MemberParked, Some(2)),
        (|it| second(it).refuses = Some("why".into()), DiskFull, Some(2)),
        (|it| it.members[1].readiness = None, MemberNotReady, Some(2)),
        (|it| second(it).digest = "d-2".into(), DigestMismatch, None),
        (|it| second(it).troubles = vec!["why".into()], IntegrityProblem, None),
        (|it| it.forwarding_fails = true, ForwardingFailed, None),
        (|it| it.set_timers(None), TimersUncounted, None),
    ];
    for (change, code, node) in cases {
        assert_eq!(check(change), [(code, node)]);
        assert!(!report(change).ok, "{code:?}");
    }
}

#[test]
fn reported_problem_keeps_its_code() {
    let reporting = |code| {
        check(|it| {
            it.first.troubles = vec!["resolved since".into()];
            for member in &mut it.members {
                member.status.as_mut().unwrap().troubles = vec!["why".into()];
            }
            // The other members send no code, like those of an earlier release.
            it.members[1].status.as_mut().unwrap().problems = vec![NodeProblem::new(code, "why".into())];
            it.members[1].readiness = readiness(Some("why"), Some(true), Some(MemberNotReady));
        })
    };
    for code in [
        DuplicateNode,
        DigestMismatch,
        OwnershipUnresolved,
        MigrationBlocked,
        SuccessorUnavailable,
        CutoverIncomplete,
    ] {
        assert_eq!(reporting(code), [(code, None)]);
    }
    assert_eq!(reporting(Unrecognised), [(IntegrityProblem, None)]);
}

#[test]
fn stall_names_its_member() {
    let findings = check(|it| {
        second(it).troubles = vec!["why".into()];
        second(it).problems = vec![NodeProblem::new(HealthCode::MemberStalled, "why".into())];
    });
    assert_eq!(findings, [(HealthCode::MemberStalled, Some(2))]);
}

#[test]
fn waiting_member_keeps_its_reason() {
    let report = report(|it| {
        stop(&mut it.members[1]);
        it.members[1].readiness = readiness(Some("why"), None, Some(MemberNotReady));
    });
    assert_eq!(report.overview.members[1].not_ready.as_deref(), Some("why"));
}

#[test]
fn thresholds_are_exclusive() {
    type Set = fn(&mut Observations, u64);
    let cases: [(u64, Set, HealthCode); 5] = [
        (LAG_ENTRIES_MAX, |it, lag| second(it).applied -= lag, MemberLagging),
        (CLOCK_SKEW_MS_MAX, |it, ms| second(it).clock_off_ms = ms, ClockSkew),
        (CLOCK_SKEW_MS_MAX, |it, ms| second(it).log_ahead_ms = ms, LogTimeAhead),
        (ELECTIONS_MAX, |it, n| second(it).elections = n, FrequentElections),
        (
            TIMER_LAG_MS_MAX,
            |it, ms| it.timer_backlog = TimerBacklog::new(1, ms),
            TimersLate,
        ),
    ];
    for (limit, set, code) in cases {
        assert_eq!(check(|it| set(it, limit)), [], "{code:?}");
        assert_eq!(check(|it| set(it, limit + 1))[0].0, code);
    }
}

#[test]
fn notices_leave_the_cluster_healthy() {
    let report = report(|it| (it.first.level_faults, it.first.log_ahead_ms) = (vec!["why".into()], u64::MAX));
    let codes: Vec<HealthCode> = report.findings.iter().map(|finding| finding.code).collect();
    assert_eq!((report.ok, codes), (true, vec![LogTimeAhead, LevelFault]));
}

#[test]
fn findings_name_their_application() {
    let change = |stage: &str| {
        let blocker = json!({"node": 3, "name": "n3", "since_ms": 0, "what": "why"});
        let change = json!({
            "id": 5, "kind": "application", "application": "ledger", "to": 2, "stage": stage, "finalize": false,
            "blockers": [blocker], "readiness": [], "history": []
        });
        serde_json::from_value(change).unwrap()
    };
    let findings = report(|it| {
        it.changes = vec![change("preparing"), change("aborted")];
        it.failed_timers = Some(vec![FailedTimers::new("alarm".into(), 1, false)]);
    })
    .findings;
    let subjects: Vec<_> = findings
        .iter()
        .map(|it| (it.code, it.node, it.application.as_deref()))
        .collect();
    let expected = [
        (ChangeBlocked, Some(3), Some("ledger")),
        (TimersFailed, None, Some("alarm")),
    ];
    assert_eq!(subjects, expected);
    assert!(findings[1].remedy.contains("timers failed alarm"));
}

#[test]
fn scan_progress_is_not_a_finding() {
    for (code, count) in [
        ("checked_rows", 0),
        ("filled_index", 0),
        ("moved_rows", 0),
        ("rows", 0),
        ("unfit_rows", 1),
    ] {
        let change = json!({
            "id": 5, "kind": "application", "application": "ledger", "to": 2, "stage": "ready", "finalize": false,
            "blockers": [{"since_ms": 0, "code": code, "what": "why"}], "readiness": [], "history": []
        });
        let findings = check(|it| it.changes = vec![serde_json::from_value(change.clone()).unwrap()]);
        assert_eq!(findings.len(), count, "{code}");
    }
}

#[test]
fn only_abandoned_rehearsal_is_a_finding() {
    for (commands, count) in [(4, 0), (5, 1)] {
        let change = json!({
            "id": 5, "kind": "application", "application": "ledger", "to": 2, "stage": "ready", "finalize": false,
            "blockers": [{"since_ms": 0, "code": "rehearsal", "what": "why"}], "readiness": [], "history": [],
            "rehearsal": {
                "asked": {"commands": 5}, "commands": commands, "lasted_ms": 0, "differed": 0, "expected": 0, "trapped": 0,
                "nodes": [], "approved": false, "passed": false, "samples": []
            }
        });
        let findings = check(|it| it.changes = vec![serde_json::from_value(change.clone()).unwrap()]);
        assert_eq!(findings.len(), count, "{commands}");
    }
}

#[test]
fn old_level_needs_no_timer_count() {
    let findings = check(|it| {
        it.first.level = FAILED_TIMERS_LEVEL - 1;
        it.set_timers(None);
    });
    assert_eq!(findings, []);
}

#[test]
fn digests_are_compared_at_equal_indexes() {
    let report = report(|it| (second(it).applied, second(it).digest) = (19_000, "d-2".into()));
    assert_eq!((report.ok, report.overview.members[1].lag), (true, Some(1000)));
}

#[test]
fn highest_term_wins() {
    let overview = report(|it| (it.first.term, it.first.leader) = (1, None)).overview;
    assert_eq!((overview.term, overview.leader), (2, Some(1)));
}

#[test]
fn missing_leader_is_reported_once() {
    // The responses of this release, of 0.2.0 and of 0.1.0.
    for (leader, code) in [(Some(false), Some(NoLeader)), (Some(false), None), (None, None)] {
        let findings = check(|it| {
            it.members[0].readiness = readiness(Some("any wording"), leader, code);
            it.members[1..].iter_mut().for_each(stop);
        });
        let expected = [
            (NoLeader, None),
            (MemberUnreachable, Some(2)),
            (MemberUnreachable, Some(3)),
        ];
        assert_eq!(findings, expected);
    }
}

#[test]
fn own_problem_is_reported_without_a_leader() {
    let findings = check(|it| {
        it.first.members[2].drained = true;
        for (member, code) in it.members.iter_mut().zip([Some(NoLeader), Some(MemberNotReady), None]) {
            member.readiness = readiness(Some("why"), Some(false), code);
        }
    });
    let expected = [(NoLeader, None), (MemberNotReady, Some(2)), (MemberNotReady, Some(3))];
    assert_eq!(findings, expected);
}

#[test]
fn isolated_member_is_unready_and_adds_no_tolerance() {
    let isolate = |it: &mut Observations| it.members[2].readiness = readiness(Some("why"), Some(false), Some(NoLeader));
    assert_eq!(check(isolate), [(MemberNotReady, Some(3))]);
    assert_eq!(report(isolate).overview.may_fail, Some(0));
}

#[test]
fn joint_configuration_needs_both_majorities() {
    let may_fail = |new: &[u64]| {
        let report = report(|it| {
            stop(&mut it.members[2]);
            let statuses = it.members.iter_mut().flat_map(|member| &mut member.status);
            for status in statuses.chain([&mut it.first]) {
                status.joint_voters = vec![vec![1, 2, 3], new.to_vec()];
            }
        });
        report.overview.may_fail
    };
    assert_eq!([may_fail(&[2]), may_fail(&[2, 3])], [Some(0), None]);
}

#[test]
fn clients_are_counted_by_release() {
    let report = report(|it| {
        for (member, binary) in it.members.iter_mut().zip(["0.1.0", "0.2.0", "0.1.0"]) {
            let status = member.status.as_mut().unwrap();
            let (binary, connections) = (binary.into(), status.node);
            status.clients = vec![ConnectedClients { binary, connections }];
        }
        it.first = it.members[0].status.clone().unwrap();
    });
    assert_eq!(json!(report.overview.clients), json!({"0.1.0": 4, "0.2.0": 2}));
}

#[test]
fn samples_are_attributed_to_members() {
    let findings = check(|it| {
        let pages = [
            "seachange_peer_reached{peer=\"2\"} 0",
            "",
            "seachange_apply_lag_entries 1\nseachange_applied_index 7\nseachange_clock_off_seconds 60",
        ];
        for (member, page) in it.members.iter_mut().zip(pages) {
            member.metrics = Some(Scrape::read(page));
        }
        it.baseline = Some((it.members.clone(), Duration::from_secs(2)));
    });
    let expected = [(ClockSkew, Some(3)), (PeerUnreachable, Some(2)), (SlowApply, Some(3))];
    assert_eq!(findings, expected);
}

fn latency(p50_seconds: f64, p99_seconds: f64, count: f64, since_start: bool) -> Option<Latency> {
    Some(Latency {
        p50_seconds,
        p99_seconds,
        count,
        since_start,
    })
}

fn p99(seconds: f64) -> Option<Latency> {
    latency(0.001, seconds, SAMPLES_MIN, false)
}

fn diagnose(change: impl FnOnce(&mut MemberMetrics)) -> Vec<HealthCode> {
    diagnose_with_reserve(None, change)
}

fn diagnose_with_reserve(reserved: Option<f64>, change: impl FnOnce(&mut MemberMetrics)) -> Vec<HealthCode> {
    let mut member = MemberMetrics {
        answers: true,
        disk_total_bytes: Some(1.0),
        ..MemberMetrics::default()
    };
    change(&mut member);
    performance::findings(&member, reserved)
        .iter()
        .map(|it| it.code)
        .collect()
}

#[test]
fn performance_thresholds_are_exclusive() {
    type Set = fn(&mut MemberMetrics, f64);
    let cases: [(Set, HealthCode); 7] = [
        (|it, x| it.disk_free_bytes = Some(DISK_FREE_MIN / x), DiskSpaceLow),
        (|it, x| it.fsync = p99(FSYNC_SECONDS_MAX * x), SlowFsync),
        (|it, x| it.apply = p99(APPLY_SECONDS_MAX * x), SlowApply),
        (|it, x| it.apply_stood_seconds = Some(APPLY_SECONDS_MAX * x), SlowApply),
        (|it, x| it.apply_lag_entries = Some(APPLY_BACKLOG_MAX * x), SlowApply),
        (|it, x| it.heartbeat = p99(HEARTBEAT_SECONDS_MAX * x), SlowNetwork),
        (|it, x| it.append = p99(APPEND_SECONDS_MAX * x), SlowNetwork),
    ];
    for (set, code) in cases {
        assert_eq!(diagnose(|it| set(it, 1.0)), [], "{code:?}");
        assert_eq!(diagnose(|it| set(it, 1.01)), [code]);
    }
}

#[test]
fn low_space_counts_compaction_headroom() {
    let with_free = |free| diagnose_with_reserve(Some(0.4), |it| it.disk_free_bytes = Some(free));
    assert_eq!((with_free(0.45), with_free(0.55)), (vec![DiskSpaceLow], vec![]));
}

#[test]
fn root_cause_takes_precedence() {
    assert_eq!(diagnose(|it| (it.fsync, it.append) = (p99(0.2), p99(0.5))), [SlowFsync]);
    assert_eq!(
        diagnose(|it| (it.apply, it.parked) = (p99(9.0), Some("why".into()))),
        []
    );
}

#[test]
fn few_or_old_samples_need_stronger_evidence() {
    let (few, outlier) = (SAMPLES_MIN - 1.0, FSYNC_SECONDS_MAX * OUTLIER_FACTOR * 1.01);
    for (fsync, code) in [
        (latency(0.001, 0.2, few, false), HighLatency),
        (latency(0.1, 0.2, few, false), SlowFsync),
        (latency(0.001, outlier, few, false), SlowFsync),
        (latency(0.1, 0.2, SAMPLES_MIN, true), HighLatency),
        (latency(0.001, outlier, SAMPLES_MIN, true), SlowFsync),
        (latency(0.001, outlier, few, true), HighLatency),
    ] {
        assert_eq!(diagnose(|it| it.fsync = fsync), [code], "{fsync:?}");
    }
}

#[test]
fn consistently_slow_link_is_only_a_notice() {
    let distant = latency(1.0, JITTER_RATIO_MAX, SAMPLES_MIN, false);
    assert_eq!(diagnose(|it| it.heartbeat = distant), [HighLatency]);
}

#[test]
fn unknown_code_is_parsed() {
    let finding = json!({"code": "new_code", "severity": "info", "cause": "", "remedy": "", "new_field": 1});
    let finding: HealthFinding = serde_json::from_value(finding).unwrap();
    assert_eq!(finding.code, Unrecognised);
}

#[test]
fn guide_lists_every_code_with_its_severity() {
    let guide = include_str!("../../../../docs/guides/monitoring.md");
    let section = guide
        .split("\n### Finding codes\n")
        .nth(1)
        .unwrap()
        .split("\n#")
        .next()
        .unwrap();
    let rows = section.lines().filter(|line| line.starts_with("| `"));
    let mut codes = Vec::new();
    for cells in rows.map(|row| {
        row.split('|')
            .map(|cell| cell.trim_matches([' ', '`']))
            .collect::<Vec<_>>()
    }) {
        let code: HealthCode = serde_json::from_value(Value::from(cells[1])).unwrap();
        assert_eq!(json!(HealthFinding::new(code, "").severity), cells[2], "{code:?}");
        codes.push(code as usize);
    }
    // `Unrecognised` keeps its released number, so newer codes follow it.
    codes.push(Unrecognised as usize);
    codes.sort_unstable();
    assert_eq!(codes, (0..=StreamHidden as usize).collect::<Vec<_>>());
}

#[test]
fn only_ready_voters_protect_against_a_zone_loss() {
    let zones = |change: fn(&mut Observations)| {
        let report = report(|it| {
            for (member, zone) in it.first.members.iter_mut().zip(["x", "y", "z"]) {
                member.zone = zone.into();
            }
            change(it);
        });
        report
            .overview
            .zones
            .map(|zones| (zones.may_fail, zones.critical.concat()))
    };
    assert_eq!(report(|_| {}).overview.zones, None);
    assert_eq!(zones(|_| {}), Some((1, String::new())));
    let lags =
        |it: &mut Observations| it.members[1].readiness = readiness(Some("why"), Some(true), Some(MemberLagging));
    assert_eq!(zones(lags), Some((0, "xz".into())));
    let loses_learner = |it: &mut Observations| {
        let mut learner = it.first.members[0].clone();
        (learner.node, learner.voter) = (4, false);
        it.first.members.push(learner);
        it.members.push(it.members[0].clone());
        stop(&mut it.members[3]);
    };
    assert_eq!(zones(loses_learner), Some((1, String::new())));
}

#[test]
fn full_unready_voter_is_counted_once() {
    let findings = |full: usize| {
        check(|it| {
            for member in &mut it.members[1..=full] {
                member.status.as_mut().unwrap().refuses = Some("why".into());
                member.readiness = readiness(Some("it lags"), Some(true), Some(MemberLagging));
            }
        })
    };
    assert_eq!(findings(1), [(DiskFull, Some(2))]);
    assert_eq!(
        findings(2),
        [(DiskFull, Some(2)), (DiskFull, Some(3)), (DiskFull, None)]
    );
}
