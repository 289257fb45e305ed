//! The input of the health rules.

use std::time::Duration;

use super::Scrape;
use crate::wire::{BackupStatus, ChangeRecord, FailedTimers, Member, NodeStatus, Readiness, TimerBacklog};

/// The responses of a cluster's members.
#[derive(Debug, Clone)]
pub struct Observations {
    /// The status from which the member list was taken.
    pub first: NodeStatus,
    /// One observation per member, in the order of `first.members`.
    pub members: Vec<MemberObservation>,
    /// An earlier observation of each member, and the interval since then, if the metrics were sampled.
    pub baseline: Option<(Vec<MemberObservation>, Duration)>,
    /// The application changes, already redacted for the caller.
    pub changes: Vec<ChangeRecord>,
    /// Timers and row expiries that are due.
    pub timer_backlog: TimerBacklog,
    /// The applications that have failed timers, or `None` if they could not be counted.
    pub failed_timers: Option<Vec<FailedTimers>>,
    /// Whether a request that the cluster forwards to its successor failed.
    pub forwarding_fails: bool,
    /// The state of the leader's continuous backup.
    pub backup: Option<BackupStatus>,
    /// Whether the cluster was restored, and has not been resumed.
    pub paused: bool,
}

/// The responses of one member.
#[derive(Debug, Clone)]
pub struct MemberObservation {
    /// The response to `GET /v1/status`.
    pub status: Result<NodeStatus, Unreachable>,
    /// The response to `GET /readyz`, if there was one.
    pub readiness: Option<Readiness>,
    /// The response to `GET /metrics`, if it was requested and received.
    pub metrics: Option<Scrape>,
}

impl MemberObservation {
    /// Returns an observation that consists only of a status and a readiness check.
    #[must_use]
    pub fn new(status: NodeStatus, readiness: Option<Readiness>) -> MemberObservation {
        MemberObservation {
            status: Ok(status),
            readiness,
            metrics: None,
        }
    }
}

/// The reason why a member's status is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unreachable {
    /// The request failed.
    #[error("{0}")]
    Failed(String),
    /// The member has never started.
    #[error("it has not advertised its address yet: try again shortly")]
    NoAddress,
    /// Another node responded.
    #[error("its address is used by node {name} of cluster {cluster}")]
    OtherNode {
        /// The name of the responding node.
        name: String,
        /// The cluster id of the responding node.
        cluster: String,
    },
}

impl Observations {
    /// Returns observations without changes or timers.
    #[must_use]
    pub fn new(first: NodeStatus, members: Vec<MemberObservation>) -> Observations {
        Observations {
            first,
            members,
            baseline: None,
            changes: Vec::new(),
            timer_backlog: TimerBacklog::default(),
            failed_timers: Some(Vec::new()),
            forwarding_fails: false,
            backup: None,
            paused: false,
        }
    }

    /// Records the leader's response to `GET /v1/status?failed_timers=true`, or that there was none.
    pub fn set_timers(&mut self, status: Option<NodeStatus>) {
        (self.backup, self.paused) = status
            .as_ref()
            .map(|it| (it.backup.clone(), it.paused))
            .unwrap_or_default();
        let timers = status.map(|status| (status.timer_backlog, status.failed_timers));
        (self.timer_backlog, self.failed_timers) = timers.unwrap_or_default();
    }

    /// Returns the statuses of the members that responded, followed by `first`.
    pub fn statuses(&self) -> impl Iterator<Item = &NodeStatus> {
        let members = self.members.iter().flat_map(|member| &member.status);
        members.chain([&self.first])
    }

    /// Returns the most recent status, which is the one with the highest term.
    #[must_use]
    pub fn newest(&self) -> &NodeStatus {
        let recency = |status: &&NodeStatus| (status.term, status.leader.is_some(), status.committed);
        self.statuses().max_by_key(recency).unwrap_or(&self.first)
    }

    /// Returns the leader, if it responded. It has the most recent changes and timers.
    #[must_use]
    pub fn responding_leader(&self) -> Option<&Member> {
        let mut members = self.first.members.iter().zip(&self.members);
        let leader =
            members.find(|(member, observed)| Some(member.node) == self.first.leader && observed.status.is_ok());
        leader.map(|(member, _)| member)
    }
}
