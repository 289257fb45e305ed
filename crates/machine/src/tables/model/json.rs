//! A minimal JSON scanner that finds values in documents.
//!
//! Its results determine the contents of indexes and tables, which are replicated state. They must therefore be the
//! same in every release, even for invalid JSON. No library guarantees that.

use std::borrow::Cow;

/// Returns the suffix of `document` that starts with the value at a JSON pointer (RFC 6901).
pub(crate) fn find<'d>(document: &'d [u8], pointer: &str) -> Option<&'d [u8]> {
    let mut value = skip_whitespace(document);
    for name in pointer.split('/').skip(1) {
        value = match value.first()? {
            b'{' => {
                let name = unescaped(name);
                let mut members = Items::of(value);
                members.find(|member| member.is_named(&name))?.value
            }
            b'[' => Items::of(value).nth(name.parse().ok()?)?.value,
            _ => return None,
        };
    }
    Some(value)
}

/// Returns the value of an object's member.
pub(crate) fn member<'d>(object: &'d [u8], name: &str) -> Option<&'d [u8]> {
    let object = skip_whitespace(object);
    let mut members = Items::of(object.starts_with(b"{").then_some(object)?);
    let (_, value) = members.with_values().find(|(member, _)| member.is_named(name))?;
    Some(value)
}

/// Returns the name of an object's first member, including its quotes.
pub(crate) fn first_name(object: &[u8]) -> Option<String> {
    let first = Items::of(object).next()?;
    Some(String::from_utf8_lossy(first.name).into_owned())
}

/// Unescapes one reference token of a JSON pointer.
pub(crate) fn unescaped(name: &str) -> Cow<'_, str> {
    if name.contains('~') {
        Cow::Owned(name.replace("~1", "/").replace("~0", "~"))
    } else {
        Cow::Borrowed(name)
    }
}

/// Returns whether `text` is exactly one value, with nothing after it. The contents of the value are not validated.
pub(crate) fn is_single_value(text: &[u8]) -> bool {
    let text = text.trim_ascii();
    !text.is_empty() && length(text) == text.len()
}

/// Returns whether `text` is exactly one object whose members can all be iterated.
pub(crate) fn is_object(text: &[u8]) -> bool {
    is_regular_object(text) || is_iterable_object(text)
}

fn is_iterable_object(text: &[u8]) -> bool {
    let text = text.trim_ascii();
    let mut members = Items::of(text);
    members.by_ref().for_each(drop);
    text.starts_with(b"{") && is_single_value(text) && members.reached_end()
}

/// Returns whether `text` is an object whose members have no quote or opening bracket within an unquoted name or value. That is
/// true of every valid object. No member can then extend into the next one, so the text remains an object if some are removed.
pub(crate) fn is_regular_object(text: &[u8]) -> bool {
    let text = text.trim_ascii();
    let mut members = Items::of(text);
    text.starts_with(b"{")
        && (members.with_values()).all(|(member, value)| is_regular(member.name) && is_regular(value))
        && members.ends_object()
}

/// Returns `false` for a bare token that contains the start of a string, an object or an array.
pub(crate) fn is_regular(token: &[u8]) -> bool {
    let opens = |byte: &u8| matches!(byte, b'"' | b'{' | b'[');
    token.first().is_some_and(opens) || !token.iter().any(opens)
}

/// Returns the first value of `text`, without anything that follows it.
pub(crate) fn value(text: &[u8]) -> &[u8] {
    &text[..length(text)]
}

/// An iterator over the members of an object or the elements of an array. It stops at the first malformed item.
pub(crate) struct Items<'d> {
    left: &'d [u8],
    named: bool,
}

/// An object member or an array element.
pub(crate) struct Item<'d> {
    /// The member's name as written, including its quotes. Empty for an array element.
    pub(crate) name: &'d [u8],
    /// The remaining input, starting at the item's value.
    pub(crate) value: &'d [u8],
}

impl Item<'_> {
    pub(crate) fn is_named(&self, name: &str) -> bool {
        text(self.name).is_some_and(|text| *text == *name.as_bytes())
    }
}

impl<'d> Items<'d> {
    /// Returns whether only an object's closing brace remains.
    pub(crate) fn ends_object(&self) -> bool {
        self.left == b"}"
    }

