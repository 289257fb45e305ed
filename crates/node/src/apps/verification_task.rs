//! Row verification before a switch, if the upgrade requests it. A node that the leader assigns converts every stored
//! row to the new shape and back, concurrently with apply, and reports the result through the log.

use host::Registry;
use machine::{Body, Catalog, ChangeId, Stage, Stop, VerificationReport, VerifiedRows, verify_rows};
use tracing::{debug, warn};

use crate::background::{Proposer, StateWatch};
use crate::limits::VERIFICATION_RETRY;
use crate::storage::error::StorageError;
use crate::storage::maintenance::Maintenance;

/// The task that verifies this node's rows.
pub struct RowVerifier {
    pub watch: StateWatch,
    pub proposer: Proposer,
    pub registry: Registry,
    pub maintenance: Maintenance,
}

impl RowVerifier {
    /// Verifies this node's rows whenever the leader assigns it.
    pub async fn run(mut self) {
        let mut found: Option<(ChangeId, VerifiedRows)> = None;
        while self.watch.changed().await {
            let catalog = self.watch.catalog();
            let Some(id) = self.assigned_change(&catalog) else {
                continue;
            };
            let rows = match found.take().filter(|(known, _)| *known == id) {
                Some((_, rows)) => rows,
                None => match self.verify(&catalog, id).await {
                    Ok(rows) => rows,
                    Err(Stop::Fault(reason)) => {
                        warn!(change = %id, reason, "internal error while verifying the stored rows");
                        let why = format!("the stored rows could not be verified on this node: {reason}");
                        self.watch.state.record_rehearsal_failure(id, &why);
                        continue;
                    }
                    Err(stop) => {
                        let error = stop.reason();
                        warn!(change = %id, error, "cannot verify the stored rows; retrying");
                        self.watch.environment.sleep(VERIFICATION_RETRY).await;
                        continue;
                    }
                },
            };
            // Report the result even if verification took so long that other nodes have been assigned.

            let body = Body::Verified(VerificationReport {
                node: self.proposer.node(),
                change: id,
                rows: rows.clone(),
            });
            if let Err(error) = self.proposer.propose(body).await {
                debug!(change = %id, %error, "cannot report the verification result; retrying");
            }
            found = Some((id, rows));
        }
    }

    /// Returns a change for which this node is assigned to verify its rows and has not reported yet.
    fn assigned_change(&self, catalog: &Catalog) -> Option<ChangeId> {
        let waits = |(_, rehearsal): &(&ChangeId, &machine::Rehearsal)| {
            rehearsal.data.waiting().any(|node| node == self.proposer.node())
        };
        let mut ids = catalog.rehearsals.iter().filter(waits).map(|(id, _)| *id);
        ids.find(|id| {
            let change = catalog.changes.get(id);
            change.is_some_and(|change| change.stage == Stage::Ready)
                && self.watch.state.rehearsal_failure(*id).is_none()
        })
    }

    async fn verify(&self, catalog: &Catalog, id: ChangeId) -> Result<VerifiedRows, Stop> {
        let halt = |error: StorageError| Stop::Halt(error.to_string());
        let (as_of, view) = self.maintenance.view().await.map_err(halt)?;
        let (catalog, registry, applied_state) = (catalog.clone(), self.registry.clone(), self.watch.state.clone());
        let verify = move || {
            let mut converter = registry.host();
            let should_continue = || !applied_state.changed.is_closed();
            let mut rows = verify_rows(
                &catalog,
                id,
                &*view,
                &mut converter,
                &host::same_document,
                &should_continue,
            )?;
            rows.as_of = as_of;
            Ok(rows)
        };
        let verify = move || Ok(Stop::catch_panic(verify));
        self.maintenance.work("verify", verify).await.map_err(halt)?
    }
}
