use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{BaselineDeclaration, MigrationDeclaration, StepDeclaration};

/// The response to `GET /v1/apps/{app}/internal-commands`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct InternalCommands {
    /// Command names by application version. Versions without internal commands are omitted.
    #[cfg_attr(feature = "openapi", schema(value_type = BTreeMap<String, Vec<String>>))]
    pub versions: BTreeMap<u32, BTreeSet<String>>,
    /// Endpoint names by application version. Versions without endpoints are omitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = BTreeMap<String, Vec<String>>))]
    pub endpoints: BTreeMap<u32, BTreeSet<String>>,
    /// The application versions whose manifests set `propagate_idempotency_keys`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<u32>))]
    pub propagate_idempotency_keys: BTreeSet<u32>,
    /// The `chain` of each table, by application version. Versions and tables without one are omitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = BTreeMap<String, BTreeMap<String, Vec<u16>>>))]
    pub chains: BTreeMap<u32, BTreeMap<String, Vec<u16>>>,
    /// The `schema` of each table as JSON text, by application version. Versions and tables without one are omitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = BTreeMap<String, BTreeMap<String, String>>))]
    pub row_schemas: BTreeMap<u32, BTreeMap<String, String>>,
    /// The declared steps, by application version. Versions without steps are omitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = BTreeMap<String, Vec<StepDeclaration>>))]
    pub steps: BTreeMap<u32, Vec<StepDeclaration>>,
    /// The declared migrations, by application version. Versions without a history are omitted. The active version's list is
    /// the history that the cluster has applied.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = BTreeMap<String, Vec<MigrationDeclaration>>))]
    pub migrations: BTreeMap<u32, Vec<MigrationDeclaration>>,
    /// The declared baseline, by application version. Versions without one are omitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = BTreeMap<String, BaselineDeclaration>))]
    pub baselines: BTreeMap<u32, BaselineDeclaration>,
    /// The steps that are part of the active layout, each with the first version that declared it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub applied_steps: BTreeMap<String, u32>,
    /// Whether a change with steps is open.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_open_steps: bool,
    /// The versions that a revert can restore, oldest first. Nodes before release 0.5.0 omit them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revert_targets: Vec<RevertTarget>,
}

/// A version that a revert can restore.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RevertTarget {
    /// The version's number.
    pub version: u32,
    /// The change to revert. Its revert also reverts the later changes.
    pub change: u64,
    /// Whether that change has a migration. Below level 5, every change is treated as having one.
    pub has_migration: bool,
}
