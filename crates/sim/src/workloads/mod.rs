//! Optional workloads that run in addition to the ledger clients.

use host::NativeApplication;

use crate::oracles::watch::Finding;

/// A workload that a script can enable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// Idempotent producers and a consumer group.
    Kafka,
}

impl std::fmt::Display for Workload {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("kafka")
    }
}

impl std::str::FromStr for Workload {
    type Err = String;

    fn from_str(name: &str) -> Result<Workload, String> {
        Err(format!("unknown workload {name:?}"))
    }
}

/// Selects the workloads of a seed.
#[must_use]
pub fn draw(_seed: u64, _has_two_clusters: bool) -> Vec<Workload> {
    Vec::new()
}

/// Returns the native application that every node links for the workloads.
#[must_use]
pub fn application() -> NativeApplication {
    NativeApplication::poison()
}

/// The running workloads.
#[derive(Default)]
pub struct Workloads {}

impl Workloads {
    /// Reports the first violated invariant.
    ///
    /// # Errors
    /// The invariant and what was observed.
    pub fn check(&self) -> Result<(), Finding> {
        Ok(())
    }

    /// Returns whether every workload has completed `count` operations.
    #[must_use]
    pub fn have_completed(&self, _count: u64) -> bool {
        true
    }

    /// Stops the workloads without further checks, before a recovery that may lose acknowledged writes.
    pub fn abandon(&self) {}
}
