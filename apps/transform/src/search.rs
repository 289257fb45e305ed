//! The regular expression search on which `test`, `match`, `capture`, `scan`, `split`, `sub` and similar builtins are defined.

use jaq_core::{Error, ValR, ValT};
use jaq_json::Val;
use jaq_std::ValT as _;
use regex_lite::{Captures, Match, Regex, RegexBuilder};

use crate::value::Value;

/// The items that a search returns, in the order of the input.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// One array per match, containing the match and then its groups.
    Matches,
    /// The strings between the matches.
    Between,
    /// Both, alternating.
    Both,
}

/// Searches a string with a regular expression.
pub(crate) fn search(text: &Value, expression: &Value, flags: &Value, wanted: Wanted) -> ValR<Value> {
    let text = read(text)?;
    let flags = match flags {
        Value(Val::Null) => Flags::default(),
        flags => Flags::read(read(flags)?)?,
    };
    let regex = flags.build(read(expression)?)?;
    let mut found = Vec::new();
    let mut characters = Characters { text, at: 0, count: 0 };
    let mut end = 0;
    for captures in regex.captures_iter(text) {
        let Some(whole) = captures.get(0) else { continue };
        if flags.skip_empty && whole.range().is_empty() {
            continue;
        }
        if wanted != Wanted::Matches {
            found.push(Value::from(text[end..whole.start()].to_owned()));
            end = whole.end();
        }
        if wanted != Wanted::Between {
            found.push(groups(&regex, &captures, whole, &mut characters)?);
        }
        if !flags.all {
            break;
        }
    }
    if wanted != Wanted::Matches {
        found.push(Value::from(text[end..].to_owned()));
    }
    Ok(found.into_iter().collect())
}

fn read(value: &Value) -> Result<&str, Error<Value>> {
    let bytes = value
        .as_utf8_bytes()
        .ok_or_else(|| Error::typ(value.clone(), "string"))?;
    std::str::from_utf8(bytes).map_err(Error::str)
}

/// Returns the match and its groups, each as an object.
fn groups(regex: &Regex, captures: &Captures<'_>, whole: Match<'_>, characters: &mut Characters<'_>) -> ValR<Value> {
    let before = characters.before(whole.start());
    let described = captures
        .iter()
        .zip(regex.capture_names())
        .enumerate()
        .map(|(number, (group, name))| {
            let (offset, length, text) = match group {
                Some(group) => {
                    let within = characters.text[whole.start()..group.start()].chars().count();
                    let length = Value::from(group.as_str().chars().count());
                    (
                        Value::from(before + within),
                        length,
                        Value::from(group.as_str().to_owned()),
                    )
                }
                // The group did not participate in the match.
                None => (Value::from(-1_isize), Value::from(0_isize), Value::default()),
            };
            let fields = [("offset", offset), ("length", length), ("string", text)];
            // Every group has a `name` field, which may be null. The whole match has none.
            let name = name.map_or_else(Value::default, |name| Value::from(name.to_owned()));
            let name = (number > 0).then_some(("name", name));
            Value::from_map(
                fields
                    .into_iter()
                    .chain(name)
                    .map(|(key, value)| (Value::from(key.to_owned()), value)),
            )
        });
    described.collect()
}

/// An incremental converter from byte offsets to character offsets.
struct Characters<'t> {
    text: &'t str,
    /// The last byte offset that was converted.
    at: usize,
    /// The number of characters before `at`.
    count: usize,
}

impl Characters<'_> {
    /// Returns the number of characters before byte offset `end`, which must not decrease between calls.
    fn before(&mut self, end: usize) -> usize {
        self.count += self.text[self.at..end].chars().count();
        self.at = end;
        self.count
    }
}

/// The flags of a regular expression, such as `"gi"`.
#[derive(Default)]
struct Flags {
    /// Whether to find all matches instead of only the first.
    all: bool,
    skip_empty: bool,
    ignore_case: bool,
    lines: bool,
    dot_is_any: bool,
    swap_greed: bool,
    ignore_blanks: bool,
}

impl Flags {
    fn read(flags: &str) -> Result<Flags, Error<Value>> {
        let mut read = Flags::default();
        for flag in flags.chars() {
            match flag {
                'g' => read.all = true,
                'n' => read.skip_empty = true,
                'i' => read.ignore_case = true,
                'x' => read.ignore_blanks = true,
                's' => read.dot_is_any = true,
                'l' => read.swap_greed = true,
                'p' => (read.lines, read.dot_is_any) = (true, true),
                other => {
                    return Err(Error::str(format_args!(
                        "`{other}` is no flag of a regular expression: use g, i, l, n, p, s or x"
                    )));
                }
            }
        }
        Ok(read)
    }

    fn build(&self, expression: &str) -> Result<Regex, Error<Value>> {
        RegexBuilder::new(expression)
            .case_insensitive(self.ignore_case)
            .multi_line(self.lines)
            .dot_matches_new_line(self.dot_is_any)
            .swap_greed(self.swap_greed)
            .ignore_whitespace(self.ignore_blanks)
            .build()
            .map_err(|error| Error::str(format_args!("`{expression}` is no regular expression: {error}")))
    }
}
