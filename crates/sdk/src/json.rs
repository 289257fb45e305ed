use std::io::{self, Write};

use serde::{Deserialize, Serialize};

use crate::Refusal;
use crate::named::Named;

#[cfg(target_arch = "wasm32")]
use crate::guest::append;

/// A writer that appends to a buffer. It is a separate type so that a guest can use its faster copy for short slices.
struct Writer<'v>(&'v mut Vec<u8>);

impl Write for Writer<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        append(self.0, bytes);
        Ok(bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        append(self.0, bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(not(target_arch = "wasm32"))]
fn append(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(bytes);
}

/// Serializes a value in the format of stored documents: compact JSON, with a struct's fields in declaration order. Use
/// it in [`Application::migrate`](crate::Application::migrate), which returns bytes.
///
/// # Errors
/// Refuses if the value cannot be serialized as JSON, for example a map with non-string keys.
pub fn to_json<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, Refusal> {
    let mut out = Vec::new();
    encode(value, &mut out)?;
    Ok(out)
}

/// Replaces the contents of `out` with the value as JSON.
pub(crate) fn encode<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), Refusal> {
    out.clear();
    serde_json::to_writer(Writer(out), value).map_err(|error| {
        Refusal::coded(
            "not_json",
            format!("the application gave a value that cannot be written as JSON: {error}"),
        )
    })
}

pub(crate) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8], what: impl FnOnce() -> String) -> Result<T, Refusal> {
    serde_json::from_slice(bytes).map_err(|error| malformed(&error, what))
}

/// Like [`decode`], but requires structs to be encoded as objects. This applies only to client payloads, because
/// documents may have been stored as arrays.
pub(crate) fn decode_payload<'a, T: Deserialize<'a>>(
    bytes: &'a [u8],
    what: impl FnOnce() -> String,
) -> Result<T, Refusal> {
    let mut reader = serde_json::Deserializer::from_slice(bytes);
    let value = T::deserialize(Named(&mut reader)).and_then(|value| reader.end().map(|()| value));
    value.map_err(|error| malformed(&error, what))
}

/// Returns the refusal for JSON that cannot be deserialized.
pub(crate) fn malformed(error: &serde_json::Error, what: impl FnOnce() -> String) -> Refusal {
    Refusal::coded("malformed", format!("{} is not what it must be: {error}", what()))
}
