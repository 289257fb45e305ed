//! The names of migrations: a UTC timestamp, an underscore, and the author's label.

use std::time::{Duration, UNIX_EPOCH};

use crate::cli::exit::CliError;

const TIMESTAMP_DIGITS: usize = 14;
const LABEL_BYTES_MAX: usize = 45;
/// The start of the year 10000, which has no timestamp of 14 digits.
const SECONDS_END: u64 = 253_402_300_800;

fn is_label_character(character: char) -> bool {
    matches!(character, 'a'..='z' | '0'..='9' | '_' | '-')
}

fn is_label(label: &str) -> bool {
    (1..=LABEL_BYTES_MAX).contains(&label.len()) && label.chars().all(is_label_character)
}

/// Returns a name's timestamp and label, or `None` if it is not the name of a migration.
pub(super) fn split(name: &str) -> Option<(&str, &str)> {
    name.split_once('_').filter(|(timestamp, label)| {
        timestamp.len() == TIMESTAMP_DIGITS && timestamp.bytes().all(|digit| digit.is_ascii_digit()) && is_label(label)
    })
}

/// Returns the names of migrations that are quoted in a text, in order.
pub(super) fn quoted_in(text: &str) -> impl Iterator<Item = &str> {
    text.split(['"', '\'']).filter(|piece| split(piece).is_some())
}

/// Returns the label of the migration that undoes `name`.
pub(super) fn undoing_label(name: &str) -> String {
    let label = split(name).map_or(name, |(_, label)| label);
    format!("undo_{label}").chars().take(LABEL_BYTES_MAX).collect()
}

/// Returns a new name. Its timestamp is the current time, or else one second after the latest of `earlier`.
pub(super) fn generate<'n>(
    label: &str,
    now_ms: u64,
    earlier: impl Iterator<Item = &'n str>,
) -> Result<String, CliError> {
    if !is_label(label) {
        let remedy = format!("Use 1 to {LABEL_BYTES_MAX} of a-z 0-9 - _, such as add_currency.");
        return Err(CliError::usage(
            format!("a migration cannot be named {label:?}"),
            remedy,
        ));
    }
    let now = timestamp(now_ms / 1000);
    let next = match earlier.filter_map(split).map(|(timestamp, _)| timestamp).max() {
        Some(latest) if now.as_deref() <= Some(latest) => successor(latest),
        _ => now,
    };
    let next = next.ok_or_else(|| {
        let what = "no timestamp is later than that of the last migration";
        CliError::failed(what, "Correct that migration's name, if it has not been deployed.")
    })?;
    Ok(format!("{next}_{label}"))
}

fn timestamp(seconds: u64) -> Option<String> {
    let time = (seconds < SECONDS_END).then(|| UNIX_EPOCH + Duration::from_secs(seconds))?;
    let text = humantime::format_rfc3339_seconds(time).to_string();
    Some(text.chars().filter(char::is_ascii_digit).collect())
}

/// Returns a timestamp's seconds since the Unix epoch.
fn parse(digits: &str) -> Option<u64> {
    let [year, month, day, hour, minute, second] = [0..4, 4..6, 6..8, 8..10, 10..12, 12..14].map(|part| &digits[part]);
    let time = humantime::parse_rfc3339(&format!("{year}-{month}-{day}T{hour}:{minute}:{second}Z")).ok()?;
    Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

fn successor(latest: &str) -> Option<String> {
    let next = parse(latest).and_then(|seconds| timestamp(seconds + 1));
    // A timestamp that was written by hand need not be a valid time.
    let counted = || Some(format!("{:014}", latest.parse::<u64>().ok()? + 1));
    let next = next.filter(|next| next.as_str() > latest).or_else(counted);
    next.filter(|next| next.len() == TIMESTAMP_DIGITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamp_follows_the_latest_migration() {
        let now_ms = 1_799_150_400_500;
        for (latest, expected) in [
            ("20260101000000_a", Some("20270105120000_b")),
            ("20270105120000_a", Some("20270105120001_b")),
            ("20271231235959_a", Some("20280101000000_b")),
            ("20279999999998_a", Some("20279999999999_b")),
            ("99999999999999_a", None),
        ] {
            let name = generate("b", now_ms, [latest, "20200101000000_c"].into_iter());
            assert_eq!(name.ok().as_deref(), expected, "{latest}");
        }
    }
}
