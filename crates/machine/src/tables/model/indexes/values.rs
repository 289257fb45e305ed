//! An order-preserving encoding of JSON values. The order is: missing or null, false, true, numbers, strings, and then
//! all other values.
//!
//! No encoding is a prefix of another, so encoded values can be concatenated.

use std::ops::Range;

use crate::limits;
use crate::tables::model::json;

/// A missing value or `null`.
const NOTHING: u8 = 1;
const FALSE: u8 = 2;
const TRUE: u8 = 3;
const NEGATIVE: u8 = 4;
const ZERO: u8 = 5;
const POSITIVE: u8 = 6;
const TEXT: u8 = 7;
/// Arrays, objects, oversized values and invalid JSON. They all have the same encoding.
const OTHER: u8 = 8;

/// Appends the encoding of the JSON value at the start of `value`. Returns whether the appended bytes identify the
/// value. They do not for a missing value, `null`, and the values that are encoded as [`OTHER`].
pub(crate) fn put(value: Option<&[u8]>, out: &mut Vec<u8>) -> bool {
    let value = value.map_or(&b"null"[..], |text| &text[..json::length(text)]);
    let started = out.len();
    let encoded = match value {
        b"null" => {
            out.push(NOTHING);
            return false;
        }
        b"false" => {
            out.push(FALSE);
            Some(())
        }
        b"true" => {
            out.push(TRUE);
            Some(())
        }
        [b'"', ..] => put_text(value, out),
        number => put_number(number, out),
    };
    if encoded.is_none() {
        out.truncate(started);
        out.push(OTHER);
    }
    encoded.is_some()
}

/// Returns the range of tags that have the same JSON type as `value`. A range comparison with `value` matches only
/// those tags.
pub(super) fn type_range(value: &[u8]) -> Range<u8> {
    let mut bytes = Vec::new();
    put(Some(value), &mut bytes);
    match bytes.first() {
        Some(&(NEGATIVE | ZERO | POSITIVE)) => NEGATIVE..TEXT,
        Some(&(FALSE | TRUE)) => FALSE..NEGATIVE,
        Some(&kind) => kind..kind + 1,
        None => NOTHING..OTHER,
    }
}

fn put_text(quoted: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let text = json::text(quoted).filter(|text| text.len() <= limits::INDEXED_TEXT_BYTES_MAX)?;
    put_prefix(&text, out);
    // The terminator sorts before the remainder of any longer string.
    out.extend_from_slice(&[0, 1]);
    Some(())
}

/// Appends the encoding that is shared by all strings with the prefix `text`.
pub(super) fn put_prefix(text: &[u8], out: &mut Vec<u8>) {
    out.push(TEXT);
    for byte in text {
        out.push(*byte);
        if *byte == 0 {
            out.push(u8::MAX);
        }
    }
}

/// A number in a form that does not depend on its notation: `0.DIGITS` times ten to the power of `point`.
#[derive(Default)]
pub(crate) struct Decimal<'n> {
    pub(crate) is_negative: bool,
    /// The text from the first to the last digit that is not zero. It may contain the decimal point, and is empty for
    /// zero.
    significant: &'n [u8],
    pub(crate) point: i64,
}

