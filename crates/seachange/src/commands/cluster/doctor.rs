//! `seachange doctor`: diagnoses which node is slow, and why.

use std::time::Duration;

use client::health::format::{self, time};
use client::health::thresholds::ELECTIONS_MAX;
use client::wire::{HealthCode, HealthFinding, HealthReport, Latency, MemberMetrics};
use environment::Environment;
use serde::Serialize;
use serde_json::json;

use super::health;
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::cli::quantity::seconds_within;

/// The health codes that `doctor` reports for a node, each paired with the value of `cause` in the JSON output. They
/// are in priority order: a problem earlier in the list usually explains the later ones.
const CAUSES: [(HealthCode, &str); 8] = [
    (HealthCode::MemberUnreachable, "unreachable"),
    (HealthCode::PeerUnreachable, "unreachable"),
    (HealthCode::MemberParked, "parked"),
    (HealthCode::DiskSpaceLow, "disk_space"),
    (HealthCode::SlowFsync, "fsync"),
    (HealthCode::SlowApply, "apply"),
    (HealthCode::SlowNetwork, "network"),
    (HealthCode::ClockSkew, "clock"),
];

/// Flags of `doctor`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange doctor --at 127.0.0.1:7070

Samples every member twice, and reports one cause for each member that needs attention: unreachable, parked, disk space, fsync, apply,
network, clock, elections or not ready. The exit code is 1 if any member needs attention.")]
pub struct Arguments {
    /// Seconds between the two samples; the results cover this interval
    #[arg(long, alias = "between", default_value_t = 2, value_name = "SECONDS", value_parser = seconds_within::<0, 600>)]
    pub interval: u32,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Arguments {
    /// Checks the members, and prints the findings.
    ///
    /// # Errors
    /// Fails if no node responds, or if a node needs attention.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let (admin, seconds) = (self.cluster.admin(&environment)?, self.interval.into());
        let first = admin.node_status().await?;
        let report = match health::from_node(&admin, &first, Some(seconds)).await {
            Some(report) if health::is_confirmed(&report, &first, &environment).await => report,
            from_node => {
                let observations =
                    health::observe(&admin, &environment, &first, Some(Duration::from_secs(seconds))).await;
                health::more_complete(from_node, client::health::evaluate(&observations))
            }
        };
        let nodes = &report.metrics;
        let diagnose = |node| diagnose(node, &report.findings);
        let findings: Vec<Diagnosis> = nodes.iter().filter_map(diagnose).collect();
        let remarks = notices(&report, &findings);
        if self.cluster.json {
            let remarks: Vec<String> = missing_leader(&report).into_iter().chain(remarks).collect();
            output::json(&json!({"nodes": nodes, "findings": findings, "remarks": remarks}))?;
        } else {
            output::line(describe(&report, &findings, remarks))?;
        }
        if findings.is_empty() {
            return Ok(());
        }
        let what = format!("{} of {} nodes need attention", findings.len(), nodes.len());
        Err(CliError::failed(what, "docs/guides/monitoring.md explains what to do for each cause.").into())
    }
}

/// The one cause that best explains a node's symptoms.
#[derive(Debug, Serialize)]
struct Diagnosis {
    node: u64,
    name: String,
    cause: &'static str,
    text: String,
}

fn diagnose(node: &MemberMetrics, findings: &[HealthFinding]) -> Option<Diagnosis> {
    let find = |code, node| {
        let finding = findings.iter().find(|it| it.code == code && it.node == node);
        finding.map(health::summary)
    };
    let own = CAUSES
        .iter()
        .find_map(|(code, cause)| Some((*cause, find(*code, Some(node.node))?)));
    // All members observe about the same number of elections, so they are attributed to the leader.
    let elections = find(HealthCode::FrequentElections, None).filter(|_| node.leads && node.elections > ELECTIONS_MAX);
    let elections = elections.map(|text| ("elections", format!("node {} is the leader after {text}", node.name)));
    // The report attributes a missing leader to the cluster, but `doctor` lists every node that is not ready.
    let not_ready = node.not_ready.as_ref();
    let not_ready = not_ready.map(|reason| ("not_ready", format!("node {} is not ready: {reason}", node.name)));
    let (cause, text) = own.or(elections).or(not_ready)?;
    Some(Diagnosis {
        node: node.node,
        name: node.name.clone(),
        cause,
        text,
    })
}

/// Returns the finding that no leader has a quorum. It is reported separately, because any other problem of a node
/// takes precedence in that node's diagnosis.
fn missing_leader(report: &HealthReport) -> Option<String> {
    let finding = report.findings.iter().find(|it| it.code == HealthCode::NoLeader);
    finding.map(health::summary)
}

/// Returns the commands that occupy the applier, and the high latencies of the nodes that have no diagnosis.
fn notices(report: &HealthReport, diagnoses: &[Diagnosis]) -> Vec<String> {
    let latencies = report.findings.iter().filter(|it| it.code == HealthCode::HighLatency);
    let unexplained = latencies.filter(|finding| diagnoses.iter().all(|it| Some(it.node) != finding.node));
    let busy = report.findings.iter().filter(|it| it.code == HealthCode::ApplierBusy);
    busy.map(health::summary)
        .chain(unexplained.map(|finding| finding.cause.clone()))
        .collect()
}

