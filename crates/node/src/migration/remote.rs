//! Access to other clusters.

use client::{Admin, Options};
use environment::Environment;

use super::Error;
use crate::background::LeaderGate;
use crate::limits::MIGRATION_CALL_TIMEOUT;

/// Creates the clients with which the leader writes to other clusters.
#[derive(Clone)]
pub struct RemoteClusters {
    pub environment: Environment,
    pub gate: LeaderGate,
}

impl RemoteClusters {
    /// Confirms leadership with a quorum, and returns a client for the cluster at `addresses`.
    pub async fn connect(&self, addresses: &[String]) -> Result<Admin, Error> {
        self.gate.confirm().await?;
        Ok(observer(&self.environment, addresses)?)
    }
}

/// Returns a client that any node may use, but only to read. The other cluster does not forward the requests to its
/// successor.
pub fn observer(environment: &Environment, addresses: &[String]) -> Result<Admin, client::Error> {
    let options = Options::new(addresses).named("another cluster");
    let remote = Admin::new(environment.clone(), options.deadline(MIGRATION_CALL_TIMEOUT))?;
    Ok(remote.here())
}

/// Rejects another cluster's response if its index, `shown`, is lower than `current`. This can happen because a parked
/// node responds to catalog requests from its stale local state.
pub fn require_current(shown: u64, current: u64) -> Result<(), Error> {
    if shown < current {
        return Err(Error::StaleResponse);
    }
    Ok(())
}
