//! The output of `seachange status`: a health report, and the applications and changes.

use std::time::Duration;

use client::Admin;
use client::wire::{
    ChangeRecord, ChangeSummary, ClusterOverview, HealthFinding, HealthReport, HealthSeverity, MemberHealth,
};
use environment::Environment;
use serde::Serialize;
use server::operator::health::{Listings, check_directly, has_stall};

use crate::cli::connection::explain;
use crate::commands::apps::warnings;
use crate::commands::cluster::health;

/// The time after which the status is shown without the changes of other kinds.
const LISTING_TIMEOUT: Duration = Duration::from_secs(3);

/// The state of a cluster. Its JSON form is the output of `status --json`.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct View {
    /// Whether the cluster is healthy.
    pub ok: bool,
    /// The cluster's problems, one sentence each.
    #[serde(rename = "wrongs")]
    pub problems: Vec<String>,
    #[serde(flatten)]
    pub overview: ClusterOverview,
    pub applications: Vec<ApplicationView>,
    /// Changes in progress.
    pub changes: Vec<ChangeRecord>,
    /// Changes in progress that are not application changes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_changes: Vec<ChangeSummary>,
    /// Progress of `seachange roll`, if a rolling restart is in progress.
    pub roll: Option<RollView>,
    #[serde(skip)]
    pub findings: Vec<HealthFinding>,
}

/// Progress of a rolling restart.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct RollView {
    pub since_ms: u64,
    /// Names of the members that were restarted.
    pub done: Vec<String>,
    /// Names of the members that have not been restarted yet.
    pub left: Vec<String>,
}

impl RollView {
    fn of(since_ms: u64, members: &[MemberHealth], now_ms: u64) -> RollView {
        let is_done = |member: &&MemberHealth| {
            let started_ms = member.process_ms.map(|uptime_ms| now_ms.saturating_sub(uptime_ms));
            started_ms.is_some_and(|started_ms| started_ms >= since_ms)
        };
        let (done, left): (Vec<_>, Vec<_>) = members.iter().partition(is_done);
        let names = |members: Vec<&MemberHealth>| members.iter().map(|member| member.name.clone()).collect();
        RollView {
            since_ms,
            done: names(done),
            left: names(left),
        }
    }
}

/// An application and its active version.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct ApplicationView {
    pub name: String,
    #[serde(rename = "in_force")]
    pub active: Option<u32>,
    /// The change that can still be reverted, if any.
    pub reversible: Option<u64>,
    /// Problems with the application's rows. They are not listed among the cluster's problems, because those block
    /// `roll`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl View {
    /// Builds the view from a node's health report. If no node provides a conclusive report, applies the same health
    /// rules on this machine.
    ///
    /// # Errors
    /// No node responded.
    pub async fn gather(admin: &Admin, environment: &Environment) -> anyhow::Result<View> {
        let first = admin.node_status().await.map_err(explain)?;
        // A node does not test whether it can forward requests to the successor cluster, because the test would send
        // the caller's credentials to another cluster.
        let from_node = health::from_node(admin, &first, None).await;
        let from_node = from_node.filter(|report| report.overview.served_at.is_empty());
        let (report, listings) = match from_node {
            Some(report) if !has_stall(&report) && health::is_confirmed(&report, &first, environment).await => {
                (report, Listings::fetch(&admin.here()).await.map_err(explain)?)
            }
            from_node => {
                let (direct, listings) = check_directly(admin, environment, first).await?;
                (health::more_complete(from_node, direct), listings)
            }
        };
        let listed = environment::timeout(environment, LISTING_TIMEOUT, admin.here().change_summaries()).await;
        let mut other_changes = listed
            .ok()
            .and_then(Result::ok)
            .map_or_else(Vec::new, |list| list.changes);
        other_changes.retain(|change| change.kind != "application" && !change.stage.is_final());
        Ok(View {
            other_changes,
            ..View::of(report, listings, environment.clock.wall_ms())
        })
    }

    pub fn of(report: HealthReport, listings: Listings, now_ms: u64) -> View {
        let problems = report.findings.iter().filter(|it| it.severity != HealthSeverity::Info);
        let applications = listings.apps.into_iter().map(|app| ApplicationView {
            warnings: warnings::of(&app).into_iter().map(|it| it.summary).collect(),
            name: app.name,
            active: app.in_force,
            reversible: app.reversible,
        });
        let changes = listings.changes.into_iter().filter(|change| !change.stage.is_final());
        let roll = |since_ms| RollView::of(since_ms, &report.overview.members, now_ms);
        View {
            ok: report.ok,
            problems: problems.map(health::summary).collect(),
            applications: applications.collect(),
            changes: changes.collect(),
            other_changes: Vec::new(),
            roll: report.rolling_since_ms.map(roll),
            overview: report.overview,
            findings: report.findings,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::cluster::health::tests::{report, stop};

    #[test]
    fn json_fields_are_stable() {
        let view = serde_json::to_value(View::of(report(|_| {}), Listings::default(), 0)).unwrap();
        let fields = |object: &serde_json::Value| {
            let mut names: Vec<&str> = object.as_object().unwrap().keys().map(String::as_str).collect();
            names.sort_unstable();
            names.join(" ")
        };
        assert_eq!(
            fields(&view),
            "applications changes clients cluster committed elections failed_timers leader leader_http level \
             level_faults log_ahead_ms may_fail members ok roll served_at term timer_backlog wrongs"
        );
        assert_eq!(
            fields(&view["members"][0]),
            "applied binary clock_off_ms committed digest error http_address lag last name node not_ready parked \
             peer_address process_ms reachable refuses role voter"
        );
    }

    #[test]
    fn roll_progress_is_derived_from_uptime() {
        let roll = RollView::of(8_000, &report(|it| stop(it, 1)).overview.members, 10_000);
        assert_eq!(roll.done, ["n1"]);
        assert_eq!(roll.left, ["n2", "n3"]);
    }
}
