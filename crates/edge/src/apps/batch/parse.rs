use std::sync::Arc;

use bytes::Bytes;
use client::wire::BatchCommand;
use machine::limits::COMMAND_BYTES_MAX;
use machine::manifest::is_name;
use machine::{Caller, IdempotencyKey, Request, Sequence};

use crate::codes::ApiError;
use crate::limits::BATCH_COMMANDS_MAX;

/// A fully parsed batch.
pub(super) struct Batch {
    /// The commands, in order.
    pub commands: Vec<Command>,
    /// Whether the commands have a session, which makes retries idempotent.
    pub repeatable: bool,
}

/// One command of a batch.
pub(super) struct Command {
    pub request: Request,
    /// The original line, without its newline.
    pub line: Bytes,
}

/// Parses the lines of a batch. `first` is the idempotency key of the first command.
pub(super) fn batch(
    application: &str,
    first: Option<IdempotencyKey>,
    caller: Option<&Arc<Caller>>,
    body: &Bytes,
) -> Result<Batch, ApiError> {
    // Stop splitting just past the command limit. Otherwise a body that consists of line breaks would cause an
    // allocation of 16 times its size.
    let mut lines: Vec<&[u8]> = body
        .trim_ascii_end()
        .splitn(BATCH_COMMANDS_MAX + 2, |byte| *byte == b'\n')
        .collect();
    // An empty body has one empty line.
    if lines.last().is_some_and(|last| last.trim_ascii().is_empty()) {
        lines.pop();
    }
    if lines.is_empty() {
        return Err(ApiError::malformed(
            "the batch is empty, so the request had no effect: send one command per line, as {\"command\": NAME, \
                 \"payload\": JSON}",
        ));
    }
    if lines.len() > BATCH_COMMANDS_MAX {
        return Err(ApiError::new(
            client::wire::Code::TooLarge,
            format!(
                "a batch can contain at most {BATCH_COMMANDS_MAX} commands; the request had no effect: split the \
                     batch"
            ),
        ));
    }
    let commands = lines
        .into_iter()
        .enumerate()
        .map(|(position, line)| {
            let command = read(application, idempotency_key_at(first, position)?, line);
            let (number, rest) = (position + 1, "no command of the batch was applied");
            let mut request =
                command.map_err(|reason| ApiError::malformed(format!("line {number}: {reason}; {rest}")))?;
            request.caller = caller.cloned();
            let line = body.slice_ref(line);
            Ok(Command { request, line })
        })
        .collect::<Result<_, ApiError>>()?;
    Ok(Batch {
        commands,
        repeatable: first.is_some(),
    })
}

/// Returns the idempotency key of the command at a zero-based position. Sequence numbers are consecutive from `first`.
fn idempotency_key_at(first: Option<IdempotencyKey>, position: usize) -> Result<Option<IdempotencyKey>, ApiError> {
    let Some(first) = first else {
        return Ok(None);
    };
    match first.sequence.0.checked_add(position as u64) {
        Some(sequence) => Ok(Some(IdempotencyKey {
            sequence: Sequence(sequence),
            ..first
        })),
        None => Err(ApiError::malformed(
            "the batch's sequence numbers would overflow, so the request had no effect: open a new session",
        )),
    }
}

fn read(application: &str, key: Option<IdempotencyKey>, line: &[u8]) -> Result<Request, String> {
    if line.trim_ascii().is_empty() {
        return Err("the line is empty: remove it".to_owned());
    }
    let command: BatchCommand = serde_json::from_slice(line).map_err(|error| {
        let (column, text) = (error.column(), error.to_string());
        // Drop the parser's line number, which is always 1 because each line is parsed separately.
        let what = text.split(" at line ").next().unwrap_or_default();
        format!("expected a command, {{\"command\", \"version\", \"payload\"}}: {what}, at column {column}")
    })?;
    if !is_name(&command.command) {
        return Err(format!("{:?} is not a valid command name", command.command));
    }
    let payload = command.payload.get();
    if payload.len() > COMMAND_BYTES_MAX {
        let bytes = payload.len();
        return Err(format!(
            "the payload has {bytes} bytes, but the limit is {COMMAND_BYTES_MAX}"
        ));
    }
    Ok(Request {
        caller: None,
        request_key: None,
        idempotency_key: key,
        application: application.to_owned(),
        command: command.command,
        version: command.version,
        payload: Bytes::copy_from_slice(payload.as_bytes()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trailing_lines_may_be_blank() {
        let parses = |body: String| batch("ledger", None, None, &body.into()).is_ok();
        let line = r#"{"command":"open","payload":{}}"#;
        assert!(parses(format!("{line}\r\n\r\n \n")));
        assert!(!parses(format!("{line}\n\n{line}")));
    }
}
