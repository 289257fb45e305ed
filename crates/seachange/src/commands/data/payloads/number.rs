//! Reads numbers as people and spreadsheets write them. Digits are copied, so no number is rounded.

use std::net::Ipv4Addr;

/// Maximum number of digits of an integer that spreadsheets show in full. They round longer ones, as in `1.23457E+11`.
const SHOWN_DIGITS_MAX: usize = 11;
/// Characters that group digits with either decimal mark.
const GROUP_MARKS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '\u{2019}'];

/// The character before the fraction of a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum DecimalMark {
    /// As in 1,234.5
    Point,
    /// As in 1.234,5
    Comma,
}

/// The reason why the value of a number is uncertain.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum UncertainNumber {
    #[error("is ambiguous: it means {point} with --decimal-mark point, and {comma} with --decimal-mark comma")]
    Ambiguous { point: String, comma: String },
    #[error("may have been rounded by a spreadsheet: write all of its digits")]
    Rounded,
}

/// The known conventions of a file for writing numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Notation {
    /// The decimal mark that the user has specified.
    pub(super) mark: Option<DecimalMark>,
    pub(super) delimiter: u8,
}

impl Notation {
    /// The notation of a comma-separated file, in which a point is a decimal point.
    pub(super) const PLAIN: Notation = Notation {
        mark: None,
        delimiter: b',',
    };

    /// Returns the JSON number in a cell of a numeric column, if the cell has one.
    pub(super) fn read_typed(self, cell: &str, is_integer: bool) -> Result<Option<String>, UncertainNumber> {
        if let Some(mark) = self.mark {
            return Ok(mark.parse(cell));
        }
        // Spreadsheets write semicolons where the comma is the decimal mark. They write tabs everywhere, but `1.000` is
        // an unlikely way to write the integer 1.
        let may_group_with_points = self.delimiter == b';' || self.delimiter == b'\t' && is_integer;
        match (DecimalMark::Point.parse(cell), DecimalMark::Comma.parse(cell)) {
            (Some(point), Some(comma)) if point != comma && (may_group_with_points || cell.contains(',')) => {
                let point = shortest(&point).to_owned();
                let comma = shortest(&comma).to_owned();
                Err(UncertainNumber::Ambiguous { point, comma })
            }
            (point, comma) => Ok(point.or(comma)),
        }
    }

    /// Returns the JSON number in a cell of unknown type, if the cell has one. A cell with leading zeros, a plus sign
    /// or spaces, or an integer that does not fit in 64 bits, is treated as an identifier rather than a number.
    pub(super) fn read_untyped(self, cell: &str) -> Result<Option<String>, UncertainNumber> {
        let Some(mark) = self.mark else {
            if self.delimiter == b';' {
                self.read_typed(cell, false)?;
            }
            return Ok(is_exact(cell).then(|| cell.to_owned()));
        };
        let has_leading_zero = matches!(cell.trim_start_matches('-').as_bytes(), [b'0', b'0'..=b'9', ..]);
        let is_identifier = has_leading_zero || cell.starts_with('+') || cell.contains(' ');
        Ok(mark.parse(cell).filter(|number| !is_identifier && is_exact(number)))
    }
}

impl DecimalMark {
    /// Converts a number with this decimal mark to JSON.
    pub(super) fn parse(self, cell: &str) -> Option<String> {
        let (decimal, group) = match self {
            DecimalMark::Point => ('.', ','),
            DecimalMark::Comma => (',', '.'),
        };
        let (sign, rest) = match cell.strip_prefix(['-', '\u{2212}']) {
            Some(rest) => ("-", rest),
            None => ("", cell.strip_prefix('+').unwrap_or(cell)),
        };
        let (mantissa, exponent) = rest.split_at(rest.find(['e', 'E']).unwrap_or(rest.len()));
        let (whole, point, fraction) = match mantissa.split_once(decimal) {
            Some((whole, fraction)) if is_digits(fraction) => {
                (if whole.is_empty() { "0" } else { whole }, ".", fraction)
            }
            Some(_) => return None,
            None => (mantissa, "", ""),
        };
        let whole = match whole.chars().find(|character| !character.is_ascii_digit()) {
            None if !whole.is_empty() => without_leading_zeros(whole).to_owned(),
            Some(mark) if exponent.is_empty() && (mark == group || GROUP_MARKS.contains(&mark)) => {
                ungroup(whole, mark)?
            }
            Some(_) | None => return None,
        };
        let number = format!("{sign}{whole}{point}{fraction}{exponent}");
        serde_json::from_str::<serde_json::Number>(&number)
            .is_ok()
            .then_some(number)
    }
}

/// Returns whether a cell is a number with a decimal comma or grouped digits. An IP address, or a telephone number with `+`, is not.
pub(super) fn is_formatted(cell: &str) -> bool {
    let has_mark = cell.contains(',') || cell.contains(GROUP_MARKS) || cell.matches('.').count() > 1;
    let is_number = || {
        DecimalMark::Point
            .parse(cell)
            .or(DecimalMark::Comma.parse(cell))
            .is_some()
    };
    has_mark && !cell.starts_with('+') && cell.parse::<Ipv4Addr>().is_err() && is_number()
}

