//! The leader's check that the quorum survives when a drained member is stopped.
//!
//! A healthy cluster of one or two voters is exempt. It cannot be maintained without an outage, and a drain still moves
//! leadership and clients away first.

use std::collections::BTreeSet;

use machine::{Catalog, NodeId, Stage, may_fail};

use crate::limits::CLOCK_CALL_TIMEOUT;
use crate::peer::frames::Kind;
use crate::raft::LeaderCalls;

/// Returns the reason why `node` must not be drained now, if there is one.
pub async fn refusal(leader: &LeaderCalls, catalog: &Catalog, node: NodeId) -> Option<String> {
    // Heartbeats are not enough: a voter that has just died still looks alive, and a voter that is being rebuilt does
    // not vote.
    let probes = catalog.voters.iter().map(|voter| async move {
        let is_healthy = *voter == leader.peers().node() || {
            let caller = leader.caller(*voter);
            caller.call(Kind::MayLead, Vec::new(), CLOCK_CALL_TIMEOUT).await.is_ok()
        };
        is_healthy.then_some(*voter)
    });
    let healthy = futures::future::join_all(probes).await;
    evaluate(catalog, node, &healthy.into_iter().flatten().collect())
}

fn evaluate(catalog: &Catalog, node: NodeId, healthy: &BTreeSet<NodeId>) -> Option<String> {
    let quorums = match catalog.members_change() {
        Some((_, change, roster)) if change.stage == Stage::Switched => vec![&roster.before, &roster.after],
        Some(_) | None => vec![&catalog.voters],
    };
    let remains = |voter: NodeId| voter != node && healthy.contains(&voter) && !catalog.is_drained(voter);
    if let [voters] = quorums[..]
        && voters.len() <= 2
        && voters.iter().all(|voter| *voter == node || remains(*voter))
    {
        return None;
    }
    let mut affected = quorums.into_iter().filter(|voters| voters.contains(&node));
    let voters = affected.find(|voters| may_fail([*voters], remains).is_none())?;
    let missing = voters.iter().filter(|voter| **voter != node && !remains(**voter));
    let missing: Vec<String> = missing
        .map(|voter| {
            let state = if catalog.is_drained(*voter) {
                "drained"
            } else {
                "unavailable"
            };
            format!("{} is {state}", catalog.node_name(*voter))
        })
        .collect();
    let advice = if missing.is_empty() {
        "Wait until the membership change has finished".to_owned()
    } else {
        format!("Restore the other voters first: {}", missing.join(", "))
    };
    Some(format!(
        "cannot drain {}: the remaining voters would not be a majority of {}. {advice}",
        catalog.node_name(node),
        voters.len()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether `node` may be drained in a cluster whose voters are numbered from 1.
    fn may_drain(voters: u64, node: u64, down: &[u64], drained: &[u64]) -> bool {
        let mut catalog = Catalog {
            voters: (1..=voters).map(NodeId).collect(),
            ..Catalog::default()
        };
        for node in drained {
            catalog
                .cluster
                .members
                .attributes
                .entry(NodeId(*node))
                .or_default()
                .drained = true;
        }
        let healthy = (1..=voters).filter(|node| !down.contains(node)).map(NodeId).collect();
        evaluate(&catalog, NodeId(node), &healthy).is_none()
    }

    #[test]
    fn healthy_small_cluster_can_be_drained() {
        assert!(may_drain(1, 1, &[], &[]) && may_drain(2, 1, &[], &[]));
        assert!(!may_drain(2, 1, &[2], &[]) && !may_drain(2, 1, &[], &[2]));
    }

    #[test]
    fn drain_requires_a_remaining_majority() {
        assert!(may_drain(3, 2, &[], &[]));
        assert!(!may_drain(3, 2, &[3], &[]));
        assert!(!may_drain(3, 2, &[], &[3]));
        assert!(may_drain(3, 3, &[3], &[]), "it is down already");
        assert!(may_drain(3, 3, &[], &[3]), "the request is repeated");
        assert!(may_drain(5, 1, &[5], &[5]), "a voter is counted once");
        assert!(!may_drain(5, 1, &[4], &[5]));
        assert!(may_drain(1, 2, &[], &[]), "a learner is not part of any quorum");
    }
}
