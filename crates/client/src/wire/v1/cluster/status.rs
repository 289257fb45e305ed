use serde::{Deserialize, Serialize};

use crate::wire::v1::NodeProblem;

/// A node's Raft role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The node is the leader.
    Leader,
    /// The node is a voter that replicates the leader's log.
    Follower,
    /// The node is requesting votes in an election.
    Candidate,
    /// The node replicates the log but does not vote.
    Learner,
}

/// The response to `GET /v1/status`: a node's view of itself and its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = StatusDetails))]
#[non_exhaustive]
pub struct NodeStatus {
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
    /// The number of unplanned elections that the node observed as a voter in the last ten minutes.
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
    pub backup: Option<crate::wire::v1::BackupStatus>,
    /// Whether the cluster was restored from a continuous backup, and has not been resumed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Conditions that do not affect the node's service yet, such as expiring certificates and waits. They are not among
    /// the `troubles`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<NodeProblem>,
    /// The size of the node's rows as of its last checkpoint. Present from level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live_bytes: Option<u64>,
    /// The size of the files that hold those rows, including overwritten and deleted ones. Present from level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
    /// The desired topology, if one is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topology: Option<crate::wire::v1::Topology>,
    /// The node's view of the standbys, if the cluster has any, or a bound on their lag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<crate::wire::v1::NodeStandbyStatus>,
    /// The ids of the old and of the new voters, during a joint configuration. Each set must provide a majority.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub joint_voters: Vec<Vec<u64>>,
}

impl NodeStatus {
    /// Returns whether the member with the id `node` is a standby.
    #[must_use]
    pub fn is_standby(&self, node: u64) -> bool {
        let mut standbys = self.standby.iter().flat_map(|view| &view.standbys);
        standbys.any(|standby| standby.node == node)
    }

    /// Returns the status of a node with an empty log, no members and no problems.
    #[must_use]
    pub fn new(node: u64, name: String, cluster: String, role: Role) -> Self {
        NodeStatus {
            node,
            name,
            cluster,
            binary: String::new(),
            role,
            term: 0,
            leader: None,
            leader_http: None,
            last: 0,
            committed: 0,
            applied: 0,
            digest: String::new(),
            refuses: None,
            clock_off_ms: 0,
            level: 0,
            level_faults: Vec::new(),
            parked: None,
            troubles: Vec::new(),
            served_at: Vec::new(),
            elections: 0,
            log_ahead_ms: 0,
            members: Vec::new(),
            epoch: first_epoch(),
            lost_behind: None,
            linked: Vec::new(),
            process_ms: None,
            clients: Vec::new(),
            rolling_since_ms: None,
            timer_backlog: TimerBacklog::default(),
            failed_timers: None,
            problems: Vec::new(),
            backup: None,
            paused: false,
            notices: Vec::new(),
            live_bytes: None,
            stored_bytes: None,
            topology: None,
            standby: None,
            joint_voters: Vec::new(),
        }
    }
}

/// The number of an application's timers that have failed and wait for a retry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct FailedTimers {
    /// The application's name.
    pub application: String,
    /// The number of timers.
    pub count: u64,
    /// Whether counting stopped early, so that `count` is a lower bound.
    #[serde(default)]
    pub truncated: bool,
}

impl FailedTimers {
    /// Returns a count for one application.
    #[must_use]
    pub fn new(application: String, count: u64, truncated: bool) -> FailedTimers {
        FailedTimers {
            application,
            count,
            truncated,
        }
    }
}

/// Timers and row expiries that are due and have not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct TimerBacklog {
    /// Their number, as of the node's last periodic count.
    pub due: u64,
    /// Milliseconds since the oldest became due.
    pub lag_ms: u64,
}

impl TimerBacklog {
    /// Returns a backlog of `due` timers, the oldest of which became due `lag_ms` milliseconds ago.
    #[must_use]
    pub fn new(due: u64, lag_ms: u64) -> TimerBacklog {
        TimerBacklog { due, lag_ms }
    }
}

