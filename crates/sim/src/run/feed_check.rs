//! Checks that a client that follows a table's change feed eventually has the table's contents.

use std::sync::Arc;

use machine::{Cluster, Consistency, Feature, Read, ReadError, ReadValue, Version};

use super::final_checks::SETTLE_MAX;
use super::{FOLLOWER, Run, start_client_machine};
use crate::follower::{self, Copied, FOLLOWED, balance};
use crate::operator::Step;
use crate::oracles::watch::Finding;
use crate::world::{Rng, SECOND};

/// The ledger version that deliberately traps.
const BROKEN_LEDGER: Version = Version(3);

impl Run {
    /// Starts a client that follows the ledger's accounts, unless one is already running.
    pub(super) fn watch_accounts(&mut self) -> Option<()> {
        if self.copied.is_some() {
            return None;
        }
        let incarnation = start_client_machine(&self.world, &self.network, &Rng::new(1, "follower"), FOLLOWER);
        let copied = Arc::default();
        let following = follower::follow(&incarnation.environment, self.addresses.clone(), Arc::clone(&copied)).ok()?;
        incarnation.environment.spawn("follower", following);
        self.clients.push(incarnation);
        self.copied = Some(copied);
        Some(())
    }

    /// Checks that the follower's copy converges to the table's contents.
    pub(super) fn check_copy(&mut self) -> Result<(), Finding> {
        // A cluster that is still at the level of the first release has no change feeds.
        let level = self
            .any_cluster()
            .is_some_and(|cluster| cluster.catalog().has(Feature::Feeds));
        let Some(copied) = self.copied.clone().filter(|_| level) else {
            return Ok(());
        };
        let end = self.world.now() + SETTLE_MAX;
        loop {
            let table = self.accounts()?;
            if table.as_ref().is_ok_and(|table| *copied.lock() == *table) {
                return Ok(());
            }
            if self.world.now() >= end {
                let what = match table {
                    Ok(table) => format!("the copy is {:?}, but the table is {table:?}", copied.lock()),
                    Err(error) => format!("the table cannot be read: {error}"),
                };
                return Err(("followers have what is there", what));
            }
            if table.is_err() {
                self.revert_broken_ledger();
            }
            self.advance(self.world.now() + SECOND)?;
        }
    }

    /// Reverts the ledger version that traps on some rows. It is still active if a fault delayed the upgrade until after the
    /// script's revert.
    fn revert_broken_ledger(&self) {
        let (application, _) = FOLLOWED;
        let catalog = self.any_cluster().map(|cluster| cluster.catalog());
        let active = catalog.and_then(|catalog| Some(catalog.active_version(application)?.manifest.version));
        if active == Some(BROKEN_LEDGER) {
            self.decide(application, Step::Revert);
        }
    }

    /// Reads the table, or returns why it cannot be read now.
    fn accounts(&mut self) -> Result<Result<Copied, String>, Finding> {
        let Some(cluster) = self.any_cluster() else {
            return Ok(Err("no node is running".to_owned()));
        };
        let read = self.run_as_operator(SETTLE_MAX, balances(cluster, Consistency::Linearizable))?;
        let read = read.ok_or_else(|| "the read timed out".to_owned());
        Ok(read.and_then(|read| read.map_err(|error| error.to_string())))
    }
}

/// Reads each account's balance from a node.
pub(super) async fn balances(cluster: Arc<dyn Cluster>, consistency: Consistency) -> Result<Copied, ReadError> {
    let (application, table) = FOLLOWED;
    let read = scan_all(application, table);
    let pairs = match cluster.read(read, consistency).await?.value {
        ReadValue::Pairs { pairs, .. } => pairs,
        _ => Vec::new(),
    };
    let rows = pairs.into_iter().map(|(key, document)| (key, balance(&document)));
    Ok(rows.collect())
}

/// Returns a request for all rows of a table or an index.
pub(super) fn scan_all(application: &str, table: &str) -> Read {
    Read::Scan {
        application: application.to_owned(),
        table: table.to_owned(),
        start: bytes::Bytes::new(),
        end: None,
        limit: usize::MAX,
        reverse: false,
    }
}
