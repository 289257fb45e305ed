//! The mapping from cluster errors to public API error codes, shared by HTTP and the binary protocol.

use client::wire::{BatchAnswer, BatchOutcome, Code, ErrorBody, Problem};
use machine::{Cause, Decision, Failure, FailureCode, Index, Offset, ReadError, SubmitError};

/// An error response. The problem is boxed because it is much larger than the `Ok` value of most results.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.detail)]
pub(crate) struct ApiError(pub Box<ErrorBody>);

impl ApiError {
    /// Creates an error. `detail` should state what failed, why, and what to do.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        ApiError(Box::new(Problem::new(code, detail).into()))
    }

    /// Creates an error for a request that could not be parsed.
    pub fn malformed(detail: impl Into<String>) -> Self {
        ApiError::new(Code::Malformed, detail)
    }

    /// Adds a machine-readable cause that is more specific than the code.
    pub fn with_reason(mut self, reason: &str) -> Self {
        self.0.reason = Some(reason.to_owned());
        self
    }

    /// Adds a JSON pointer to the invalid part of the request body.
    pub fn with_pointer(mut self, pointer: Option<String>) -> Self {
        self.0.pointer = pointer;
        self
    }

    /// Adds a pointer to the invalid declaration in the manifest of a plan.
    pub fn in_manifest(self, declaration: &str) -> Self {
        self.with_pointer(Some(manifest_pointer(declaration)))
    }

    /// Adds the leader's HTTP address.
    pub fn with_leader(mut self, leader_http: Option<String>) -> Self {
        self.0.leader_http = leader_http;
        self
    }

    /// Adds the offset of the stream's oldest retained event.
    pub fn with_first_offset(mut self, first: Offset) -> Self {
        self.0.first_offset = Some(first.0);
        self
    }

    /// Adds the index of the related log entry.
    pub fn at(mut self, index: Index) -> Self {
        self.0.index = Some(index.0);
        self
    }

    pub fn code(&self) -> Code {
        self.0.code
    }

    /// Converts the error to the result for one line of a batch.
    pub fn to_batch_result(&self, line: u64) -> BatchAnswer {
        BatchAnswer {
            line,
            outcome: if self.code().outcome_unknown() {
                BatchOutcome::Unknown
            } else {
                BatchOutcome::Failed
            },
            index: self.0.index,
            reply: bytes::Bytes::new(),
            code: Some(self.code()),
            detail: self.0.detail.clone(),
        }
    }
}

/// Converts a pointer into a manifest to a pointer into the plan that contains it.
pub(crate) fn manifest_pointer(declaration: &str) -> String {
    format!("/manifest{declaration}")
}

impl From<SubmitError> for ApiError {
    fn from(error: SubmitError) -> Self {
        from_submit_error(&error)
    }
}

/// Converts the failure to submit a request or control entry. The router adds the leader's address.
fn from_submit_error(error: &SubmitError) -> ApiError {
    match error {
        SubmitError::NotLeader { .. } => ApiError::new(
            Code::NotLeader,
            "this node is not the leader, so the request had no effect: send it to the leader",
        ),
        SubmitError::OutcomeUnknown(reason) => ApiError::new(
            Code::OutcomeUnknown,
            format!(
                "{reason}; the request may have been applied, or may be applied later: it is safe to retry only if \
                     it carries an Idempotency-Key, or a session and sequence number"
            ),
        ),
        SubmitError::Overloaded(reason) => ApiError::new(
            Code::Overloaded,
            format!("{reason}; the request had no effect: retry after a delay"),
        ),
        SubmitError::TooLarge(reason) => ApiError::new(Code::TooLarge, reason),
        SubmitError::DiskFull(_) => ApiError::new(Code::DiskFull, format!("{error}; the request had no effect")),
        SubmitError::Unavailable(reason) => ApiError::new(
            Code::Unavailable,
            format!("{reason}; the request had no effect: retry on another node"),
        ),
    }
}

