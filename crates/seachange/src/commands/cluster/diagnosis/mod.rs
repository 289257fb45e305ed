//! Diagnoses slow nodes by scraping every member's metrics twice and comparing them with fixed thresholds.

mod findings;
mod scrape;

use std::time::Duration;

use client::wire::{Member, Role, Status};
use environment::Environment;
use serde::Serialize;

use crate::cli::connection;
pub use findings::{Cause, ELECTIONS_MAX, Finding, bytes, findings, remarks, time};
pub use scrape::{Histogram, Scrape};

/// The measurements of one member. Unknown values are `None`.
#[derive(Debug, Clone, PartialEq, Default, Serialize)]
pub struct NodeReport {
    /// The node's id.
    pub node: u64,
    /// The node's name.
    pub name: String,
    /// The node's HTTP address.
    pub http: String,
    /// Whether the node responded.
    pub answers: bool,
    /// Whether the node is the leader.
    pub leads: bool,
    /// The reason why the node is parked, if it is.
    pub parked: Option<String>,
    /// The reason why the node's readiness check fails, if it does.
    pub not_ready: Option<String>,
    /// Latency of `fdatasync` on the log.
    pub fsync: Option<Latency>,
    /// Time to apply one entry.
    pub apply: Option<Latency>,
    /// Number of entries that are committed but not yet applied.
    pub apply_lag_entries: Option<f64>,
    /// Seconds for which the node applied nothing although entries were pending.
    pub apply_stood_seconds: Option<f64>,
    /// Latency of the leader's appends to this node, including the node's sync.
    pub append: Option<Latency>,
    /// Round-trip time of the leader's heartbeats to this node. It involves no disk I/O.
    pub heartbeat: Option<Latency>,
    /// Whether the node responded to the leader's most recent request.
    pub reached_by_leader: Option<bool>,
    /// Free disk space.
    pub disk_free_bytes: Option<f64>,
    /// Total disk size.
    pub disk_total_bytes: Option<f64>,
    /// Offset of the node's clock from the clocks of most voters.
    pub clock_off_seconds: Option<f64>,
    /// Number of elections that the node saw in the last ten minutes.
    pub elections: u64,
    /// Milliseconds by which log time is ahead of the clocks.
    pub log_ahead_ms: u64,
    /// Resident memory of the process.
    pub memory_bytes: Option<f64>,
}

/// A latency summary.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Latency {
    /// The median.
    pub p50_seconds: f64,
    /// The 99th percentile.
    pub p99_seconds: f64,
    /// Number of samples.
    pub count: f64,
    /// Whether the samples cover the node's whole uptime, because there were none between the two scrapes.
    pub since_start: bool,
}

/// With fewer samples than this, p99 is simply the slowest sample.
const COUNT_MIN: f64 = 20.0;
/// Factor by which p99 must exceed the threshold to count when the samples are old or few.
const OUTLIER_FACTOR: f64 = 10.0;

impl Latency {
    /// Returns the formatted latency if it exceeds the threshold. Uses p99, or p50 if there are few samples.
    #[must_use]
    pub fn exceeding(&self, threshold_seconds: f64) -> Option<String> {
        let (p50, p99) = (self.p50_seconds, self.p99_seconds);
        let is_far = p99 > threshold_seconds * OUTLIER_FACTOR;
        match (self.since_start, self.count < COUNT_MIN) {
            (false, false) if p99 > threshold_seconds => Some(time(p99)),
            (false, true) if p50 > threshold_seconds => Some(time(p50)),
            (false, true) if is_far => Some(format!("up to {}", time(p99))),
            (true, false) if is_far => Some(format!("up to {} (since startup)", time(p99))),
            _ => None,
        }
    }
}

/// One member's responses in one round of scraping.
struct Sample {
    status: Option<Status>,
    scrape: Option<Scrape>,
    not_ready: Option<String>,
}

