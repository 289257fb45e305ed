//! Translation of the messages of the built-in `documents` module of 0.2.0. The current module shares some of them.
//!
//! The module's replies are replicated state, so their wording is frozen. A message that is already clear has no
//! translation. Ids, property names and schema values inside a message come from the user, and are never changed.

use machine::translate_with;
use serde::de::IgnoredAny;

/// The refusals that do not concern a schema.
const REFUSALS: &[(&str, &str)] = &[
    (
        "document {document:text} is not, or no longer, in the state that was named: read it again",
        "document {document} does not match the precondition: read it again to get its current ETag",
    ),
    (
        "there is a document {document:text} already",
        "document {document} already exists",
    ),
    ("its id is empty", "the id is empty"),
    ("there is no document", "the document is missing or null"),
    (
        "it is no JSON, and cannot be patched",
        "the document is a file, so it cannot be patched",
    ),
    (
        "some of its pieces have not come, or were let go since: send it again",
        "some chunks of the file are missing or have expired: upload it again",
    ),
    (
        "this is no piece of a value",
        "the payload is not a valid chunk of a file",
    ),
    (
        "{what:text} is not what it must be: {error:text}",
        "{what} is invalid: {error}",
    ),
];

/// The reasons why a schema is invalid.
const SCHEMA_ERRORS: &[(&str, &str)] = &[
    (
        "it is an object, or true or false",
        "a schema must be an object or a boolean",
    ),
    ("anyOf holds no schemas", "anyOf must be a non-empty array of schemas"),
    ("allOf holds no schemas", "allOf must be a non-empty array of schemas"),
    (
        "{keyword:text} holds no schemas",
        "{keyword} must be an object whose values are schemas",
    ),
    (
        "{reference:text} is not within it",
        "the reference {reference} does not resolve within the schema",
    ),
    ("{types:text} is no type", "{types} is not a valid type"),
    ("required is a list of names", "required must be an array of strings"),
    ("enum is a list", "enum must be an array"),
    ("{keyword:text} is a number", "{keyword} must be a number"),
    ("uniqueItems is true or false", "uniqueItems must be a boolean"),
    (
        "{keyword:text} is not looked at here: use $ref, {others:text}",
        "the keyword {keyword} is not supported: the supported keywords are $ref, {others}",
    ),
];

/// The violations that consist of a JSON Pointer and a fixed phrase.
const VIOLATIONS: &[(&str, &str)] = &[
    (
        " has the same item twice",
        "the document must not contain duplicate items",
    ),
    (
        "{path:text} has the same item twice",
        "{path} must not contain duplicate items",
    ),
    ("{path:text} may not be there", "{path} is not allowed by the schema"),
    ("{path:text} is missing", "{path} is required"),
];

/// The phrases between a JSON Pointer and a JSON value from the schema.
const COMPARISONS: &[(&str, &str)] = &[
    (" is to be one of ", "must be one of"),
    (" is to be at least ", "must be at least"),
    (" is to be at most ", "must be at most"),
    (" is to be more than ", "must be greater than"),
    (" is to be less than ", "must be less than"),
    // The module uses this phrase for both `type` and `const`.
    (" is to be ", "does not match the schema: expected"),
    (" is not to be ", "must not match the schema"),
    (" lies too deep for ", "exceeds the limit on chained references at"),
];

/// The units that can follow a bound.
const UNITS: [(&str, &str); 3] = [
    (" characters", " characters"),
    (" items", " items"),
    (" members", " properties"),
];

/// Returns the current wording of the reason in a refusal with the given code.
pub(crate) fn refusal(code: &str, reason: String) -> String {
    let translated = match code {
        "invalid_schema" => schema_error(&reason),
        "invalid_document" => violation(&reason).or_else(|| translate_with(REFUSALS, &reason)),
        "changed" | "exists" | "incomplete" | "malformed" => translate_with(REFUSALS, &reason),
        _ => None,
    };
    translated.unwrap_or(reason)
}

