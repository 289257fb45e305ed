//! Row verification before a switch, if the upgrade requests it. A node that the leader assigns converts every stored
//! row to the new shape and back, concurrently with apply, and reports the result through the log.

use machine::{Body, Catalog, ChangeId, Index, Stage, Stop, Verified, VerifiedRows, verify_rows};
use tracing::{debug, warn};

use super::Hands;
use crate::limits::VERIFICATION_RETRY;

/// Verifies this node's rows whenever the leader assigns it.
pub async fn run(hands: Hands) {
    let mut seen = Index::default();
    let mut found: Option<(ChangeId, VerifiedRows)> = None;
    while hands.news(&mut seen).await {
        let catalog = hands.published.catalog();
        let Some(id) = asked(&hands, &catalog) else {
            continue;
        };
        let rows = match found.take().filter(|(known, _)| *known == id) {
            Some((_, rows)) => rows,
            None => match verify(&hands, &catalog, id).await {
                Ok(rows) => rows,
                Err(Stop::Fault(reason)) => {
                    warn!(change = %id, reason, "internal error while verifying the stored rows");
                    let why = format!("the stored rows could not be verified on this node: {reason}");
                    hands.published.found_unfit(id, &why);
                    continue;
                }
                Err(stop) => {
                    let error = stop.reason();
                    warn!(change = %id, error, "cannot verify the stored rows; retrying");
                    hands.environment.sleep(VERIFICATION_RETRY).await;
                    continue;
                }
            },
        };
        // Report the result even if verification took so long that other nodes have been assigned.
        let (node, said) = (hands.node, rows.clone());
        let body = Body::Verified(Verified {
            node,
            change: id,
            rows: said,
        });
        if let Err(error) = hands.leader.propose(&*hands.cluster, body).await {
            debug!(change = %id, %error, "cannot report the verification result; retrying");
        }
        found = Some((id, rows));
    }
}

/// Returns a change for which this node is assigned to verify its rows and has not reported yet.
fn asked(hands: &Hands, catalog: &Catalog) -> Option<ChangeId> {
    let waits =
        |(_, rehearsal): &(&ChangeId, &machine::Rehearsal)| rehearsal.data.waiting().any(|node| node == hands.node);
    let mut ids = catalog.rehearsals.iter().filter(waits).map(|(id, _)| *id);
    ids.find(|id| {
        let change = catalog.changes.get(id);
        change.is_some_and(|change| change.stage == Stage::Ready) && hands.published.unfit(*id).is_none()
    })
}

async fn verify(hands: &Hands, catalog: &Catalog, id: ChangeId) -> Result<VerifiedRows, Stop> {
    let (as_of, view) = hands.upkeep.view().await.map_err(Stop::Halt)?;
    let (catalog, registry, published) = (catalog.clone(), hands.registry.clone(), hands.published.clone());
    let look = move || {
        let mut converter = registry.host();
        let go_on = || !published.changed.is_closed();
        let mut rows = verify_rows(&catalog, id, &*view, &mut converter, &host::same_document, &go_on)?;
        rows.as_of = as_of;
        Ok(rows)
    };
    let looked = hands.upkeep.work("verify", move || Ok(Stop::caught(look))).await;
    looked.map_err(Stop::Halt)?
}
