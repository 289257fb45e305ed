//! The routes under `/v1/standby`.

pub(crate) mod promotion;
pub(crate) mod status;
pub(crate) mod switchover;
