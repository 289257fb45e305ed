//! Commands that inspect and configure the cluster.

pub mod doctor;
pub(crate) mod health;
pub mod level;
pub mod settings;
pub mod status;
