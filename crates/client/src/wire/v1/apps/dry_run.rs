use std::fmt;

use serde::{Deserialize, Serialize};

/// The overall result of a dry run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Forecast {
    /// The plan would be accepted if it were submitted now.
    Ready,
    /// The plan would be accepted, but it may have unintended effects.
    Warnings,
    /// The plan would be rejected.
    Blocked,
}

/// The result of one dry-run check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The condition is met.
    Met,
    /// The condition is not met yet. Resolve it before you submit the plan.
    Pending,
    /// The check does not block the plan, but it found something that may be unintended.
    Warning,
    /// The check failed, so the plan would be rejected.
    Refused,
}

impl fmt::Display for Verdict {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(match self {
            Verdict::Met => "yes",
            Verdict::Pending => "not yet",
            Verdict::Warning => "warning",
            Verdict::Refused => "no",
        })
    }
}

/// A precondition or advisory check that a dry run evaluated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Check {
    /// The machine-readable name of the check.
    pub name: String,
    /// The result of the check.
    pub verdict: Verdict,
    /// A human-readable description of the result and, if the check did not pass, of how to fix it.
    pub what: String,
}

/// A step that the change would take.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StepAhead {
    /// The machine-readable name of the step.
    pub name: String,
    /// A description of the step.
    pub what: String,
    /// A description of how to undo the step.
    pub undo: String,
}

/// The response to `POST /v1/changes/dry-run`: the predicted outcome of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DryRun {
    /// The log index at which the plan was evaluated.
    pub index: u64,
    /// The application's name.
    pub application: String,
    /// The active version, or null if the plan would install the application.
    pub from: Option<u32>,
    /// The target version.
    pub to: u32,
    /// The overall result of the checks.
    pub forecast: Forecast,
    /// The checks, in the order in which they ran.
    pub checks: Vec<Check>,
    /// The steps that the change would take, in order.
    pub steps: Vec<StepAhead>,
}

impl DryRun {
    /// Appends a check and recomputes the forecast.
    pub fn add(&mut self, check: Check) {
        self.checks.push(check);
        self.forecast = Forecast::of(&self.checks);
    }
}

impl Forecast {
    /// Returns the overall result of `checks`. Pending checks are advisory and do not affect the result.
    #[must_use]
    pub fn of(checks: &[Check]) -> Forecast {
        let any = |verdict| checks.iter().any(|check| check.verdict == verdict);
        match (any(Verdict::Refused), any(Verdict::Warning)) {
            (true, _) => Forecast::Blocked,
            (false, true) => Forecast::Warnings,
            (false, false) => Forecast::Ready,
        }
    }
}
