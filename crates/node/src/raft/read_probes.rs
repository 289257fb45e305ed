//! Confirms the leadership for linearizable reads, with probes that can overlap (docs/adr/0049).
//!
//! openraft confirms it with heartbeats, of which only one per follower is in flight. A read that arrives during one
//! therefore needs up to two round trips. A probe changes nothing at its receiver, and every release responds to it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use machine::{Index, NodeId};
use openraft::ReadPolicy;

use super::types::{Vote, to_index};
use super::{Group, codec};
use crate::limits::ELECTION_MS_MAX;
use crate::peer::frames::Kind;

/// The time after which a read continues without the vote, because Raft's core may wait for a hung disk.
const VOTE_WAIT_MAX: Duration = Duration::from_millis(20);

/// Returns this node's encoded vote, for a request of the read index. The metrics could lag behind a vote that it has granted.
pub(super) async fn current_vote(group: &Group) -> Vec<u8> {
    let vote = group.handle().with_raft_state(|state| *state.vote_ref());
    match environment::timeout(group.peers().environment(), VOTE_WAIT_MAX, vote).await {
        Ok(Ok(vote)) => encoded(&vote),
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

fn encoded(vote: &Vote) -> Vec<u8> {
    let mut out = Vec::new();
    codec::put_vote(vote, &mut out);
    out
}

/// Returns the read index, if this node is the leader and a quorum confirms that. Otherwise, the caller must ask openraft,
/// which determines the reason.
///
/// A follower's request has its [`current_vote`], which counts like the response to a probe. With three voters, its read
/// therefore needs no second round trip.
pub(super) async fn confirmed_index(group: &Group, follower: Option<(NodeId, &[u8])>) -> Option<Index> {
    // The vote is read first. A later one could belong to a newer leadership than the index.
    let vote = group.vote();
    if !vote.committed || vote.leader_id.voted_for != group.node().0 {
        return None;
    }
    // This policy returns the index without sending anything. Its lease is not trusted: only the probes confirm the index.
    let linearizer = group.handle().get_read_linearizer(ReadPolicy::LeaseRead).await.ok()?;
    let index = to_index(linearizer.read_log_id().index());
    let follower = follower.filter(|(_, theirs)| *theirs == encoded(&vote));
    has_quorum(group, vote, follower.map(|(node, _)| node))
        .await
        .then_some(index)
}

/// Returns whether a majority of each voter set still has `vote` after the read has begun. No later leader can then have
/// been elected before the read.
async fn has_quorum(group: &Group, vote: Vote, follower: Option<NodeId>) -> bool {
    let voter_sets = group.voter_sets();
    let limit = group
        .peers()
        .environment()
        .pace
        .stretch(Duration::from_millis(ELECTION_MS_MAX));
    let mut confirmed = BTreeSet::from_iter(follower.into_iter().chain([group.node()]));
    let voters: BTreeSet<NodeId> = voter_sets.iter().flatten().copied().collect();
    let probe = |voter: NodeId| async move {
        let caller = group.caller(voter);
        let response = caller.call(Kind::PreVote, codec::term_probe(group.node()), limit).await;
        let response = codec::decode_vote_response(&response.ok()?).ok()?;
        (response.vote == vote).then_some(voter)
    };
    let mut probes: FuturesUnordered<_> = voters.difference(&confirmed).copied().map(probe).collect();
    while !is_quorum(&voter_sets, &confirmed) {
        let Some(voter) = probes.next().await else {
            return false;
        };
        confirmed.extend(voter);
    }
    true
}

fn is_quorum(voter_sets: &[BTreeSet<NodeId>], confirmed: &BTreeSet<NodeId>) -> bool {
    let has_majority = |voters: &BTreeSet<NodeId>| 2 * voters.intersection(confirmed).count() > voters.len();
    !voter_sets.is_empty() && voter_sets.iter().all(has_majority)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joint_configuration_needs_both_majorities() {
        let nodes = |ids: &[u64]| BTreeSet::from_iter(ids.iter().copied().map(NodeId));
        let joint = [nodes(&[1, 2, 3]), nodes(&[3, 4, 5, 6])];
        let confirmed: [&[u64]; 3] = [&[1, 2, 4, 5], &[3, 4, 5, 6], &[1, 3, 4, 5]];
        assert_eq!(
            confirmed.map(|ids| is_quorum(&joint, &nodes(ids))),
            [false, false, true]
        );
        assert!(!is_quorum(&[], &nodes(&[1])));
    }
}
