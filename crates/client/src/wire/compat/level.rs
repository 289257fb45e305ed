//! The released response of the routes that control the level.

use serde::{Deserialize, Serialize};

use crate::wire::LevelResponse;

/// A [`LevelResponse`] without its warnings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LevelDecided {
    /// The index of the log entry that applied the request. For a dry run, the index at which the request was
    /// evaluated.
    pub index: u64,
    /// The resulting level. For a dry run, the level that would result.
    pub level: u16,
}

impl From<LevelResponse> for LevelDecided {
    fn from(LevelResponse { index, level, .. }: LevelResponse) -> LevelDecided {
        LevelDecided { index, level }
    }
}
