use serde::{Deserialize, Serialize};

/// The header that enables tracing for a command. If the request sets it to `1`, the response has the same header with
/// a JSON [`Trace`].
pub const TRACE_HEADER: &str = "seachange-trace";
/// The W3C Trace Context header (<https://www.w3.org/TR/trace-context/>), which makes a command part of the caller's
/// trace. It also requests the stage timings.
pub const TRACEPARENT_HEADER: &str = "traceparent";

/// The stage timings of one command on the node that received it and, if it was forwarded, on the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Trace {
    /// The trace id, as 32 hexadecimal digits. It is the caller's trace id if the request had one.
    pub trace_id: String,
    /// The id of this request's span, as 16 hexadecimal digits.
    pub span_id: String,
    /// The id of the caller's span, if the request had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent_span_id: Option<String>,
    /// The id of the node that responded to the client.
    pub node: u64,
    /// The HTTP route or frame type through which the command arrived.
    pub route: String,
    /// The application's name. Empty if the request could not be parsed.
    pub application: String,
    /// The command's name.
    pub command: String,
    /// The response status, as an HTTP status code.
    pub status: u16,
    /// The index of the log entry that applied the command, if it was applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// Whether the command was a retry that received the reply stored in its session. If so, `index` refers to the
    /// original request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeated: bool,
    /// The time at which the command was received, in milliseconds since the Unix epoch, according to the node's clock.
    pub received_ms: u64,
    /// The time from receiving the command to responding, in microseconds.
    pub total_us: u64,
    /// The stages, ordered by start time. Stages can overlap.
    pub stages: Vec<TraceStage>,
}

/// The timing of one stage in processing a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TraceStage {
    /// The stage's name.
    pub stage: StageName,
    /// The id of the node on which the stage ran, if it is not the responding node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// The start of the stage, in microseconds since the command was received.
    pub at_us: u64,
    /// The duration of the stage, in microseconds.
    pub us: u64,
}

/// A stage in processing a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum StageName {
    /// The request was read, parsed, and routed to this node or another one.
    Routed,
    /// The request was held because no leader was known or no leader accepted it.
    Held,
    /// The request was forwarded to the leader. The stage lasts until the response arrives.
    Forwarded,
    /// The command waited to be batched into a log entry.
    Queued,
    /// The entry was written and synced to the leader's log.
    Appended,
    /// The entry was replicated to a quorum.
    Committed,
    /// The entry waited for earlier entries to be applied.
    Waited,
    /// The entry was applied, including all commands in its batch.
    Applied,
    /// The reply was delivered to the waiting request.
    Answered,
}

impl StageName {
    /// Every stage, in order.
    pub const ALL: [StageName; 9] = [
        StageName::Routed,
        StageName::Held,
        StageName::Forwarded,
        StageName::Queued,
        StageName::Appended,
        StageName::Committed,
        StageName::Waited,
        StageName::Applied,
        StageName::Answered,
    ];

    /// Returns the name used in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            StageName::Routed => "routed",
            StageName::Held => "held",
            StageName::Forwarded => "forwarded",
            StageName::Queued => "queued",
            StageName::Appended => "appended",
            StageName::Committed => "committed",
            StageName::Waited => "waited",
            StageName::Applied => "applied",
            StageName::Answered => "answered",
        }
    }
}

/// The response to `GET /v1/traces`: traces of commands that this node recently handled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TraceList {
    /// The slowest traces of the last few minutes, slowest first.
    pub slowest: Vec<Trace>,
    /// Traces that were explicitly requested, slow or randomly sampled, newest first.
    pub recent: Vec<Trace>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stage_names_match_json() {
        for stage in StageName::ALL {
            assert_eq!(serde_json::to_value(stage).unwrap(), stage.name());
        }
    }
}
