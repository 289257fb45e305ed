//! Embeds application bytes in JSON. A value that is valid JSON is inlined, a key that is valid UTF-8 becomes a string,
//! and anything else is encoded in base64.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// Encodes bytes in base64, as the `*_base64` fields require.
#[must_use]
pub fn to_base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Decodes a base64 string.
///
/// # Errors
/// Returns a description of the error if the string is not valid base64.
pub fn from_base64(text: &str) -> Result<Vec<u8>, String> {
    STANDARD.decode(text).map_err(|error| error.to_string())
}

/// The fields `x` and `x_base64` of a value. Both are absent if the value is empty.
pub(in crate::wire) type Value = (Option<Box<RawValue>>, Option<String>);

/// The fields `key` and `key_base64`.
pub(in crate::wire) type Key = (Option<String>, Option<String>);

/// A borrowed [`Value`].
pub(in crate::wire) type ValueView<'a> = (Option<Cow<'a, RawValue>>, Option<String>);

/// A borrowed [`Key`].
pub(in crate::wire) type KeyView<'a> = (Option<&'a str>, Option<String>);

pub(in crate::wire) fn value_of(bytes: &Bytes) -> Value {
    let (raw, base64) = view_of_value(bytes);
    (raw.map(Cow::into_owned), base64)
}

pub(in crate::wire) fn view_of_value(bytes: &[u8]) -> ValueView<'_> {
    if bytes.is_empty() {
        return (None, None);
    }
    let raw = match serde_json::from_slice::<&RawValue>(bytes) {
        // NDJSON and SSE need one record per line. Replacing line breaks is safe, because they are only whitespace
        // between JSON tokens.
        Ok(raw) if raw.get().bytes().any(|byte| b"\n\r".contains(&byte)) => {
            RawValue::from_string(raw.get().replace(['\n', '\r'], " ")).map(Cow::Owned)
        }
        Ok(raw) => Ok(Cow::Borrowed(raw)),
        Err(error) => Err(error),
    };
    match raw {
        Ok(raw) => (Some(raw), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

pub(in crate::wire) fn value_from(what: &str, value: Value) -> Result<Bytes, String> {
    match value {
        (Some(raw), None) => Ok(Bytes::copy_from_slice(raw.get().as_bytes())),
        (None, Some(text)) => decode(what, &text),
        (None, None) => Ok(Bytes::new()),
        (Some(_), Some(_)) => Err(format!(
            "{what} and {what}_base64 are mutually exclusive: specify only one of them"
        )),
    }
}

pub(in crate::wire) fn key_of(bytes: &Bytes) -> Key {
    let (text, base64) = view_of_key(bytes);
    (text.map(str::to_owned), base64)
}

pub(in crate::wire) fn view_of_key(bytes: &[u8]) -> KeyView<'_> {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

pub(in crate::wire) fn key_from(key: Key) -> Result<Option<Bytes>, String> {
    match key {
        (Some(text), None) => Ok(Some(text.into())),
        (None, Some(text)) => decode("key", &text).map(Some),
        (None, None) => Ok(None),
        (Some(_), Some(_)) => Err("key and key_base64 are mutually exclusive: specify only one of them".into()),
    }
}

fn decode(what: &str, text: &str) -> Result<Bytes, String> {
    match STANDARD.decode(text) {
        Ok(bytes) => Ok(bytes.into()),
        Err(error) => Err(format!("{what}_base64 is not valid base64: {error}")),
    }
}

/// Deserializes an optional field in which `null` is a value, as opposed to an absent field.
pub(in crate::wire) fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(deserializer).map(Some)
}
