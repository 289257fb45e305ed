//! The rules for cluster health. This module is internal, and is not part of the supported API.
//!
//! A [`Prober`] collects [`Observations`] from the members, using only routes that every release serves. [`evaluate`]
//! is a pure function that turns them into a report. A node runs both for `GET /v1/health`, and the command line runs
//! both if it cannot use that route.

mod backup;
mod finding;
pub mod format;
mod observations;
mod overview;
mod performance;
mod probe;
mod rules;
mod scrape;
mod standby;
#[cfg(test)]
mod tests;
pub mod thresholds;
mod zones;

pub use backup::describe_backup;
pub use finding::cause_includes_remedy;
pub use observations::{MemberObservation, Observations, Unreachable};
pub use probe::{MEMBER_TIMEOUT, Prober, SAMPLE_SECONDS_MAX, observe_members, response_time_max};
pub use scrape::Scrape;
pub use zones::Zones;

use crate::wire::{HealthReport, HealthSeverity};

/// Applies all rules. The performance rules apply only if the observations include two samples of the metrics.
#[must_use]
pub fn evaluate(observations: &Observations) -> HealthReport {
    let overview = overview::of(observations);
    let metrics = performance::measure(observations);
    let mut findings = Vec::from_iter(overview.standby.as_ref().and_then(standby::bound_finding));
    findings.extend(rules::problems(observations, &overview, &metrics));
    let standbys = overview.standby.iter().flat_map(|status| &status.standbys);
    findings.extend(standbys.flat_map(standby::findings));
    for (member, observed) in metrics.iter().zip(&observations.members) {
        let scrape = observed.metrics.as_ref();
        let reserved_bytes = scrape.and_then(|scrape| scrape.value("seachange_disk_reserved_bytes", &[]));
        findings.extend(performance::findings(member, reserved_bytes));
    }
    findings.extend(backup::findings(&overview));
    findings.extend(rules::member_notices(observations));
    findings.extend(rules::notices(&overview));
    HealthReport {
        ok: findings.iter().all(|finding| finding.severity == HealthSeverity::Info),
        findings,
        node: observations.first.node,
        overview,
        rolling_since_ms: observations.newest().rolling_since_ms,
        metrics,
    }
}
