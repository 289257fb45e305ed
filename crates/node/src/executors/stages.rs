//! Logs each stage transition of a change. It runs on every node, regardless of which node proposed the step.

use std::collections::BTreeMap;

use machine::{Catalog, ChangeId, Index, Stage};
use tracing::info;

use super::TaskContext;

pub async fn run(context: TaskContext) {
    let mut seen = Index::default();
    let mut logged = stages(&context.published.catalog());
    while context.wait_for_change(&mut seen).await {
        let facts = context.published.facts();
        for (id, change, upgrade) in facts.catalog.upgrades() {
            if logged.get(&id) != Some(&change.stage) {
                info!(
                    node = %context.node,
                    index = %facts.applied,
                    change = %id,
                    application = upgrade.application,
                    version = %upgrade.to,
                    stage = ?change.stage,
                    "change entered a new stage"
                );
            }
        }
        logged = stages(&facts.catalog);
    }
}

fn stages(catalog: &Catalog) -> BTreeMap<ChangeId, Stage> {
    catalog.changes.iter().map(|(id, change)| (*id, change.stage)).collect()
}
