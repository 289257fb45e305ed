//! Exact arithmetic on JSON numbers of any length.

use std::cmp::Ordering;

/// The magnitude at which an exponent saturates. Sums of a few such exponents cannot overflow.
const EXPONENT_MAX: i64 = 1 << 60;

/// A number in a form that does not depend on its notation: `0.DIGITS` times ten to the power of `point`.
#[derive(Debug, Default)]
pub struct Decimal<'a> {
    is_negative: bool,
    /// The text from the first to the last digit that is not zero. It can contain the decimal point, and is empty for zero.
    significant: &'a [u8],
    point: i64,
}

impl<'a> Decimal<'a> {
    /// Parses a JSON number. The result for any other text is unspecified.
    pub fn parse(number: &'a str) -> Decimal<'a> {
        let unsigned = number.strip_prefix('-').unwrap_or(number);
        let end = unsigned.bytes().position(|byte| byte == b'e' || byte == b'E');
        let mantissa = &unsigned.as_bytes()[..end.unwrap_or(unsigned.len())];
        let is_significant = |byte: &u8| matches!(byte, b'1'..=b'9');
        let Some((first, last)) =
            (mantissa.iter().position(is_significant)).zip(mantissa.iter().rposition(is_significant))
        else {
            return Decimal::default();
        };
        let exponent = end.map_or(0, |end| {
            let text = &unsigned[end + 1..];
            let saturated = if text.starts_with('-') { i64::MIN } else { i64::MAX };
            text.parse().unwrap_or(saturated).clamp(-EXPONENT_MAX, EXPONENT_MAX)
        });
        let whole = mantissa.iter().position(|byte| *byte == b'.').unwrap_or(mantissa.len());
        let leading_zeros = first - usize::from(first > whole);
        Decimal {
            is_negative: unsigned.len() < number.len(),
            significant: &mantissa[first..=last],
            point: signed(whole) - signed(leading_zeros) + exponent,
        }
    }

    /// Returns the digits as values from 0 to 9.
    fn digits(&self) -> impl Iterator<Item = u8> {
        let digits = self.significant.iter().filter(|byte| byte.is_ascii_digit());
        digits.map(|digit| digit - b'0')
    }

    /// Returns the power of ten of the last digit.
    fn scale(&self) -> i64 {
        self.point - signed(self.digits().count())
    }

    /// Compares the number with zero.
    pub fn sign(&self) -> Ordering {
        match (self.significant.is_empty(), self.is_negative) {
            (true, _) => Ordering::Equal,
            (false, true) => Ordering::Less,
            (false, false) => Ordering::Greater,
        }
    }

    pub fn is_integer(&self) -> bool {
        self.scale() >= 0
    }

    pub fn compare(&self, other: &Decimal<'_>) -> Ordering {
        self.sign().cmp(&other.sign()).then_with(|| {
            let magnitude = self
                .point
                .cmp(&other.point)
                .then_with(|| self.digits().cmp(other.digits()));
            if self.is_negative {
                magnitude.reverse()
            } else {
                magnitude
            }
        })
    }

    /// Returns whether dividing by `divisor` gives an integer.
    pub fn is_multiple_of(&self, divisor: &Decimal<'_>) -> bool {
        if self.sign().is_eq() || divisor.sign().is_eq() {
            return self.sign().is_eq();
        }
        // The last digit is not zero, so it cannot cancel a power of ten of the divisor.
        let Ok(zeros) = u64::try_from(self.scale() - divisor.scale()) else {
            return false;
        };
        // The leading zero gives the remainder room for its next digit.
        let divisor: Vec<u8> = std::iter::once(0).chain(divisor.digits()).collect();
        // Zeros only supply the factors 2 and 5, and the divisor has fewer than four of either for each digit.
        let zeros = usize::try_from(zeros).unwrap_or(usize::MAX).min(4 * divisor.len());
        let mut remainder = vec![0; divisor.len()];
        for digit in self.digits().chain(std::iter::repeat_n(0, zeros)) {
            remainder.remove(0);
            remainder.push(digit);
            while remainder >= divisor {
                subtract(&mut remainder, &divisor);
            }
        }
        remainder.iter().all(|digit| *digit == 0)
    }
}

fn signed(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(EXPONENT_MAX)
}

/// Subtracts a number that has as many digits, and is not larger.
fn subtract(from: &mut [u8], amount: &[u8]) {
    let mut borrow = 0;
    for (digit, amount) in from.iter_mut().zip(amount).rev() {
        let taken = amount + borrow;
        borrow = u8::from(*digit < taken);
        *digit = *digit + 10 * borrow - taken;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_ordered_exactly() {
        let classes: &[&[&str]] = &[
            &["-1e400"],
            &["-1.5", "-15e-1"],
            &["0", "-0.0", "0e99999999999999999999"],
            &["1e-400"],
            &["0.1", "0.100", "1E-1"],
            &["0.10000000000000000001"],
            &["10", "1e+1", "0.01e3"],
            &["18446744073709551616"],
            &["18446744073709551617"],
        ];
        let ranked =
            || (classes.iter().enumerate()).flat_map(|(rank, class)| class.iter().map(move |text| (rank, text)));
        for (rank, text) in ranked() {
            for (other_rank, other) in ranked() {
                let ordering = Decimal::parse(text).compare(&Decimal::parse(other));
                assert_eq!(ordering, rank.cmp(&other_rank), "{text} {other}");
            }
        }
    }

    #[test]
    fn multiples_match_integer_arithmetic() {
        let is_multiple = |value: &str, of: &str| Decimal::parse(value).is_multiple_of(&Decimal::parse(of));
        for (value, divisor) in (0..300).flat_map(|value| (1..130).map(move |divisor| (value, divisor))) {
            let found = is_multiple(&format!("-{value}e-2"), &format!("{divisor}.0e-3"));
            assert_eq!(found, value * 10 % divisor == 0, "{value} {divisor}");
        }
        assert!(is_multiple("1e999999999", "8192") && !is_multiple("1e999999999", "3"));
        assert!(is_multiple("19.99", "0.01") && !is_multiple("19.990000000000000001", "0.01"));
    }
}
