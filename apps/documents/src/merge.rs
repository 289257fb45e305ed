//! JSON merge patches (RFC 7396). Values that are not patched keep their exact original text.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};

/// Returns `document` with `patch` applied.
///
/// # Errors
/// Fails only if the document or the patch is not valid JSON.
pub fn merged(document: Option<&str>, patch: &RawValue) -> serde_json::Result<Box<RawValue>> {
    if !patch.get().starts_with('{') {
        return Ok(patch.to_owned());
    }
    let document = document.filter(|document| document.starts_with('{'));
    let Members(mut members) = match document {
        Some(document) => serde_json::from_str(document)?,
        None => Members::default(),
    };
    let Members(patches) = serde_json::from_str(patch.get())?;
    // Of several members with a patched name only the last is kept, which is the one that JSON parsers read.
    let mut positions: BTreeMap<&str, Option<usize>> = BTreeMap::new();
    for (name, _) in &patches {
        positions.insert(name, None);
    }
    for position in 0..members.len() {
        if let Some(known) = positions.get_mut(members[position].0.as_str())
            && let Some(earlier) = known.replace(position)
        {
            members[earlier].1 = None;
        }
    }
    for (name, patch) in &patches {
        let (Some(position), Some(patch)) = (positions.get_mut(name.as_str()), patch) else {
            continue;
        };
        if patch.get() == "null" {
            if let Some(position) = position.take() {
                members[position].1 = None;
            }
            continue;
        }
        let position = *position.get_or_insert_with(|| {
            members.push((name.clone(), None));
            members.len() - 1
        });
        let value = &mut members[position].1;
        *value = Some(merged(value.as_deref().map(RawValue::get), patch)?);
    }
    to_raw_value(&Members(members))
}

/// The members of an object, in their order. A removed member has no value.
#[derive(Default)]
struct Members(Vec<(String, Option<Box<RawValue>>)>);

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Object;
        impl<'de> Visitor<'de> for Object {
            type Value = Members;
            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("an object")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Members, A::Error> {
                let mut members = Vec::new();
                while let Some((name, value)) = map.next_entry()? {
                    members.push((name, Some(value)));
                }
                Ok(Members(members))
            }
        }
        deserializer.deserialize_map(Object)
    }
}

impl Serialize for Members {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for (name, value) in &self.0 {
            if let Some(value) = value {
                map.serialize_entry(name, value)?;
            }
        }
        map.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The examples of RFC 7396, appendix A, and numbers that exceed native precision.
    #[test]
    fn patches_follow_rfc_7396() {
        for (document, patch, expected) in [
            (r#"{"a":"b"}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
            (r#"{"a":"b"}"#, r#"{"b":"c"}"#, r#"{"a":"b","b":"c"}"#),
            (r#"{"a":"b"}"#, r#"{"a":null}"#, "{}"),
            (r#"{"a":"b","b":"c"}"#, r#"{"a":null}"#, r#"{"b":"c"}"#),
            (r#"{"a":["b"]}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
            (r#"{"a":"c"}"#, r#"{"a":["b"]}"#, r#"{"a":["b"]}"#),
            (
                r#"{"a":{"b":"c"}}"#,
                r#"{"a":{"b":"d","c":null}}"#,
                r#"{"a":{"b":"d"}}"#,
            ),
            (r#"{"a":[{"b":"c"}]}"#, r#"{"a":[1]}"#, r#"{"a":[1]}"#),
            (r#"["a","b"]"#, r#"["c","d"]"#, r#"["c","d"]"#),
            (r#"{"a":"b"}"#, r#"["c"]"#, r#"["c"]"#),
            (r#"{"a":"foo"}"#, "null", "null"),
            (r#"{"a":"foo"}"#, r#""bar""#, r#""bar""#),
            (r#"{"e":null}"#, r#"{"a":1}"#, r#"{"e":null,"a":1}"#),
            (r#"[1,2]"#, r#"{"a":"b","c":null}"#, r#"{"a":"b"}"#),
            (r#"{"a":1,"b":2,"a":3}"#, r#"{"a":4}"#, r#"{"b":2,"a":4}"#),
            (r#"{"a":1,"b":2,"a":3}"#, r#"{"a":null}"#, r#"{"b":2}"#),
            ("{}", r#"{"a":{"bb":{"ccc":null}}}"#, r#"{"a":{"bb":{}}}"#),
            (
                r#"{"z":1.00000000000000000000001,"a":123456789012345678901234567890}"#,
                r#"{"b":0.10}"#,
                r#"{"z":1.00000000000000000000001,"a":123456789012345678901234567890,"b":0.10}"#,
            ),
        ] {
            let raw = |text: &str| RawValue::from_string(text.to_owned()).unwrap();
            let made = merged(Some(document), &raw(patch)).unwrap();
            assert_eq!(made.get(), expected, "{document} {patch}");
        }
    }
}
