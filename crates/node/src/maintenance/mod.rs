//! Background maintenance of the data on disk: snapshots, scrubs, free space and digest comparisons.

pub(crate) mod comparison_duty;
pub(crate) mod digest_comparison;
pub(crate) mod digest_reads;
pub(crate) mod disk_monitor;
pub(crate) mod local_metadata;
mod purge;
pub(crate) mod scrub;
pub(crate) mod snapshots;