/// Scrapes every member of the cluster twice, with a pause of `between`.
pub async fn check(environment: &Environment, status: &Status, between: Duration) -> Vec<NodeReport> {
    let before = round(environment, status).await;
    environment.sleep(between).await;
    let after = round(environment, status).await;
    let leads = |sample: &Sample| sample.status.as_ref().is_some_and(|status| status.role == Role::Leader);
    let leader = after.iter().position(leads);
    let leader_scrapes = leader.map(|leader| (before[leader].scrape.as_ref(), after[leader].scrape.as_ref()));
    let members = status.members.iter().zip(before.iter().zip(&after));
    members
        .map(|(member, (before, after))| {
            let mut checked = from_own_metrics(member, before, after, between);
            if let Some((before, Some(after))) = leader_scrapes
                && !checked.leads
            {
                add_leader_metrics(&mut checked, before, after);
            }
            checked
        })
        .collect()
}

async fn round(environment: &Environment, of: &Status) -> Vec<Sample> {
    let samples = of.members.iter().map(|member| async {
        let address = &member.http_address;
        let status = connection::status_of(address, environment).await;
        // Another node may be using the member's address by now.
        let status = status.filter(|status| connection::is_from_member(status, member, &of.cluster));
        let (scrape, health) = match &status {
            Some(_) => futures::join!(
                connection::metrics_of(address, environment),
                connection::health_of(address, environment)
            ),
            None => (None, None),
        };
        Sample {
            status,
            scrape: scrape.map(|text| Scrape::read(&text)),
            not_ready: health.and_then(|health| health.reason),
        }
    });
    futures::future::join_all(samples).await
}

/// Builds a report from a member's own status and metrics.
fn from_own_metrics(member: &Member, before: &Sample, after: &Sample, between: Duration) -> NodeReport {
    let scrape = after.scrape.as_ref();
    let value = |name: &str| scrape.and_then(|scrape| scrape.value(name, &[]));
    let times = |name: &str| recent(before.scrape.as_ref(), scrape?, name, &[]);
    let is_stalled = before.scrape.as_ref().zip(scrape).is_some_and(|(before, after)| {
        let waits = |scrape: &Scrape| scrape.value("seachange_apply_lag_entries", &[]) > Some(0.0);
        let applied = |scrape: &Scrape| scrape.value("seachange_applied_index", &[]);
        waits(before) && waits(after) && applied(before) == applied(after)
    });
    NodeReport {
        node: member.node,
        name: member.name.clone(),
        http: member.http_address.clone(),
        answers: after.status.is_some(),
        leads: after.status.as_ref().is_some_and(|status| status.role == Role::Leader),
        parked: after.status.as_ref().and_then(|status| status.parked.clone()),
        not_ready: after.not_ready.clone(),
        fsync: times("seachange_log_fsync_seconds"),
        apply: times("seachange_apply_entry_seconds"),
        apply_lag_entries: value("seachange_apply_lag_entries"),
        apply_stood_seconds: is_stalled.then_some(between.as_secs_f64()),
        disk_free_bytes: value("seachange_disk_free_bytes"),
        disk_total_bytes: value("seachange_disk_total_bytes"),
        clock_off_seconds: value("seachange_clock_off_seconds"),
        log_ahead_ms: after.status.as_ref().map_or(0, |status| status.log_ahead_ms),
        elections: after.status.as_ref().map_or(0, |status| status.elections),
        memory_bytes: value("process_resident_memory_bytes"),
        ..NodeReport::default()
    }
}

/// Adds the leader's measurements of a member to its report.
fn add_leader_metrics(checked: &mut NodeReport, before: Option<&Scrape>, after: &Scrape) {
    let peer = checked.node.to_string();
    let labels = [("peer", peer.as_str())];
    checked.append = recent(before, after, "seachange_peer_append_seconds", &labels);
    checked.heartbeat = recent(before, after, "seachange_peer_heartbeat_seconds", &labels);
    checked.reached_by_leader = after
        .value("seachange_peer_reached", &labels)
        .map(|reached| reached > 0.0);
}

/// Summarizes the samples between two scrapes, or all samples since startup if there were none.
fn recent(before: Option<&Scrape>, after: &Scrape, name: &str, labels: &[(&str, &str)]) -> Option<Latency> {
    let all = after.histogram(name, labels);
    let between = before.map(|before| all.since(&before.histogram(name, labels)));
    let between = between.filter(|between| between.count() > 0.0);
    let (shown, since_start) = match &between {
        Some(between) => (between, false),
        None => (&all, true),
    };
    Some(Latency {
        p50_seconds: shown.quantile(0.5)?,
        p99_seconds: shown.quantile(0.99)?,
        count: shown.count(),
        since_start,
    })
}
