//! Probes that check whether members respond right now.

use std::collections::BTreeSet;

use environment::{Environment, timeout};
use machine::{Catalog, FaultTolerance, NodeId, PlanMembers};

use crate::limits::{CLOCK_CALL_TIMEOUT, REACH_TIMEOUT};
use crate::peer::frames::Kind;
use crate::raft::Group;

/// Returns whether a connection to the member's client address succeeds.
pub async fn reaches(environment: &Environment, catalog: &Catalog, member: NodeId) -> bool {
    let Some(member) = catalog.cluster.nodes.get(&member) else {
        return false;
    };
    let connecting = environment.network.connect(&member.http_address);
    matches!(timeout(environment, REACH_TIMEOUT, connecting).await, Ok(Ok(_)))
}

/// Computes the current fault tolerance by probing the members. Heartbeats are not sufficient, because a member that
/// has just died still appears alive.
pub async fn fault_tolerance(group: &Group, catalog: &Catalog, plan: Option<&PlanMembers>) -> FaultTolerance {
    let responses = responsive_members(group).await;
    FaultTolerance::of(catalog, plan, |node| responses.contains(&node))
}

/// Returns the members that currently respond to a probe, including this node.
pub async fn responsive_members(group: &Group) -> BTreeSet<NodeId> {
    let (members, me) = (group.view().members, group.node());
    let alive = members.iter().filter(|member| member.node != me && member.alive);
    let request = alive.map(|member| async {
        let caller = group.caller(member.node);
        let response = caller.call(Kind::Clock, Vec::new(), CLOCK_CALL_TIMEOUT).await;
        response.is_ok().then_some(member.node)
    });
    let responded = futures::future::join_all(request).await;
    responded.into_iter().flatten().chain([me]).collect()
}
