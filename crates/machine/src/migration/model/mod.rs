//! The stored types of cluster migration, as they appear in entries and in the catalog.

pub(crate) mod cutover;
pub(crate) mod import;
