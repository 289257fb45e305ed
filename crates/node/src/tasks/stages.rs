//! Logs each stage transition of a change. It runs on every node, regardless of which node proposed the step.

use machine::{NodeId, Stage};
use tracing::{info, warn};

use crate::background::StateWatch;

pub async fn run(mut watch: StateWatch, node: NodeId) {
    let mut previous = watch.catalog();
    while watch.changed().await {
        let summary = watch.state.summary();
        for (id, change, upgrade) in summary.catalog.upgrades() {
            if previous
                .changes
                .get(&id)
                .is_some_and(|before| before.stage == change.stage)
            {
                continue;
            }
            info!(
                node = %node,
                index = %summary.applied,
                change = %id,
                application = upgrade.application,
                version = %upgrade.to,
                stage = ?change.stage,
                "change entered a new stage"
            );
            if change.stage == Stage::Reverted {
                for warning in previous.untracked_split_warnings(id) {
                    warn!(node = %node, change = %id, "{warning}");
                }
            }
        }
        previous = summary.catalog.clone();
    }
}
