//! The rules that compare two samples of the members' metrics.

use std::time::Duration;

use super::format::{bytes, time};
use super::thresholds::{
    APPEND_SECONDS_MAX, APPLY_BACKLOG_MAX, APPLY_SECONDS_MAX, DISK_FREE_MIN, FSYNC_SECONDS_MAX, HEARTBEAT_SECONDS_MAX,
    JITTER_RATIO_MAX, OUTLIER_FACTOR, SAMPLES_MIN,
};
use super::{MemberObservation, Observations, Scrape};
use crate::wire::{HealthCode, HealthFinding, Latency, Member, MemberMetrics, Role};

/// Returns the measurements of each member, or nothing if the metrics were not sampled.
pub(super) fn measure(observations: &Observations) -> Vec<MemberMetrics> {
    let Some((baseline, interval)) = &observations.baseline else {
        return Vec::new();
    };
    let samples = || baseline.iter().zip(&observations.members);
    let leader = samples().find(|(_, after)| leads(after));
    let leader = leader.and_then(|(before, after)| Some((before.metrics.as_ref(), after.metrics.as_ref()?)));
    let mut all = Vec::new();
    for (member, (before, after)) in observations.first.members.iter().zip(samples()) {
        let mut metrics = own_metrics(member, before.metrics.as_ref(), after, *interval);
        if let Some((before, after)) = leader.filter(|_| !metrics.leads) {
            let peer = member.node.to_string();
            let labels = [("peer", peer.as_str())];
            metrics.append = recent(before, after, "seachange_peer_append_seconds", &labels);
            metrics.heartbeat = recent(before, after, "seachange_peer_heartbeat_seconds", &labels);
            let reached = after.value("seachange_peer_reached", &labels);
            metrics.reached_by_leader = reached.map(|reached| reached > 0.0);
        }
        all.push(metrics);
    }
    all
}

fn leads(observed: &MemberObservation) -> bool {
    observed.status.as_ref().is_ok_and(|status| status.role == Role::Leader)
}

fn own_metrics(
    member: &Member,
    before: Option<&Scrape>,
    after: &MemberObservation,
    interval: Duration,
) -> MemberMetrics {
    let (status, scrape) = (after.status.as_ref().ok(), after.metrics.as_ref());
    let value = |name: &str| scrape?.value(name, &[]);
    let latency = |name: &str| recent(before, scrape?, name, &[]);
    let is_stalled = before.zip(scrape).is_some_and(|(before, after)| {
        let has_backlog = |scrape: &Scrape| scrape.value("seachange_apply_lag_entries", &[]) > Some(0.0);
        let applied = |scrape: &Scrape| scrape.value("seachange_applied_index", &[]);
        has_backlog(before) && has_backlog(after) && applied(before) == applied(after)
    });
    let readiness = status.and(after.readiness.as_ref());
    MemberMetrics {
        node: member.node,
        name: member.name.clone(),
        http: member.http_address.clone(),
        answers: status.is_some(),
        leads: leads(after),
        parked: status.and_then(|status| status.parked.clone()),
        not_ready: readiness.and_then(|readiness| readiness.health.reason.clone()),
        fsync: latency("seachange_log_fsync_seconds"),
        apply: latency("seachange_apply_entry_seconds"),
        apply_lag_entries: value("seachange_apply_lag_entries"),
        apply_stood_seconds: is_stalled.then_some(interval.as_secs_f64()),
        disk_free_bytes: value("seachange_disk_free_bytes"),
        disk_total_bytes: value("seachange_disk_total_bytes"),
        clock_off_seconds: value("seachange_clock_off_seconds"),
        log_ahead_ms: status.map_or(0, |status| status.log_ahead_ms),
        elections: status.map_or(0, |status| status.elections),
        memory_bytes: value("process_resident_memory_bytes"),
        ..MemberMetrics::default()
    }
}

/// Summarizes the samples between two scrapes, or all samples since startup if there were none.
fn recent(before: Option<&Scrape>, after: &Scrape, name: &str, labels: &[(&str, &str)]) -> Option<Latency> {
    let all = after.histogram(name, labels);
    let between = before.map(|before| all.since(&before.histogram(name, labels)));
    let between = between.filter(|between| between.count() > 0.0);
    let samples = between.as_ref().unwrap_or(&all);
    Some(Latency {
        p50_seconds: samples.quantile(0.5)?,
        p99_seconds: samples.quantile(0.99)?,
        count: samples.count(),
        since_start: between.is_none(),
    })
}

/// A health code and a description. The description is worded to follow the member's name in a sentence.
type Diagnosis = (HealthCode, String);