/// Returns the error for a read that produced a value of the wrong type, which indicates a bug.
pub(crate) fn wrong_value() -> ApiError {
    ApiError::new(
        Code::Internal,
        "the read returned a value of an unexpected type: please report this bug",
    )
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        match &error {
            ReadError::UnknownApplication(_) => ApiError::new(
                Code::UnknownApplication,
                format!("{error}: `GET /v1/apps` lists the installed applications"),
            ),
            ReadError::ApplicationRemoved { .. } => ApiError::new(Code::UnknownApplication, error.to_string()),
            ReadError::UnknownTable { application, .. } => ApiError::new(
                Code::UnknownTable,
                format!("{error}: `GET /v1/apps/{application}` lists its tables"),
            ),
            ReadError::LayoutUnavailable { .. } => {
                ApiError::new(Code::UnknownTable, error.to_string()).with_reason("layout_unavailable")
            }
            ReadError::SourceDenied { .. } => ApiError::new(Code::PermissionDenied, error.to_string()),
            ReadError::UnknownIndex { .. } => ApiError::new(Code::UnknownIndex, error.to_string()),
            ReadError::UnknownQuery { application, .. } => ApiError::new(
                Code::UnknownQuery,
                format!("{error}: `GET /v1/apps/{application}` lists its queries"),
            ),
            ReadError::UnknownStream(_) | ReadError::Partition(_) => ApiError::new(
                Code::UnknownStream,
                format!("{error}: a stream is named APPLICATION.NAME, and `GET /v1/apps` lists them"),
            ),
            ReadError::Damaged(_) => ApiError::new(
                Code::DiskDamaged,
                format!("{error}; the node stops serving, and repairs damaged state or streams automatically"),
            ),
            ReadError::UnknownSnapshot(reason) => ApiError::new(
                Code::UnknownSnapshot,
                format!("{reason}; `POST /v1/snapshots` creates a snapshot and lists its files"),
            ),
            ReadError::CopyInProgress(reason) => ApiError::new(
                Code::CopyUnderWay,
                format!("{reason}: wait until that copy has finished, or copy from another member"),
            ),
            ReadError::UnknownCopy => ApiError::new(
                Code::UnknownCopy,
                format!("{error}; it has ended or was never started: `POST /v1/copies` starts a copy"),
            ),
            ReadError::EntriesPurged { .. } => ApiError::new(
                Code::EntriesPurged,
                format!("{error}: start again from a newer snapshot; `POST /v1/copies` lists the snapshots"),
            ),
            ReadError::EventVersionUnserved { .. } => ApiError::new(Code::EventVersionUnserved, error.to_string()),
            ReadError::FeedOff { .. } => ApiError::new(
                Code::FeedOff,
                format!("{error}: send `PUT` to this path to enable the feed, which then records all later changes"),
            ),
            ReadError::ChangesTrimmed { .. } => ApiError::new(
                Code::ChangesGone,
                format!("{error}: start again without `from` and `cursor` to receive the current rows"),
            ),
            ReadError::EventsTrimmed { start, .. } => ApiError::new(
                Code::EventsTrimmed,
                format!(
                    "{error}, and cannot be recovered: read from offset {start}, or omit `from` to start at the oldest \
                     retained event"
                ),
            )
            .with_first_offset(*start),
            ReadError::EventsLost { next, .. } => events_lost(&error, *next),
            ReadError::Failed(failure) => failed_read(&error, failure),
            ReadError::Unconfirmed(_) => ApiError::new(
                Code::ReadUnconfirmed,
                format!("{error}; retry after a delay, or use consistency=stale to read this node's local state"),
            ),
            ReadError::Unavailable(_) => ApiError::new(Code::Unavailable, format!("{error}; retry on another node")),
        }
    }
}

fn events_lost(error: &ReadError, next: Offset) -> ApiError {
    let error = ApiError::new(
        Code::EventsTrimmed,
        format!("{error}: to continue, read from offset {next}"),
    );
    error.with_reason(ErrorBody::EVENTS_LOST).with_first_offset(next)
}

/// Converts the failure of a command in the entry at `index`.
pub(crate) fn from_failure(failure: &Failure, index: Index) -> ApiError {
    explain(failure).at(index)
}

fn failed_read(error: &ReadError, failure: &Failure) -> ApiError {
    match failure.code() {
        FailureCode::Overloaded => explain(failure),
        code => ApiError::new(from_failure_code(code), error.to_string()),
    }
}

fn explain(failure: &Failure) -> ApiError {
    let error = ApiError::new(from_failure_code(failure.code()), failure.message());
    let Failure::Structured(cause) = failure else {
        return error;
    };
    match **cause {
        Cause::UndeclaredTable { .. } => error.with_reason(ErrorBody::UNDECLARED_TABLE),
        Cause::KeysFull { .. } => error.with_reason("idempotency_keys_full"),
        Cause::KeysPaused => error.with_reason("idempotency_keys_paused"),
        Cause::KeyReused => {
            // To a client of this header, the code's usual status 409 means that it should retry.
            let mut error = error.with_reason("idempotency_key_reused");
            error.0.status = 422;
            "The Idempotency-Key was used for a different request".clone_into(&mut error.0.title);
            error
        }
        _ => error,
    }
}

