//! Consumer groups: membership, offsets and administration.

mod admin;
pub(crate) mod changes;
mod consumer_describe;
mod consumer_protocol;
mod consumer_timers;
pub(super) mod coordinator;
pub(super) mod membership;
pub(super) mod offsets;
mod patterns;
pub(crate) mod routes;
