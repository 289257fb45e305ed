//! Compares a command's output with the output that a page shows.

use std::collections::BTreeMap;

/// A line that stands for any number of lines.
const ELLIPSIS: &str = "…";
/// Text that precedes a log index, which differs between runs.
const BEFORE_INDEX: [&str; 2] = ["index ", "\"index\":"];
/// Text that precedes the id of a change, which differs between runs and is used by later commands.
const BEFORE_CHANGE: [&str; 3] = ["change ", "revert ", "finalize "];

/// Maps the ids of changes on the page to those of this run.
#[derive(Debug, Default, Clone)]
pub struct ChangeIds(BTreeMap<String, String>);

impl ChangeIds {
    /// Returns whether the output matches. The first occurrence of a change id defines its value.
    pub fn matches(&mut self, expected: &[String], actual: &[&str]) -> bool {
        let Some((line, rest)) = expected.split_first() else {
            return actual.is_empty();
        };
        let skips = if line == ELLIPSIS {
            0..=actual.len()
        } else {
            1..=actual.len().min(1)
        };
        for skip in skips {
            let mut ids = self.clone();
            if (line == ELLIPSIS || ids.matches_line(line, actual[0])) && ids.matches(rest, &actual[skip..]) {
                *self = ids;
                return true;
            }
        }
        false
    }

    fn matches_line(&mut self, expected: &str, actual: &str) -> bool {
        let (expected, actual) = (split_numbers(expected), split_numbers(actual));
        expected.len() == actual.len()
            && expected
                .iter()
                .zip(actual)
                .all(|(&(text, shown), (actual_text, number))| {
                    if text != actual_text {
                        false
                    } else if ends_with_any(text, &BEFORE_CHANGE) {
                        self.0.entry(shown.to_owned()).or_insert_with(|| number.to_owned()) == number
                    } else {
                        shown == number || ends_with_any(text, &BEFORE_INDEX)
                    }
                })
    }

    /// Replaces the ids of changes in a command with those of this run.
    pub fn substitute(&self, command: &str) -> String {
        let substitute = |(text, shown): (&str, &str)| {
            let id = self.0.get(shown).filter(|_| ends_with_any(text, &BEFORE_CHANGE));
            format!("{text}{}", id.map_or(shown, String::as_str))
        };
        split_numbers(command).into_iter().map(substitute).collect()
    }
}

fn ends_with_any(text: &str, suffixes: &[&str]) -> bool {
    suffixes.iter().any(|suffix| text.ends_with(suffix))
}

/// Splits a line into pairs of text and the digits that follow it. The last pair may have no digits.
fn split_numbers(mut line: &str) -> Vec<(&str, &str)> {
    let mut pairs = Vec::new();
    while !line.is_empty() {
        let (text, rest) = line.split_at(line.find(|c: char| c.is_ascii_digit()).unwrap_or(line.len()));
        let (digits, rest) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len()));
        pairs.push((text, digits));
        line = rest;
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(ids: &mut ChangeIds, expected: &str, actual: &str) -> bool {
        let expected: Vec<String> = expected.lines().map(str::to_owned).collect();
        ids.matches(&expected, &actual.lines().collect::<Vec<_>>())
    }

    #[test]
    fn only_indexes_and_omitted_lines_may_differ() {
        for (expected, actual, is_match) in [
            ("…\nactive at index 7", "uploaded\nready\nactive at index 12", true),
            ("active at index 7", "uploaded\nactive at index 7", false),
            ("balance 7", "balance 8", false),
            ("done", "", false),
            ("", "warning", false),
        ] {
            assert_eq!(
                check(&mut ChangeIds::default(), expected, actual),
                is_match,
                "{expected}"
            );
        }
    }

    #[test]
    fn change_id_carries_over_to_later_commands() {
        let mut ids = ChangeIds::default();
        assert!(check(&mut ids, "run change revert 15", "run change revert 21"));
        assert_eq!(
            ids.substitute("change revert 15 --limit 15"),
            "change revert 21 --limit 15"
        );
        assert!(!check(&mut ids, "change 15 is reverted", "change 22 is reverted"));
    }
}