/// Returns the error for a session that has expired or no longer retains the sequence number.
pub(crate) fn session_expired() -> ApiError {
    ApiError::new(
        Code::SessionExpired,
        "the session is unknown, or the reply to this sequence number or key has expired or was erased: this attempt was not \
             applied, but an earlier attempt may have been; check the application's state, then continue in a new session",
    )
}

/// Converts the state machine's rejection of a control entry. The machine's code is used directly if the API defines
/// the same code.
pub(crate) fn from_rejection(code: &str, reason: &str) -> ApiError {
    let general = match code {
        "module_too_large" => Code::TooLarge,
        "module_chunk_invalid" | "module_chunk_out_of_order" => Code::ModuleIncomplete,
        "no_cluster" => Code::Unavailable,
        other => match Code::from_name(other) {
            Some(known) => return ApiError::new(known, reason),
            None => Code::ChangeRefused,
        },
    };
    ApiError::new(general, format!("{reason} ({code})")).with_reason(code)
}

/// Returns the error for a decision that does not match the proposed entry, which indicates a bug in the node.
pub(crate) fn unexpected(decision: &Decision) -> ApiError {
    ApiError::new(
        Code::Internal,
        format!("the entry produced the unexpected decision {decision:?}: please report this bug"),
    )
}

/// Converts a failure code. The state machine and the API use the same numbers, but the exhaustive match ensures that a
/// new code is not missed.
pub(crate) fn from_failure_code(code: FailureCode) -> Code {
    match code {
        FailureCode::UnknownApplication => Code::UnknownApplication,
        FailureCode::UnknownCommand => Code::UnknownCommand,
        FailureCode::UnknownCommandVersion => Code::UnknownCommandVersion,
        FailureCode::Trapped => Code::ApplicationTrapped,
        FailureCode::FuelExhausted => Code::FuelExhausted,
        FailureCode::DepthExhausted => Code::DepthExhausted,
        FailureCode::Misuse => Code::ApplicationMisuse,
        FailureCode::TooLarge => Code::EffectsTooLarge,
        FailureCode::MigrationFailed => Code::MigrationFailed,
        FailureCode::EntrySkipped => Code::EntrySkipped,
        FailureCode::CastFailed => Code::CastFailed,
        FailureCode::SequenceReused => Code::SequenceReused,
        FailureCode::ServedElsewhere => Code::ServedElsewhere,
        FailureCode::PermissionDenied => Code::PermissionDenied,
        FailureCode::Overloaded => Code::Overloaded,
    }
}

/// Converts a refusal by the `documents` application to an API error.
pub(crate) fn from_documents_refusal(reply: &[u8]) -> ApiError {
    #[derive(serde::Deserialize)]
    struct Refused {
        code: String,
        reason: String,
    }
    let Ok(Refused { code, reason }) = serde_json::from_slice(reply) else {
        return wrong_value();
    };
    let reason = crate::wording::refusal(&code, reason);
    let code = match code.as_str() {
        "changed" | "exists" => Code::PreconditionFailed,
        "unknown_document" => Code::RowNotFound,
        "dropped" => Code::UnknownTable,
        "too_large" => Code::TooLarge,
        "duplicate" => Code::DocumentDuplicate,
        _ => Code::DocumentInvalid,
    };
    ApiError::new(code, format!("{reason}; the request had no effect"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_code_names_match_api_codes() {
        let codes = [
            FailureCode::UnknownApplication,
            FailureCode::UnknownCommand,
            FailureCode::UnknownCommandVersion,
            FailureCode::Trapped,
            FailureCode::FuelExhausted,
            FailureCode::DepthExhausted,
            FailureCode::Misuse,
            FailureCode::TooLarge,
            FailureCode::MigrationFailed,
            FailureCode::EntrySkipped,
            FailureCode::CastFailed,
            FailureCode::SequenceReused,
            FailureCode::ServedElsewhere,
        ];
        for code in codes {
            assert_eq!(from_failure_code(code).name(), code.name());
        }
    }

    #[test]
    fn unknown_rejection_code_is_kept_in_detail() {
        let refusal = from_rejection("version_exists", "version 2 already exists");
        assert_eq!(refusal.code(), Code::ChangeRefused);
        assert_eq!(refusal.0.detail, "version 2 already exists (version_exists)");
        assert_eq!(from_rejection("unknown_change", "x").code(), Code::UnknownChange);
    }
}
