//! Logs the progress of changes. It runs on every node, regardless of which node proposed the step.

use std::collections::BTreeMap;

use machine::{Catalog, ChangeId, NodeId, Stage, change};
use tracing::{Level, debug, enabled, info, warn};

use crate::background::StateWatch;
use crate::metrics::debug_log::{CHANGE, VariantName};
use crate::state::applied_state::AppliedSummary;

/// The kinds of blockers of each running change.
type Blockers = BTreeMap<ChangeId, Vec<String>>;

pub async fn run(mut watch: StateWatch, node: NodeId) {
    let mut previous = watch.catalog();
    let mut blockers = Blockers::new();
    while watch.changed().await {
        let summary = watch.state.summary();
        for (id, change, upgrade) in summary.catalog.upgrades() {
            let before = previous.changes.get(&id);
            if before.is_some_and(|before| before.stage == change.stage) {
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
        if enabled!(target: CHANGE, Level::DEBUG) {
            log_steps(node, &previous, &summary.catalog);
            blockers = log_blockers(node, &summary, &blockers);
        }
        previous = summary.catalog.clone();
    }
}

/// Logs the events that were added to the history of any change since `previous`.
fn log_steps(node: NodeId, previous: &Catalog, catalog: &Catalog) {
    for (id, change) in &catalog.changes {
        let logged = previous.changes.get(id).and_then(|before| before.history.last());
        let logged = logged.map(|event| event.index);
        for event in change.history.iter().filter(|event| Some(event.index) > logged) {
            let (kind, step) = (VariantName(&change.subject), VariantName(&event.kind));
            debug!(target: CHANGE, %node, change = %id, %kind, index = %event.index, %step, "change took a step");
        }
    }
}

/// Logs the blockers of each running change if they differ from `logged`. Returns the current blockers.
fn log_blockers(node: NodeId, summary: &AppliedSummary, logged: &Blockers) -> Blockers {
    let describe = |blocker: &change::Blocker| match blocker.node {
        Some(node) => format!("{} on node {node}", VariantName(&blocker.kind)),
        None => VariantName(&blocker.kind).to_string(),
    };
    let mut current = Blockers::new();
    let changes = summary.catalog.changes.iter();
    for (id, change) in changes.filter(|(_, change)| !change.stage.is_final()) {
        let report = change::report(&summary.catalog, *id, summary.time);
        let blockers: Vec<String> = report.blockers.iter().map(describe).collect();
        if logged.get(id) != Some(&blockers) {
            debug!(target: CHANGE, %node, change = %id, stage = ?change.stage, ?blockers, "blockers changed");
        }
        current.insert(*id, blockers);
    }
    current
}
