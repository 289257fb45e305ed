//! Oracles: invariants that must hold in every run, under any faults. Each reports violations under its name.

pub mod admission;
pub mod durability;
pub mod durable_log;
pub mod ending;
pub mod forks;
pub mod linearizable;
pub mod logged_errors;
pub mod one_cluster;
pub mod promotions;
pub mod sessions;
pub mod staleness;
pub mod tiering;
pub mod tolerance;
pub mod watch;

use std::fmt;

use crate::world::Nanos;

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The name of the oracle that detected the violation.
    pub oracle: &'static str,
    /// A description of the violation.
    pub description: String,
    /// The simulated time of the violation.
    pub at: Nanos,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.at as f64 / 1e9;
        write!(formatter, "{} at {seconds:.3} s: {}", self.oracle, self.description)
    }
}
