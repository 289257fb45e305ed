use serde::{Deserialize, Serialize};

/// The position of a named consumer in a stream, and the response to `GET /v1/streams/{stream}/consumers/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsumerRecord {
    /// The stream's name.
    pub stream: String,
    /// The consumer's name.
    pub name: String,
    /// The offset of the next event that the consumer reads.
    pub offset: u64,
    /// The stream's first retained offset.
    pub start: u64,
    /// The offset that the stream's next event will have.
    pub end: u64,
    /// The number of retained events that the consumer has not read.
    pub lag: u64,
    /// The number of events that were trimmed before the consumer read them.
    pub missed: u64,
    /// The log time of the consumer's last commit, in milliseconds since the Unix epoch.
    pub committed_ms: u64,
    /// The event version to which the consumer is pinned. If absent, the consumer receives events as they were emitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event_version: Option<u16>,
}

/// The response to `GET /v1/consumers`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsumerList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The consumers, ordered by stream and name.
    pub consumers: Vec<ConsumerRecord>,
}

/// The request body of `PUT /v1/streams/{stream}/consumers/{name}`, which sets the consumer's position. The consumer is
/// created if it does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CommitRequest {
    /// The offset of the next event that the consumer reads.
    pub offset: u64,
    /// The position that the consumer must currently have, which detects two readers that share a name. If omitted, any
    /// position is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<u64>,
    /// Whether the position may move backward.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reset: bool,
}

/// The response to `PUT /v1/streams/{stream}/consumers/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsumerCommitted {
    /// The stream's name.
    pub stream: String,
    /// The consumer's name.
    pub name: String,
    /// The offset of the next event that the consumer reads.
    pub offset: u64,
    /// The index of the commit's log entry.
    pub index: u64,
}

/// The request body of `PUT /v1/streams/{stream}/consumers/{name}/event-version`, which sets the version to which later
/// events are downcast for the consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PinRequest {
    /// The event version, starting at 1, or null to receive events as they were emitted. The field is required, so that
    /// a consumer is not unpinned by accident.
    #[serde(deserialize_with = "Option::deserialize")]
    #[cfg_attr(feature = "openapi", schema(required = true, minimum = 1))]
    pub event_version: Option<u16>,
}

/// The response to `PUT /v1/streams/{stream}/consumers/{name}/event-version`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsumerPinned {
    /// The stream's name.
    pub stream: String,
    /// The consumer's name.
    pub name: String,
    /// The event version to which the consumer is now pinned, or null if it is not pinned.
    pub event_version: Option<u16>,
    /// The index of the log entry that pinned the consumer.
    pub index: u64,
}

/// The response to `DELETE /v1/streams/{stream}/consumers/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsumerRemoved {
    /// The stream's name.
    pub stream: String,
    /// The consumer's name.
    pub name: String,
    /// The index of the log entry that removed the consumer.
    pub index: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consumer_types_serialize_as_json() {
        let record = ConsumerRecord {
            stream: "ledger.transfers".into(),
            name: "audit".into(),
            offset: 7,
            start: 5,
            end: 10,
            lag: 3,
            missed: 0,
            committed_ms: 9,
            event_version: None,
        };
        let text = serde_json::to_string(&record).unwrap();
        expect_test::expect![[r#"{"stream":"ledger.transfers","name":"audit","offset":7,"start":5,"end":10,"lag":3,"missed":0,"committed_ms":9}"#]]
        .assert_eq(&text);
        let commit: CommitRequest = serde_json::from_str(r#"{"offset":7}"#).unwrap();
        assert_eq!(serde_json::to_string(&commit).unwrap(), r#"{"offset":7}"#);
        assert!(serde_json::from_str::<CommitRequest>(r#"{"offset":7,"rest":true}"#).is_err());
    }
}
