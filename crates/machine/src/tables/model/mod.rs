//! The stored types and row encodings of indexes, table migrations, remainders, feeds and timers.

pub(crate) mod checks;
pub(crate) mod feeds;
pub(crate) mod indexes;
pub(crate) mod json;
pub(crate) mod moves;
pub(crate) mod remainders;
pub(crate) mod row_schema;
pub(crate) mod schema;
pub(crate) mod steps;
pub(crate) mod timers;
