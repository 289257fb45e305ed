//! Which node is slow, and why: every member's measures, taken twice, and what they say by fixed thresholds.

mod findings;
mod scrape;

use std::time::Duration;

use client::wire::{Member, Role, Status};
use environment::Environment;
use serde::Serialize;

use crate::connection;
pub use findings::{Cause, ELECTIONS_MAX, Finding, bytes, findings, remarks, time};
pub use scrape::{Histogram, Scrape};

/// What one member shows. What is not known is none.
#[derive(Debug, Clone, PartialEq, Default, Serialize)]
pub struct Checked {
    /// Its id.
    pub node: u64,
    /// Its name.
    pub name: String,
    /// Where it serves HTTP.
    pub http: String,
    /// Whether it answered.
    pub answers: bool,
    /// Whether it leads.
    pub leads: bool,
    /// Why it does not apply, if it is parked.
    pub parked: Option<String>,
    /// The reason that its readiness check fails.
    pub not_ready: Option<String>,
    /// Its fdatasyncs of the log.
    pub fsync: Option<Times>,
    /// Its entries, applied.
    pub apply: Option<Times>,
    /// Entries committed and not yet applied.
    pub apply_lag_entries: Option<f64>,
    /// For how many seconds it has applied nothing although entries waited.
    pub apply_stood_seconds: Option<f64>,
    /// Appends of the leader to it, until they were durable there.
    pub append: Option<Times>,
    /// Heartbeats of the leader to it, until they were answered: no disk is part of that.
    pub heartbeat: Option<Times>,
    /// Whether it answered the leader when that last talked to it.
    pub reached_by_leader: Option<bool>,
    /// Bytes free on its disk.
    pub disk_free_bytes: Option<f64>,
    /// Bytes of its disk.
    pub disk_total_bytes: Option<f64>,
    /// Seconds between its clock and what most voters' clocks show.
    pub clock_off_seconds: Option<f64>,
    /// Elections that it saw in the last ten minutes.
    pub elections: u64,
    /// Milliseconds by which log time is ahead of the clocks.
    pub log_ahead_ms: u64,
    /// Memory that it holds.
    pub memory_bytes: Option<f64>,
}

/// How long something took.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Times {
    /// Half of them took at most so long.
    pub p50_seconds: f64,
    /// 99 of 100 did.
    pub p99_seconds: f64,
    /// How many they are.
    pub count: f64,
    /// They are all since the node's start, because none came between the two looks.
    pub since_start: bool,
}

/// With fewer than these, p99 is the one slowest.
const COUNT_MIN: f64 = 20.0;
/// What is old, or was the slowest of few, counts from so many thresholds on.
const FAR_PAST: f64 = 10.0;

impl Times {
    /// How long it took, for people, if that is more than a threshold: p99, or p50 of few.
    #[must_use]
    pub fn past(&self, threshold_seconds: f64) -> Option<String> {
        let (p50, p99) = (self.p50_seconds, self.p99_seconds);
        let is_far = p99 > threshold_seconds * FAR_PAST;
        match (self.since_start, self.count < COUNT_MIN) {
            (false, false) if p99 > threshold_seconds => Some(time(p99)),
            (false, true) if p50 > threshold_seconds => Some(time(p50)),
            (false, true) if is_far => Some(format!("up to {}", time(p99))),
            (true, false) if is_far => Some(format!("up to {} (since its start)", time(p99))),
            _ => None,
        }
    }
}

/// What a member gave in one round.
struct Answer {
    status: Option<Status>,
    scrape: Option<Scrape>,
    not_ready: Option<String>,
}

/// Looks at every member of `status`'s cluster, twice with `between` in between.
pub async fn check(environment: &Environment, status: &Status, between: Duration) -> Vec<Checked> {
    let before = round(environment, status).await;
    environment.sleep(between).await;
    let after = round(environment, status).await;
    let leads = |answer: &Answer| answer.status.as_ref().is_some_and(|status| status.role == Role::Leader);
    let leader = after.iter().position(leads);
    let leader_scrapes = leader.map(|leader| (before[leader].scrape.as_ref(), after[leader].scrape.as_ref()));
    let members = status.members.iter().zip(before.iter().zip(&after));
    members
        .map(|(member, (before, after))| {
            let mut checked = of_itself(member, before, after, between);
            if let Some((before, Some(after))) = leader_scrapes
                && !checked.leads
            {
                of_leader(&mut checked, before, after);
            }
            checked
        })
        .collect()
}

async fn round(environment: &Environment, of: &Status) -> Vec<Answer> {
    let asked = of.members.iter().map(|member| async {
        let address = &member.http_address;
        let status = connection::status_of(address, environment).await;
        // Another node may have its address by now.
        let status = status.filter(|status| connection::is_of(status, member, &of.cluster));
        let (scrape, health) = match &status {
            Some(_) => futures::join!(
                connection::metrics_of(address, environment),
                connection::health_of(address, environment)
            ),
            None => (None, None),
        };
        Answer {
            status,
            scrape: scrape.map(|text| Scrape::read(&text)),
            not_ready: health.and_then(|health| health.reason),
        }
    });
    futures::future::join_all(asked).await
}

/// What a member says of itself.
fn of_itself(member: &Member, before: &Answer, after: &Answer, between: Duration) -> Checked {
    let scrape = after.scrape.as_ref();
    let value = |name: &str| scrape.and_then(|scrape| scrape.value(name, &[]));
    let times = |name: &str| recent(before.scrape.as_ref(), scrape?, name, &[]);
    let stands = before.scrape.as_ref().zip(scrape).is_some_and(|(before, after)| {
        let waits = |scrape: &Scrape| scrape.value("seachange_apply_lag_entries", &[]) > Some(0.0);
        let applied = |scrape: &Scrape| scrape.value("seachange_applied_index", &[]);
        waits(before) && waits(after) && applied(before) == applied(after)
    });
    Checked {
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
        apply_stood_seconds: stands.then_some(between.as_secs_f64()),
        disk_free_bytes: value("seachange_disk_free_bytes"),
        disk_total_bytes: value("seachange_disk_total_bytes"),
        clock_off_seconds: value("seachange_clock_off_seconds"),
        log_ahead_ms: after.status.as_ref().map_or(0, |status| status.log_ahead_ms),
        elections: after.status.as_ref().map_or(0, |status| status.elections),
        memory_bytes: value("process_resident_memory_bytes"),
        ..Checked::default()
    }
}

/// What the leader says of a member.
fn of_leader(checked: &mut Checked, before: Option<&Scrape>, after: &Scrape) {
    let peer = checked.node.to_string();
    let labels = [("peer", peer.as_str())];
    checked.append = recent(before, after, "seachange_peer_append_seconds", &labels);
    checked.heartbeat = recent(before, after, "seachange_peer_heartbeat_seconds", &labels);
    checked.reached_by_leader = after
        .value("seachange_peer_reached", &labels)
        .map(|reached| reached > 0.0);
}

/// What came between two looks; all since the start where nothing did.
fn recent(before: Option<&Scrape>, after: &Scrape, name: &str, labels: &[(&str, &str)]) -> Option<Times> {
    let all = after.histogram(name, labels);
    let between = before.map(|before| all.since(&before.histogram(name, labels)));
    let between = between.filter(|between| between.count() > 0.0);
    let (shown, since_start) = match &between {
        Some(between) => (between, false),
        None => (&all, true),
    };
    Some(Times {
        p50_seconds: shown.quantile(0.5)?,
        p99_seconds: shown.quantile(0.99)?,
        count: shown.count(),
        since_start,
    })
}
