//! The status types of releases up to 0.3.0.

use serde::{Deserialize, Serialize};

use crate::wire::{
    BackupStatus, ConnectedClients, FailedTimers, LinkedVersion, Member, NodeProblem, NodeStatus, Role, TimerBacklog,
};

/// A node's view of itself and its cluster, with the fields that release 0.2.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Status {
    /// This node's id.
    pub node: u64,
    /// This node's name.
    pub name: String,
    /// The cluster's id, as 16 hexadecimal digits.
    pub cluster: String,
    /// The version of the node's binary, for display.
    pub binary: String,
    /// The node's Raft role.
    pub role: Role,
    /// The current term.
    pub term: u64,
    /// The leader's node id, if known.
    pub leader: Option<u64>,
    /// The leader's HTTP address as `HOST:PORT`, if known.
    pub leader_http: Option<String>,
    /// The index of the last entry in the node's log.
    pub last: u64,
    /// The highest index that the node knows to be committed.
    pub committed: u64,
    /// The index of the last entry that the node has applied.
    pub applied: u64,
    /// The digest of the rows and history at the `applied` index. It is the same on every node at a given index.
    pub digest: String,
    /// The reason that the node rejects commands as leader, or would if it became leader: it is low on disk space.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refuses: Option<String>,
    /// The difference between the node's clock and the clocks of most voters, in milliseconds.
    #[serde(default)]
    pub clock_off_ms: u64,
    /// The cluster's level.
    pub level: u16,
    /// Human-readable descriptions of known defects that affect the cluster until its level is raised.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub level_faults: Vec<String>,
    /// The reason that the node stopped applying entries, if it is parked.
    pub parked: Option<String>,
    /// Human-readable descriptions of known problems with the cluster's data, one sentence each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<String>,
    /// The HTTP addresses of the cluster that has taken over from this one, if any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub served_at: Vec<String>,
    /// The number of elections that the node observed in the last ten minutes.
    #[serde(default)]
    pub elections: u64,
    /// The time by which log time is ahead of the clocks of most voters, in milliseconds.
    #[serde(default)]
    pub log_ahead_ms: u64,
    /// The members, ordered by id.
    pub members: Vec<Member>,
    /// A counter that starts at 1 and increases with each recovery from a lost quorum.
    #[serde(default = "first_epoch", skip_serializing_if = "is_first_epoch")]
    pub epoch: u64,
    /// The log index after which acknowledged commands may have been lost in the most recent recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_behind: Option<u64>,
    /// The native application versions that are linked into the node's binary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub linked: Vec<LinkedVersion>,
    /// The process uptime in milliseconds. A node can restart within the same process, which does not reset this value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process_ms: Option<u64>,
    /// The clients connected through the binary client protocol, grouped by library version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clients: Vec<ConnectedClients>,
    /// The start time of the rolling restart (`seachange roll`) in progress, if any, in milliseconds since the Unix
    /// epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolling_since_ms: Option<u64>,
}

impl From<NodeStatus> for Status {
    fn from(status: NodeStatus) -> Self {
        Status {
            node: status.node,
            name: status.name,
            cluster: status.cluster,
            binary: status.binary,
            role: status.role,
            term: status.term,
            leader: status.leader,
            leader_http: status.leader_http,
            last: status.last,
            committed: status.committed,
            applied: status.applied,
            digest: status.digest,
            refuses: status.refuses,
            clock_off_ms: status.clock_off_ms,
            level: status.level,
            level_faults: status.level_faults,
            parked: status.parked,
            troubles: status.troubles,
            served_at: status.served_at,
            elections: status.elections,
            log_ahead_ms: status.log_ahead_ms,
            members: status.members,
            epoch: status.epoch,
            lost_behind: status.lost_behind,
            linked: status.linked,
            process_ms: status.process_ms,
            clients: status.clients,
            rolling_since_ms: status.rolling_since_ms,
        }
    }
}

/// The fields of [`NodeStatus`] that release 0.3.0 had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StatusDetails {
    /// The node's view of itself and its cluster.
    #[serde(flatten)]
    pub status: Status,
    /// Due timers and row expiries in the node's state. Zero if the node is too old to report them.
    #[serde(default)]
    pub timer_backlog: TimerBacklog,
    /// The applications that have failed timers. Present only if the request has `failed_timers=true` and the node could count them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_timers: Option<Vec<FailedTimers>>,
    /// The elements of `troubles`, each with a code. Releases up to 0.2.0 do not send this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<NodeProblem>,
    /// The state of the continuous backup, if the node writes one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,
    /// Whether the cluster was restored from a continuous backup, and has not been resumed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Conditions that do not affect the node's service yet, such as expiring certificates and waits. They are not among
    /// the `troubles`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<NodeProblem>,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(StatusDetails as "StatusDetails" in NodeStatus);

impl StatusDetails {
    /// Combines the parts of a response.
    #[must_use]
    pub fn new(status: Status, timer_backlog: TimerBacklog) -> StatusDetails {
        StatusDetails {
            status,
            timer_backlog,
            failed_timers: None,
            problems: Vec::new(),
            backup: None,
            paused: false,
            notices: Vec::new(),
        }
    }
}

impl From<NodeStatus> for StatusDetails {
    fn from(status: NodeStatus) -> Self {
        StatusDetails {
            status: status.clone().into(),
            timer_backlog: status.timer_backlog,
            failed_timers: status.failed_timers,
            problems: status.problems,
            backup: status.backup,
            paused: status.paused,
            notices: status.notices,
        }
    }
}

fn first_epoch() -> u64 {
    1
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde gives a reference")]
fn is_first_epoch(epoch: &u64) -> bool {
    *epoch == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_types_parse_current_status() {
        let mut status = NodeStatus::new(1, "a".into(), "c".into(), Role::Leader);
        status.paused = true;
        status.timer_backlog.due = 3;
        let json = serde_json::to_string(&status).unwrap();
        let released: StatusDetails = serde_json::from_str(&json).unwrap();
        assert_eq!(released, status.into());
        assert_eq!(serde_json::to_string(&released).unwrap(), json);
    }
}
