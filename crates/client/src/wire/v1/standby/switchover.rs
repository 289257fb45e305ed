//! The planned exchange of voters and standbys.

use serde::{Deserialize, Serialize};

/// The body of `POST /v1/standby/switchover`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SwitchoverRequest {
    /// A zone of the standbys. The request is rejected if they are elsewhere, so a repeated request cannot switch back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Whether to proceed without the standbys that cannot take over, even if the cluster then tolerates fewer failures.
    pub allow_degraded: bool,
    /// The reason to record in the change's history.
    pub reason: String,
}
