//! The form of a document in a file: an object with the document's fields and the reserved fields `_id` and
//! `_expires_at_ms`. A document that has no such form is the value of the reserved field `_document`.

use std::borrow::Cow;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::api::Listed;
use crate::commands::data::payloads::documents::{DOCUMENT, EXPIRES, ID, RESERVED};

pub(super) type Members<'a> = Vec<(String, &'a RawValue)>;

/// One write of a bulk request.
#[derive(Debug, Serialize)]
pub(super) struct Write {
    how: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    pub document: Box<RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<u64>,
}

/// Returns the members of an object in their order, including duplicates. Returns `None` for any other value.
pub(super) fn members(json: &str) -> Option<Members<'_>> {
    struct Object;
    impl<'de> Visitor<'de> for Object {
        type Value = Members<'de>;
        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an object")
        }
        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Members<'de>, A::Error> {
            std::iter::from_fn(|| map.next_entry().transpose()).collect()
        }
    }
    serde_json::Deserializer::from_str(json).deserialize_map(Object).ok()
}

/// Replaces the line breaks in JSON text, which can only occur between tokens.
pub(super) fn single_line(json: &str) -> Cow<'_, str> {
    if json.contains(['\n', '\r']) {
        json.replace(['\n', '\r'], " ").into()
    } else {
        json.into()
    }
}

fn object<'a>(members: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let members = members
        .into_iter()
        .map(|(name, value)| format!("{}:{value}", Value::from(name)));
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}

fn texts<'a>(members: &'a Members<'_>) -> impl Iterator<Item = (&'a str, &'a str)> {
    members.iter().map(|(name, value)| (name.as_str(), value.get()))
}

/// Returns the record of a document, on one line. It has the document's fields only if `is_flat` accepts them.
pub(super) fn encode(listed: &Listed, is_flat: impl FnOnce(&Members<'_>) -> bool) -> String {
    let (id, document) = (Value::from(listed.id.as_str()).to_string(), listed.document.get());
    let expires = listed.expires_at_ms.map(|at_ms| at_ms.to_string());
    let is_free = |members: &Members<'_>| members.iter().all(|(name, _)| !RESERVED.contains(&name.as_str()));
    let flat = members(document).filter(is_free).filter(is_flat);
    let mut fields = vec![(ID, id.as_str())];
    match &flat {
        Some(members) => fields.extend(texts(members)),
        None => fields.push((DOCUMENT, document)),
    }
    fields.extend(expires.as_deref().map(|at_ms| (EXPIRES, at_ms)));
    single_line(&object(fields)).into_owned()
}

/// Converts a record to a write. With `id_field`, that field of the document has the id, and `_id` is an ordinary field.
pub(super) fn decode(record: &[u8], id_field: Option<&str>) -> Result<Write, String> {
    let record: &RawValue = serde_json::from_slice(record).map_err(|error| format!("it is not valid JSON: {error}"))?;
    let is_reserved = |name: &str| RESERVED.contains(&name) && (name != ID || id_field.is_none());
    let all = members(record.get()).unwrap_or_default();
    let (reserved, fields): (Members<'_>, Members<'_>) = all.into_iter().partition(|(name, _)| is_reserved(name));
    let document = match (find(&reserved, DOCUMENT)?, fields.iter().find(|(name, _)| name != ID)) {
        (Some(_), Some((name, _))) => return Err(format!("it has both {DOCUMENT} and the field {name:?}")),
        (Some(document), None) => document.to_owned(),
        (None, _) if reserved.is_empty() => record.to_owned(),
        (None, _) => RawValue::from_string(object(texts(&fields))).map_err(|error| error.to_string())?,
    };
    let id = match id_field {
        Some(field) => {
            let id = find(&members(document.get()).unwrap_or_default(), field)?;
            Some(as_id(
                field,
                id.ok_or_else(|| format!("it has no field {field:?}, which was specified with --id"))?,
            )?)
        }
        None => find(&reserved, ID)?.map(|id| as_id(ID, id)).transpose()?,
    };
    let expires_at_ms = serde_json::from_str(find(&reserved, EXPIRES)?.map_or("null", RawValue::get));
    Ok(Write {
        how: if id.is_some() { "replace" } else { "create" },
        id,
        document,
        expires_at_ms: expires_at_ms.map_err(|_| format!("{EXPIRES} must be milliseconds since the Unix epoch"))?,
    })
}

fn find<'a>(members: &Members<'a>, name: &str) -> Result<Option<&'a RawValue>, String> {
    let mut named = members.iter().filter(|(other, _)| other == name);
    match (named.next(), named.next()) {
        (first, None) => Ok(first.map(|(_, value)| *value)),
        (_, Some(_)) => Err(format!("it has the field {name:?} twice")),
    }
}

fn as_id(field: &str, value: &RawValue) -> Result<String, String> {
    // MongoDB exports an ObjectId as an object.
    let text = match members(value.get()).as_deref() {
        Some([(name, id)]) if name == "$oid" => id.get(),
        Some(_) | None => value.get(),
    };
    if text.trim_start_matches('-').bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(text.to_owned());
    }
    serde_json::from_str(text).map_err(|_| {
        format!(
            "the id in {field:?} is neither a string nor an integer: use --id for another field, or --text for a column"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_become_writes() {
        for (record, id_field, expected) in [
            (r#"{"a": 1.0}"#, None, Some(r#"{"how":"create","document":{"a": 1.0}}"#)),
            (
                r#"{"a":1,"_id":7,"_expires_at_ms":5}"#,
                None,
                Some(r#"{"how":"replace","id":"7","document":{"a":1},"expires_at_ms":5}"#),
            ),
            (
                r#"{"_id":"x","_document":null}"#,
                None,
                Some(r#"{"how":"replace","id":"x","document":null}"#),
            ),
            (
                r#"{"_id":{},"a":"x"}"#,
                Some("a"),
                Some(r#"{"how":"replace","id":"x","document":{"_id":{},"a":"x"}}"#),
            ),
            (r#"{"_id":1.5}"#, None, None),
            (r#"{"_id":"x","_id":"y"}"#, None, None),
            (r#"{"_document":1,"a":1}"#, None, None),
            ("{}", Some("a"), None),
            ("{} {}", None, None),
        ] {
            let write = decode(record.as_bytes(), id_field).ok();
            let write = write.map(|write| serde_json::to_string(&write).unwrap());
            assert_eq!(write.as_deref(), expected, "{record}");
        }
    }
}
