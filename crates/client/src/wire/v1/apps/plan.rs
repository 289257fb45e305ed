//! Plans. Nodes reject unknown fields, so a new field must be omitted from the JSON while it has its default value.

use serde::{Deserialize, Serialize};

use super::{AppManifest, CodeSource, RehearsalRequest};

/// The request body of `POST /v1/changes`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = PlanRequest))]
#[non_exhaustive]
pub struct ChangePlan {
    /// The manifest of the new version.
    pub manifest: AppManifest,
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
    /// default is `true` unless `finalize` or `replace` is set.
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
    /// Whether the version replaces the new version of the application's open change, which keeps its id, its revert
    /// target and its safeguards. Both versions must have the same tables, shapes and moves. Requires level 4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
    /// Whether to switch without the default check of the stored rows. Ignored below level 4, which has no such check.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_scan: bool,
    /// The stored events whose downcasts are permanently replaced by those of this manifest at the switch. Requires level 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replace_downcasts: Vec<crate::wire::DowncastReplacement>,
    /// The topic that each of these streams permanently continues from the switch on. Requires level 5.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub continue_topics: std::collections::BTreeMap<String, String>,
}

impl ChangePlan {
    /// Returns a plan with the default safeguards, which can be reverted until it is finalized.
    #[must_use]
    pub fn new(manifest: AppManifest, code: CodeSource) -> Self {
        ChangePlan {
            manifest,
            code,
            finalize: false,
            confirm_within_ms: None,
            revert_on_trap: None,
            refusals_max: None,
            allow_breaking: None,
            rehearse: None,
            verify_data: false,
            replace: false,
            skip_scan: false,
            replace_downcasts: Vec::new(),
            continue_topics: Default::default(),
        }
    }

    /// Returns whether the plan has row schemas or `skip_scan`, which are omitted below level 4.
    #[must_use]
    pub fn has_row_checks(&self) -> bool {
        self.skip_scan || self.manifest.tables.iter().any(|table| table.schema.is_some())
    }

    /// Returns the plan without row schemas and `skip_scan`, which nodes up to release 0.3.0 reject.
    #[must_use]
    pub fn without_row_checks(mut self) -> Self {
        self.manifest = self.manifest.without_row_schemas();
        self.skip_scan = false;
        self
    }
}
