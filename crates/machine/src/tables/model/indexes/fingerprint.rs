//! Fingerprints of JSON values, by which a unique index compares arrays, objects, and strings or numbers that are too
//! long for a key.
//!
//! Two values have the same fingerprint if they differ only in whitespace, escapes, number notation or the order of
//! object members. Fingerprints are stored in the state, so the encoding must never change.

use super::values::Decimal;
use crate::Digest;
use crate::tables::model::json;

const ARRAY_START: u8 = b'[';
const ARRAY_END: u8 = b']';
const OBJECT: u8 = b'{';
const STRING: u8 = b'"';
const NUMBER: u8 = b'0';
/// The tag for `true`, `false`, `null`, and any token that cannot be normalized.
const VERBATIM: u8 = b'?';

/// Returns the fingerprint of a sequence of values.
pub(super) fn of(values: &[&[u8]]) -> Digest {
    let mut encoded = Vec::new();
    for value in values {
        encode(value, &mut encoded);
    }
    Digest::of(&encoded)
}

/// Appends the canonical encoding of a value. This takes one pass and no recursion, because documents can be nested to
/// any depth.
pub(super) fn encode(mut text: &[u8], out: &mut Vec<u8>) {
    // For each open container: `None` for an array, and for an object the position of its first member in `members`.
    let mut open: Vec<Option<usize>> = Vec::new();
    // The offsets in `out` at which the members of open objects start.
    let mut members: Vec<usize> = Vec::new();
    while let Some(byte) = text.first() {
        let mut length = 1;
        match byte {
            b'[' => {
                open.push(None);
                out.push(ARRAY_START);
            }
            b'{' => {
                open.push(Some(members.len()));
                members.push(out.len());
            }
            b',' if matches!(open.last(), Some(Some(_))) => members.push(out.len()),
            b']' | b'}' => match open.pop().flatten() {
                Some(first) => close_object(&members.split_off(first), out),
                None => out.push(ARRAY_END),
            },
            b',' | b':' | b' ' | b'\t' | b'\r' | b'\n' => {}
            _ => {
                length = json::length(text).max(1);
                encode_scalar(&text[..length], out);
            }
        }
        text = &text[length..];
    }
}

/// Replaces the members that start at `starts` with their digest, so that enclosing objects do not copy them again.
fn close_object(starts: &[usize], out: &mut Vec<u8>) {
    let ends = starts.iter().copied().skip(1).chain([out.len()]);
    let mut members: Vec<&[u8]> = starts.iter().zip(ends).map(|(start, end)| &out[*start..end]).collect();
    members.sort_unstable();
    let digest = Digest::of(&members.concat());
    out.truncate(starts.first().copied().unwrap_or(out.len()));
    out.push(OBJECT);
    out.extend_from_slice(&digest.0);
}

fn encode_scalar(token: &[u8], out: &mut Vec<u8>) {
    let mut put = |kind: u8, bytes: &[u8]| {
        out.push(kind);
        crate::log::codec::put_varint(bytes.len() as u64, out);
        out.extend_from_slice(bytes);
    };
    // `Decimal` saturates huge exponents, which would make different numbers equal.
    let exact = || Decimal::parse(token).and_then(|number| Some((i32::try_from(number.point).ok()?, number)));
    if let Some(text) = json::text(token) {
        put(STRING, &text);
    } else if let Some((point, number)) = exact() {
        let sign = [u8::from(number.is_negative)];
        let digits: Vec<u8> = number.digits().collect();
        put(NUMBER, &[&sign[..], &point.to_be_bytes(), &digits].concat());
    } else {
        put(VERBATIM, token);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_equal_values_share_a_fingerprint() {
        let classes: &[&[&str]] = &[
            &["[]", "[ ]"],
            &["{}", "{ }"],
            &["[[]]"],
            &["[[],[]]"],
            &["[1,2]", "[ 1.0 , 20e-1 ]"],
            &["[2,1]"],
            &["[12]"],
            &["[-12]"],
            &["[[1],2]"],
            &["[0]", "[-0.0]", "[0e99]"],
            &[r#"["1","2"]"#],
            &[r#"["é"]"#, r#"["\u00e9"]"#],
            &["[true]"],
            &[r#"["true"]"#],
            &[r#"["a",1]"#],
            &[r#"{"a":1}"#, r#"{"\u0061": 1e0}"#],
            &[r#"{"a":null}"#],
            &[r#"{"a":[1,{"x":1,"y":2}],"b":2}"#, r#"{"b":2,"a":[1,{"y":2,"x":1}]}"#],
            &[r#"{"a":[1,{"x":2,"y":1}],"b":2}"#],
            &["1e40000", "10e39999"],
            &["1e5000000000"],
            &["1e6000000000"],
        ];
        let mut seen = BTreeSet::new();
        for class in classes {
            let fingerprints: BTreeSet<Digest> = class.iter().map(|value| of(&[value.as_bytes()])).collect();
            assert_eq!(fingerprints.len(), 1, "{class:?}");
            assert!(seen.insert(fingerprints), "{class:?}");
        }
    }

    #[test]
    fn encoding_is_stable() {
        let mut encoded = Vec::new();
        encode(br#"["a",-1.50,null,{"k":true}]"#, &mut encoded);
        let object = Digest::of(b"\"\x01k?\x04true").0;
        let scalars = b"[\"\x01a0\x07\x01\0\0\0\x01\x01\x05?\x04null{";
        assert_eq!(encoded, [&scalars[..], &object, b"]"].concat());
    }

    #[test]
    fn deep_nesting_does_not_recurse() {
        let nested = |leaf: &str| format!("{}{leaf}{}", r#"[{"a":"#.repeat(50_000), "}]".repeat(50_000));
        assert_ne!(of(&[nested("1").as_bytes()]), of(&[nested("2").as_bytes()]));
    }

    proptest! {
        #[test]
        fn malformed_input_is_deterministic(text in r#"[\[\]{}",:1a\\ ]{0,24}"#) {
            prop_assert_eq!(of(&[text.as_bytes()]), of(&[b" ", text.as_bytes()]));
        }
    }
}
