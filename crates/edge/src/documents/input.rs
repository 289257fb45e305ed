//! Limits on documents and rules, checked before a request has any effect. Stored data is exempt from them.

use std::borrow::Cow;
use std::collections::BTreeSet;

use client::wire::{Code, CollectionRules};
use machine::limits::KEY_BYTES_MAX;

use super::collections::{manifest, schema};
use super::write_request::{DocumentHow, DocumentWrite};
use crate::codes::ApiError;
use crate::limits::{BULK_WRITES_ADVISED, DOCUMENT_DEPTH_MAX, EXPIRES_AT_MS_MIN, SCHEMA_DEPTH_MAX};
use crate::service::Api;

pub(super) fn invalid(detail: &str) -> ApiError {
    ApiError::new(Code::DocumentInvalid, format!("{detail}; the request had no effect"))
}

/// Validates new rules. A schema that the collection already has is exempt.
pub(crate) fn check_rules(rules: &CollectionRules, active: &CollectionRules) -> Result<(), ApiError> {
    if rules.expire_after_ms == Some(0) && active.expire_after_ms != Some(0) {
        return Err(ApiError::malformed(
            "expire_after_ms=0 would delete every document as it is written: omit the rule to keep documents; \
                 the request had no effect",
        ));
    }
    let schema = rules.schema.as_ref().filter(|_| rules.schema != active.schema);
    if schema.is_some_and(|schema| inspect(&schema.to_string(), SCHEMA_DEPTH_MAX).is_too_deep) {
        return Err(invalid(&format!(
            "the schema is nested more than {SCHEMA_DEPTH_MAX} levels deep: move parts of it to $defs"
        )));
    }
    Ok(())
}

/// Validates the id and the expiry time of a write.
pub(super) fn check_target(id: Option<&str>, expires_at_ms: Option<u64>) -> Result<(), ApiError> {
    if let Some(bytes) = id.map(str::len).filter(|bytes| *bytes > KEY_BYTES_MAX) {
        return Err(invalid(&format!(
            "the id has {bytes} bytes, and the limit is {KEY_BYTES_MAX}"
        )));
    }
    if let Some(at_ms) = expires_at_ms.filter(|at_ms| *at_ms < EXPIRES_AT_MS_MIN) {
        return Err(ApiError::malformed(format!(
            "expires_at_ms={at_ms} is in 1973 or earlier, and looks like seconds: use milliseconds since the \
                 Unix epoch; the request had no effect"
        )));
    }
    Ok(())
}

/// Validates the writes of a bulk request. The route ignores `?expires_at_ms=`, so it accepts that parameter only if no
/// write depends on it.
pub(super) fn check_bulk(writes: &[DocumentWrite], has_expiry_parameter: bool) -> Result<(), ApiError> {
    for write in writes.iter().filter(|write| write.how != DocumentHow::Delete) {
        if has_expiry_parameter && write.expires_at_ms.is_none() {
            return Err(ApiError::malformed(
                "a bulk request does not support ?expires_at_ms=, so it had no effect: set `expires_at_ms` in each write",
            ));
        }
        check_target(write.id.as_deref(), write.expires_at_ms)?;
    }
    Ok(())
}

/// Reports a bulk request with too many writes for one command as `too_large`, which tells clients to split it.
pub(super) fn explain_bulk_failure(count: usize, error: ApiError) -> ApiError {
    if count <= BULK_WRITES_ADVISED || !schema::is_exhausted(&error) {
        return error;
    }
    let detail = format!(
        "the {count} writes exceed the fuel or memory limit of one command: send at most {BULK_WRITES_ADVISED} in each \
         request; the request had no effect"
    );
    ApiError::new(Code::TooLarge, detail)
}