fn schema_error(frozen: &str) -> Option<String> {
    let rest = frozen.strip_prefix("the schema, at \"")?;
    // The location ends at the first quote that is not escaped.
    let mut is_escaped = false;
    let end = rest.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    })?;
    let (location, reason) = (&rest[..end], rest[end..].strip_prefix("\": ")?);
    let reason = translate_with(SCHEMA_ERRORS, reason).unwrap_or_else(|| reason.to_owned());
    Some(match location {
        "" => format!("the schema is invalid: {reason}"),
        _ => format!("the schema is invalid at \"{location}\": {reason}"),
    })
}

/// Returns the current wording of a document's violation of a schema, or `None` for any other message.
pub(crate) fn violation(frozen: &str) -> Option<String> {
    translate_with(VIOLATIONS, frozen).or_else(|| comparison(frozen))
}

fn comparison(frozen: &str) -> Option<String> {
    let with_unit = UNITS
        .iter()
        .find_map(|(old, new)| Some((frozen.strip_suffix(old)?, *new)));
    let (message, unit) = with_unit.unwrap_or((frozen, ""));
    // The path and the value can contain a phrase too. The module's own is the first one that is followed by valid JSON.
    message.match_indices(' ').find_map(|(at, _)| {
        let (path, rest) = message.split_at(at);
        COMPARISONS.iter().find_map(|(old, new)| {
            let value = rest.strip_prefix(old)?;
            serde_json::from_str::<IgnoredAny>(value).ok()?;
            Some(match unit {
                "" => format!("{path} {new} {value}"),
                _ => format!("{path} {} {value}{unit}", new.replace("must be", "must have")),
            })
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks lines of the form `frozen => current`.
    fn check(code: &str, cases: &str) {
        for case in cases.lines() {
            let (frozen, current) = case.trim().split_once(" => ").unwrap();
            assert_eq!(refusal(code, frozen.to_owned()), current);
        }
    }

    #[test]
    fn violations_are_translated() {
        check(
            "invalid_document",
            r##"/a is to be "string" => /a does not match the schema: expected "string"
            /a is to be one of [1,2] => /a must be one of [1,2]
            /a is to be at least 1.5 => /a must be at least 1.5
            the document is to be at most 2 members => the document must have at most 2 properties
            /t is not to be {} => /t must not match the schema {}
            /q may not be there => /q is not allowed by the schema
            /a lies too deep for "#" => /a exceeds the limit on chained references at "#"
            its id is empty => the id is empty"##,
        );
    }

    #[test]
    fn schema_errors_are_translated() {
        check(
            "invalid_schema",
            r#"the schema, at "": enum is a list => the schema is invalid: enum must be an array
            the schema, at "/a\": b": 5 is no type => the schema is invalid at "/a\": b": 5 is not a valid type"#,
        );
    }

    #[test]
    fn user_text_is_unchanged() {
        check(
            "invalid_document",
            r#"/x is to be 1 is to be at most 2 => /x is to be 1 must be at most 2
            /x is not to be {"const":"y is to be 1"} => /x must not match the schema {"const":"y is to be 1"}
            /x is to be 1 may not be there => /x is to be 1 is not allowed by the schema"#,
        );
        check(
            "exists",
            "there is a document a already in b in books already => document a already in b in books already exists",
        );
    }

    /// Fails if a template is misspelled.
    #[test]
    fn templates_match_frozen_module() {
        let sources = String::from_utf8_lossy(include_bytes!("../../../apps/documents/level-2/documents.wasm"));
        for (frozen, _) in [REFUSALS, SCHEMA_ERRORS, VIOLATIONS].concat() {
            // The module inserts these keywords into its format strings.
            let frozen = ["anyOf", "allOf", "$ref, "]
                .iter()
                .fold(frozen.to_owned(), |text, keyword| text.replace(keyword, ""));
            for literal in frozen.split(['{', '}']).step_by(2) {
                assert!(sources.contains(literal.trim_start()), "{literal:?}");
            }
        }
    }
}
