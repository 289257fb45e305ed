//! Checks the health of a cluster by querying its members directly.

use std::time::Duration;

use client::Admin;
use client::health::{self, Observations, Prober};
use client::wire::{
    ApplicationInfo, ChangeRecord, Health, HealthCode, HealthFinding, HealthReport, HealthSeverity, MemberHealth,
    NodeStatus, Readiness,
};
use environment::Environment;

use super::explanation::explain;

/// Timeout for requests that the cluster forwards to its successor.
const FORWARDED_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the listings while a member is stalled. The findings are then shown without them.
const STALLED_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the problems that make it unsafe to stop a node.
///
/// # Errors
/// No node responded.
pub async fn problems(admin: &Admin, environment: &Environment) -> anyhow::Result<Vec<String>> {
    let report = direct_report(admin, environment).await?;
    let blocking = report.findings.iter().filter(|it| blocks_restart(it));
    Ok(blocking
        .filter(|it| !concerns_optional_standby(it, &report))
        .map(summary)
        .collect())
}

/// Returns whether a finding is about a standby on which service does not depend, because the lag is not bounded.
fn concerns_optional_standby(finding: &HealthFinding, report: &HealthReport) -> bool {
    let unbounded = report
        .overview
        .standby
        .iter()
        .filter(|status| status.lag_max_ms.is_none());
    let mut standbys = unbounded.flat_map(|status| &status.standbys);
    standbys.any(|standby| Some(standby.node) == finding.node)
}

/// Returns whether a finding makes it unsafe to stop a node. Problems with timers, calls, credentials and the backup do not,
/// because a rolling restart may be how the operator fixes them.
pub fn blocks_restart(finding: &HealthFinding) -> bool {
    use HealthCode as C;
    let is_timers = matches!(finding.code, C::TimersLate | C::TimersFailed | C::TimersUncounted);
    let is_expiry = matches!(finding.code, C::CertificateExpiring | C::CaExpiring | C::TokenExpiring);
    let is_backup = matches!(
        finding.code,
        C::BackupLagging | C::BackupGap | C::BackupSnapshotOverdue | C::BackupLoss | C::TieringDamaged
    );
    let is_calls = matches!(finding.code, C::CallsFailed | C::CallsDelayed);
    // Unreadable rows are the same on every node, so stopping one changes nothing.
    let is_rows = finding.code == C::RowsUnreadable;
    // An unreachable voter has its own finding.
    if finding.code == C::TopologyDeviation {
        return false;
    }
    // A restart changes none of these, and they have no effect on the quorum.
    let is_readers = matches!(finding.code, C::EventsUnserved | C::PinIgnored | C::StreamHidden);
    if is_readers || matches!(finding.code, C::ErasureOverdue | C::EventsLost) {
        return false;
    }
    // A restart with other flags may be what a standby needs.
    if matches!(finding.code, C::StandbyNotReady | C::StandbyBoundIneffective) {
        return false;
    }
    finding.severity != HealthSeverity::Info && !is_timers && !is_rows && !is_calls && !is_expiry && !is_backup
}

/// Returns a member that has applied `entry`, or an unreachable voter that may have, if there is one.
///
/// # Errors
/// No node responded.
pub async fn member_past(admin: &Admin, environment: &Environment, entry: u64) -> anyhow::Result<Option<MemberHealth>> {
    let members = direct_report(admin, environment).await?.overview.members.into_iter();
    let past = |member: &MemberHealth| member.applied.map_or(member.voter, |applied| applied >= entry);
    Ok(members.into_iter().find(past))
}

/// Applies the health rules to responses that this machine collects. `roll` and `entry skip` act on individual members,
/// so they must not rely on another node's ability to reach them.
async fn direct_report(admin: &Admin, environment: &Environment) -> anyhow::Result<HealthReport> {
    let first = admin.node_status().await.map_err(explain)?;
    Ok(check_directly(admin, environment, first).await?.0)
}

/// Queries the members from this machine, starting with those that `first` lists, and applies the health rules.
///
/// # Errors
/// No node responded.
pub async fn check_directly(
    admin: &Admin,
    environment: &Environment,
    first: NodeStatus,
) -> anyhow::Result<(HealthReport, Listings)> {
    let mut observations = observe(admin, environment, &first, None).await;
    // The first node may have been offline, so its member list may be out of date.
    let ids = |status: &NodeStatus| status.members.iter().map(|member| member.node).collect::<Vec<_>>();
    if ids(observations.newest()) != ids(&first) {
        let newest = observations.newest().clone();
        observations = observe(admin, environment, &newest, None).await;
    }
    let leader = observations.responding_leader();
    let leader = leader.and_then(|leader| admin.at(&leader.http_address).ok());
    let source = leader.as_ref().unwrap_or(admin);
    let mut forwarded = None;
    if observations.statuses().any(|status| !status.served_at.is_empty()) {
        let listed = environment::timeout(environment, FORWARDED_TIMEOUT, Listings::fetch(source)).await;
        forwarded = listed.ok().and_then(Result::ok);
        observations.forwarding_fails = forwarded.is_none();
    }
    let listings = match forwarded {
        Some(listings) => listings,
        None if has_stall(&health::evaluate(&observations)) => {
            let listed = environment::timeout(environment, STALLED_TIMEOUT, Listings::fetch(&source.here())).await;
            listed.ok().and_then(Result::ok).unwrap_or_default()
        }
        None => Listings::fetch(&source.here()).await.map_err(explain)?,
    };
    observations.changes.clone_from(&listings.changes);
    observations.set_timers(source.http().get_json("/v1/status?failed_timers=true").await.ok());
    Ok((health::evaluate(&observations), listings))
}

/// The responses to `GET /v1/apps` and `GET /v1/changes`.
#[derive(Default)]
pub struct Listings {
    pub apps: Vec<ApplicationInfo>,
    pub changes: Vec<ChangeRecord>,
}

impl Listings {
    pub async fn fetch(admin: &Admin) -> Result<Listings, client::Error> {
        Ok(Listings {
            apps: admin.apps().await?.apps,
            changes: admin.changes().await?.changes,
        })
    }
}

/// Returns whether a member has stopped applying entries.
pub fn has_stall(report: &HealthReport) -> bool {
    report
        .findings
        .iter()
        .any(|finding| finding.code == HealthCode::MemberStalled)
}

/// Queries each member in the member list of `first`, directly from this machine.
pub async fn observe(
    admin: &Admin,
    environment: &Environment,
    first: &NodeStatus,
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

/// Formats a finding as one clause. The remedy is omitted if the cause quotes an error message that already includes a
/// remedy.
pub fn summary(finding: &HealthFinding) -> String {
    if health::cause_includes_remedy(finding.code) {
        finding.cause.clone()
    } else {
        format!("{}: {}", finding.cause, finding.remedy)
    }
}
