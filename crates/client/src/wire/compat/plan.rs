//! The plans and dry runs of releases up to 0.3.0.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::{ExtendedManifest, Manifest, convert_all};
use crate::wire::{
    ChangePlan, CodeSource, Forecast, ManifestError, PlanCheck, PlanPreview, PlanStep, RehearsalRequest, Verdict,
};

/// The fields of [`ChangePlan`] that release 0.2.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlanRequest {
    /// The manifest of the new version.
    pub manifest: Manifest,
    /// The source of the new version's code.
    pub code: CodeSource,
    /// Whether to finalize the change automatically after the switch.
    #[serde(default)]
    pub finalize: bool,
    /// The time after the switch, in milliseconds of log time, within which the change must be confirmed or finalized.
    /// Otherwise it is reverted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm_within_ms: Option<u64>,
    /// Whether to revert the change at the first command on which the new version traps and the old one does not. The
    /// default is `true` unless `finalize` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revert_on_trap: Option<bool>,
    /// The number of commands that the new version may refuse although the old version would have applied them. One
    /// more reverts the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusals_max: Option<u64>,
    /// Allows the new version to drop commands that clients may still send. The value is the reason, which is recorded
    /// in the change's history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_breaking: Option<String>,
    /// Requires a successful rehearsal of the new version on live commands before the switch.
    #[serde(
        default,
        deserialize_with = "RehearsalRequest::deserialize_object",
        skip_serializing_if = "Option::is_none"
    )]
    pub rehearse: Option<RehearsalRequest>,
    /// Whether to verify before the switch that every stored row can be converted to the new shape and back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub verify_data: bool,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(PlanRequest as "PlanRequest" in ChangePlan);

impl From<PlanRequest> for ChangePlan {
    fn from(plan: PlanRequest) -> Self {
        ChangePlan {
            manifest: plan.manifest.into(),
            code: plan.code,
            finalize: plan.finalize,
            confirm_within_ms: plan.confirm_within_ms,
            revert_on_trap: plan.revert_on_trap,
            refusals_max: plan.refusals_max,
            allow_breaking: plan.allow_breaking,
            rehearse: plan.rehearse,
            verify_data: plan.verify_data,
            replace: false,
            skip_scan: false,
            replace_downcasts: Vec::new(),
            continue_topics: Default::default(),
        }
    }
}

/// A [`PlanRequest`] whose manifest may mark commands as `internal`, and may list `endpoints`.
///
/// Without those fields its JSON is that of the `PlanRequest`. With them, a cluster below level 3 rejects it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtendedPlanRequest {
    /// The plan, whose manifest includes the internal commands.
    pub plan: PlanRequest,
    /// The names of the internal commands.
    pub internal_commands: BTreeSet<String>,
    /// The names of the endpoints that the version may call.
    pub endpoints: BTreeSet<String>,
}

impl ExtendedPlanRequest {
    /// Returns a request that marks the named commands of the plan's manifest as internal.
    #[must_use]
    pub fn new(plan: PlanRequest, internal_commands: BTreeSet<String>) -> Self {
        ExtendedPlanRequest {
            plan,
            internal_commands,
            endpoints: BTreeSet::new(),
        }
    }

    /// Sets the endpoints that the version may call.
    #[must_use]
    pub fn with_endpoints(self, endpoints: BTreeSet<String>) -> Self {
        ExtendedPlanRequest { endpoints, ..self }
    }
}

impl TryFrom<ExtendedPlanRequest> for ChangePlan {
    type Error = ManifestError;

    fn try_from(request: ExtendedPlanRequest) -> Result<Self, ManifestError> {
        let mut plan = ChangePlan::from(request.plan);
        plan.manifest.endpoints = request.endpoints;
        for name in request.internal_commands {
            let command = plan.manifest.commands.iter_mut().find(|command| command.name == name);
            let unknown = || ManifestError(format!("internal command {name:?} is not in the manifest"));
            command.ok_or_else(unknown)?.internal = true;
        }
        Ok(plan)
    }
}

impl TryFrom<ChangePlan> for ExtendedPlanRequest {
    type Error = ManifestError;

    fn try_from(plan: ChangePlan) -> Result<Self, ManifestError> {
        // The pattern is exhaustive, so that a new option cannot be dropped unnoticed.
        let ChangePlan {
            manifest,
            code,
            finalize,
            confirm_within_ms,
            revert_on_trap,
            refusals_max,
            allow_breaking,
            rehearse,
            verify_data,
            replace,
            skip_scan,
            replace_downcasts,
            continue_topics,
        } = plan;
        if replace || skip_scan || !replace_downcasts.is_empty() || !continue_topics.is_empty() {
            return Err(ManifestError(
                "the plan has options that were added after release 0.3.0; use `ChangePlan`".to_owned(),
            ));
        }
        let extended = ExtendedManifest::try_from(manifest)?;
        let plan = PlanRequest {
            manifest: extended.manifest,
            code,
            finalize,
            confirm_within_ms,
            revert_on_trap,
            refusals_max,
            allow_breaking,
            rehearse,
            verify_data,
        };
        Ok(ExtendedPlanRequest::new(plan, extended.internal_commands).with_endpoints(extended.endpoints))
    }
}

