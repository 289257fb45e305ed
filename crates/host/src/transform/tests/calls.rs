//! Helpers that call the module directly and decode its refusals.

use bytes::Bytes;
use machine::{Call, CallOutcome, Misuse, TRANSFORM, Trap, limits};

/// Builds the query payload: the length of the program as a little-endian `u32`, the program, and the document. The
/// guest decodes it in `apps/transform/src/payload.rs`.
///
/// # Panics
/// Panics if the program is 4 GiB or larger, which a node's size limits rule out.
pub(super) fn payload(program: &str, document: &[u8]) -> Vec<u8> {
    let length = u32::try_from(program.len()).expect("a program is far below 4 GiB");
    let mut payload = Vec::with_capacity(size_of::<u32>() + program.len() + document.len());
    payload.extend_from_slice(&length.to_le_bytes());
    payload.extend_from_slice(program.as_bytes());
    payload.extend_from_slice(document);
    payload
}

/// Returns the call that runs a [`payload`].
pub(super) fn call(payload: &[u8]) -> Call<'_> {
    Call::Query {
        query: TRANSFORM,
        payload,
    }
}

/// The reason that a transform produced no document. It is the same on every node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Error {
    /// The program is invalid, failed on this document or did not produce exactly one result, or the document is not
    /// JSON.
    #[error("{reason}")]
    Refused {
        /// A stable code: `bad_program`, `bad_document`, `program_failed`, `not_one_result` or `result_not_json`.
        code: String,
        /// A human-readable message.
        reason: String,
    },
    /// The program exceeded a resource limit.
    #[error("{}", of_trap(.0))]
    Trapped(Trap),
}

/// Returns the document that a [`call`] produced, as compact JSON.
///
/// # Errors
/// See [`Error`].
pub(super) fn reply(outcome: CallOutcome) -> Result<Bytes, Error> {
    match outcome {
        CallOutcome::Done(document) => Ok(document),
        CallOutcome::Refused(body) => Err(refused(&body)),
        CallOutcome::Trapped(trap) => Err(Error::Trapped(trap)),
    }
}

fn refused(body: &[u8]) -> Error {
    let body: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let text = |name: &str| {
        body.get(name)
            .and_then(serde_json::Value::as_str)
            .unwrap_or_default()
            .to_owned()
    };
    Error::Refused {
        code: text("code"),
        reason: text("reason"),
    }
}

fn of_trap(trap: &Trap) -> String {
    match trap {
        Trap::Fuel => format!(
            "the program used up its fuel of {} units: let it do less, or end",
            limits::FUEL_MAX
        ),
        Trap::Depth => "the program's calls, the document or the result nest too deep: let it recurse less".to_owned(),
        Trap::Guest | Trap::Panic(_) => format!(
            "the program used up its memory of {} MiB, or its stack: let it keep less at once, and recurse less",
            limits::MEMORY_PAGES_MAX / 16
        ),
        Trap::Misuse(Misuse::Failed(failure)) => failure.to_string(),
        Trap::Misuse(Misuse::Stop(stop)) | Trap::Stop(stop) => stop.reason().to_owned(),
    }
}
