use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// The requirements that a rehearsal must meet before the switch: a number of commands, a duration, or both.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RehearsalRequest {
    /// The minimum number of commands to rehearse.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commands: Option<u64>,
    /// The minimum duration, in milliseconds of log time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_ms: Option<u64>,
    /// The sampling interval: one of every `one_in` commands is rehearsed. By default, every command is rehearsed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_in: Option<u64>,
    /// The maximum number of commands with unexpected differences. Defaults to 0. A command that fails only in the new
    /// version is never tolerated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub differences_max: Option<u64>,
    /// Intended differences: `reply:COMMAND`, `events:STREAM`, `rows:TABLE`, `way-back:TABLE`, `timers:COMMAND`, `expiry:TABLE` or `calls:COMMAND`,
    /// each optionally followed by a JSON pointer to the part that may differ (`rows:accounts/balance`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expected: Vec<String>,
}

impl RehearsalRequest {
    /// Deserializes the request from an object only. By default, serde also accepts an array and fills the fields by
    /// position.
    pub(in crate::wire) fn deserialize_object<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Self>, D::Error> {
        let fields = Option::<json::Object>::deserialize(deserializer)?;
        let request = fields.map(|json::Object(fields)| serde_json::from_value(Value::Object(fields)));
        request.transpose().map_err(serde::de::Error::custom)
    }
}

/// The progress of a rehearsal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RehearsalRecord {
    /// The requirements that the rehearsal must meet.
    pub asked: RehearsalRequest,
    /// The number of commands rehearsed.
    pub commands: u64,
    /// The duration so far, in milliseconds of log time.
    pub lasted_ms: u64,
    /// The number of commands with at least one unexpected difference.
    pub differed: u64,
    /// The number of commands whose differences were all expected.
    pub expected: u64,
    /// The number of commands that failed only in the new version: it trapped, ran out of fuel, could not convert a
    /// row, or a program in its manifest failed. These commands are included in `differed`.
    pub trapped: u64,
    /// The names of the nodes that are currently rehearsing.
    pub nodes: Vec<String>,
    /// Whether two nodes produced different results for the same commands, which means that the version is not
    /// deterministic.
    #[serde(default)]
    pub unlike: bool,
    /// Whether an operator has approved the differences.
    pub approved: bool,
    /// Whether the rehearsal no longer blocks the switch.
    pub passed: bool,
    /// A sample of the commands whose results differed. The most informative come first: failures, and one of each kind
    /// of difference.
    pub samples: Vec<DifferenceRecord>,
}

/// A command whose result differed between the two versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DifferenceRecord {
    /// The index of the log entry that contains the command.
    pub index: u64,
    /// The command's zero-based position in the entry.
    pub place: u64,
    /// The command's name.
    pub command: String,
    /// A human-readable description of the difference.
    pub what: String,
}