fn describe(report: &HealthReport, diagnoses: &[Diagnosis], notices: Vec<String>) -> String {
    let heading = [
        "id",
        "name",
        "role",
        "fsync p50",
        "fsync p99",
        "apply p99",
        "apply lag",
        "append p99",
        "heartbeat p99",
        "disk free",
        "memory",
    ];
    let mut rows = Vec::new();
    let shown = |times: Option<Latency>, part: fn(&Latency) -> f64| {
        let mark = |times: &Latency| if times.since_start { "*" } else { "" };
        let text = |times: Latency| format!("{}{}", time(part(&times)), mark(&times));
        times.map_or_else(|| "-".to_owned(), text)
    };
    let p50 = |times| shown(times, |times| times.p50_seconds);
    let p99 = |times| shown(times, |times| times.p99_seconds);
    let bytes = |bytes: Option<f64>| bytes.map_or_else(|| "-".to_owned(), format::bytes);
    for node in &report.metrics {
        let role = match (node.answers, node.leads) {
            (false, _) => "UNREACHABLE",
            (true, true) => "leader",
            (true, false) => "follower",
        };
        rows.push([
            node.node.to_string(),
            node.name.clone(),
            role.to_owned(),
            p50(node.fsync),
            p99(node.fsync),
            p99(node.apply),
            node.apply_lag_entries
                .map_or_else(|| "-".to_owned(), |lag| format!("{lag:.0}")),
            p99(node.append),
            p99(node.heartbeat),
            bytes(node.disk_free_bytes),
            bytes(node.memory_bytes),
        ]);
    }
    let causes = diagnoses.iter().map(|it| it.text.clone());
    let summary: Vec<String> = missing_leader(report)
        .into_iter()
        .chain(causes)
        .chain(notices)
        .collect();
    let summary = match summary[..] {
        [] => "No problems found: no node exceeds a threshold.".to_owned(),
        [..] => summary.join("\n"),
    };
    let table = output::table(heading, rows);
    let note = if table.contains('*') {
        "* measured since the node started, because there was no such activity between the two samples\n"
    } else {
        ""
    };
    let ahead = health::notes(&report.findings)
        .map(|text| format!("\n{text}"))
        .collect::<String>();
    format!("{table}\n{note}\n{summary}{ahead}")
}

#[cfg(test)]
mod tests {
    use client::health::{Observations, Scrape};

    use super::*;
    use crate::commands::cluster::health::tests::{report, stop};

    /// Returns the node and the cause of each diagnosis.
    fn check(change: impl FnOnce(&mut Observations)) -> Vec<(u64, &'static str)> {
        let report = report(|it| {
            change(it);
            it.baseline = Some((it.members.clone(), Duration::ZERO));
        });
        let diagnoses = report
            .metrics
            .iter()
            .filter_map(|node| diagnose(node, &report.findings));
        diagnoses.map(|it| (it.node, it.cause)).collect()
    }

    #[test]
    fn each_node_gets_its_first_cause() {
        assert_eq!(check(|_| {}), []);
        let causes = check(|it| {
            for status in it.members.iter_mut().flat_map(|member| &mut member.status) {
                status.elections = ELECTIONS_MAX + 1;
            }
            stop(it, 1);
            let page = "seachange_disk_free_bytes 1\nseachange_disk_total_bytes 100\nseachange_clock_off_seconds 60";
            it.members[2].metrics = Some(Scrape::read(page));
        });
        assert_eq!(causes, [(1, "elections"), (2, "unreachable"), (3, "disk_space")]);
    }

    #[test]
    fn lost_quorum_is_reported_first() {
        assert_eq!(missing_leader(&report(|_| {})), None);
        let report = report(|it| {
            for position in [1, 2] {
                stop(it, position);
                it.members[position].readiness = None;
            }
            let response = json!({"ok": false, "reason": "why", "leader": false, "code": "no_leader"});
            it.members[0].readiness = serde_json::from_value(response).unwrap();
            let page = "seachange_disk_free_bytes 1\nseachange_disk_total_bytes 100";
            it.members[0].metrics = Some(Scrape::read(page));
            it.baseline = Some((it.members.clone(), Duration::ZERO));
        });
        let diagnosis = diagnose(&report.metrics[0], &report.findings).unwrap();
        assert_eq!(diagnosis.cause, "disk_space");
        let expected = format!("\n\n{}\n{}", missing_leader(&report).unwrap(), diagnosis.text);
        let text = describe(&report, &[diagnosis], Vec::new());
        assert!(text.ends_with(&expected), "{text}");
    }

    #[test]
    fn nodes_without_a_leader_are_not_ready() {
        let response = json!({"ok": false, "reason": "why", "leader": false, "code": "no_leader"});
        let causes = check(|it| {
            for member in &mut it.members {
                member.readiness = serde_json::from_value(response.clone()).unwrap();
            }
        });
        assert_eq!(causes, [1, 2, 3].map(|node| (node, "not_ready")));
    }
}
