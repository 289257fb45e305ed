use serde::{Deserialize, Serialize};

/// The response to `GET /v1/settings`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SettingList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The settings, ordered by name.
    pub settings: Vec<SettingRecord>,
}

/// A cluster-wide setting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SettingRecord {
    /// The setting's name, which is also the name of the `seachange serve` flag that applies while the setting is
    /// unset.
    pub name: String,
    /// The current value, or null if each node uses its own flag.
    pub value: Option<u64>,
    /// The minimum allowed value.
    pub min: u64,
    /// The maximum allowed value.
    pub max: u64,
}

/// The request body of `PUT /v1/settings/{name}`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SettingRequest {
    /// The new value.
    pub value: u64,
}

/// The response to a [`SettingRequest`] and to `DELETE /v1/settings/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SettingChanged {
    /// The index of the log entry that changed the setting.
    pub index: u64,
    /// The setting's name.
    pub name: String,
    /// The new value, or null if the setting is now unset.
    pub value: Option<u64>,
}