impl<'n> Decimal<'n> {
    /// Parses a JSON number of any length. The exponent saturates at `u32::MAX`.
    pub(crate) fn parse(number: &'n [u8]) -> Option<Decimal<'n>> {
        let is_negative = number.starts_with(b"-");
        let number = &number[usize::from(is_negative)..];
        let (mantissa, exponent) = match number.iter().position(|byte| b"eE".contains(byte)) {
            Some(at) => (&number[..at], exponent(&number[at + 1..])?),
            None => (number, 0),
        };
        let point = mantissa.iter().position(|byte| *byte == b'.');
        let whole = &mantissa[..point.unwrap_or(mantissa.len())];
        let fraction = point.map_or(&[][..], |point| &mantissa[point + 1..]);
        let is_written = !whole.is_empty() && point.is_some() != fraction.is_empty();
        if !is_written || !whole.iter().chain(fraction).all(u8::is_ascii_digit) {
            return None;
        }
        let is_significant = |byte: &u8| !matches!(byte, b'0' | b'.');
        let Some(first) = mantissa.iter().position(is_significant) else {
            return Some(Decimal::default());
        };
        let last = mantissa.iter().rposition(is_significant)?;
        let leading_zeros = first - usize::from(first > whole.len());
        Some(Decimal {
            is_negative,
            significant: &mantissa[first..=last],
            point: i64::try_from(whole.len()).ok()? - i64::try_from(leading_zeros).ok()? + exponent,
        })
    }

    /// Returns the digits as values from 0 to 9, without leading or trailing zeros.
    pub(crate) fn digits(&self) -> impl Iterator<Item = u8> {
        let digits = self.significant.iter().filter(|byte| **byte != b'.');
        digits.map(|digit| digit - b'0')
    }
}

/// Appends a number without rounding: its sign, the position of its point, and its digits.
fn put_number(number: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let number = Decimal::parse(number)?;
    if number.significant.is_empty() {
        out.push(ZERO);
        return Some(());
    }
    // Bias the position of the point, so that it is unsigned.
    let point = u16::try_from(number.point + POINT_MAX).ok()?;
    if number.digits().count() > limits::INDEXED_DIGITS_MAX {
        return None;
    }
    let sign = if number.is_negative { NEGATIVE } else { POSITIVE };
    out.push(sign);
    let started = out.len();
    out.extend_from_slice(&point.to_be_bytes());
    // Each byte holds two digits plus 1, so that no byte equals the zero terminator.
    let mut digits = number.digits();
    while let Some(high) = digits.next() {
        out.push(high * 10 + digits.next().unwrap_or(0) + 1);
    }
    out.push(0);
    if sign == NEGATIVE {
        out[started..].iter_mut().for_each(|byte| *byte = !*byte);
    }
    Some(())
}

/// The maximum magnitude of a number's decimal exponent.
const POINT_MAX: i64 = 1 << 15;

fn exponent(text: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(text).ok()?;
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let is_written = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    // Saturating is safe, because numbers with such exponents are all encoded as `OTHER`.
    let exponent = digits
        .parse::<i64>()
        .unwrap_or(i64::from(u32::MAX))
        .min(i64::from(u32::MAX));
    is_written.then_some(if text.starts_with('-') { -exponent } else { exponent })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes(value: &str) -> Vec<u8> {
        let mut out = Vec::new();
        put(Some(value.as_bytes()), &mut out);
        out
    }

    #[test]
    fn values_are_in_order() {
        let in_order = [
            "null",
            "false",
            "true",
            "-1e100",
            "-1000",
            "-999.5",
            "-1",
            "-0.001",
            "0",
            "1e-300",
            "0.1",
            "0.10000000000000000000001",
            "0.11",
            "1",
            "9",
            "9.5",
            "10",
            "18446744073709551615",
            "18446744073709551616",
            "1e32000",
            r#""""#,
            r#""\u0000""#,
            r#""\u0000a""#,
            r#""A""#,
            r#""Ada""#,
            r#""Ada\u0000""#,
            r#""Adam""#,
            r#""ada""#,
            r#""é""#,
            r#""\ud83d\ude00""#,
            "[1]",
        ];
        for pair in in_order.windows(2) {
            assert!(bytes(pair[0]) < bytes(pair[1]), "{pair:?}");
            assert!(!bytes(pair[1]).starts_with(&bytes(pair[0])), "{pair:?}");
        }
    }

    #[test]
    fn equal_values_have_equal_encodings() {
        for same in [
            &["0", "-0", "0.00", "0e5", "0e99999999999999999999"][..],
            &["100", "1e2", "1E+2", "100.0", "0.1e3", "10000e-2"],
            &["-2.5", "-25e-1"],
            &[r#""é""#, r#""\u00e9""#],
            &[
                "{}", "[]", "[1,2]", "1e40000", "tru", "+1", "01x", "1.", ".5", "1e", "-", "", "\"a",
            ],
        ] {
            same.iter()
                .for_each(|value| assert_eq!(bytes(value), bytes(same[0]), "{value}"));
        }
        assert_eq!(put(None, &mut Vec::new()), put(Some(b"null"), &mut Vec::new()));
    }

    #[test]
    fn oversized_values_are_not_exact() {
        let text = |bytes: usize| format!("\"{}\"", "a".repeat(bytes));
        let is_told = |value: &str| put(Some(value.as_bytes()), &mut Vec::new());
        assert!(is_told(&text(limits::INDEXED_TEXT_BYTES_MAX)));
        assert!(!is_told(&text(limits::INDEXED_TEXT_BYTES_MAX + 1)));
        assert!(is_told(&"7".repeat(limits::INDEXED_DIGITS_MAX)));
        assert!(!is_told(&"7".repeat(limits::INDEXED_DIGITS_MAX + 1)));
    }

    proptest! {
        #[test]
        fn encoding_preserves_numeric_order(a: i64, b: i64, c in -1e9_f64..1e9, d in -1e9_f64..1e9) {
            prop_assert_eq!(a.cmp(&b), bytes(&a.to_string()).cmp(&bytes(&b.to_string())));
            prop_assert_eq!(c.partial_cmp(&d), Some(bytes(&format!("{c:?}")).cmp(&bytes(&format!("{d:?}")))));
        }

        #[test]
        fn arbitrary_input_does_not_panic(text in "\\PC{0,20}", number in "-?[0-9.eE+-]{0,12}") {
            bytes(&text);
            bytes(&number);
            type_range(text.as_bytes());
        }
    }
}