    /// Iterates over the object or array at the start of `value`.
    pub(crate) fn of(value: &'d [u8]) -> Items<'d> {
        Items {
            left: skip_whitespace(value.get(1..).unwrap_or_default()),
            named: value.first() == Some(&b'{'),
        }
    }

    /// Returns whether iteration reached the closing bracket, rather than stopping at a malformed item.
    pub(crate) fn reached_end(&self) -> bool {
        let end = if self.named { b'}' } else { b']' };
        self.left.first() == Some(&end)
    }

    /// Returns the first member with this name. Unlike `find`, this does not scan the member's value.
    pub(crate) fn into_member(mut self, name: &str) -> Option<Item<'d>> {
        while !self.peek()?.is_named(name) {
            self.next()?;
        }
        self.peek()
    }

    /// Returns the element at this position. Unlike `nth`, this does not scan the element.
    pub(crate) fn into_element(mut self, position: usize) -> Option<Item<'d>> {
        for _ in 0..position {
            self.next()?;
        }
        self.peek()
    }

    fn peek(&self) -> Option<Item<'d>> {
        let (name, value) = if self.named {
            let (name, rest) = self.left.split_at(length(self.left));
            (name, skip_whitespace(skip_whitespace(rest).strip_prefix(b":")?))
        } else {
            (&self.left[..0], self.left)
        };
        // The first byte determines whether the value is empty.
        (length(value.get(..1)?) > 0).then_some(Item { name, value })
    }

    /// Iterates over the items, each with its value, without anything that follows it.
    pub(crate) fn with_values(&mut self) -> impl Iterator<Item = (Item<'d>, &'d [u8])> {
        std::iter::from_fn(|| self.next_with_value())
    }

    #[inline]
    fn next_with_value(&mut self) -> Option<(Item<'d>, &'d [u8])> {
        let mut name: &[u8] = &[];
        if self.named {
            let (before, rest) = self.left.split_at(length(self.left));
            name = before;
            self.left = skip_whitespace(skip_whitespace(rest).strip_prefix(b":")?);
        }
        let value = self.left;
        let length = length(value);
        if length == 0 {
            return None;
        }
        let rest = skip_whitespace(&value[length..]);
        self.left = rest.strip_prefix(b",").map_or(rest, skip_whitespace);
        Some((Item { name, value }, &value[..length]))
    }
}

impl<'d> Iterator for Items<'d> {
    type Item = Item<'d>;

    fn next(&mut self) -> Option<Item<'d>> {
        self.next_with_value().map(|(item, _)| item)
    }
}