impl Serialize for ExtendedPlanRequest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let plan = ChangePlan::try_from(self.clone()).map_err(ser::Error::custom)?;
        plan.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ExtendedPlanRequest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        ChangePlan::deserialize(deserializer)?
            .try_into()
            .map_err(de::Error::custom)
    }
}

/// The fields of [`PlanPreview`] that release 0.2.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(DryRun as "DryRun" in PlanPreview);

impl DryRun {
    /// Appends a check and recomputes the forecast.
    pub fn add(&mut self, check: Check) {
        self.checks.push(check);
        self.forecast = Forecast::of(&self.checks);
    }
}

impl From<PlanPreview> for DryRun {
    fn from(preview: PlanPreview) -> Self {
        DryRun {
            index: preview.index,
            application: preview.application,
            from: preview.from,
            to: preview.to,
            forecast: preview.forecast,
            checks: convert_all(preview.checks),
            steps: convert_all(preview.steps),
        }
    }
}

/// The fields of [`PlanCheck`] that release 0.2.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The machine-readable name of the check.
    pub name: String,
    /// The result of the check.
    pub verdict: Verdict,
    /// A human-readable description of the result and, if the check did not pass, of how to fix it.
    pub what: String,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(Check as "Check" in PlanCheck);

impl From<PlanCheck> for Check {
    fn from(check: PlanCheck) -> Self {
        Check {
            name: check.name,
            verdict: check.verdict,
            what: check.what,
        }
    }
}

/// The fields of [`PlanStep`] that release 0.2.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepAhead {
    /// The machine-readable name of the step.
    pub name: String,
    /// A description of the step.
    pub what: String,
    /// A description of how to undo the step.
    pub undo: String,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(StepAhead as "StepAhead" in PlanStep);

impl From<PlanStep> for StepAhead {
    fn from(step: PlanStep) -> Self {
        StepAhead {
            name: step.name,
            what: step.what,
            undo: step.undo,
        }
    }
}

impl Forecast {
    /// Returns the overall result of `checks`. Pending checks are advisory and do not affect the result.
    #[must_use]
    pub fn of(checks: &[Check]) -> Forecast {
        let verdicts = checks.iter().map(|check| check.verdict);
        verdicts.fold(Forecast::Ready, Forecast::including)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn manifest_marks_internal_commands() {
        let parse = |fields: &str| {
            let commands = format!("[{{ name = 'hold', internal = false }}, {{ name = 'release', {fields} }}]");
            ExtendedManifest::from_toml(&format!("application = 'a'\nversion = 1\ncommands = {commands}"))
        };
        let parsed = parse("internal = true").unwrap();
        assert_eq!(parsed.internal_commands, ["release".to_owned()].into());
        assert_eq!(parsed.manifest.commands.len(), 2);
        for invalid in ["internal = 'yes'", "internl = true", "internal = true, version = 2"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn endpoints_travel_beside_the_manifest() {
        let parse = |endpoints| ExtendedManifest::from_toml(&format!("application = 'a'\nversion = 1\n{endpoints}"));
        assert!(parse("endpoints = 'payments'").is_err());
        let parsed = parse("endpoints = ['payments']").unwrap();
        let plan = serde_json::json!({"manifest": parsed.manifest, "code": {"native": true}});
        let plan: ExtendedPlanRequest = serde_json::from_str(&plan.to_string()).unwrap();
        let plan = plan.with_endpoints(parsed.endpoints);
        let text = serde_json::to_string(&plan).unwrap();
        assert_eq!(serde_json::from_str::<ExtendedPlanRequest>(&text).unwrap(), plan);
        assert!(
            serde_json::from_str::<PlanRequest>(&text).is_err(),
            "a released node must reject it"
        );
    }

    #[test]
    fn plan_carries_internal_commands() {
        let body = |internal: Value| {
            let commands = json!([{"name": "hold"}, {"name": "release", "internal": internal}]);
            json!({"manifest": {"application": "a", "version": 1, "commands": commands}, "code": {"native": true}})
        };
        let parse = |text: String| serde_json::from_str::<ExtendedPlanRequest>(&text);
        let mut plan = parse(body(true.into()).to_string()).unwrap();
        assert_eq!(plan.internal_commands, ["release".to_owned()].into());
        assert_eq!(parse(serde_json::to_string(&plan).unwrap()).unwrap(), plan);
        assert!(parse(body(1.into()).to_string()).is_err());
        plan.internal_commands = ["misspelt".to_owned()].into();
        assert!(serde_json::to_string(&plan).is_err());
        // Released clusters must accept a plan without internal commands.
        let public = parse(body(false.into()).to_string()).unwrap();
        let text = serde_json::to_string(&public).unwrap();
        assert_eq!(serde_json::from_str::<PlanRequest>(&text).unwrap(), public.plan);
    }
}
