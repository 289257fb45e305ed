//! Runs jq programs in the built-in transform application.

use bytes::Bytes;

use super::buffer::NoContext;
use crate::tables::model::json::{self, Items, quoted};
use crate::{
    ApplicationVersion, Applications, Call, CallOutcome, Misuse, Stop, TRANSFORM, TransformFailure, Trap, limits,
};

/// The prefix of the refusal that [`TRANSFORM`] returns for a program that does not compile.
const BAD_PROGRAM: &str = r#"{"code":"bad_program""#;

/// An error from running a jq program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransformError {
    /// The program failed on the document. This is deterministic, so it happens on every node.
    Failed(TransformFailure),
    /// This node could not run the program, for a local reason.
    Stop(Stop),
}

impl TransformError {
    /// Creates a deterministic failure with a message.
    #[must_use]
    pub fn message(text: impl Into<String>) -> TransformError {
        TransformError::Failed(TransformFailure::Message { text: text.into() })
    }
}

/// Runs a jq program on a document.
///
/// # Errors
/// See [`TransformError`].
pub fn transform(
    version: &ApplicationVersion,
    applications: &mut dyn Applications,
    program: &str,
    document: &[u8],
) -> Result<Bytes, TransformError> {
    let payload = transform_payload(program, document);
    let call = Call::Query {
        query: TRANSFORM,
        payload: &payload,
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match applications.call(&version.manifest, &version.code, call, &mut NoContext) {
        Ok(CallOutcome::Done(document)) if document.len() <= limits::COMMAND_BYTES_MAX => Ok(document),
        Ok(CallOutcome::Done(document)) => {
            let bytes = document.len() as u64;
            Err(TransformError::Failed(TransformFailure::TooLarge { bytes }))
        }
        Ok(CallOutcome::Refused(reason)) => Err(TransformError::message(text(&reason))),
        Ok(CallOutcome::Trapped(Trap::Stop(stop) | Trap::Misuse(Misuse::Stop(stop)))) => {
            Err(TransformError::Stop(stop))
        }
        Ok(CallOutcome::Trapped(trap)) => Err(TransformError::Failed(trap.into())),
        Err(error) => Err(TransformError::Stop(error.into())),
    }
}

/// Builds a program's JSON input. `target` is omitted for key programs. Returns `None` if the key is not UTF-8 or a
/// document is not JSON.
pub(crate) fn program_input(key: &[u8], document: Option<&[u8]>, target: Option<Option<&[u8]>>) -> Option<Vec<u8>> {
    let mut input = format!("{{\"key\":{}", quoted(std::str::from_utf8(key).ok()?)).into_bytes();
    for (name, value) in [("document", Some(document)), ("target", target)] {
        let Some(value) = value else {
            continue;
        };
        let value = value.unwrap_or(b"null");
        if !json::is_single_value(value) {
            return None;
        }
        input.extend_from_slice(format!(",\"{name}\":").as_bytes());
        input.extend_from_slice(value);
    }
    input.push(b'}');
    Some(input)
}

/// Runs the program of an import on a row. Returns `None` if the program filters the row out.
///
/// # Errors
/// See [`TransformError`].
pub fn transform_row(
    version: &ApplicationVersion,
    applications: &mut dyn Applications,
    program: &str,
    (key, document): (&[u8], &[u8]),
) -> Result<Option<Bytes>, TransformError> {
    let input = program_input(key, Some(document), None);
    let input = input.ok_or_else(|| TransformError::message("the key is not UTF-8, or the document is not JSON"))?;
    let array = transform(version, applications, &collecting(program), &input)?;
    match Vec::from_iter(Items::of(array.trim_ascii()).map(|item| json::value(item.value)))[..] {
        [] | [b"null"] => Ok(None),
        [output] => Ok(Some(array.slice_ref(output))),
        _ => Err(TransformError::message("the program has several outputs")),
    }
}

/// Returns a program that outputs an array of the outputs of `program`, because the transform application requires
/// exactly one result. The newline ends a trailing comment.
pub(super) fn collecting(program: &str) -> String {
    format!("[{program}\n]")
}

/// Checks that a program compiles, by running it on an empty object. Runtime failures on that input are ignored.
///
/// # Errors
/// See [`TransformError`].
pub fn compiles(
    version: &ApplicationVersion,
    applications: &mut dyn Applications,
    program: &str,
) -> Result<(), TransformError> {
    let mut tried = transform(version, applications, program, b"{}");
    if tried == Err(TransformError::Failed(TransformFailure::TooDeep)) {
        // The recursion may be caused by the dummy input. Try again in a way that compiles the program without running
        // it.
        applications.end_entry();
        tried = transform(version, applications, &format!("empty | ({program}\n)"), b"{}");
    }
    match tried {
        Err(error @ (TransformError::Failed(TransformFailure::TooDeep) | TransformError::Stop(_))) => Err(error),
        Err(TransformError::Failed(TransformFailure::Message { text })) if text.starts_with(BAD_PROGRAM) => {
            Err(TransformError::message(text))
        }
        Ok(_) | Err(TransformError::Failed(_)) => Ok(()),
    }
}

/// Encodes the payload of the [`TRANSFORM`] query: the program's length as a little-endian `u32`, the program, and the
/// document.
fn transform_payload(program: &str, document: &[u8]) -> Vec<u8> {
    // The program's length was limited when its version was planned.
    let length = u32::try_from(program.len()).unwrap_or(u32::MAX).to_le_bytes();
    [&length, program.as_bytes(), document].concat()
}
