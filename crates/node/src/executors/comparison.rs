//! Compares the nodes' digests. The leader periodically proposes a mark, and each node reports its digest at that mark.
//! A node that differs from the majority stops serving and is rebuilt.

use machine::{Body, Difference, Index, ReportDigest};
use tracing::warn;

use super::Hands;

pub async fn run(hands: Hands) {
    let mut seen = Index::default();
    while hands.news(&mut seen).await {
        report(&hands).await;
        let facts = hands.published.facts();
        let difference = facts.comparison.difference(hands.node, &facts.catalog.voters);
        // Ignore a digest that was reported before a restart or rebuild, because it may not describe the current data.
        let now = |difference: &Difference| facts.marked == Some((difference.mark, difference.own));
        if let Some(difference) = difference.filter(now) {
            hands.upkeep.condition().diverged(&format!(
                "this node's digest before entry {} is {}, but a majority of the voters have {}",
                difference.mark, difference.own, difference.majority
            ));
            return;
        }
    }
}

/// Reports this node's digest at the current mark, unless that digest is already recorded.
async fn report(hands: &Hands) {
    let facts = hands.published.facts();
    let Some((mark, digest)) = facts.marked.filter(|(mark, _)| *mark == facts.comparison.mark) else {
        return;
    };
    if facts.comparison.found.get(&hands.node) == Some(&digest) {
        return;
    }
    let node = hands.node;
    let body = Body::ReportDigest(ReportDigest { node, mark, digest });
    if let Err(error) = hands.leader.propose(&*hands.cluster, body).await {
        warn!(%error, "cannot report this node's digest; retrying");
    }
}
