//! Translation of frozen messages for display.
//!
//! Some messages are part of replicated state: failures and change history at level 1, and the reasons why rows could
//! not be converted, moved or imported. Every release must produce the same bytes for them, so their wording is frozen.
//! [`translate`] converts a frozen message to the current wording. Its result must never be stored or compared.

mod templates;
mod transform;

use templates::TEMPLATES;

/// The maximum nesting of messages. A message that is nested more deeply is not translated.
const DEPTH_MAX: usize = 12;

/// Returns the current wording of an application's description. That of the built-in `documents` application is frozen,
/// because clusters recognize the application by it. Any other description is returned unchanged.
#[must_use]
pub fn translate_about(about: &str) -> &str {
    match about {
        "Collections of JSON documents, without code of one's own" => {
            "Collections of JSON documents that need no application code"
        }
        _ => about,
    }
}

/// Returns the current wording of a frozen message. An unknown message is returned unchanged.
#[must_use]
pub fn translate(frozen: &str) -> String {
    translate_known(frozen, 0).unwrap_or_else(|| frozen.to_owned())
}

/// Translates a frozen message with the caller's own pairs of templates, or returns `None` if no template matches. See
/// `TEMPLATES` for their syntax.
#[must_use]
pub fn translate_with(templates: &[(&str, &str)], frozen: &str) -> Option<String> {
    apply(templates, frozen, 0)
}

fn translate_known(message: &str, depth: usize) -> Option<String> {
    if depth == DEPTH_MAX {
        return None;
    }
    transform::translate(message, depth).or_else(|| apply(TEMPLATES, message, depth))
}

/// Translates `message` with the first template that matches it.
fn apply(templates: &[(&str, &str)], message: &str, depth: usize) -> Option<String> {
    templates.iter().find_map(|(frozen, current)| {
        let captures = capture(frozen, message)?;
        let (prefix, placeholders) = parse(current);
        let mut translated = prefix.to_owned();
        let known = |capture: &Capture<'_>| translate_known(capture.value, depth + 1);
        // Resolve the `known` placeholder first. It is the only kind that can fail, which would make translating the
        // others unnecessary.
        let required = match captures.iter().find(|capture| capture.kind == "known") {
            Some(capture) => known(capture)?,
            None => String::new(),
        };
        for placeholder in placeholders {
            let capture = captures.iter().find(|capture| capture.name == placeholder.name)?;
            match capture.kind {
                "known" => translated += &required,
                "message" => translated += known(capture).as_deref().unwrap_or(capture.value),
                _ => translated += capture.value,
            }
            translated += placeholder.followed_by;
        }
        Some(translated)
    })
}

/// A `{name}` or `{name:kind}` in a template.
struct Placeholder<'a> {
    name: &'a str,
    kind: &'a str,
    /// The literal text up to the next placeholder, or to the end of the template.
    followed_by: &'a str,
}

/// Splits a template into the text before its first placeholder, and its placeholders.
fn parse(template: &str) -> (&str, impl Iterator<Item = Placeholder<'_>>) {
    let mut parts = template.split('{');
    let prefix = parts.next().unwrap_or_default();
    let placeholders = parts.filter_map(|part| {
        let (inner, followed_by) = part.split_once('}')?;
        let (name, kind) = inner.split_once(':').unwrap_or((inner, ""));
        Some(Placeholder {
            name,
            kind,
            followed_by,
        })
    });
    (prefix, placeholders)
}

/// The part of a message that a placeholder matched.
struct Capture<'a> {
    name: &'a str,
    kind: &'a str,
    value: &'a str,
}

/// Matches a whole message against a template. Each placeholder ends at the first occurrence of the text that follows
/// it. Messages contain user input, so there is no backtracking, and matching takes linear time.
fn capture<'a>(template: &'a str, message: &'a str) -> Option<Vec<Capture<'a>>> {
    let (prefix, placeholders) = parse(template);
    let mut rest = message.strip_prefix(prefix)?;
    let mut placeholders = placeholders.peekable();
    let mut captures = Vec::new();
    while let Some(placeholder) = placeholders.next() {
        let Placeholder { name, kind, .. } = placeholder;
        let value;
        (value, rest) = match placeholders.peek() {
            Some(_) => rest.split_once(placeholder.followed_by)?,
            None => (rest.strip_suffix(placeholder.followed_by)?, ""),
        };
        if kind.is_empty() && !is_word(value) {
            return None;
        }
        captures.push(Capture { name, kind, value });
    }
    rest.is_empty().then_some(captures)
}

