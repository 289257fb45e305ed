//! Commands that inspect and configure the cluster.

pub mod diagnosis;
pub mod doctor;
mod health;
pub mod level;
pub mod log_time;
pub mod settings;
pub mod status;
