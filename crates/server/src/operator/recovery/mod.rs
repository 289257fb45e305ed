//! Plans the restart of a cluster that has permanently lost a majority of its voters.

mod plan;
mod survivor;
pub mod warnings;

pub use plan::{Plan, PlannedBackup};
pub use survivor::Survivor;
