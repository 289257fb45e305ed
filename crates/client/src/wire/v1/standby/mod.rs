//! Standbys, switchovers and promotions.

mod promotion;
mod status;
mod switchover;

pub use promotion::{PromotionReport, PromotionRequest, ReusedOffset};
pub use status::{NodeStandbyStatus, Standby, StandbyLag, StandbyObstacle, StandbyStatus};
pub use switchover::SwitchoverRequest;
