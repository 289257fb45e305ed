//! The timer section of `seachange status`.

use client::Admin;
use client::wire::{FailedTimers, StatusDetails, TimerBacklog};
use machine::Feature;
use serde::Serialize;

use crate::cli::output::grouped;

/// The timer lag above which `status` reports a problem.
const LAG_MS_MAX: u64 = 5_000;

/// The state of the cluster's timers, according to the leader.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct Timers {
    /// Timers and row expiries that are due and have not run.
    #[serde(rename = "timer_backlog")]
    pub backlog: TimerBacklog,
    /// The applications that have failed timers, or `None` if they could not be counted.
    #[serde(rename = "failed_timers")]
    pub failed: Option<Vec<FailedTimers>>,
}

impl Default for Timers {
    fn default() -> Timers {
        Timers {
            backlog: TimerBacklog::default(),
            failed: Some(Vec::new()),
        }
    }
}

impl Timers {
    /// Queries a node of a cluster at `level`.
    pub async fn fetch(node: &Admin, level: u16) -> Timers {
        let details = node.http().get_json::<StatusDetails>("/v1/status?failed_timers=true");
        let (backlog, failed) = details
            .await
            .map(|details| (details.timer_backlog, details.failed_timers))
            .unwrap_or_default();
        // Below this level no failed timer is stored, and the node may be too old to report a count.
        let failed = failed.or_else(|| (level < Feature::FailedTimers.level().0).then(Vec::new));
        Timers { backlog, failed }
    }

    /// Returns a description of each problem, with its remedy.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if self.backlog.lag_ms > LAG_MS_MAX {
            problems.push(format!(
                "timers and row expiries run {} s late, with a backlog of {}: if it does not shrink, schedule fewer timers or make their \
                 commands cheaper",
                self.backlog.lag_ms / 1000,
                grouped(self.backlog.due)
            ));
        }
        problems.extend(self.failed.iter().flatten().map(|failed| {
            let (name, plural) = (&failed.application, if failed.count == 1 { "" } else { "s" });
            format!(
                "application {name} has {} failed timer{plural}: see the errors with `seachange app timers failed {name}`, then deploy a \
                 fix, or run `seachange app timers retry` or `cancel`",
                count(failed)
            )
        }));
        problems
    }

    /// Returns the paragraphs of the text output.
    pub fn describe(&self) -> Vec<String> {
        let mut parts = Vec::new();
        if self.backlog.due > 0 {
            parts.push(format!(
                "Timer backlog: {} timers and row expiries are due, the oldest for {} ms.",
                grouped(self.backlog.due),
                grouped(self.backlog.lag_ms)
            ));
        }
        let failed = self.failed.iter().flatten();
        let failed: Vec<_> = failed
            .map(|failed| format!("{} in {}", count(failed), failed.application))
            .collect();
        if !failed.is_empty() {
            parts.push(format!("Failed timers: {}.", failed.join(", ")));
        }
        parts
    }
}

fn count(failed: &FailedTimers) -> String {
    let bound = if failed.truncated { "more than " } else { "" };
    format!("{bound}{}", grouped(failed.count))
}

#[cfg(test)]
mod tests {
    use super::super::text::describe;
    use super::super::view::View;
    use super::super::view::tests::status;
    use super::*;

    /// Returns the text for a healthy cluster with these timers, and checks that they do not block `roll`.
    fn check(backlog: TimerBacklog, failed: Option<Vec<FailedTimers>>) -> String {
        let statuses = [1, 2, 3].map(|node| Ok(status(node)));
        let mut view = View::of(&status(1), &statuses, Vec::new(), Vec::new());
        view.timers = Timers { backlog, failed };
        view.evaluate();
        assert_eq!(view.obstacles(), Vec::<String>::new());
        describe(&view)
    }

    #[test]
    fn backlog_is_shown_and_lag_is_a_problem() {
        let text = check(TimerBacklog::new(12_000, LAG_MS_MAX), Some(Vec::new()));
        assert!(
            text.contains("Timer backlog: 12,000") && text.ends_with("All is well."),
            "{text}"
        );
        let text = check(TimerBacklog::new(12_000, LAG_MS_MAX + 1), Some(Vec::new()));
        assert!(
            text.contains("Not all is well: timers and row expiries run 5 s late"),
            "{text}"
        );
    }

    #[test]
    fn failed_timers_are_a_problem() {
        let failed = vec![
            FailedTimers::new("alarm".into(), 1, false),
            FailedTimers::new("ledger".into(), 1_000, true),
        ];
        let text = check(TimerBacklog::default(), Some(failed));
        assert!(
            text.contains("Failed timers: 1 in alarm, more than 1,000 in ledger."),
            "{text}"
        );
        assert!(
            text.contains("Not all is well: application alarm has 1 failed timer:"),
            "{text}"
        );
    }

    #[test]
    fn uncounted_timers_are_a_problem() {
        let text = check(TimerBacklog::default(), None);
        assert!(
            text.contains("Not all is well: failed timers could not be counted"),
            "{text}"
        );
    }
}
