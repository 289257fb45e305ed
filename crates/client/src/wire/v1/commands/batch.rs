use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::wire::Code;
use crate::wire::v1::content;

/// The media type of a batch request and its response: one JSON object per line.
pub const BATCH_MEDIA_TYPE: &str = "application/x-ndjson";

/// One line of the request body of `POST /v1/apps/{app}/commands`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BatchCommand {
    /// The command's name.
    pub command: String,
    /// The version of the command's payload.
    #[serde(default = "first", skip_serializing_if = "is_first")]
    pub version: u16,
    /// The payload, which can be any JSON value.
    #[cfg_attr(feature = "openapi", schema(value_type = serde_json::Value))]
    pub payload: Box<RawValue>,
}

fn first() -> u16 {
    1
}

fn is_first(version: &u16) -> bool {
    *version == first()
}

/// The outcome of one command in a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum BatchOutcome {
    /// The command was applied.
    Applied,
    /// The application refused the command. Nothing was changed.
    Refused,
    /// The command failed or was not attempted, and changed nothing. `code` gives the reason.
    Failed,
    /// The command may have been applied, or may still be. `code` gives the reason why the outcome is unknown.
    Unknown,
}

/// One line of the response to a batch: the outcome of the command on the same line of the request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "BatchAnswerJson", try_from = "BatchAnswerJson")]
pub struct BatchAnswer {
    /// The command's line number in the request, starting at 1.
    pub line: u64,
    /// The outcome of the command.
    pub outcome: BatchOutcome,
    /// The index of the log entry in which the command was applied, was refused or failed, if it reached the log.
    pub index: Option<u64>,
    /// The application's reply, or its reason for refusing the command.
    pub reply: Bytes,
    /// The error code, if the command failed or its outcome is unknown.
    pub code: Option<Code>,
    /// A human-readable description of the error.
    pub detail: String,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct BatchAnswerJson {
    /// The command's line number in the request, starting at 1.
    line: u64,
    /// The outcome of the command.
    outcome: BatchOutcome,
    /// The index of the log entry in which the command was applied, was refused or failed, if it reached the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    /// The application's reply or its reason for refusing the command, if that is JSON.
    #[serde(
        default,
        deserialize_with = "content::present",
        skip_serializing_if = "Option::is_none"
    )]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<serde_json::Value>))]
    reply: Option<Box<RawValue>>,
    /// The reply in base64, if it is not JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reply_base64: Option<String>,
    /// The error code, if the command failed or its outcome is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    code: Option<Code>,
    /// A human-readable description of the error.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    detail: String,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(BatchAnswer as "BatchAnswer" in BatchAnswerJson);

impl From<BatchAnswer> for BatchAnswerJson {
    fn from(from: BatchAnswer) -> Self {
        let (reply, reply_base64) = content::value_of(&from.reply);
        BatchAnswerJson {
            line: from.line,
            outcome: from.outcome,
            index: from.index,
            reply,
            reply_base64,
            code: from.code,
            detail: from.detail,
        }
    }
}

impl TryFrom<BatchAnswerJson> for BatchAnswer {
    type Error = String;
    fn try_from(from: BatchAnswerJson) -> Result<Self, String> {
        Ok(BatchAnswer {
            line: from.line,
            outcome: from.outcome,
            index: from.index,
            reply: content::value_from("reply", (from.reply, from.reply_base64))?,
            code: from.code,
            detail: from.detail,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(response: &BatchAnswer, json: &str) {
        let text = serde_json::to_string(response).unwrap();
        assert_eq!(text, json);
        assert_eq!(serde_json::from_str::<BatchAnswer>(&text).unwrap(), *response);
    }

    #[test]
    fn batch_responses_round_trip_as_json() {
        let applied = BatchAnswer {
            line: 1,
            outcome: BatchOutcome::Applied,
            index: Some(7),
            reply: Bytes::from_static(b"null"),
            code: None,
            detail: String::new(),
        };
        check(&applied, r#"{"line":1,"outcome":"applied","index":7,"reply":null}"#);
        let failed = BatchAnswer {
            line: 2,
            outcome: BatchOutcome::Failed,
            index: None,
            reply: Bytes::new(),
            code: Some(Code::Overloaded),
            detail: "full".into(),
        };
        check(
            &failed,
            r#"{"line":2,"outcome":"failed","code":"overloaded","detail":"full"}"#,
        );
    }

    #[test]
    fn unknown_field_is_named_in_error() {
        let line = r#"{"command":"open","verison":2,"payload":{}}"#;
        let error = serde_json::from_str::<BatchCommand>(line).unwrap_err();
        assert!(error.to_string().contains("verison"), "{error}");
    }
}
