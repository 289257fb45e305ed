//! Consumer groups: membership, offsets and administration.

mod admin;
pub(crate) mod changes;
pub(super) mod coordinator;
pub(super) mod membership;
pub(super) mod offsets;
pub(crate) mod routes;
