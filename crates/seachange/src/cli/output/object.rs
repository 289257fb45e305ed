//! Builds JSON output that contains stored documents.
//!
//! `serde_json::json!` parses every embedded document again. That rounds numbers, expands [`json::RESERVED_KEY`], and
//! panics on a document that does not fit a `Value`.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

/// A JSON object whose values are kept as text.
#[derive(Debug, Serialize)]
pub struct JsonObject(BTreeMap<String, Box<RawValue>>);

impl JsonObject {
    /// Creates an object from the fields of `value`.
    ///
    /// # Errors
    /// `value` does not serialize as an object.
    pub fn of(value: &impl Serialize) -> serde_json::Result<JsonObject> {
        serde_json::from_str(&serde_json::to_string(value)?).map(JsonObject)
    }

    /// Adds or replaces a field.
    ///
    /// # Errors
    /// `value` cannot be serialized.
    pub fn with(mut self, name: &str, value: &impl Serialize) -> serde_json::Result<JsonObject> {
        self.0.insert(name.to_owned(), to_raw_value(value)?);
        Ok(self)
    }

    /// Removes the fields whose name does not satisfy `is_retained`.
    #[must_use]
    pub fn retain(mut self, is_retained: impl Fn(&str) -> bool) -> JsonObject {
        self.0.retain(|name, _| is_retained(name));
        self
    }
}

#[cfg(test)]
mod tests {
    use client::wire::Row;

    use super::*;

    #[test]
    fn documents_are_printed_unchanged() {
        let document = format!(r#"{{"{}":"x","large":1e999}}"#, json::RESERVED_KEY);
        let row = Row {
            key: "a".into(),
            document: document.clone().into(),
        };
        let object = JsonObject::of(&row).unwrap().retain(|name| name != "key");
        assert_eq!(
            serde_json::to_string(&object.with("row", &row).unwrap()).unwrap(),
            format!(r#"{{"document":{document},"row":{{"key":"a","document":{document}}}}}"#)
        );
    }
}
