//! JSON Schema 2020-12, with exact numbers and without remote references.
//!
//! An instance of the module lives for one log entry, so there is no compilation step whose cost could be amortized.
//! The validator walks the parsed schema, and compiles a pattern when it first needs it. [`check`] runs only when a
//! schema is set, so the validator must tolerate every schema that release 0.2.0 has stored.

mod applicators;
mod assertions;
mod check;
mod cycles;
mod keywords;
mod pattern;
mod resources;
mod rounded;
mod uri;
mod validator;
mod violation;

pub use check::check;
pub use validator::Validator;

use std::borrow::Cow;

use sdk::Refusal;

use crate::json::{Json, pointer};

/// The keyword with the text of each number that was rounded on its way into the manifest, by JSON pointer. The node
/// that receives a schema adds it (`crates/edge/src/documents/collections/exact_numbers.rs`).
const EXACT_NUMBERS: &str = "x-exact-numbers";

/// Parses a schema, and restores its rounded numbers.
pub fn parse(text: &str) -> Result<Json<'_>, Refusal> {
    let invalid = |why| Refusal::coded("invalid_schema", format!("the schema is invalid: {why}"));
    let mut schema = Json::parse(text).map_err(invalid)?;
    let listed = schema.get(EXACT_NUMBERS).map_or(&[][..], Json::members).iter();
    let exact = listed.filter_map(|(location, number)| match number {
        Json::String(Cow::Borrowed(number)) => Some((pointer::tokens(location)?, *number)),
        _ => None,
    });
    for (tokens, number) in exact.collect::<Vec<_>>() {
        if let Some(Json::Number(rounded)) = tokens.iter().try_fold(&mut schema, |node, token| node.child_mut(token)) {
            *rounded = number;
        }
    }
    Ok(schema)
}

#[cfg(test)]
mod tests;
