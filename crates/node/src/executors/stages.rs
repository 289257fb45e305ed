//! Logs each stage transition of a change. It runs on every node, regardless of which node proposed the step.

use std::collections::BTreeMap;

use machine::{Catalog, ChangeId, Index, Stage};
use tracing::info;

use super::Hands;

pub async fn run(hands: Hands) {
    let mut seen = Index::default();
    let mut told = stages(&hands.published.catalog());
    while hands.news(&mut seen).await {
        let facts = hands.published.facts();
        for (id, change, upgrade) in facts.catalog.upgrades() {
            if told.get(&id) != Some(&change.stage) {
                info!(
                    node = %hands.node,
                    index = %facts.applied,
                    change = %id,
                    application = upgrade.application,
                    version = %upgrade.to,
                    stage = ?change.stage,
                    "change entered a new stage"
                );
            }
        }
        told = stages(&facts.catalog);
    }
}

fn stages(catalog: &Catalog) -> BTreeMap<ChangeId, Stage> {
    catalog.changes.iter().map(|(id, change)| (*id, change.stage)).collect()
}
