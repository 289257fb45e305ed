//! Reports this node's rehearsal results through the log.

use machine::{Body, Index, Rehearsed};
use tracing::debug;

use super::Hands;

pub async fn run(hands: Hands) {
    let mut seen = Index::default();
    let mut unsaid = Vec::new();
    while hands.news(&mut seen).await {
        unsaid.extend(hands.published.take_rehearsed());
        say(&hands, &mut unsaid).await;
    }
}

/// Proposes the results whose windows still exist and have no report from this node.
async fn say(hands: &Hands, unsaid: &mut Vec<Rehearsed>) {
    let catalog = hands.published.catalog();
    unsaid.retain(|said| {
        let window = catalog
            .rehearsals
            .get(&said.change)
            .and_then(|rehearsal| rehearsal.windows.get(&said.window));
        window.is_some_and(|window| !window.found.contains_key(&hands.node))
    });
    for said in unsaid.iter() {
        if let Err(error) = hands
            .leader
            .propose(&*hands.cluster, Body::Rehearsed(said.clone()))
            .await
        {
            debug!(%error, "cannot report rehearsal results; retrying");
            return;
        }
    }
}
