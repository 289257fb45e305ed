//! Compares the nodes' digests. The leader periodically proposes a mark, and each node reports its digest at that mark.
//! A node that differs from the majority stops serving and is rebuilt.

use machine::{Body, Difference, Index, ReportDigest};
use tracing::warn;

use crate::tasks::TaskContext;

pub async fn run(context: TaskContext) {
    let mut seen = Index::default();
    while context.wait_for_change(&mut seen).await {
        report(&context).await;
        let facts = context.published.facts();
        let difference = facts.comparison.difference(context.node, &facts.catalog.voters);
        // Ignore a digest that was reported before a restart or rebuild, because it may not describe the current data.
        let now = |difference: &Difference| facts.marked == Some((difference.mark, difference.own));
        if let Some(difference) = difference.filter(now) {
            context.upkeep.condition().diverged(&format!(
                "this node's digest before entry {} is {}, but a majority of the voters have {}",
                difference.mark, difference.own, difference.majority
            ));
            return;
        }
    }
}

/// Reports this node's digest at the current mark, unless that digest is already recorded.
async fn report(context: &TaskContext) {
    let facts = context.published.facts();
    let Some((mark, digest)) = facts.marked.filter(|(mark, _)| *mark == facts.comparison.mark) else {
        return;
    };
    if facts.comparison.found.get(&context.node) == Some(&digest) {
        return;
    }
    let node = context.node;
    let body = Body::ReportDigest(ReportDigest { node, mark, digest });
    if let Err(error) = context.leader.propose(&*context.cluster, body).await {
        warn!(%error, "cannot report this node's digest; retrying");
    }
}
