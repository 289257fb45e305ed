//! Reports this node's rehearsal results through the log.

use machine::{Body, Index, WindowReport};
use tracing::debug;

use crate::tasks::TaskContext;

pub async fn run(context: TaskContext) {
    let mut seen = Index::default();
    let mut unreported = Vec::new();
    while context.wait_for_change(&mut seen).await {
        unreported.extend(context.published.take_rehearsed());
        report(&context, &mut unreported).await;
    }
}

/// Proposes the results whose windows still exist and have no report from this node.
async fn report(context: &TaskContext, unreported: &mut Vec<WindowReport>) {
    let catalog = context.published.catalog();
    unreported.retain(|result| {
        let window = catalog
            .rehearsals
            .get(&result.change)
            .and_then(|rehearsal| rehearsal.windows.get(&result.window));
        window.is_some_and(|window| !window.found.contains_key(&context.node))
    });
    for result in unreported.iter() {
        if let Err(error) = context
            .leader
            .propose(&*context.cluster, Body::Rehearsed(result.clone()))
            .await
        {
            debug!(%error, "cannot report rehearsal results; retrying");
            return;
        }
    }
}
