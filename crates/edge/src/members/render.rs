//! Conversion of the members to their wire form.

use client::wire::Member;
use machine::{Catalog, Status};

/// Converts the members in a node's status to their wire form.
pub(crate) fn show(status: &Status, catalog: &Catalog) -> Vec<Member> {
    let members = status.members.iter().map(|member| {
        let known = catalog.cluster.nodes.get(&member.node);
        let attributes = catalog.member_attributes(member.node);
        Member {
            node: member.node.0,
            name: catalog.node_name(member.node),
            http_address: known.map(|node| node.http_address.clone()).unwrap_or_default(),
            peer_address: known.map(|node| node.peer_address.clone()).unwrap_or_default(),
            voter: member.voter,
            leader: status.leader == Some(member.node),
            matched: member.matched.map(|index| index.0),
            binary: known.map(|node| node.binary.clone()).unwrap_or_default(),
            zone: attributes.zone,
            learner: attributes.learner || catalog.is_standby(member.node),
            drained: attributes.drained,
            lacks_bytes: member.lacks_bytes,
            caught_up_in_seconds: member.caught_up_in_ms.map(|ms| ms.div_ceil(1000)),
        }
    });
    members.collect()
}
