//! Standbys, switchovers and promotions.

mod promotion;
mod switchover;

pub use promotion::{PromotionReport, PromotionRequest, ReusedOffset};
pub use switchover::SwitchoverRequest;
