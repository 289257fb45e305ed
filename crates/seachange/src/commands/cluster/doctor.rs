//! `seachange doctor`: diagnoses which node is slow, and why.

use std::time::Duration;

use environment::Environment;
use serde_json::json;

use super::diagnosis;
use super::diagnosis::{Finding, Latency, NodeReport};
use super::log_time;
use crate::cli::connection::{ClusterFlags, explain};
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::cli::quantity::seconds_within;

/// Flags of `doctor`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Example:
  seachange doctor --at 127.0.0.1:7070

Samples every member twice, and reports one cause for each member that needs attention: unreachable, parked, disk space, fsync, apply,
network, clock, elections or not ready. The exit code is 1 if any member needs attention.")]
pub struct Arguments {
    /// Seconds between the two samples; the results cover this interval
    #[arg(long, default_value_t = 2, value_name = "SECONDS", value_parser = seconds_within::<0, 600>)]
    pub between: u32,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Arguments {
    /// Checks the members, and prints the findings.
    ///
    /// # Errors
    /// Fails if no node responds, or if a node needs attention.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let status = self.cluster.admin(&environment)?.status().await.map_err(explain)?;
        let between = Duration::from_secs(self.between.into());
        let nodes = diagnosis::check(&environment, &status, between).await;
        let findings = diagnosis::findings(&nodes);
        if self.cluster.json {
            output::json(&json!({"nodes": nodes, "findings": findings, "remarks": diagnosis::remarks(&nodes)}))?;
        } else {
            output::line(describe(&nodes, &findings))?;
        }
        if findings.is_empty() {
            return Ok(());
        }
        let what = format!("{} of {} nodes need attention", findings.len(), nodes.len());
        Err(CliError::failed(what, "docs/guides/monitoring.md explains what to do for each cause.").into())
    }
}

fn describe(nodes: &[NodeReport], findings: &[Finding]) -> String {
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
    let mut rows = vec![heading.map(str::to_owned).to_vec()];
    let shown = |times: Option<Latency>, part: fn(&Latency) -> f64| {
        let mark = |times: &Latency| if times.since_start { "*" } else { "" };
        let text = |times: Latency| format!("{}{}", diagnosis::time(part(&times)), mark(&times));
        times.map_or_else(|| "-".to_owned(), text)
    };
    let p50 = |times| shown(times, |times| times.p50_seconds);
    let p99 = |times| shown(times, |times| times.p99_seconds);
    let bytes = |bytes: Option<f64>| bytes.map_or_else(|| "-".to_owned(), diagnosis::bytes);
    for node in nodes {
        let role = match (node.answers, node.leads) {
            (false, _) => "silent",
            (true, true) => "leader",
            (true, false) => "follower",
        };
        rows.push(vec![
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
    let (found, remarks) = (
        findings.iter().map(|finding| finding.text.clone()),
        diagnosis::remarks(nodes),
    );
    let summary: Vec<String> = found.chain(remarks).collect();
    let summary = match summary[..] {
        [] => "No problems found: no node exceeds a threshold.".to_owned(),
        [..] => summary.join("\n"),
    };
    let table = output::columns(&rows);
    let note = if table.contains('*') {
        "* measured since the node started, because there was no such activity between the two samples\n"
    } else {
        ""
    };
    // Log time that is ahead of the clocks is not attributed to a node, and resolves itself.
    let ahead_ms = nodes.iter().map(|node| node.log_ahead_ms).max().unwrap_or(0);
    let ahead = log_time::ahead(ahead_ms).map_or_else(String::new, |text| format!("{text}\n"));
    format!("{table}\n{note}\n{ahead}{summary}")
}
