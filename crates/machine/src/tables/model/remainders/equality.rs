//! Comparison of JSON values, regardless of whitespace, member order and the spelling of strings and numbers.
//!
//! The results are replicated state, so this uses the same scanner as indexes instead of a library.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::tables::model::json::{self, Items};

/// The nesting depth below which values are compared as bytes.
pub(crate) const DEPTH_MAX: usize = 32;

/// The values of an object by their unescaped names.
pub(crate) type Members<'d> = BTreeMap<Cow<'d, str>, &'d [u8]>;

/// Returns an object's members. Returns `None` for any other value, and for an object with invalid or duplicate names.
pub(crate) fn members(value: &[u8]) -> Option<Members<'_>> {
    let value = value.trim_ascii();
    if !value.starts_with(b"{") {
        return None;
    }
    let (mut members, mut items) = (Members::new(), Items::of(value));
    for (member, value) in items.with_values() {
        if !json::is_regular(member.name)
            || !json::is_regular(value)
            || members.insert(name(member.name)?, value).is_some()
        {
            return None;
        }
    }
    items.ends_object().then_some(members)
}

/// Unescapes a member's quoted name.
pub(crate) fn name(quoted: &[u8]) -> Option<Cow<'_, str>> {
    match json::text(quoted)? {
        Cow::Borrowed(name) => std::str::from_utf8(name).ok().map(Cow::Borrowed),
        Cow::Owned(name) => String::from_utf8(name).ok().map(Cow::Owned),
    }
}

/// Returns whether two values are equal, or are both absent.
pub(crate) fn is_equal(one: Option<&[u8]>, other: Option<&[u8]>) -> bool {
    one == other || one.zip(other).is_some_and(|(one, other)| is_equal_at(one, other, 0))
}

fn is_equal_at(one: &[u8], other: &[u8], depth: usize) -> bool {
    if one == other || depth == DEPTH_MAX {
        return one == other;
    }
    let is_equal = |(one, other): (&&[u8], &&[u8])| is_equal_at(one, other, depth + 1);
    match one.trim_ascii_start().first() {
        Some(b'{') => (members(one).zip(members(other)))
            .is_some_and(|(one, other)| one.keys().eq(other.keys()) && one.values().zip(other.values()).all(is_equal)),
        Some(b'[') => (elements(one).zip(elements(other)))
            .is_some_and(|(one, other)| one.len() == other.len() && one.iter().zip(&other).all(is_equal)),
        Some(b'"') => json::text(one).is_some_and(|one| Some(one) == json::text(other)),
        _ => number(one).is_some_and(|one| Some(one) == number(other)),
    }
}

pub(crate) fn elements(value: &[u8]) -> Option<Vec<&[u8]>> {
    let value = value.trim_ascii();
    let mut items = Items::of(value);
    let elements = items.with_values().map(|(_, element)| element).collect();
    (value.starts_with(b"[") && items.reached_end() && json::is_single_value(value)).then_some(elements)
}

/// Returns a number's sign, significant digits and exponent. Floating point would equate different large integers.
pub(crate) fn number(text: &[u8]) -> Option<(bool, String, i64)> {
    let text = std::str::from_utf8(text).ok()?;
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (integer, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(integer) || !is_digits(fraction) || (integer.len() > 1 && integer.starts_with('0')) {
        return None;
    }
    let digits = [integer, fraction].concat();
    let trimmed = digits.trim_end_matches('0');
    let exponent = i64::from(exponent.parse::<i32>().ok()?) + integer.len() as i64 - trimmed.len() as i64;
    let exponent = if trimmed.is_empty() { 0 } else { exponent };
    Some((text.starts_with('-'), trimmed.trim_start_matches('0').into(), exponent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spelling_does_not_matter() {
        for (one, other, expected) in [
            (r#"{"a":1,"b":[2.50]}"#, r#" { "b": [ 25e-1 ], "\u0061": 1.0 }"#, true),
            ("100", "1E+2", true),
            ("0.05", "5e-2", true),
            ("0", "0.0e7", true),
            ("10", "1", false),
            ("9007199254740993", "9007199254740992", false),
            ("007", "7", false),
            ("[1,2]", "[2,1]", false),
            ("[]", "{}", false),
            (r#"{"a":null}"#, "{}", false),
            (r#"{"a":1,"a":2}"#, r#"{"a":2}"#, false),
            ("text", "text ", false),
        ] {
            let (left, right) = (Some(one.as_bytes()), Some(other.as_bytes()));
            let results = [is_equal(left, right), is_equal(right, left)];
            assert_eq!(results, [expected; 2], "{one} and {other}");
        }
    }
}
