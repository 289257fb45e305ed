//! The interfaces that a running node serves: [`machine::Cluster`] for the client-facing servers, the peer port, and
//! the metrics page.

mod backup;
mod calls;
pub(crate) mod handle;
mod level_raise;
mod member_status;
pub(crate) mod metrics_page;
pub(crate) mod peer_calls;
pub(crate) mod peer_server;
mod problems;
mod reader_problems;
mod readiness;
mod reserve;
mod snapshots;
mod stalls;
mod standby_status;
mod submission;
mod tiering;
mod topics;
