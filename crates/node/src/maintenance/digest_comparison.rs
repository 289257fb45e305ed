//! Compares the nodes' digests. The leader periodically proposes a mark, and each node reports its digest at that mark.
//! A node that differs from the majority stops serving and is rebuilt.

use machine::{Body, Difference, ReportDigest};
use tracing::warn;

use crate::background::{Proposer, StateWatch};
use crate::state::applied_state::AppliedState;
use crate::state::lifecycle::Lifecycle;

pub async fn run(mut watch: StateWatch, proposer: Proposer, lifecycle: Lifecycle) {
    while watch.changed().await {
        report(&proposer, &watch.state).await;
        let summary = watch.state.summary();
        let difference = summary.comparison.difference(proposer.node(), &summary.catalog.voters);
        // Ignore a digest that was reported before a restart or rebuild, because it may not describe the current data.
        let now = |difference: &Difference| summary.marked() == Some((difference.mark, difference.own));
        if let Some(difference) = difference.filter(now) {
            lifecycle.diverged(&format!(
                "this node's digest before entry {} is {}, but a majority of the voters have {}",
                difference.mark, difference.own, difference.majority
            ));
            return;
        }
    }
}

/// Reports this node's digest at the current mark, unless that digest is already recorded.
async fn report(proposer: &Proposer, state: &AppliedState) {
    let summary = state.summary();
    if let Some((mark, _)) = &summary.marked {
        state.settled.reach(*mark).await;
    }
    let Some((mark, digest)) = summary.marked().filter(|(mark, _)| *mark == summary.comparison.mark) else {
        return;
    };
    if summary.comparison.found.get(&proposer.node()) == Some(&digest) {
        return;
    }

    let body = Body::ReportDigest(ReportDigest {
        node: proposer.node(),
        mark,
        digest,
    });
    if let Err(error) = proposer.propose(body).await {
        warn!(%error, "cannot report this node's digest; retrying");
    }
}
