//! Parsing of JSON request bodies.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_path_to_error::Segment;

use crate::codes::ApiError;

/// Parses a JSON request body. `what` describes the expected form for error messages.
pub(crate) fn parse<T: DeserializeOwned>(body: &Bytes, what: &str) -> Result<T, ApiError> {
    // Reject arrays, because Serde would assign their elements to the fields by position.
    if body.trim_ascii_start().starts_with(b"[") {
        return Err(ApiError::malformed(format!(
            "invalid body: expected {what}, but found an array; the request had no effect"
        )));
    }
    let read = serde_json::from_slice(body).or_else(|error| with_whole_numbers(body).ok_or(error));
    read.map_err(|error| {
        ApiError::malformed(format!(
            "invalid body: expected {what}: {error}; the request had no effect"
        ))
    })
}

/// Returns a JSON pointer to the value at which parsing `body` fails.
pub(crate) fn locate_error<T: DeserializeOwned>(body: &[u8]) -> Option<String> {
    let error = serde_path_to_error::deserialize::<_, T>(&mut serde_json::Deserializer::from_slice(body)).err()?;
    let segments = error.path().iter().map_while(|segment| match segment {
        Segment::Seq { index } => Some(format!("/{index}")),
        Segment::Map { key } => Some(format!("/{}", key.replace('~', "~0").replace('/', "~1"))),
        Segment::Enum { .. } | Segment::Unknown => None,
    });
    Some(segments.collect())
}

/// Parses a body in which integers are written like `2.0`. JSON Schema, and languages with a single number type, do not
/// distinguish that from `2`.
fn with_whole_numbers<T: DeserializeOwned>(body: &[u8]) -> Option<T> {
    let mut whole = Vec::with_capacity(body.len());
    let (mut in_string, mut escaped, mut at) = (false, false, 0);
    while let Some(byte) = body.get(at) {
        if !in_string && *byte == b'.' {
            let zeros = body[at + 1..].iter().take_while(|digit| **digit == b'0').count();
            let next = body.get(at + 1 + zeros);
            if zeros > 0 && !next.is_some_and(|next| next.is_ascii_digit() || b"eE".contains(next)) {
                at += 1 + zeros;
                continue;
            }
        }
        in_string ^= *byte == b'"' && !escaped;
        escaped = in_string && *byte == b'\\' && !escaped;
        whole.push(*byte);
        at += 1;
    }
    serde_json::from_slice(&whole).ok()
}

#[cfg(test)]
mod tests {
    use client::wire::Manifest;

    use super::*;

    #[test]
    fn whole_numbers_may_be_written_as_floats() {
        let read = |version: &str| {
            let body =
                format!(r#"{{"application": "a", "version": {version}, "tables": [{{"name": "b", "shape": 3.0}}]}}"#);
            parse::<Manifest>(&body.into(), "a manifest").map(|manifest| (manifest.version, manifest.tables[0].shape))
        };
        assert_eq!(read("2.0").ok(), Some((2, 3)));
        assert_eq!(read("2.00, \"about\": \"\\\\ 1.0 \\\" 2.0\"").ok(), Some((2, 3)));
        for refused in ["2.5", "-1.0", "1e300", "1.0e1", "2.01", "\"2\"", "2.0, \"version\": 3"] {
            let refusal = read(refused).unwrap_err().0.detail;
            assert!(refusal.contains("line 1"), "{refusal}");
        }
    }
}
