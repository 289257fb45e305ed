//! Reports this node's rehearsal results through the log.

use machine::{Body, Catalog, WindowReport};
use tracing::debug;

use crate::background::{Proposer, StateWatch};

pub async fn run(mut watch: StateWatch, proposer: Proposer) {
    let mut unreported = Vec::new();
    while watch.changed().await {
        unreported.extend(watch.state.take_rehearsed());
        report(&proposer, &watch.catalog(), &mut unreported).await;
    }
}

/// Proposes the results whose windows still exist and have no report from this node.
async fn report(proposer: &Proposer, catalog: &Catalog, unreported: &mut Vec<WindowReport>) {
    unreported.retain(|result| {
        let window = catalog
            .rehearsals
            .get(&result.change)
            .and_then(|rehearsal| rehearsal.windows.get(&result.window));
        window.is_some_and(|window| !window.found.contains_key(&proposer.node()))
    });
    for result in unreported.iter() {
        if let Err(error) = proposer.propose(Body::Rehearsed(result.clone())).await {
            debug!(%error, "cannot report rehearsal results; retrying");
            return;
        }
    }
}
