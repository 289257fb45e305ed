//! The values that a field selects in a document. Indexes and filters share this code, so they agree on every document.

use std::borrow::Cow;

use super::{fingerprint, values};
use crate::tables::model::json::{self, Items};

/// The reference token that selects every element of an array. In an object, it is an ordinary member name.
pub(super) const WILDCARD: &str = "*";

/// A JSON value in its original text.
#[derive(Debug, Clone, Copy)]
pub struct FieldValue<'d>(
    /// The text from the start of the value. It can continue beyond the value's end.
    &'d [u8],
);

impl<'d> FieldValue<'d> {
    /// Returns the value at the start of `text`, without validating it.
    #[must_use]
    pub fn new(text: &'d [u8]) -> FieldValue<'d> {
        FieldValue(text.trim_ascii_start())
    }

    /// Returns the values at a JSON pointer, in which `*` selects every element of an array. The cost is one
    /// scan of the document, and one more for each `*`.
    #[must_use]
    pub fn select(self, pointer: &str) -> Vec<FieldValue<'d>> {
        let mut selected = vec![self];
        for token in pointer.split('/').skip(1) {
            let name = json::unescaped(token);
            let mut children = Vec::new();
            for FieldValue(parent) in selected {
                let items = Items::of(parent);
                let child = match parent.first() {
                    Some(b'{') => items.into_member(&name),
                    Some(b'[') if token == WILDCARD => {
                        children.extend(items.map(|item| FieldValue(item.value)));
                        continue;
                    }
                    Some(b'[') => token.parse().ok().and_then(|position| items.into_element(position)),
                    Some(_) | None => None,
                };
                children.extend(child.map(|item| FieldValue(item.value)));
            }
            selected = children;
        }
        selected
    }

    pub(super) fn text(self) -> &'d [u8] {
        json::value(self.0)
    }

    /// Returns the unescaped bytes of a string.
    #[must_use]
    pub fn as_string(self) -> Option<Cow<'d, [u8]>> {
        json::text(self.text())
    }

    /// Returns bytes that sort like the number. Returns `None` for a number that an index cannot order either.
    #[must_use]
    pub fn number_key(self) -> Option<Vec<u8>> {
        let mut key = Vec::new();
        let is_number = matches!(self.0.first(), Some(b'-' | b'0'..=b'9'));
        (is_number && values::put(Some(self.0), &mut key)).then_some(key)
    }

    /// Returns bytes that are equal for two values if the values differ only in whitespace, escapes, number notation or
    /// the order of object members.
    #[must_use]
    pub fn canonical(self) -> Vec<u8> {
        let mut encoded = Vec::new();
        fingerprint::encode(self.text(), &mut encoded);
        encoded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_selects_array_elements() {
        let document = br#" {"a":[{"b":[1, 2]},{"b":3},{},{"b":[[4]]}],"c":{"*":5,"d":6}}"#;
        for (pointer, expected) in [
            ("/a/*/b", &["[1, 2]", "3", "[[4]]"][..]),
            ("/a/*/b/*", &["1", "2", "[4]"]),
            ("/a/0/b/1", &["2"]),
            ("/c/*", &["5"]),
            ("/c/d/*", &[]),
        ] {
            let selected = FieldValue::new(document).select(pointer);
            let texts = selected.iter().map(|value| String::from_utf8_lossy(value.text()));
            assert_eq!(texts.collect::<Vec<_>>(), expected, "{pointer}");
        }
    }

    #[test]
    fn selection_agrees_with_plain_indexes() {
        for document in [
            r#"{ "b":0, "a" : [ [1] , {"b":"x"} ], "a":2}"#,
            r#"{"a":[]}"#,
            r#"{"a":}"#,
            r#"{"a":["#,
        ] {
            for pointer in ["/a", "/a/0", "/a/00/+0", "/a/1/b", "/a/2", "/a/-", "/b/0", "/c"] {
                let selected = FieldValue::new(document.as_bytes()).select(pointer);
                let found = json::find(document.as_bytes(), pointer);
                assert_eq!(selected.first().map(|value| value.0), found, "{document} {pointer}");
            }
        }
    }
}
