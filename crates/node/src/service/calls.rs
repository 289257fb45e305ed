//! The health and the metrics of calls to other systems.

use std::time::Duration;

use environment::metrics::Page;
use machine::{CallOverview, Problem, ProblemKind};

use super::handle::Handle;
use crate::state::applied_state::AppliedSummary;

/// The age from which a pending call is reported as delayed.
const DELAYED_AFTER: Duration = Duration::from_secs(15 * 60);

impl Handle {
    pub(super) fn overview_of_calls(&self) -> CallOverview {
        let (state, mut oldest) = (self.applied_state.calls(), self.calls.oldest());
        let counts = state.by_endpoint();
        // The calls may have ended since the executor last looked.
        oldest.retain(|(application, endpoint), _| {
            let counts = counts.get(&(application.as_str(), endpoint.as_str()));
            counts.is_some_and(|counts| counts.pending > 0)
        });
        CallOverview { state, oldest }
    }

    /// Returns the problems with calls. Only the leader of the serving cluster reports them.
    pub(super) fn call_problems(&self, summary: &AppliedSummary) -> Vec<Problem> {
        let (catalog, mut problems) = (&summary.catalog, Vec::new());
        if summary.calls.routes.is_empty() || !self.group.is_leader() || !catalog.serves() {
            return problems;
        }
        for (route, counts) in &summary.calls.routes {
            if let Some((command, version)) = &route.then
                && counts.pending > 0
                && catalog.holds_calls(route)
            {
                problems.push(ProblemKind::CallsDelayed.with(format!(
                    "the calls of {} to {} are held until a version accepts their results with {command} (payload \
                     version {version}): {} pending",
                    route.application, route.endpoint, counts.pending
                )));
            }
        }
        let oldest = self.calls.oldest();
        for ((application, endpoint), counts) in summary.calls.by_endpoint() {
            if counts.failed > 0 {
                let message = format!("{application} has failed calls to {endpoint}: {}", counts.failed);
                problems.push(ProblemKind::CallsFailed.with(message));
            }
            let oldest = oldest.get(&(application.to_owned(), endpoint.to_owned()));
            let oldest = oldest.filter(|oldest| Duration::from_millis(oldest.age_ms) > DELAYED_AFTER);
            let reason = if counts.pending == 0 || catalog.is_precopied(application) {
                continue;
            } else if catalog.withholds_calls(application) {
                format!("they are held until `seachange app timers resume-held {application}` or `cancel-held`")
            } else if catalog.cluster.calls.pauses(endpoint) {
                "they are paused until `seachange call resume`".to_owned()
            } else if !catalog.serves_application(application) {
                "the application is not in service".to_owned()
            } else if let Some(obstacle) = self.calls.endpoints.obstacle(endpoint, application) {
                format!("the leader cannot send them, because {obstacle}")
            } else if let Some(oldest) = oldest {
                let error = oldest.last_error.as_deref().unwrap_or("none");
                format!(
                    "the oldest has waited {} min, last error: {error}",
                    oldest.age_ms / 60_000
                )
            } else {
                continue;
            };
            let message = format!("the calls of {application} to {endpoint} are delayed: {reason}");
            problems.push(ProblemKind::CallsDelayed.with(message));
        }
        problems
    }

    pub(super) fn call_metrics(&self, page: &mut Page) {
        let CallOverview { state, mut oldest } = self.overview_of_calls();
        let mut counts = state.by_endpoint();
        // After a handover, the remaining rows are outdated copies that cannot be cancelled.
        if self.applied_state.catalog().cluster.service.successor().is_some() {
            counts.clear();
            oldest.clear();
        }
        let labels = |application, endpoint| [("application", application), ("endpoint", endpoint)];
        let mut gauge = page.gauge("seachange_calls_pending", "Calls that have no result yet.");
        for (&(application, endpoint), counts) in &counts {
            gauge.of(&labels(application, endpoint), counts.pending);
        }
        let help = "Calls whose result the application has not accepted.";
        let mut gauge = page.gauge("seachange_calls_failed", help);
        for (&(application, endpoint), counts) in &counts {
            gauge.of(&labels(application, endpoint), counts.failed);
        }
        let help = "Age of the oldest pending call. Only the leader reports it.";
        let mut gauge = page.gauge("seachange_calls_oldest_seconds", help);
        for ((application, endpoint), oldest) in &oldest {
            gauge.of(&labels(application, endpoint), oldest.age_ms as f64 / 1000.0);
        }
        let control = &self.applied_state.catalog().cluster.calls;
        page.gauge(
            "seachange_calls_paused",
            "1 while the calls to any endpoint are paused.",
        )
        .is(u64::from(control.is_paused || !control.paused_endpoints.is_empty()));
        let help = "Attempts of this node to send a call.";
        page.counter("seachange_calls_attempts_total", help)
            .is(self.calls.attempts.get());
        let help = "Attempts that ended without a final response.";
        page.counter("seachange_calls_failed_attempts_total", help)
            .is(self.calls.failed_attempts.get());
    }
}