/// Validates the structure of documents and patches.
///
/// Parsers disagree about the value of a duplicate key, so neither a schema nor an index can make a guarantee about
/// that value. Collections with no schema and no index store such documents unchanged.
pub(super) fn check_documents<'a>(
    api: &Api,
    collection: &str,
    writes: impl Iterator<Item = &'a DocumentWrite>,
) -> Result<(), ApiError> {
    let mut has_duplicate_key = false;
    for document in writes.filter_map(|write| write.document.as_ref()) {
        let structure = inspect(document.get(), DOCUMENT_DEPTH_MAX);
        if structure.is_too_deep {
            return Err(invalid(&format!(
                "a document is nested more than {DOCUMENT_DEPTH_MAX} levels deep: flatten it, or store it as a file"
            )));
        }
        has_duplicate_key |= structure.has_duplicate_key;
    }
    if has_duplicate_key
        && let Some(rules) = manifest::rules_of(api, &api.cluster.catalog(), collection)?
        && (rules.schema.is_some() || !rules.indexes.is_empty())
    {
        return Err(invalid(
            "an object has a duplicate key, which a collection with a schema or an index does not accept: send each key once",
        ));
    }
    Ok(())
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Structure {
    is_too_deep: bool,
    has_duplicate_key: bool,
}

/// Scans valid JSON without recursion.
fn inspect(json: &str, depth_max: usize) -> Structure {
    let mut structure = Structure::default();
    // The keys of each open object or array.
    let mut open: Vec<BTreeSet<Cow<'_, str>>> = Vec::new();
    let mut last_string = "";
    let mut bytes = json.bytes().enumerate();
    while let Some((start, byte)) = bytes.next() {
        match byte {
            b'{' | b'[' if open.len() == depth_max => {
                structure.is_too_deep = true;
                break;
            }
            b'{' | b'[' => open.push(BTreeSet::new()),
            b'}' | b']' => drop(open.pop()),
            b'"' => {
                let mut is_escaped = false;
                let end = bytes.find(|(_, byte)| {
                    let is_end = *byte == b'"' && !is_escaped;
                    is_escaped = *byte == b'\\' && !is_escaped;
                    is_end
                });
                last_string = end.map_or("", |(end, _)| &json[start..=end]);
            }
            b':' => {
                structure.has_duplicate_key |= open.last_mut().is_some_and(|keys| !keys.insert(unquote(last_string)))
            }
            _ => {}
        }
    }
    structure
}

fn unquote(quoted: &str) -> Cow<'_, str> {
    if !quoted.contains('\\') {
        return quoted.trim_matches('"').into();
    }
    // An unpaired surrogate cannot be decoded.
    serde_json::from_str::<String>(quoted).map_or(quoted.into(), Cow::Owned)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn nested(depth: usize) -> String {
        "[".repeat(depth) + &"]".repeat(depth)
    }

    #[test]
    fn duplicate_keys_are_found() {
        for (json, expected) in [
            (r#"{"a":{"a":1},"b":[{"a":1},{"a":"a"}],"c":"\":{\\"}"#, false),
            (r#"{"a":1,"b":{},"a" :2}"#, true),
            (r#"[{"x":{"\u0061":1,"a":2}}]"#, true),
            (r#"{"":1,"":2}"#, true),
        ] {
            assert_eq!(inspect(json, DOCUMENT_DEPTH_MAX).has_duplicate_key, expected, "{json}");
        }
    }

    #[test]
    fn depth_ignores_strings() {
        let is_too_deep = |json: &str| inspect(json, DOCUMENT_DEPTH_MAX).is_too_deep;
        assert!(!is_too_deep(&nested(DOCUMENT_DEPTH_MAX)));
        assert!(is_too_deep(&nested(DOCUMENT_DEPTH_MAX + 1)));
        assert!(!is_too_deep(&json!(nested(DOCUMENT_DEPTH_MAX + 1)).to_string()));
    }

    #[test]
    fn only_new_schemas_are_limited() {
        let rules = |depth| CollectionRules {
            schema: serde_json::from_str(&nested(depth)).ok(),
            ..CollectionRules::default()
        };
        let (fits, deep) = (rules(SCHEMA_DEPTH_MAX), rules(SCHEMA_DEPTH_MAX + 1));
        assert_eq!(check_rules(&fits, &CollectionRules::default()), Ok(()));
        assert_eq!(check_rules(&deep, &fits).unwrap_err().code(), Code::DocumentInvalid);
        assert_eq!(check_rules(&deep, &deep), Ok(()));
    }

    #[test]
    fn only_long_bulk_requests_are_too_large() {
        let explain =
            |excess: usize, code| explain_bulk_failure(BULK_WRITES_ADVISED + excess, ApiError::new(code, "")).code();
        assert_eq!(explain(0, Code::FuelExhausted), Code::FuelExhausted);
        assert_eq!(explain(1, Code::FuelExhausted), Code::TooLarge);
        assert_eq!(explain(1, Code::RowNotFound), Code::RowNotFound);
    }

    #[test]
    fn limits_are_inclusive() {
        for (excess, is_accepted) in [(0, true), (1, false)] {
            let results = [
                check_target(Some(&"x".repeat(KEY_BYTES_MAX + excess)), None),
                check_target(None, Some(EXPIRES_AT_MS_MIN - excess as u64)),
            ];
            assert_eq!(results.map(|result| result.is_ok()), [is_accepted; 2]);
        }
    }
}
