//! Logs and counts changes of the leader, the term and the membership.

use std::collections::BTreeSet;
use std::sync::Arc;

use machine::{NodeId, Role, Term};
use tracing::{info, warn};

use super::View;
use crate::metrics::Metrics;

/// Observes the Raft group after each change, and logs and counts the transitions.
pub struct GroupWatch {
    metrics: Arc<Metrics>,
    seen: GroupState,
}

/// The group's state at the last observation.
#[derive(Debug, Default, PartialEq, Eq)]
struct GroupState {
    candidate: bool,
    leader: Option<NodeId>,
    term: Term,
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
}

/// A change in the group's state.
#[derive(Debug, PartialEq, Eq)]
enum Transition {
    Campaign(Term),
    Leads(Term),
    Leader(NodeId, Term),
    NoLeader(Term),
    Members,
}

impl GroupWatch {
    /// Creates a watcher with no previous observation.
    pub fn new(metrics: Arc<Metrics>) -> GroupWatch {
        GroupWatch {
            metrics,
            seen: GroupState::default(),
        }
    }

    /// Logs and counts the transitions since the previous observation.
    pub fn observe(&mut self, view: &View) {
        let now = GroupState::of(view);
        let node = self.metrics.node;
        // The term that a node loads at startup does not count as an election. A learner is not told of planned
        // transfers, so it leaves the count to the voters.
        if self.seen.term != now.term && self.seen.term != Term(0) && self.seen.voters.contains(&node) {
            self.metrics.raft.elections.record(now.term, self.metrics.clock.now());
        }
        for transition in self.seen.transitions(&now, node) {
            match transition {
                Transition::Campaign(term) => info!(%node, %term, "starting an election"),
                Transition::Leads(term) => {
                    self.metrics.raft.leader_changes.increment();
                    info!(%node, %term, index = %view.last, "this node is the leader");
                }
                Transition::Leader(leader, term) => {
                    self.metrics.raft.leader_changes.increment();
                    info!(%node, %term, %leader, "another node is the leader");
                }
                Transition::NoLeader(term) => warn!(%node, %term, "no leader is known"),
                Transition::Members => {
                    let list = |nodes: &BTreeSet<NodeId>| nodes.iter().map(ToString::to_string).collect::<Vec<_>>();
                    let (voters, learners) = (list(&now.voters).join(" "), list(&now.learners).join(" "));
                    info!(%node, voters, learners, "membership changed");
                }
            }
        }
        self.seen = now;
    }
}

impl GroupState {
    fn of(view: &View) -> GroupState {
        let members_with = |voter: bool| {
            let members = view.members.iter().filter(move |member| member.voter == voter);
            members.map(|member| member.node).collect()
        };
        GroupState {
            candidate: view.role == Role::Candidate,
            leader: view.leader,
            term: view.term,
            voters: members_with(true),
            learners: members_with(false),
        }
    }

    fn transitions(&self, now: &GroupState, node: NodeId) -> Vec<Transition> {
        let mut transition = Vec::new();
        if now.candidate && (!self.candidate || now.term != self.term) {
            transition.push(Transition::Campaign(now.term));
        }
        match (self.leader, now.leader) {
            (before, Some(leader)) if before != Some(leader) || self.term != now.term => {
                transition.push(if leader == node {
                    Transition::Leads(now.term)
                } else {
                    Transition::Leader(leader, now.term)
                });
            }
            (Some(_), None) => transition.push(Transition::NoLeader(now.term)),
            (Some(_) | None, Some(_)) | (None, None) => {}
        }
        if (&self.voters, &self.learners) != (&now.voters, &now.learners) {
            transition.push(Transition::Members);
        }
        transition
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(leader: Option<u64>, term: u64, candidate: bool) -> GroupState {
        GroupState {
            candidate,
            leader: leader.map(NodeId),
            term: Term(term),
            ..GroupState::default()
        }
    }

    #[test]
    fn each_leader_change_is_reported_once() {
        let me = NodeId(1);
        let states = [
            seen(None, 0, false),
            seen(Some(2), 1, false),
            seen(Some(2), 1, false),
            seen(None, 1, false),
            seen(None, 2, true),
            seen(None, 3, true),
            seen(Some(1), 3, false),
            seen(Some(1), 5, false),
        ];
        let reported: Vec<Vec<Transition>> = states
            .windows(2)
            .map(|pair| pair[0].transitions(&pair[1], me))
            .collect();
        let expected = [
            vec![Transition::Leader(NodeId(2), Term(1))],
            vec![],
            vec![Transition::NoLeader(Term(1))],
            vec![Transition::Campaign(Term(2))],
            vec![Transition::Campaign(Term(3))],
            vec![Transition::Leads(Term(3))],
            vec![Transition::Leads(Term(5))],
        ];
        assert_eq!(reported, expected);
    }

    #[test]
    fn membership_change_is_reported() {
        let mut now = GroupState::default();
        now.learners.insert(NodeId(3));
        assert_eq!(
            GroupState::default().transitions(&now, NodeId(1)),
            [Transition::Members]
        );
        assert_eq!(now.transitions(&now, NodeId(1)), []);
    }
}
