use serde::{Deserialize, Serialize};

/// The response to `GET /v1/activity`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Activity {
    /// The responding node's wall clock, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The members, ordered by id.
    pub members: Vec<MemberActivity>,
}

impl Activity {
    /// Combines the parts of a response.
    #[must_use]
    pub fn new(time_ms: u64, members: Vec<MemberActivity>) -> Activity {
        Activity { time_ms, members }
    }
}

/// One member's part of an [`Activity`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MemberActivity {
    /// The member's id.
    pub node: u64,
    /// The member's name.
    pub name: String,
    /// The member's counters, or null if it did not respond in time or runs release 0.2.0 or earlier.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub counters: Option<ActivityCounters>,
}

impl MemberActivity {
    /// Returns the entry for one member.
    #[must_use]
    pub fn new(node: u64, name: String, counters: Option<ActivityCounters>) -> MemberActivity {
        MemberActivity { node, name, counters }
    }
}

/// A node's totals since it started. A rate is the difference between two samples, divided by the difference in
/// `uptime_ms`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ActivityCounters {
    /// The time since the counters started, on a monotonic clock. A lower value than before means that the node restarted.
    pub uptime_ms: u64,
    /// The node's Raft term.
    pub term: u64,
    /// The commands that this node applied, whatever their outcome. Every member applies every command, so do not add up
    /// the members' values. Commands that a node replays after a restart are included.
    pub commands: u64,
    /// The applied commands that failed, for example with a trap. A refusal by the application is not a failure.
    pub command_failures: u64,
    /// The data requests that clients sent to this node over HTTP or the client protocol: commands, queries, and reads and
    /// writes of rows, documents and blobs. A request that is forwarded to the leader counts only at the node that received
    /// it from the client.
    pub requests: u64,
    /// The requests that failed with a status of 500 or higher, or with an error code that has such a status.
    pub errors: u64,
    /// The durations of the requests, ordered by bound. `requests` minus the last count took longer than the last bound.
    pub latency: Vec<LatencyBucket>,
}

/// One bucket of a cumulative histogram.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LatencyBucket {
    /// The inclusive upper bound. It is always finite.
    pub le_seconds: f64,
    /// The number of requests that took at most that long.
    pub count: u64,
}

impl LatencyBucket {
    /// Returns a bucket.
    #[must_use]
    pub fn new(le_seconds: f64, count: u64) -> LatencyBucket {
        LatencyBucket { le_seconds, count }
    }
}