fn skip_whitespace(text: &[u8]) -> &[u8] {
    let blanks = text
        .iter()
        .take_while(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n'))
        .count();
    &text[blanks..]
}

/// Returns the length in bytes of the value at the start of `text`.
pub(crate) fn length(text: &[u8]) -> usize {
    match text.first() {
        Some(b'"') => length_of_text(text),
        Some(b'{' | b'[') => {
            let (mut depth, mut at) = (0, 0);
            while let Some(byte) = text.get(at) {
                at += match byte {
                    b'"' => length_of_text(&text[at..]),
                    _ => 1,
                };
                match byte {
                    b'{' | b'[' => depth += 1,
                    b'}' | b']' if depth == 1 => return at,
                    b'}' | b']' => depth -= 1,
                    _ => {}
                }
            }
            at
        }
        Some(_) | None => {
            let ends = |byte: &u8| matches!(byte, b',' | b':' | b']' | b'}' | b' ' | b'\t' | b'\r' | b'\n');
            text.iter().position(ends).unwrap_or(text.len())
        }
    }
}

fn length_of_text(text: &[u8]) -> usize {
    let mut at = 1;
    while let Some(byte) = text.get(at) {
        match byte {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    text.len()
}

/// Unescapes a quoted JSON string. Returns `None` if it is not a valid string.
pub(crate) fn text(quoted: &[u8]) -> Option<Cow<'_, [u8]>> {
    let inside = quoted.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
    if !inside.contains(&b'\\') {
        return Some(Cow::Borrowed(inside));
    }
    let mut decoded = Vec::with_capacity(inside.len());
    let mut left = inside;
    while let Some((byte, rest)) = left.split_first() {
        left = rest;
        if *byte != b'\\' {
            decoded.push(*byte);
            continue;
        }
        let (escape, rest) = left.split_first()?;
        left = rest;
        match escape {
            b'b' => decoded.push(8),
            b'f' => decoded.push(12),
            b'n' => decoded.push(b'\n'),
            b'r' => decoded.push(b'\r'),
            b't' => decoded.push(b'\t'),
            b'"' | b'\\' | b'/' => decoded.push(*escape),
            b'u' => {
                let character = character(&mut left)?;
                decoded.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
            _ => return None,
        }
    }
    Some(Cow::Owned(decoded))
}

/// Consumes the digits of a `\u` escape and returns the character. For a character above U+FFFF, also consumes the
/// escape of the low surrogate.
fn character(text: &mut &[u8]) -> Option<char> {
    let first = digits(text)?;
    if !(0xd800..0xdc00).contains(&first) {
        return char::from_u32(first);
    }
    *text = text.strip_prefix(b"\\u")?;
    let second = digits(text)?.checked_sub(0xdc00).filter(|second| *second < 0x400)?;
    char::from_u32(0x1_0000 + ((first - 0xd800) << 10) + second)
}

fn digits(text: &mut &[u8]) -> Option<u32> {
    let (digits, rest) = text.split_at_checked(4)?;
    *text = rest;
    let value = |byte: &u8| char::from(*byte).to_digit(16);
    digits.iter().try_fold(0, |sum, digit| Some(sum << 4 | value(digit)?))
}

/// Encodes `text` as a quoted JSON string.
pub(crate) fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => quoted.extend(['\\', character]),
            ..' ' => quoted += &format!("\\u{:04x}", u32::from(character)),
            _ => quoted.push(character),
        }
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn regular_object_is_iterable(text in r#"\{(("a"|b|"|\{|):("c"|1|1"|1\[|\{\}|\[|"\}"|)[, ]?){0,3}\}?\}"#) {
            prop_assert_eq!(is_object(text.as_bytes()), is_iterable_object(text.as_bytes()));
        }
    }

    fn found(document: &str, pointer: &str) -> Option<String> {
        let value = find(document.as_bytes(), pointer)?;
        Some(String::from_utf8_lossy(&value[..length(value)]).into_owned())
    }

    #[test]
    fn values_are_found_by_their_pointers() {
        let document = r#" { "a" : 1 , "b":{"c":[true, {"d":"x,}\"]"}],"":null}, "e/f~":"é", "\u0067":-2.5e3 } "#;
        for (pointer, value) in [
            ("/a", Some("1")),
            ("/b/c/0", Some("true")),
            ("/b/c/1/d", Some(r#""x,}\"]""#)),
            ("/b/", Some("null")),
            ("/e~1f~0", Some("\"é\"")),
            ("/g", Some("-2.5e3")),
            ("/b/c/2", None),
            ("/b/c/x", None),
            ("/a/b", None),
            ("/h", None),
        ] {
            assert_eq!(found(document, pointer).as_deref(), value, "{pointer}");
        }
        assert_eq!(found(r#"{"a":1,"a":2}"#, "/a").as_deref(), Some("1"));
    }

    #[test]
    fn invalid_json_terminates_without_panic() {
        for document in [
            "", "{", "{\"", "{\"a", "{\"a\"", "{\"a\":", "{\"a\":}", "{a:1}", "[", "[,", "\"\\", "{\"a\\\"", "}", ",",
        ] {
            assert_eq!(found(document, "/a"), None, "{document}");
            assert!(length(document.as_bytes()) <= document.len());
            assert!(Items::of(document.as_bytes()).count() < 2);
        }
    }

    #[test]
    fn stray_quote_can_end_an_object_early() {
        assert!(!is_object(br#"{a":1,"b":"}"}"#));
        assert!(!is_object(br#"{"a":1","b":"}"}"#));
    }

    #[test]
    fn trailing_input_is_not_single_value() {
        for (text, is_one_value) in [
            (" {\"a\":[1,{}]} ", true),
            ("\"a,b\"", true),
            ("-1.5", true),
            ("", false),
            ("1,\"target\":2", false),
            ("{},\"target\":{}", false),
            ("\"a\",\"b\"", false),
        ] {
            assert_eq!(is_single_value(text.as_bytes()), is_one_value, "{text}");
        }
    }

    #[test]
    fn string_escapes_are_decoded() {
        let message =
            |quoted: &str| text(quoted.as_bytes()).map(|decoded| String::from_utf8_lossy(&decoded).into_owned());
        assert_eq!(message(r#""a\n\u00e9\ud83d\ude00\/""#).as_deref(), Some("a\né😀/"));
        for broken in [
            r#""\x""#,
            r#""\u12""#,
            r#""\ud83d""#,
            r#""\ud83d\u0041""#,
            r#""\udc00""#,
            r#""\""#,
            "\"",
            "a",
        ] {
            assert_eq!(message(broken), None, "{broken}");
        }
        let text = "\u{1}\"\\\né";
        assert_eq!(message(&quoted(text)).as_deref(), Some(text));
    }
}
