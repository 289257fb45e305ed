//! An application that runs one jq program on one JSON document. As an application, it
//! is metered and limited like any other: all nodes get the same result, and a program
//! that loops or grows forever traps instead of crashing the node. It stores nothing,
//! makes no host calls, and provides only the deterministic jq builtins. See
//! [`program`].

#![cfg(feature = "guest")]

mod definitions;
mod document;
mod functions;
mod payload;
mod place;
mod program;
mod questions;
mod removal;
mod search;
mod value;

use jaq_core::{Ctx, Vars};
use jaq_json::Val;
use sdk::{Application, Command, Context, Query, Refusal, Reply};

use payload::Payload;
use value::Value;

/// The query that the manifest declares.
const QUERY: &str = "transform";
/// The number of results after which counting stops.
const COUNTED_MAX: usize = 100;
/// The maximum length of a program's error message, in bytes.
const ERROR_BYTES_MAX: usize = 1 << 10;

/// The application.
pub struct Transform;
sdk::export!(Transform);

impl Application for Transform {
    fn apply(&self, _context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        Err(command.unknown())
    }

    fn query(&self, _context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        match query.name {
            QUERY => {
                let payload = Payload::read(query.payload)?;
                transform(payload.program, payload.document).map(Reply::bytes)
            }
            _ => Err(query.unknown()),
        }
    }
}

/// Runs the program on the document, and returns the result as compact JSON.
fn transform(program: &str, document: &[u8]) -> Result<Vec<u8>, Refusal> {
    let filter = program::compile(program)?;
    let input = Value(document::read(document)?);
    let context = Ctx::<program::Data>::new(&filter.lut, Vars::new([]));
    let mut results = filter.id.run((context, input)).map(|result| result.map_err(failed));
    let Some(result) = results.next().transpose()? else {
        return Err(not_one("none"));
    };
    let more = results
        .take(COUNTED_MAX)
        .try_fold(0, |count, result| result.map(|_| count + 1))?;
    match more {
        0 => document::write(&result.0),
        COUNTED_MAX => Err(not_one(&format!("more than {COUNTED_MAX}"))),
        more => Err(not_one(&(more + 1).to_string())),
    }
}

fn not_one(count: &str) -> Refusal {
    Refusal::coded(
        "not_one_result",
        format!(
            "the program gave {count} results, and a transform makes one document of one: collect many with [ ], and give one where there is none with //"
        ),
    )
}

/// Converts a program's runtime error into a refusal.
fn failed(exception: jaq_core::Exn<'_, Value>) -> Refusal {
    let what = match exception.get_err().map(|error| error.into_val().0) {
        Ok(Val::TStr(text)) => String::from_utf8_lossy(&text).into_owned(),
        Ok(value) => value.to_string(),
        // A `break` without a label is rejected at compile time, and nothing else raises a non-error exception.
        Err(_) => "it was broken off".to_owned(),
    };
    let shown = match what.char_indices().take_while(|(at, _)| *at < ERROR_BYTES_MAX).last() {
        Some((at, last)) if at + last.len_utf8() < what.len() => format!("{}…", &what[..at]),
        _ => what,
    };
    Refusal::coded(
        "program_failed",
        format!("the program failed on this document: {shown}"),
    )
}

#[cfg(test)]
mod tests;
