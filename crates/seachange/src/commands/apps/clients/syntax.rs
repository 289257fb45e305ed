//! Turns user text into identifiers, string literals and comments.
//!
//! A manifest is untrusted input. Apart from names that the model has validated, its text must reach generated code
//! only through this module.

use std::collections::BTreeSet;

use serde_json::Value;

/// The identifiers that are in use in one scope.
pub struct Scope(BTreeSet<String>);

impl Scope {
    /// Returns a scope in which these identifiers are unavailable.
    pub fn reserving(reserved: &[&str]) -> Scope {
        Scope(reserved.iter().map(|name| (*name).to_owned()).collect())
    }

    /// Returns `name`, or else the first free one of `name_`, `name_2`, `name_3` and so on, and marks it as used.
    pub fn claim(&mut self, name: &str) -> String {
        let (mut candidate, mut number) = (name.to_owned(), 0);
        while !self.0.insert(candidate.clone()) {
            number += 1;
            candidate = if number == 1 {
                format!("{name}_")
            } else {
                format!("{name}_{number}")
            };
        }
        candidate
    }
}

/// Splits a name into lowercase words. A leading digit gets an underscore prefix, because no identifier may start with
/// one.
fn words(name: &str) -> Vec<String> {
    let parts = name.split(|letter: char| !letter.is_ascii_alphanumeric());
    let mut words: Vec<String> = parts
        .filter(|part| !part.is_empty())
        .map(str::to_ascii_lowercase)
        .collect();
    if let Some(first) = words
        .first_mut()
        .filter(|first| first.starts_with(|letter: char| letter.is_ascii_digit()))
    {
        first.insert(0, '_');
    }
    words
}

/// Capitalizes the first letter.
fn capital(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().map_or_else(String::new, |first| {
        first.to_ascii_uppercase().to_string() + letters.as_str()
    })
}

/// Converts a name to the form `OpenAccount`.
pub fn pascal(name: &str) -> String {
    words(name).iter().map(|word| capital(word)).collect()
}

/// Converts a name to the form `openAccount`.
pub fn camel(name: &str) -> String {
    let words = words(name);
    let rest = words.iter().skip(1).map(|word| capital(word));
    words.first().cloned().into_iter().chain(rest).collect()
}

/// Converts a name to the form `open_account`.
pub fn snake(name: &str) -> String {
    words(name).join("_")
}

/// Returns whether a character can end a line in JavaScript, or change the order in which an editor shows the code
/// around it.
fn affects_layout(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{061c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns a string literal that is valid in Python and TypeScript.
pub fn quoted(text: &str) -> String {
    let mut literal = String::new();
    for letter in Value::from(text).to_string().chars() {
        if affects_layout(letter) {
            literal.push_str(&format!("\\u{:04x}", u32::from(letter)));
        } else {
            literal.push(letter);
        }
    }
    literal
}

/// Writes `text` as a one-line comment that starts with `mark`, unless it is blank.
///
/// The label keeps the text from being read as a directive (`# type:`, `// @ts-nocheck`) or as a Markdown code block,
/// which rustdoc would run. Python also searches the first two lines of a file for `coding:`, so callers must not write
/// comments there.
pub fn comment(out: &mut String, mark: &str, text: &str) {
    let words = text.split(|letter: char| letter.is_whitespace() || affects_layout(letter));
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    if !words.is_empty() {
        out.push_str(&format!("{mark} Description: {}\n", words.join(" ")));
    }
}

/// Writes a Rust doc comment, in which rustdoc would otherwise render HTML and links.
pub fn doc_comment(out: &mut String, mark: &str, text: &str) {
    let escaped = text.replace('\\', "\\\\").replace('<', "\\<").replace('[', "\\[");
    comment(out, mark, &escaped);
}
