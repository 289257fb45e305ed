//! The stored types of cluster migration, as they appear in entries and in the catalog.

pub mod assessment;
pub(crate) mod cutover;
pub(crate) mod import;
pub mod journal;
pub mod kafka_import;
pub mod lineage;
pub mod mapping;
pub mod observations;
pub mod precopy;
pub mod replication;
pub mod schedules;
pub mod topics;
