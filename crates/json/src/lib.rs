//! Parses untrusted JSON into a [`Value`].
//!
//! With the `raw_value` feature, which this workspace enables, the `Deserialize` implementation of [`Value`] treats an
//! object whose first key is [`RESERVED_KEY`] as embedded JSON text. It parses that text with a new nesting limit, so a
//! small input can overflow the stack, and the result differs from what other parsers read. This crate treats the key
//! like any other.

use std::fmt;

use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

/// The object key to which `serde_json` gives a special meaning.
pub const RESERVED_KEY: &str = "$serde_json::private::RawValue";

/// Parses JSON text.
///
/// # Errors
/// The text is not JSON, or exceeds the nesting limit of `serde_json`.
pub fn parse(text: impl AsRef<[u8]>) -> serde_json::Result<Value> {
    serde_json::from_slice(text.as_ref()).map(|Literal(value)| value)
}

/// Parses JSON text that must be an object.
///
/// # Errors
/// As for [`parse`], or the value is not an object.
pub fn parse_object(text: impl AsRef<[u8]>) -> serde_json::Result<Map<String, Value>> {
    serde_json::from_slice(text.as_ref()).map(|Object(members)| members)
}

/// Returns whether `text` is safe to pass to a library that parses it into a [`Value`]: every string is well formed,
/// and none equals [`RESERVED_KEY`]. The check runs on the text, because parsing discards all but one of the members
/// that share a key.
#[must_use]
pub fn is_free_of_reserved_key(mut text: &[u8]) -> bool {
    while let Some(start) = text.iter().position(|byte| *byte == b'"') {
        let mut strings = serde_json::Deserializer::from_slice(&text[start..]).into_iter::<String>();
        if !matches!(strings.next(), Some(Ok(string)) if string != RESERVED_KEY) {
            return false;
        }
        text = &text[start + strings.byte_offset()..];
    }
    true
}

/// Functions for `#[serde(deserialize_with)]`. They fail only if the deserializer fails or the type does not match.
#[allow(clippy::missing_errors_doc)]
pub mod field {
    use super::{Deserialize, Deserializer, Literal, Map, Object, Value};

    /// Deserializes a field of type `Value`.
    pub fn value<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
        Literal::deserialize(deserializer).map(|Literal(value)| value)
    }

    /// Deserializes a field of type `Option<Value>`.
    pub fn optional_value<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
        Ok(Option::deserialize(deserializer)?.map(|Literal(value)| value))
    }

    /// Deserializes a field of type `Map<String, Value>`.
    pub fn object<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Map<String, Value>, D::Error> {
        Object::deserialize(deserializer).map(|Object(members)| members)
    }
}

/// A JSON object in which no key is special.
#[derive(Debug)]
pub struct Object(pub Map<String, Value>);

impl<'de> Deserialize<'de> for Object {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Object, D::Error> {
        deserializer.deserialize_map(ObjectVisitor).map(Object)
    }
}

struct ObjectVisitor;

impl<'de> Visitor<'de> for ObjectVisitor {
    type Value = Map<String, Value>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a map")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(Map::new())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut object = Map::new();
        while let Some((key, Literal(value))) = members.next_entry()? {
            object.insert(key, value);
        }
        Ok(object)
    }
}

struct Literal(Value);

impl<'de> Deserialize<'de> for Literal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Literal, D::Error> {
        deserializer.deserialize_any(LiteralVisitor).map(Literal)
    }
}

struct LiteralVisitor;

impl<'de> Visitor<'de> for LiteralVisitor {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any valid JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut array = Vec::new();
        while let Some(Literal(item)) = items.next_element()? {
            array.push(item);
        }
        Ok(Value::Array(array))
    }

    fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<Value, A::Error> {
        ObjectVisitor.visit_map(members).map(Value::Object)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn reserved_key_is_an_ordinary_key() {
        let value = json!({"a": [{RESERVED_KEY: "[1]"}]});
        for text in [value.to_string(), value.to_string().replace('$', "\\u0024")] {
            assert_eq!(parse(&text).unwrap(), value);
            assert_eq!(Value::Object(parse_object(&text).unwrap()), value);
            assert!(!is_free_of_reserved_key(text.as_bytes()));
        }
        assert!(is_free_of_reserved_key(br#"{"a\"":["$serde_json",1]}"#));
    }

    #[test]
    fn other_input_matches_serde_json() {
        let too_deep = "[".repeat(200) + &"]".repeat(200);
        let scalars = r#"[null,true,-1,18446744073709551615,0.5,"\u00e9",{"a":1,"a":2}]"#;
        for text in [scalars, "{}", "", "1 2", "1e999", &too_deep] {
            assert_eq!(parse(text).ok(), serde_json::from_str(text).ok(), "{text}");
            assert_eq!(parse_object(text).ok(), serde_json::from_str(text).ok(), "{text}");
        }
    }
}
