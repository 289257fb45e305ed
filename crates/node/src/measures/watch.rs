use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use environment::Moment;
use machine::{NodeId, Role, Term};
use parking_lot::Mutex;
use tracing::{info, warn};

use super::Measures;
use crate::limits::{ELECTIONS_KEPT, ELECTIONS_MAX};
use crate::raft::View;

/// The start times of recent terms. Each term counts as an election, whether or not it produced a leader.
#[derive(Debug, Default)]
pub struct Elections(Mutex<VecDeque<Moment>>);

impl Elections {
    /// Records the start of a term.
    fn note(&self, now: Moment) {
        let mut kept = self.0.lock();
        kept.push_back(now);
        if kept.len() > ELECTIONS_MAX {
            kept.pop_front();
        }
    }

    /// Returns the number of elections within the last `ELECTIONS_KEPT`.
    pub fn lately(&self, now: Moment) -> u64 {
        let kept = self.0.lock();
        kept.iter().filter(|at| now - **at < ELECTIONS_KEPT).count() as u64
    }
}

/// Observes the Raft group after each change, and logs and counts the transitions.
pub struct GroupWatch {
    measures: Arc<Measures>,
    seen: Seen,
}

/// The group's state at the last observation.
#[derive(Debug, Default, PartialEq, Eq)]
struct Seen {
    candidate: bool,
    leader: Option<NodeId>,
    term: Term,
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
}

/// A change in the group's state.
#[derive(Debug, PartialEq, Eq)]
enum News {
    Campaign(Term),
    Leads(Term),
    Leader(NodeId, Term),
    NoLeader(Term),
    Members,
}

impl GroupWatch {
    /// Creates a watcher with no previous observation.
    pub fn new(measures: Arc<Measures>) -> GroupWatch {
        GroupWatch {
            measures,
            seen: Seen::default(),
        }
    }

    /// Logs and counts the transitions since the previous observation.
    pub fn look(&mut self, view: &View) {
        let now = Seen::of(view);
        let node = self.measures.node;
        // The term that a node loads at startup does not count as an election.
        if self.seen.term != now.term && self.seen.term != Term(0) {
            self.measures.raft.elections.note(self.measures.clock.now());
        }
        for news in self.seen.news(&now, node) {
            match news {
                News::Campaign(term) => info!(%node, %term, "starting an election"),
                News::Leads(term) => {
                    self.measures.raft.leader_changes.increment();
                    info!(%node, %term, index = %view.last, "this node is the leader");
                }
                News::Leader(leader, term) => {
                    self.measures.raft.leader_changes.increment();
                    info!(%node, %term, %leader, "another node is the leader");
                }
                News::NoLeader(term) => warn!(%node, %term, "no leader is known"),
                News::Members => {
                    let list = |nodes: &BTreeSet<NodeId>| nodes.iter().map(ToString::to_string).collect::<Vec<_>>();
                    let (voters, learners) = (list(&now.voters).join(" "), list(&now.learners).join(" "));
                    info!(%node, voters, learners, "membership changed");
                }
            }
        }
        self.seen = now;
    }
}

impl Seen {
    fn of(view: &View) -> Seen {
        let those = |voter: bool| {
            let members = view.members.iter().filter(move |member| member.voter == voter);
            members.map(|member| member.node).collect()
        };
        Seen {
            candidate: view.role == Role::Candidate,
            leader: view.leader,
            term: view.term,
            voters: those(true),
            learners: those(false),
        }
    }

    fn news(&self, now: &Seen, node: NodeId) -> Vec<News> {
        let mut news = Vec::new();
        if now.candidate && (!self.candidate || now.term != self.term) {
            news.push(News::Campaign(now.term));
        }
        match (self.leader, now.leader) {
            (before, Some(leader)) if before != Some(leader) || self.term != now.term => {
                news.push(match leader == node {
                    true => News::Leads(now.term),
                    false => News::Leader(leader, now.term),
                });
            }
            (Some(_), None) => news.push(News::NoLeader(now.term)),
            (Some(_) | None, Some(_)) | (None, None) => {}
        }
        if (&self.voters, &self.learners) != (&now.voters, &now.learners) {
            news.push(News::Members);
        }
        news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(leader: Option<u64>, term: u64, candidate: bool) -> Seen {
        Seen {
            candidate,
            leader: leader.map(NodeId),
            term: Term(term),
            ..Seen::default()
        }
    }

    #[test]
    fn each_leader_change_is_reported_once() {
        let me = NodeId(1);
        let course = [
            seen(None, 0, false),
            seen(Some(2), 1, false),
            seen(Some(2), 1, false),
            seen(None, 1, false),
            seen(None, 2, true),
            seen(None, 3, true),
            seen(Some(1), 3, false),
            seen(Some(1), 5, false),
        ];
        let told: Vec<Vec<News>> = course.windows(2).map(|pair| pair[0].news(&pair[1], me)).collect();
        let expected = [
            vec![News::Leader(NodeId(2), Term(1))],
            vec![],
            vec![News::NoLeader(Term(1))],
            vec![News::Campaign(Term(2))],
            vec![News::Campaign(Term(3))],
            vec![News::Leads(Term(3))],
            vec![News::Leads(Term(5))],
        ];
        assert_eq!(told, expected);
    }

    #[test]
    fn elections_are_counted_within_window() {
        let elections = Elections::default();
        for _ in 0..=ELECTIONS_MAX {
            elections.note(Moment::default());
        }
        let just = Moment::default() + ELECTIONS_KEPT;
        elections.note(just);
        assert_eq!(elections.lately(Moment::default()), ELECTIONS_MAX as u64);
        assert_eq!(elections.lately(just), 1);
    }

    #[test]
    fn membership_change_is_reported() {
        let mut now = Seen::default();
        now.learners.insert(NodeId(3));
        assert_eq!(Seen::default().news(&now, NodeId(1)), [News::Members]);
        assert_eq!(now.news(&now, NodeId(1)), []);
    }
}
