//! The members as a node reports them to operators.

use machine::{MemberStatus, NodeId, Role};

use super::handle::Handle;
use crate::raft::View;

/// Returns the members, ordered by id. Operators infer from the voters which nodes they may stop, so a change of voters
/// appears only when it is complete.
pub(super) fn of(handle: &Handle, view: &View) -> Vec<MemberStatus> {
    let voters = handle.group.established_voters();
    let mut nodes = voters.clone();
    nodes.extend(view.members.iter().map(|member| member.node));
    let members = nodes.into_iter().map(|node| {
        let member = view.members.iter().find(|member| member.node == node);
        let follower = member.filter(|_| view.role == Role::Leader);
        let lacks = follower.map(|member| handle.followers.lag(member, &handle.log));
        MemberStatus {
            node,
            voter: voters.contains(&node),
            voter_in_log: member.is_some_and(|member| member.voter),
            matched: member.and_then(|member| member.matched),
            lacks_bytes: lacks.map(|(bytes, _)| bytes),
            caught_up_in_ms: lacks.and_then(|(_, time)| u64::try_from(time?.as_millis()).ok()),
        }
    });
    members.collect()
}

pub(super) fn joint_voters(handle: &Handle) -> Vec<Vec<NodeId>> {
    let sets = Some(handle.group.voter_sets()).filter(|sets| sets.len() > 1);
    sets.into_iter().flatten().map(Vec::from_iter).collect()
}
