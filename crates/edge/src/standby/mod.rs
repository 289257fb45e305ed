//! The routes under `/v1/standby`.

pub(crate) mod promotion;
mod service;
pub(crate) mod status;
pub(crate) mod switchover;
