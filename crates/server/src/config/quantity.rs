//! Parses sizes and durations such as `256MiB` and `10m`, for flags and the configuration file. A bare number uses the
//! unit in the setting's name.

use std::time::Duration;

use serde::Deserialize;
use serde::de::{Deserializer, Error as _};

/// The reason why a size or duration was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidQuantity {
    #[error("{0:?} is not a valid size: use a number of bytes, or a size such as 256MiB")]
    Size(String),
    /// The text, and the unit of a bare number.
    #[error("{0:?} is not a valid duration: use a number of {1}, or a duration such as 90s, 10m or 2h")]
    Duration(String, &'static str),
    /// The text, and the unit that it is not a multiple of.
    #[error("{0:?} is not a whole number of {1}")]
    Fraction(String, &'static str),
    #[error("must be {0} to {1} seconds")]
    OutOfRange(u64, u64),
}

/// Size units and their factors. A single letter is a binary unit, as in Unix tools.
const SIZES: [(&str, u64); 13] = [
    ("", 1),
    ("B", 1),
    ("KIB", 1 << 10),
    ("MIB", 1 << 20),
    ("GIB", 1 << 30),
    ("TIB", 1 << 40),
    ("K", 1 << 10),
    ("M", 1 << 20),
    ("G", 1 << 30),
    ("T", 1 << 40),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
];

/// Parses a size in bytes, such as `268435456`, `256MiB` or `256 MB`.
///
/// # Errors
/// The text is not a valid size.
pub fn bytes(text: &str) -> Result<u64, InvalidQuantity> {
    let text = text.trim();
    let digits = text
        .find(|character: char| !character.is_ascii_digit())
        .unwrap_or(text.len());
    let unit = text[digits..].trim().to_ascii_uppercase();
    let factor = SIZES.iter().find(|(name, _)| *name == unit).map(|(_, factor)| *factor);
    let number: Option<u64> = text[..digits].parse().ok();
    number
        .zip(factor)
        .and_then(|(number, factor)| number.checked_mul(factor))
        .ok_or_else(|| InvalidQuantity::Size(text.to_owned()))
}

/// Parses a duration into seconds, such as `90`, `10m` or `1h 30m`.
///
/// # Errors
/// The text is not a duration, or not a whole number of seconds.
pub fn seconds(text: &str) -> Result<u64, InvalidQuantity> {
    time(text, Duration::from_secs(1), "seconds")
}

/// Parses a duration into hours, such as `48` or `2d`.
///
/// # Errors
/// The text is not a duration, or not a whole number of hours.
pub fn hours(text: &str) -> Result<u64, InvalidQuantity> {
    time(text, Duration::from_secs(3600), "hours")
}

/// Parses a duration into milliseconds, such as `1000`, `250ms` or `2s`.
///
/// # Errors
/// The text is not a duration, or not a whole number of milliseconds.
pub fn milliseconds(text: &str) -> Result<u64, InvalidQuantity> {
    time(text, Duration::from_millis(1), "milliseconds")
}

fn time(text: &str, unit: Duration, units: &'static str) -> Result<u64, InvalidQuantity> {
    let text = text.trim();
    if let Ok(number) = text.parse() {
        return Ok(number);
    }
    let time = humantime::parse_duration(text).map_err(|_| InvalidQuantity::Duration(text.to_owned(), units))?;
    match time.as_nanos() % unit.as_nanos() {
        0 => Ok(u64::try_from(time.as_nanos() / unit.as_nanos()).unwrap_or(u64::MAX)),
        _ => Err(InvalidQuantity::Fraction(text.to_owned(), units)),
    }
}

/// Parses a duration of `MIN` to `MAX` seconds. For use as a clap value parser.
pub fn seconds_within<const MIN: u64, const MAX: u64>(text: &str) -> Result<u32, InvalidQuantity> {
    let seconds = seconds(text)?;
    match u32::try_from(seconds) {
        Ok(fits) if (MIN..=MAX).contains(&seconds) => Ok(fits),
        Ok(_) | Err(_) => Err(InvalidQuantity::OutOfRange(MIN, MAX)),
    }
}

/// A number or a string in the configuration file.
#[derive(Deserialize)]
#[serde(untagged)]
enum NumberOrString {
    Number(u64),
    Text(String),
}

macro_rules! read_from_file {
    ($($name:ident by $parse:ident;)*) => {
        $(/// Deserializes the quantity from the configuration file, as a number or a string. An empty string means unset.
        pub(crate) fn $name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
            match NumberOrString::deserialize(deserializer) {
                Ok(NumberOrString::Number(number)) => Ok(Some(number)),
                Ok(NumberOrString::Text(text)) if text.trim().is_empty() => Ok(None),
                Ok(NumberOrString::Text(text)) => $parse(&text).map(Some).map_err(D::Error::custom),
                Err(_) => Err(D::Error::custom("expected a number, or a string with a unit, such as \"256MiB\" or \"10m\"")),
            }
        })*
    };
}

read_from_file! {
    file_bytes by bytes;
    file_seconds by seconds;
    file_hours by hours;
    file_milliseconds by milliseconds;
}

/// Parses a UTC time into Unix milliseconds.
pub fn time_ms(text: &str) -> Result<u64, &'static str> {
    let time = humantime::parse_rfc3339_weak(text).ok();
    let since = time.and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
    let ms = since.and_then(|since| u64::try_from(since.as_millis()).ok());
    ms.ok_or("expected a UTC time such as 2026-12-23T13:00:00Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_parsed() {
        for (text, size) in [
            ("268435456", 256 << 20),
            ("256MiB", 256 << 20),
            (" 256 mib ", 256 << 20),
            ("1G", 1 << 30),
            ("2 MB", 2_000_000),
            ("0", 0),
        ] {
            assert_eq!(bytes(text), Ok(size), "{text}");
        }
        for bad in ["", "MiB", "1.5GiB", "-1", "1XB", "99999999999999TiB"] {
            assert!(bytes(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn durations_are_parsed_in_setting_unit() {
        assert_eq!(
            [seconds("90"), seconds("10m"), seconds("1h 30m")],
            [Ok(90), Ok(600), Ok(5400)]
        );
        assert_eq!([hours("48"), hours("7d")], [Ok(48), Ok(168)]);
        assert_eq!([milliseconds("2s"), milliseconds("250ms")], [Ok(2000), Ok(250)]);
        assert_eq!(hours("90m"), Err(InvalidQuantity::Fraction("90m".into(), "hours")));
        for bad in ["", "soon", "-5", "10 parsecs"] {
            assert!(seconds(bad).is_err(), "{bad}");
        }
        assert_eq!(seconds_within::<1, 3600>("1m"), Ok(60));
        assert_eq!(
            seconds_within::<1, 3600>("2h"),
            Err(InvalidQuantity::OutOfRange(1, 3600))
        );
    }
}
