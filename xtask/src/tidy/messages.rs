//! Checks that the product does not search or cut up the text of messages, which can be reworded at any time.
//!
//! This finds only the obvious form: a `str` method whose pattern is a literal with a word and a space.

use crate::source::{Source, words};

const METHODS: [&str; 16] = [
    "contains",
    "starts_with",
    "ends_with",
    "strip_prefix",
    "strip_suffix",
    "trim_start_matches",
    "trim_end_matches",
    "split",
    "rsplit",
    "split_once",
    "rsplit_once",
    "find",
    "rfind",
    "matches",
    "replace",
    "replacen",
];
/// The modules that interpret the frozen text of releases.
const FROZEN_TEXT_MODULES: [&str; 2] = ["compat", "wording"];
/// The files below `crates` that parse text from outside the project, with the source of that text.
const FOREIGN_TEXT: [(&str, &str); 11] = [
    ("edge/src/apps/batch/parse.rs", "serde_json"),
    ("environment/src/real/system.rs", "/proc/self/limits"),
    ("objects/src/bucket/client.rs", "object_store"),
    ("objects/src/bucket/request.rs", "object_store"),
    ("objects/src/bucket/variables.rs", "files with credentials"),
    (
        "seachange/src/commands/apps/migration/registration.rs",
        "the sources of an application",
    ),
    ("seachange/src/commands/data/payloads/json.rs", "serde_json"),
    (
        "seachange/src/commands/demo/local_cluster/node.rs",
        "the operating system",
    ),
    ("seachange/src/commands/migration/export/line.rs", "serde_json"),
    ("seachange/src/commands/mod.rs", "clap"),
    ("server/src/calls.rs", "toml"),
];

/// Returns the problems of one Rust file.
pub fn check(path: &str, text: &str) -> Vec<String> {
    let Some(file) = path.strip_prefix("crates/").filter(|file| is_checked(file)) else {
        return Vec::new();
    };
    let lines = parsing_lines(text);
    match FOREIGN_TEXT.iter().find(|(exempt, _)| *exempt == file) {
        Some((_, source)) if lines.is_empty() => {
            vec![format!(
                "{path}: no longer parses text of {source}: remove it from FOREIGN_TEXT"
            )]
        }
        Some(_) => Vec::new(),
        None => lines
            .iter()
            .map(|line| {
                format!(
                    "{path}:{line}: parses a message: use a type or a field. Frozen text belongs in a module named \
                     compat, and third-party text in FOREIGN_TEXT of xtask/src/tidy/messages.rs"
                )
            })
            .collect(),
    }
}

fn is_checked(file: &str) -> bool {
    let mut modules = file.trim_end_matches(".rs").split('/');
    let is_test = crate::arrows::is_test(file) || file.ends_with("_tests.rs") || file.starts_with("sim/");
    !is_test && !modules.any(|module| FROZEN_TEXT_MODULES.contains(&module))
}

/// Returns the lines, outside tests, on which one of [`METHODS`] is called with a phrase.
fn parsing_lines(text: &str) -> Vec<usize> {
    let source = Source::parse(text);
    let code = source.before_tests();
    let mut lines = Vec::new();
    for method in METHODS {
        for at in words(code, method) {
            // Literals are blank in `code`, which has the same offsets as `text`.
            let arguments = text.get(at + method.len()..).and_then(|rest| rest.strip_prefix('('));
            if code[..at].ends_with('.') && arguments.is_some_and(starts_with_phrase) {
                lines.push(source.line_of(at));
            }
        }
    }
    lines.sort_unstable();
    lines
}

/// Returns whether the first argument is a string literal that has a space and a lowercase word.
fn starts_with_phrase(arguments: &str) -> bool {
    let literal = arguments.trim_start().strip_prefix('"');
    let literal = literal.and_then(|rest| rest.split('"').next()).unwrap_or_default();
    // The letters of escapes such as `\n` are not words.
    let has_word = literal
        .as_bytes()
        .windows(2)
        .any(|pair| pair.iter().all(u8::is_ascii_lowercase));
    literal.contains(' ') && has_word
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARSING: &str = "// é\nfn a() {\n    detail\n        .trim_end_matches(\n\"; no effect\",\n);\n}\n";

    #[test]
    fn phrase_is_reported_with_its_line() {
        assert_eq!(parsing_lines(PARSING), [4]);
        assert_eq!(check("crates/edge/src/a.rs", PARSING).len(), 1);
    }

    #[test]
    fn names_separators_and_comments_are_allowed() {
        let text = r#"fn a() { b.ends_with(".changes"); b.split(", "); contains("a word"); } // b.find("a word")"#;
        assert_eq!(parsing_lines(text), [0; 0]);
    }

    #[test]
    fn compat_modules_and_tests_may_parse() {
        for path in [
            "crates/edge/src/compat.rs",
            "crates/client/src/wire/compat/a.rs",
            "crates/edge/tests/a.rs",
        ] {
            assert_eq!(check(path, PARSING), [""; 0], "{path}");
        }
        assert_eq!(
            parsing_lines(&format!("#[cfg(test)]\nmod tests {{\n{PARSING}}}")),
            [0; 0]
        );
    }

    #[test]
    fn unused_exemption_is_reported() {
        let path = format!("crates/{}", FOREIGN_TEXT[0].0);
        assert_eq!(check(&path, PARSING), [""; 0]);
        assert_eq!(check(&path, "fn a() {}").len(), 1);
    }
}
