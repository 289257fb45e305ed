//! Checks that nodes with identical configuration never form a second cluster.

use std::collections::BTreeMap;

use machine::ClusterId;

use super::watch::Finding;
use crate::fleet::{Machine, Number};

/// The cluster in which each machine has served, for as long as its disk holds that cluster's data.
#[derive(Default)]
pub struct OneCluster(BTreeMap<Number, ClusterId>);

impl OneCluster {
    /// Checks a node that may have begun to serve.
    ///
    /// # Errors
    /// Fails if another machine, running or not, holds the data of a different cluster.
    pub fn check(&mut self, machine: &Machine) -> Result<(), Finding> {
        if !machine.bootstraps() || self.0.contains_key(&machine.number) {
            return Ok(());
        }
        let Some(status) = machine.status() else {
            return Ok(());
        };
        if let Some((other, _)) = self.0.iter().find(|(_, cluster)| **cluster != status.cluster) {
            let what = format!("nodes {other} and {} belong to different clusters", machine.number);
            return Err(("one cluster", what));
        }
        self.0.insert(machine.number, status.cluster);
        Ok(())
    }

    /// Records that a machine's disk was wiped. Returns whether it held the last copy of the cluster's data.
    pub fn forget(&mut self, number: Number) -> bool {
        self.0.remove(&number).is_some() && self.0.is_empty()
    }
}
