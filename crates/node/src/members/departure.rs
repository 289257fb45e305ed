//! Stops a node that has been removed from the cluster. The node learns of its removal from the log, or from a member
//! that it calls.

use machine::Index;

use crate::tasks::TaskContext;

pub async fn run(context: TaskContext) {
    let mut seen = Index::default();
    while context.wait_for_change(&mut seen).await {
        let catalog = context.published.catalog();
        let removal = if catalog.was_removed(context.node) {
            Some(catalog.why_removed(context.node))
        } else {
            context.leader.peers().dismissed()
        };
        if let Some(reason) = removal {
            context.upkeep.condition().removed(&reason);
            return;
        }
    }
}