/// Returns the one cause that best explains a member's symptoms. If there is no such cause, returns a notice for each
/// high latency. `reserved_bytes` is the free space below which the member rejects writes.
pub(super) fn findings(member: &MemberMetrics, reserved_bytes: Option<f64>) -> Vec<HealthFinding> {
    // An unreachable or parked member is already reported by the status rules, and that condition explains its
    // measurements.
    let diagnoses = if !member.answers {
        Vec::new()
    } else if member.reached_by_leader == Some(false) {
        let condition = "responds at its HTTP address, but not to the leader";
        vec![(HealthCode::PeerUnreachable, condition.to_owned())]
    } else if member.parked.is_some() {
        Vec::new()
    } else {
        let mut causes = [fsync, apply, network].into_iter();
        let cause = disk_space(member, reserved_bytes).or_else(|| causes.find_map(|rule| rule(member)));
        cause.map_or_else(|| high_latencies(member), |cause| vec![cause])
    };
    let (node, name) = (member.node, &member.name);
    let diagnoses = diagnoses.into_iter();
    diagnoses
        .map(|(code, condition)| HealthFinding::new(code, format!("node {name} {condition}")).on_node(node, name))
        .collect()
}

fn disk_space(member: &MemberMetrics, reserved_bytes: Option<f64>) -> Option<Diagnosis> {
    let (free, total) = (member.disk_free_bytes?, member.disk_total_bytes?);
    // The space for a compaction can be a large part of the disk. Below it, the finding is `disk_full`.
    if let Some(reserved) = reserved_bytes
        && (reserved..reserved + (total * DISK_FREE_MIN).min(reserved)).contains(&free)
    {
        let condition = format!(
            "has {} free on its disk, and rejects writes below {}",
            bytes(free),
            bytes(reserved)
        );
        return Some((HealthCode::DiskSpaceLow, condition));
    }
    (free < total * DISK_FREE_MIN).then(|| {
        let (free, total, percent) = (bytes(free), bytes(total), DISK_FREE_MIN * 100.0);
        let condition = format!("has {free} of {total} free on its disk, less than {percent:.0}%");
        (HealthCode::DiskSpaceLow, condition)
    })
}

fn fsync(member: &MemberMetrics) -> Option<Diagnosis> {
    let excess = excess(member.fsync?, FSYNC_SECONDS_MAX)?;
    let condition = format!("has a slow disk (fdatasync takes {excess})");
    Some((HealthCode::SlowFsync, condition))
}

fn apply(member: &MemberMetrics) -> Option<Diagnosis> {
    let symptom = if let Some(excess) = member.apply.and_then(|apply| excess(apply, APPLY_SECONDS_MAX)) {
        format!("an entry takes {excess}")
    } else if let Some(stalled) = member
        .apply_stood_seconds
        .filter(|stalled| *stalled > APPLY_SECONDS_MAX)
    {
        format!("it has been stuck on one entry for at least {}", time(stalled))
    } else {
        let backlog = member.apply_lag_entries.filter(|lag| *lag > APPLY_BACKLOG_MAX)?;
        format!("{backlog} entries are waiting, more than {APPLY_BACKLOG_MAX}")
    };
    Some((HealthCode::SlowApply, format!("is slow to apply ({symptom})")))
}

fn network(member: &MemberMetrics) -> Option<Diagnosis> {
    let mut requests = [
        ("a heartbeat", member.heartbeat, HEARTBEAT_SECONDS_MAX),
        ("an append", member.append, APPEND_SECONDS_MAX),
    ]
    .into_iter();
    requests.find_map(|(request, latency, threshold)| {
        let unstable = latency.filter(|latency| latency.p99_seconds > latency.p50_seconds * JITTER_RATIO_MAX)?;
        let excess = excess(unstable, threshold)?;
        let condition = format!("has a slow link to the leader ({request} takes {excess})");
        Some((HealthCode::SlowNetwork, condition))
    })
}

/// Describes a latency that exceeds the threshold. Uses p99, or p50 if there are few samples.
fn excess(latency: Latency, threshold_seconds: f64) -> Option<String> {
    let (p50, p99) = (latency.p50_seconds, latency.p99_seconds);
    let is_outlier = p99 > threshold_seconds * OUTLIER_FACTOR;
    let measured = match (latency.since_start, latency.count < SAMPLES_MIN) {
        (false, false) if p99 > threshold_seconds => time(p99),
        (false, true) if p50 > threshold_seconds => time(p50),
        (false, true) if is_outlier => format!("up to {}", time(p99)),
        (true, false) if is_outlier => format!("up to {} since startup", time(p99)),
        _ => return None,
    };
    Some(format!("{measured}, more than {}", time(threshold_seconds)))
}

fn high_latencies(member: &MemberMetrics) -> Vec<Diagnosis> {
    let operations = [
        ("fsync", member.fsync, FSYNC_SECONDS_MAX),
        ("apply", member.apply, APPLY_SECONDS_MAX),
        ("heartbeat", member.heartbeat, HEARTBEAT_SECONDS_MAX),
        ("append", member.append, APPEND_SECONDS_MAX),
    ];
    let high = operations.into_iter().filter_map(|(operation, latency, threshold)| {
        let latency = latency.filter(|latency| latency.p99_seconds > threshold)?;
        let (p99, threshold, count) = (time(latency.p99_seconds), time(threshold), latency.count);
        let period = if latency.since_start {
            "since startup"
        } else {
            "in the interval"
        };
        let condition =
            format!("has a p99 of {p99} for {operation}, more than {threshold}, over {count} samples {period}");
        Some((HealthCode::HighLatency, condition))
    });
    high.collect()
}
