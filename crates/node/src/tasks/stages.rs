//! Logs each stage transition of a change. It runs on every node, regardless of which node proposed the step.

use machine::{Index, Stage};
use tracing::{info, warn};

use super::TaskContext;

pub async fn run(context: TaskContext) {
    let mut seen = Index::default();
    let mut previous = context.published.catalog();
    while context.wait_for_change(&mut seen).await {
        let facts = context.published.facts();
        for (id, change, upgrade) in facts.catalog.upgrades() {
            if previous
                .changes
                .get(&id)
                .is_some_and(|before| before.stage == change.stage)
            {
                continue;
            }
            info!(
                node = %context.node,
                index = %facts.applied,
                change = %id,
                application = upgrade.application,
                version = %upgrade.to,
                stage = ?change.stage,
                "change entered a new stage"
            );
            if change.stage == Stage::Reverted {
                for warning in previous.untracked_split_warnings(id) {
                    warn!(node = %context.node, change = %id, "{warning}");
                }
            }
        }
        previous = facts.catalog.clone();
    }
}
