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
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Check))]
#[non_exhaustive]
pub struct PlanCheck {
    /// The machine-readable name of the check.
    pub name: String,
    /// The result of the check.
    pub verdict: Verdict,
    /// A human-readable description of the result and, if the check did not pass, of how to fix it.
    pub what: String,
    /// A JSON pointer to the part of the plan that failed the check, such as `/manifest/tables/0/shape`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pointer: Option<String>,
}

impl PlanCheck {
    /// Returns a check of the plan as a whole.
    #[must_use]
    pub fn new(name: impl Into<String>, verdict: Verdict, what: String) -> Self {
        PlanCheck {
            name: name.into(),
            verdict,
            what,
            pointer: None,
        }
    }

    /// Sets the part of the plan that failed the check.
    #[must_use]
    pub fn with_pointer(self, pointer: Option<String>) -> Self {
        PlanCheck { pointer, ..self }
    }
}

/// A step that the change would take.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = StepAhead))]
#[non_exhaustive]
pub struct PlanStep {
    /// The machine-readable name of the step.
    pub name: String,
    /// A description of the step.
    pub what: String,
    /// A description of how to undo the step.
    pub undo: String,
}

impl PlanStep {
    /// Returns a step with the descriptions of its effect and of how to undo it.
    #[must_use]
    pub fn new(name: impl Into<String>, what: String, undo: String) -> Self {
        PlanStep {
            name: name.into(),
            what,
            undo,
        }
    }
}

/// The response to `POST /v1/changes/dry-run`: the predicted outcome of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = DryRun))]
#[non_exhaustive]
pub struct PlanPreview {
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
    pub checks: Vec<PlanCheck>,
    /// The steps that the change would take, in order.
    pub steps: Vec<PlanStep>,
    /// The open change with a migration that must be finalized first, if no other change prevents the plan. It is always
    /// absent below level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finalize_first: Option<u64>,
}

impl PlanPreview {
    /// Returns a preview without checks or steps.
    #[must_use]
    pub fn new(index: u64, application: String, from: Option<u32>, to: u32) -> Self {
        PlanPreview {
            index,
            application,
            from,
            to,
            forecast: Forecast::Ready,
            checks: Vec::new(),
            steps: Vec::new(),
            finalize_first: None,
        }
    }

    /// Appends a check and updates the forecast.
    pub fn add(&mut self, check: PlanCheck) {
        self.forecast = self.forecast.including(check.verdict);
        self.checks.push(check);
    }
}

impl Forecast {
    /// Returns the overall result after one more check. Pending checks are advisory and do not affect the result.
    pub(in crate::wire) fn including(self, verdict: Verdict) -> Forecast {
        match (self, verdict) {
            (Forecast::Blocked, _) | (_, Verdict::Refused) => Forecast::Blocked,
            (_, Verdict::Warning) => Forecast::Warnings,
            (_, Verdict::Met | Verdict::Pending) => self,
        }
    }
}