fn first_epoch() -> u64 {
    1
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde gives a reference")]
fn is_first_epoch(epoch: &u64) -> bool {
    *epoch == 1
}

/// The request body of `POST /v1/members`, which plans a membership change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MembersRequest {
    /// The names or ids of the complete set of future voters. With `join_first`, `NAME=HOST:PORT` specifies a node that
    /// does not exist yet, and its peer address.
    pub voters: Vec<String>,
    /// The expected set of current voters. If given, the plan is rejected unless it matches the actual voters.
    #[serde(default)]
    pub before: Option<Vec<String>>,
    /// Voters to demote to learners. Any other current voter that is not in `voters` is removed from the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub demote: Vec<String>,
    /// Learners to remove from the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
    /// Change the configuration in one step, without joint consensus. Exactly one voter may differ.
    #[serde(default)]
    pub one_step: bool,
    /// Make the new members voters before they have caught up with the log.
    #[serde(default)]
    pub join_first: bool,
    /// Accept the plan even if it reduces fault tolerance during or after the change.
    #[serde(default)]
    pub allow_degraded: bool,
    /// A human-readable reason for the change.
    #[serde(default)]
    pub reason: Option<String>,
}

/// The response to `POST /v1/members/dry-run`: the effect of a membership plan on fault tolerance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = MembersOutlook))]
pub struct MembersDryRun {
    /// The phases of the change, in order.
    pub steps: Vec<MembersStep>,
    /// Warnings about the final set of voters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cautions: Vec<MembersCaution>,
    /// The reason that the plan would be rejected, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
}

/// A phase of a membership change, during which the voters stay the same.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MembersStep {
    /// The phase: `before`, `during` or `after`.
    pub when: String,
    /// The sets of voters, by name. A quorum requires a majority of each set.
    pub voters: Vec<Vec<String>>,
    /// The number of additional voter failures that the cluster can tolerate, or null if it has no quorum in this
    /// phase.
    pub may_fail: Option<u64>,
}

/// A weakness of a set of voters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MembersCaution {
    /// The kind of weakness: `halves` (the number of voters is even), `zone` (the loss of one zone would stop the
    /// cluster) or `standby_zone` (a voter is in the standbys' zone).
    pub name: String,
    /// A human-readable description.
    pub what: String,
}

/// The request body of `POST /v1/members/{member}`. Set exactly one field.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MemberRequest {
    /// Transfer leadership to this member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lead: Option<bool>,
    /// Drain the member before a shutdown. Until it restarts, it does not act as leader and its `/readyz` check fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drained: Option<bool>,
}

/// The response to `POST /v1/members/{member}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = MemberNoted))]
pub struct MemberUpdated {
    /// The index of the log entry that recorded the request.
    pub index: u64,
}

/// The connected clients that use one version of the client library.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConnectedClients {
    /// The library version that the clients report.
    pub binary: String,
    /// The number of connections.
    pub connections: u64,
}

/// A native application version that is linked into a node's binary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LinkedVersion {
    /// The application's name.
    pub application: String,
    /// The version number.
    pub version: u32,
}

/// The response to `GET /v1/members`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = MemberList))]
#[non_exhaustive]
pub struct ClusterMembers {
    /// The log index that the response reflects.
    pub index: u64,
    /// The current term.
    pub term: u64,
    /// The leader's node id, if known.
    pub leader: Option<u64>,
    /// The members, ordered by id.
    pub members: Vec<Member>,
    /// The ids of the members that are standbys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standbys: Vec<u64>,
}

/// The fields of [`ClusterMembers`] that releases up to 0.4.0 have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The current term.
    pub term: u64,
    /// The leader's node id, if known.
    pub leader: Option<u64>,
    /// The members, ordered by id.
    pub members: Vec<Member>,
}

/// A cluster member, as seen by the responding node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Member {
    /// The member's node id.
    pub node: u64,
    /// The member's name.
    pub name: String,
    /// The address for HTTP and the binary client protocol, as `HOST:PORT`.
    pub http_address: String,
    /// The address for the peer protocol, as `HOST:PORT`.
    pub peer_address: String,
    /// Whether the member is a voter.
    pub voter: bool,
    /// Whether the responding node considers this member the leader.
    pub leader: bool,
    /// The highest index known to be in the member's log. Only the leader reports it.
    pub matched: Option<u64>,
    /// The version of the member's binary, for display.
    pub binary: String,
    /// The member's zone. Omitted if the member has not reported one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
    /// Whether the member is a permanent learner, which includes a standby.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub learner: bool,
    /// Whether the member has been drained in preparation for a shutdown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drained: bool,
    /// The member's approximate replication lag, in bytes of log. Only the leader reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks_bytes: Option<u64>,
    /// The estimated time until the member catches up at the current rate, in seconds. Omitted if the lag is not
    /// decreasing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caught_up_in_seconds: Option<u64>,
}

/// The response to `GET /healthz` and `GET /readyz`. The HTTP status is 503 if `ok` is false.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Health {
    /// Whether the check passed.
    pub ok: bool,
    /// A human-readable reason for a failed check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// For a node that is not ready, whether it can still reach a leader that has a quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<bool>,
}
