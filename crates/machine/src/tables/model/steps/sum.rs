//! Exact sums of JSON numbers. The result does not depend on the order in which rows are added and removed.

use std::fmt;

use crate::log::codec::{Codec, Error, Reader};
use crate::tables::model::indexes::values::Decimal;

/// The number of digits that an operand can have on each side of the point. An `i128` has space for 10^14 such operands.
pub(crate) const DIGITS: u32 = 24;
const UNIT: i128 = 10_i128.pow(DIGITS);

/// A decimal number. Its parts are summed separately, so they can have different signs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Sum {
    whole: i128,
    /// In units of `1 / UNIT`.
    fraction: i128,
}

impl Sum {
    /// Parses a JSON number. Returns `None` for any other value, and for a number with too many digits.
    pub(crate) fn parse(text: &[u8]) -> Option<Sum> {
        let (number, mut sum) = (Decimal::parse(text)?, Sum::default());
        let sign = if number.is_negative { -1 } else { 1 };
        for (position, digit) in (1..).zip(number.digits()) {
            let (part, exponent) = match number.point - position {
                exponent @ 0.. => (&mut sum.whole, exponent),
                exponent => (&mut sum.fraction, exponent + i64::from(DIGITS)),
            };
            let exponent = u32::try_from(exponent).ok().filter(|it| *it < DIGITS)?;
            *part += sign * i128::from(digit) * 10_i128.pow(exponent);
        }
        Some(sum)
    }

    /// Adds `other` if `sign` is 1, and subtracts it if `sign` is -1.
    pub(crate) fn add(&mut self, other: Sum, sign: i8) {
        self.whole = self.whole.wrapping_add(other.whole * i128::from(sign));
        self.fraction = self.fraction.wrapping_add(other.fraction * i128::from(sign));
    }
}

impl fmt::Display for Sum {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whole = self.whole.wrapping_add(self.fraction.div_euclid(UNIT));
        match self.fraction.rem_euclid(UNIT) {
            0 => write!(formatter, "{whole}"),
            fraction => {
                let (sign, whole, fraction) = match whole {
                    0.. => ("", whole, fraction),
                    _ => ("-", -(whole + 1), UNIT - fraction),
                };
                let digits = format!("{fraction:0width$}", width = DIGITS as usize);
                write!(formatter, "{sign}{whole}.{}", digits.trim_end_matches('0'))
            }
        }
    }
}

impl Codec for Sum {
    fn encode(&self, out: &mut Vec<u8>) {
        let parts = (self.whole.cast_unsigned(), self.fraction.cast_unsigned());
        (*self != Sum::default()).then_some(parts).encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let (whole, fraction): (u128, u128) = Option::decode(reader)?.unwrap_or_default();
        Ok(Sum {
            whole: whole.cast_signed(),
            fraction: fraction.cast_signed(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_are_exact() {
        for (operands, expected) in [
            (&["0.1", "0.2"][..], "0.3"),
            (
                &["9223372036854775807", "9223372036854775807", "1e-24"],
                "18446744073709551614.000000000000000000000001",
            ),
            (&["-0.75", "0.5"], "-0.25"),
            (&["-3.5", "1", "-0"], "-2.5"),
            (&["1.5E2", "-150"], "0"),
            (&["0.75", "0.75", "-1"], "0.5"),
        ] {
            let mut sum = Sum::default();
            operands
                .iter()
                .for_each(|it| sum.add(Sum::parse(it.as_bytes()).unwrap(), 1));
            assert_eq!(Sum::from_bytes(&sum.to_bytes()).unwrap().to_string(), expected);
        }
    }

    #[test]
    fn inexact_operands_are_rejected() {
        assert!(Sum::parse(b"9.99e23").is_some());
        for text in ["1e24", "1e-25", "1e99999999999", "\"1\"", "true", ""] {
            assert_eq!(Sum::parse(text.as_bytes()), None, "{text}");
        }
    }
}
