//! The routes under `/v1/standby`.

pub(crate) mod promotion;
pub(crate) mod switchover;
