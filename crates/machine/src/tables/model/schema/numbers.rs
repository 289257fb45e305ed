//! Exact decimal numbers and ranges.

use std::cmp::Ordering;
use std::fmt;

use crate::tables::model::remainders::equality;

/// The value `digits` × 10^`exponent`. The digits have no leading or trailing zeros.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Number {
    sign: i8,
    digits: String,
    exponent: i64,
}

impl Number {
    pub(super) fn parse(text: &[u8]) -> Option<Number> {
        let (is_negative, digits, exponent) = equality::number(text)?;
        let sign = i8::from(!digits.is_empty()) * if is_negative { -1 } else { 1 };
        Some(Number { sign, digits, exponent })
    }

    pub(super) fn of(integer: impl ToString) -> Number {
        Number::parse(integer.to_string().as_bytes()).unwrap_or_default()
    }

    pub(super) fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    fn magnitude(&self) -> (i64, &str) {
        (self.digits.len() as i64 + self.exponent, &self.digits)
    }

    /// Rounds down. Returns `None` if the result does not fit.
    pub(super) fn floor(&self) -> Option<i128> {
        let length = usize::try_from(self.magnitude().0.clamp(0, 40)).ok()?;
        let mut digits = self.digits.bytes().chain(std::iter::repeat(b'0')).take(length);
        let whole = digits.try_fold(0_i128, |sum, digit| {
            sum.checked_mul(10)?.checked_add((digit - b'0').into())
        })?;
        Some(whole * i128::from(self.sign) - i128::from(self.sign < 0 && !self.is_integer()))
    }

    fn compare(&self, other: &Number) -> Ordering {
        let order = self.magnitude().cmp(&other.magnitude());
        self.sign
            .cmp(&other.sign)
            .then(if self.sign < 0 { order.reverse() } else { order })
    }
}

impl fmt::Display for Number {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.sign < 0 { "-" } else { "" };
        write!(formatter, "{sign}{:0>1}e{}", self.digits, self.exponent)
    }
}

/// A number, and an infinitesimal offset from it: 1 for an exclusive minimum, -1 for an exclusive maximum, or 0.
type Bound = (Number, i8);

fn is_ordered(low: &Bound, high: &Bound) -> bool {
    low.0.compare(&high.0).then(low.1.cmp(&high.1)).is_le()
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Range {
    pub(super) is_integer: bool,
    low: Option<Bound>,
    high: Option<Bound>,
}

impl Range {
    /// Raises the minimum. Returns `None` if it is too large to be rounded to an inclusive integer.
    pub(super) fn at_least(&mut self, number: Number, is_exclusive: bool) -> Option<()> {
        let bound = if self.is_integer && (is_exclusive || !number.is_integer()) {
            (Number::of(number.floor()?.checked_add(1)?), 0)
        } else {
            (number, i8::from(is_exclusive))
        };
        if self.low.as_ref().is_none_or(|low| is_ordered(low, &bound)) {
            self.low = Some(bound);
        }
        Some(())
    }

    /// Lowers the maximum. Returns `None` if it is too large to be rounded to an inclusive integer.
    pub(super) fn at_most(&mut self, number: Number, is_exclusive: bool) -> Option<()> {
        let bound = if self.is_integer && (is_exclusive || !number.is_integer()) {
            (Number::of(number.floor()?.checked_sub(number.is_integer().into())?), 0)
        } else {
            (number, -i8::from(is_exclusive))
        };
        if self.high.as_ref().is_none_or(|high| is_ordered(&bound, high)) {
            self.high = Some(bound);
        }
        Some(())
    }

    pub(super) fn bounds(&self) -> Option<(&Number, &Number)> {
        Some((&self.low.as_ref()?.0, &self.high.as_ref()?.0))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.low
            .as_ref()
            .zip(self.high.as_ref())
            .is_some_and(|(low, high)| !is_ordered(low, high))
    }

    /// Returns whether a number is within the bounds, even if it is a fraction.
    pub(super) fn contains(&self, number: Number) -> bool {
        let point = (number, 0);
        self.low.iter().all(|low| is_ordered(low, &point)) && self.high.iter().all(|high| is_ordered(&point, high))
    }

    pub(super) fn contains_length(&self, length: impl FnOnce() -> usize) -> bool {
        (self.high.is_none() && self.low.iter().all(|low| low.0.sign == 0)) || self.contains(Number::of(length()))
    }

    pub(super) fn exceeds(&self, length: usize) -> bool {
        self.high.iter().all(|high| high.0.compare(&Number::of(length)).is_gt())
    }

    pub(super) fn includes(&self, inner: &Range) -> bool {
        self.low
            .iter()
            .all(|low| inner.low.iter().any(|inner| is_ordered(low, inner)))
            && self
                .high
                .iter()
                .all(|high| inner.high.iter().any(|inner| is_ordered(inner, high)))
    }
}