fn is_word(value: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    !value.is_empty() && value.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// The files that format frozen messages.
    const SOURCES: [&str; 15] = [
        include_str!("../command/imports/mod.rs"),
        include_str!("../command/moves/mod.rs"),
        include_str!("../command/move_groups/programs.rs"),
        include_str!("../outcome/failure/words.rs"),
        include_str!("../apps/model/breaks.rs"),
        include_str!("../apps/model/rehearsal.rs"),
        include_str!("../apps/rehearsal/windows.rs"),
        include_str!("../apps/model/verification.rs"),
        include_str!("../apps/verification/mod.rs"),
        include_str!("../change/model/history.rs"),
        include_str!("../migration/takeover/mod.rs"),
        include_str!("../security/model/action.rs"),
        include_str!("../security/model/tls.rs"),
        include_str!("../tables/model/indexes/mod.rs"),
        include_str!("../tables/model/moves/fields.rs"),
    ];

    /// Fails if a frozen message is reworded, or a template is misspelled. The snapshots of failures and change events
    /// check the other direction: that their messages have a template.
    #[test]
    fn templates_match_frozen_sources() {
        let sources = SOURCES.concat();
        let unwrapped: String = sources.split("\\\n").map(str::trim_start).collect();
        for (frozen, _) in TEMPLATES {
            let (prefix, placeholders) = parse(frozen);
            for literal in placeholders.map(|placeholder| placeholder.followed_by).chain([prefix]) {
                // Punctuation at the ends may come from a neighboring format string.
                let literal = literal.trim_matches(|letter: char| !letter.is_alphanumeric());
                assert!(unwrapped.contains(literal), "{literal:?} of {frozen:?}");
            }
        }
    }

    #[test]
    fn every_template_is_reachable_and_keeps_its_values() {
        for (frozen, current) in TEMPLATES.iter().chain(transform::TEMPLATES) {
            let names = |template| parse(template).1.map(|one| one.name).collect::<BTreeSet<_>>();
            assert_eq!(names(frozen), names(current), "{frozen}");
            let kinds: Vec<&str> = parse(frozen).1.map(|one| one.kind).collect();
            assert!(kinds.iter().all(|kind| ["", "text", "message", "known"].contains(kind)));
            assert!(kinds.iter().filter(|kind| **kind == "known").count() <= 1, "{frozen}");
            let known = parse(frozen).1.find(|one| one.kind == "known").map(|one| one.name);
            let fill = |template, nested: &str| {
                let (prefix, placeholders) = parse(template);
                placeholders.fold(prefix.to_owned(), |text, one| {
                    text + if Some(one.name) == known { nested } else { one.name } + one.followed_by
                })
            };
            assert_eq!(translate(&fill(frozen, "TLS alone")), fill(current, "require TLS"));
        }
    }

    #[test]
    fn user_text_is_not_translated() {
        let phrase = "aborted: nothing has changed";
        for unchanged in [
            String::new(),
            "disk on fire".to_owned(),
            format!("the application trapped: {phrase}; nothing was changed"),
        ] {
            assert_eq!(translate(&unchanged), unchanged);
        }
        assert_eq!(
            translate(&format!("{phrase} ({phrase}; TLS alone, {{reason}})")),
            format!("aborted: nothing was changed ({phrase}; TLS alone, {{reason}})")
        );
        assert_eq!(
            translate(&format!(
                "there is no application {phrase:?}: install it, or check the name"
            )),
            format!("application {phrase:?} does not exist: install it, or check the name")
        );
    }

    #[test]
    fn nesting_is_limited() {
        let translated = translate(&"TLS alone, ".repeat(10_000));
        assert_eq!(translated.matches("require TLS").count(), DEPTH_MAX - 1);
        assert_eq!(translated.matches(", ").count(), 10_000);
    }

    proptest! {
        #[test]
        fn arbitrary_reason_is_preserved(reason in "\\PC*") {
            let translated = translate(&format!("aborted: nothing has changed ({reason})"));
            prop_assert_eq!(translated, format!("aborted: nothing was changed ({reason})"));
        }
    }
}