/// Joins groups of three digits.
fn ungroup(whole: &str, mark: char) -> Option<String> {
    let mut groups = whole.split(mark);
    let first = groups.next()?;
    let is_valid = is_digits(first) && first.len() <= 3 && !first.starts_with('0');
    (is_valid && groups.all(|group| group.len() == 3 && is_digits(group))).then(|| whole.replace(mark, ""))
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn without_leading_zeros(digits: &str) -> &str {
    match digits.trim_start_matches('0') {
        "" => "0",
        digits => digits,
    }
}

/// Removes the trailing zeros of a fraction.
fn shortest(number: &str) -> &str {
    if number.contains('.') {
        number.trim_end_matches('0').trim_end_matches('.')
    } else {
        number
    }
}

/// Returns whether `text` is a JSON number, other than an integer that does not fit in 64 bits.
fn is_exact(text: &str) -> bool {
    serde_json::from_str::<serde_json::Number>(text)
        .is_ok_and(|number| number.is_i64() || number.is_u64() || text.contains(['.', 'e', 'E']) || text == "-0")
}

/// Strips an all-zero fraction. pandas writes integers as `66.0` if their column has missing values.
pub(super) fn strip_zero_fraction(number: &str) -> &str {
    match number.split_once('.') {
        Some(("-0", zeros)) if zeros.bytes().all(|byte| byte == b'0') => "0",
        Some((whole, zeros)) if zeros.bytes().all(|byte| byte == b'0') => whole,
        Some(_) | None => number,
    }
}

/// Writes a JSON number without a fraction or an exponent, if it is an integer. Other numbers are returned unchanged.
pub(super) fn as_integer(number: &str) -> Result<String, UncertainNumber> {
    let Some((mantissa, exponent)) = number.split_once(['e', 'E']) else {
        return Ok(strip_zero_fraction(number).to_owned());
    };
    let (sign, mantissa) = mantissa.split_at(usize::from(mantissa.starts_with('-')));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    if without_leading_zeros(&digits) == "0" {
        return Ok("0".to_owned());
    }
    let Some(point) = exponent.parse().ok().and_then(|by| whole.len().checked_add_signed(by)) else {
        return Ok(number.to_owned());
    };
    if point > digits.len().max(SHOWN_DIGITS_MAX) {
        return Err(UncertainNumber::Rounded);
    }
    let zeros = "0".repeat(point.saturating_sub(digits.len()));
    let digits = digits + &zeros;
    let (whole, fraction) = digits.split_at(point);
    if without_leading_zeros(fraction) == "0" {
        Ok(format!("{sign}{}", without_leading_zeros(whole)))
    } else {
        Ok(number.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(read: Result<Option<String>, UncertainNumber>) -> String {
        read.map_or("?".to_owned(), |number| number.unwrap_or("text".to_owned()))
    }

    #[test]
    fn numbers_with_two_meanings_are_uncertain() {
        // The results with commas, with semicolons, and with each decimal mark specified.
        for (cell, expected) in [
            ("1.200", "1.200 ? 1.200 1200"),
            ("-12.000", "-12.000 ? -12.000 -12000"),
            ("1,200", "? ? 1200 1.200"),
            ("0.125", "0.125 0.125 0.125 text"),
            ("1234.567", "1234.567 1234.567 1234.567 text"),
            ("2,5", "2.5 2.5 text 2.5"),
            ("1.234,5", "1234.5 1234.5 text 1234.5"),
            ("1,234,567", "1234567 1234567 1234567 text"),
            ("\u{2212}1\u{a0}234", "-1234 -1234 -1234 -1234"),
            ("1.200E+03", "1.200E+03 1.200E+03 1.200E+03 text"),
            ("+007", "7 7 7 7"),
            ("1.2.2024", "text text text text"),
            ("1e999", "text text text text"),
            ("-", "text text text text"),
        ] {
            let (point, comma) = (Some(DecimalMark::Point), Some(DecimalMark::Comma));
            let notations = [(None, b','), (None, b';'), (point, b';'), (comma, b';')];
            let read = notations.map(|(mark, delimiter)| shown(Notation { mark, delimiter }.read_typed(cell, false)));
            assert_eq!(read.join(" "), expected, "{cell}");
        }
        let (mark, delimiter) = (None, b'\t');
        let tabs = Notation { mark, delimiter };
        assert_eq!(
            [true, false].map(|is| shown(tabs.read_typed("1.000", is))),
            ["?", "1.000"]
        );
    }

    #[test]
    fn identifiers_stay_text_with_a_decimal_mark() {
        let (mark, delimiter) = (Some(DecimalMark::Comma), b';');
        let read =
            ["1.200", "0,5", "007", "+49", "555 123"].map(|cell| Notation { mark, delimiter }.read_untyped(cell));
        assert_eq!(read.map(shown), ["1200", "0.5", "text", "text", "text"]);
    }

    #[test]
    fn very_long_integer_is_expanded() {
        let number = format!("0.{}1e70001", "0".repeat(70_000));
        assert_eq!(as_integer(&number).unwrap(), "1");
    }

    #[test]
    fn exponents_of_integers_are_expanded_exactly() {
        for (number, expected) in [
            ("1.2e3", "1200"),
            ("-1.200000E+01", "-12"),
            ("0.00E+00", "0"),
            ("9.007199254740993e15", "9007199254740993"),
            ("1.25e1", "1.25e1"),
            ("1e-9", "1e-9"),
            ("1.23457E+11", "?"),
        ] {
            assert_eq!(shown(as_integer(number).map(Some)), expected);
        }
    }
}
