//! Parses a JSON value with a separate nesting limit.
//!
//! Release 0.2.0 accepted schemas that exceed the parser's limit once a response wraps them.

use std::fmt;
use std::marker::PhantomData;

use serde::Deserializer;
use serde::de::{DeserializeOwned, Error, MapAccess, Visitor};
use serde_json::{Map, Value};

/// The name under which `serde_json` provides unparsed text. `RawValue` itself fails where serde has buffered the input, as in a
/// tagged enum.
const RAW_VALUE: &str = json::RESERVED_KEY;

pub(in crate::wire) fn deserialize<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> Result<T, D::Error> {
    deserializer.deserialize_newtype_struct(RAW_VALUE, Nested(PhantomData))
}

pub(in crate::wire) fn deserialize_object<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Map<String, Value>, D::Error> {
    deserialize(deserializer).map(|json::Object(members)| members)
}

struct Nested<T>(PhantomData<T>);

impl<'de, T: DeserializeOwned> Visitor<'de> for Nested<T> {
    type Value = T;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<T, A::Error> {
        let (_, text): (String, String) = map.next_entry()?.ok_or_else(|| Error::missing_field(RAW_VALUE))?;
        serde_json::from_str(&text).map_err(Error::custom)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, parsed: D) -> Result<T, D::Error> {
        T::deserialize(parsed)
    }
}
