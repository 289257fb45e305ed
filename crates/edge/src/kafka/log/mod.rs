//! The records of partitions: appending, fetching and finding offsets.

mod dirs;
pub(super) mod fetch;
pub(super) mod fetch_session;
mod positions;
mod produce;
mod record_errors;
