//! A minimal Rust scanner for the checks. It blanks out comments and literals, expands `use` trees, and finds
//! functions.

/// A Rust source file in which comments and literals are replaced by spaces. Line and column positions are preserved.
pub struct Source {
    code: String,
    /// The offset in `code` at which the file's tests begin.
    tests_offset: usize,
}

/// A function's name, first line and length in lines.
#[derive(Debug, PartialEq, Eq)]
pub struct Function {
    pub name: String,
    pub line: usize,
    pub lines: usize,
}

impl Source {
    pub fn parse(text: &str) -> Source {
        let code = blank(text);
        let untested = tests_start(&code).unwrap_or(code.len());
        Source {
            code,
            tests_offset: untested,
        }
    }

    /// Returns the whole file.
    pub fn whole(&self) -> &str {
        &self.code
    }

    /// Returns the file up to its `#[cfg(test)] mod`, which by convention comes last.
    pub fn before_tests(&self) -> &str {
        &self.code[..self.tests_offset]
    }

    /// Returns the file's inline tests, or an empty string if it has none.
    pub fn tests(&self) -> &str {
        &self.code[self.tests_offset..]
    }

    pub fn line_of(&self, offset: usize) -> usize {
        self.code[..offset].matches('\n').count() + 1
    }

    /// Returns the functions that have a body, excluding tests. A nested function is listed separately, and also counts
    /// towards the length of the outer one.
    pub fn functions(&self) -> Vec<Function> {
        let code = self.before_tests();
        let mut found = Vec::new();
        for at in words(code, "fn") {
            let rest = code[at + 2..].trim_start();
            let name: String = rest.chars().take_while(|&c| is_word(c)).collect();
            if name.is_empty() {
                continue; // A function pointer type has no name.
            }
            if let Some(end) = body_end(&code[at..]) {
                found.push(Function {
                    name,
                    line: self.line_of(at),
                    lines: code[at..at + end].matches('\n').count() + 1,
                });
            }
        }
        found
    }
}

/// Returns the offsets at which `word` occurs as a whole word. If it contains `::`, it must begin a path.
pub fn words(code: &str, word: &str) -> Vec<usize> {
    code.match_indices(word)
        .map(|(at, _)| at)
        .filter(|&at| {
            let before = code[..at].chars().next_back();
            let after = code[at + word.len()..].chars().next();
            !before.is_some_and(is_word) && !after.is_some_and(is_word)
        })
        .collect()
}

/// Returns the full path of everything that the `use` items in `code` import, with the offset of each item.
pub fn uses(code: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for at in words(code, "use") {
        let item = &code[at + 3..];
        let Some(end) = item.find(';') else { continue };
        let mut paths = Vec::new();
        expand("", &item[..end], &mut paths);
        found.extend(paths.into_iter().map(|path| (at, path)));
    }
    found
}

fn expand(prefix: &str, tree: &str, paths: &mut Vec<String>) {
    let tree = tree.trim();
    if let Some(open) = tree.find('{') {
        let prefix = format!("{prefix}{}", strip_spaces(&tree[..open]));
        let inside = tree[open + 1..]
            .trim_end()
            .strip_suffix('}')
            .unwrap_or(&tree[open + 1..]);
        for part in split_at_commas(inside) {
            expand(&prefix, part, paths);
        }
    } else if !tree.is_empty() {
        let path = tree.split(" as ").next().unwrap_or(tree);
        let path = strip_spaces(path);
        let path = format!("{prefix}{path}");
        paths.push(path.trim_end_matches("::self").trim_start_matches("::").to_owned());
    }
}

fn strip_spaces(text: &str) -> String {
    text.chars().filter(|c| !c.is_whitespace()).collect()
}

fn split_at_commas(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let (mut depth, mut start) = (0_usize, 0);
    for (at, c) in text.char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth = depth.saturating_sub(1),
            ',' if depth == 0 => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[start..]);
    parts
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Returns the offset at which the tests begin: the first `#[cfg(test)]` whose item is a module.
fn tests_start(code: &str) -> Option<usize> {
    code.match_indices("#[cfg(test)]").map(|(at, _)| at).find(|&at| {
        let item = code[at + "#[cfg(test)]".len()..].trim_start();
        item.starts_with("mod ") || item.starts_with("#[")
    })
}

/// Returns the end offset of the function at the start of `code`, or `None` if it has no body.
fn body_end(code: &str) -> Option<usize> {
    let mut depth = 0_usize;
    for (at, c) in code.char_indices() {
        match c {
            ';' if depth == 0 => return None,
            // Track brackets, so that the `;` of `[u8; 4]` in a signature is not taken for the end.
            '{' | '[' | '(' => depth += 1,
            ']' | ')' => depth = depth.saturating_sub(1),
            '}' => {
                depth = depth.saturating_sub(1);
                if depth == 0 {
                    return Some(at + 1);
                }
            }
            _ => {}
        }
    }
    None
}

/// Replaces comments, string literals and character literals with spaces.
fn blank(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        let end = literal_end(bytes, at);
        if end == at {
            out.push(bytes[at]);
            at += 1;
        } else {
            out.extend(bytes[at..end].iter().map(|&b| if b == b'\n' { b'\n' } else { b' ' }));
            at = end;
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// Returns the end of the comment or literal that begins at `at`, or `at` if none begins there.
fn literal_end(bytes: &[u8], at: usize) -> usize {
    let rest = &bytes[at..];
    let in_word = at > 0 && is_word(char::from(bytes[at - 1]));
    match rest {
        [b'/', b'/', ..] => at + position(rest, b'\n').unwrap_or(rest.len()),
        [b'/', b'*', ..] => at + block_comment(rest),
        [b'"', ..] => at + string(rest),
        [b'r', b'"' | b'#', ..] if !in_word => at + raw_string(rest, 1),
        [b'b', b'r', b'"' | b'#', ..] if !in_word => at + raw_string(rest, 2),
        [b'\'', ..] => at + character(rest),
        _ => at,
    }
}

fn position(bytes: &[u8], wanted: u8) -> Option<usize> {
    bytes.iter().position(|&b| b == wanted)
}

fn block_comment(rest: &[u8]) -> usize {
    let (mut depth, mut at) = (0_usize, 0);
    while at < rest.len() {
        match &rest[at..] {
            [b'/', b'*', ..] => (depth, at) = (depth + 1, at + 2),
            [b'*', b'/', ..] => (depth, at) = (depth - 1, at + 2),
            _ => at += 1,
        }
        if depth == 0 {
            break;
        }
    }
    at
}

fn string(rest: &[u8]) -> usize {
    let mut at = 1;
    while at < rest.len() {
        match rest[at] {
            b'\\' => at += 2,
            b'"' => return at + 1,
            _ => at += 1,
        }
    }
    rest.len()
}

/// Returns the length of a raw string literal, or 0 for a raw identifier such as `r#type`. `prefix` is the length of
/// `r` or `br`.
fn raw_string(rest: &[u8], prefix: usize) -> usize {
    let hashes = rest[prefix..].iter().take_while(|&&b| b == b'#').count();
    if rest.get(prefix + hashes) != Some(&b'"') {
        return 0;
    }
    let mut end = vec![b'"'];
    end.resize(1 + hashes, b'#');
    let start = prefix + hashes + 1;
    rest[start..]
        .windows(end.len())
        .position(|window| window == end)
        .map_or(rest.len(), |found| start + found + end.len())
}

/// Returns the length of a character literal, or 0 for a lifetime.
fn character(rest: &[u8]) -> usize {
    if rest.get(1) == Some(&b'\\') {
        return rest
            .iter()
            .skip(3)
            .position(|&b| b == b'\'')
            .map_or(0, |found| found + 4);
    }
    // A literal has a closing quote after one character of up to four bytes. A lifetime does not.
    let width = rest.get(1).map_or(0, |&first| match first {
        0xf0.. => 4,
        0xe0.. => 3,
        0xc0.. => 2,
        _ => 1,
    });
    if rest.get(1 + width) == Some(&b'\'') {
        width + 2
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_literals_are_blanked() {
        let text = "let a = \"tokio::spawn { \\\" \"; // tokio::spawn\nlet b = '{'; let c: &'a str = r#\"fn x() {\"#; /* { /* { */ */ d";
        let source = Source::parse(text);
        assert_eq!(source.whole().len(), text.len());
        assert!(!source.whole().contains("tokio"));
        assert!(!source.whole().contains('{'));
        assert!(source.whole().contains("let c: &'a str"));
        assert!(source.whole().ends_with(" d"));
    }

    #[test]
    fn use_trees_are_expanded() {
        let paths: Vec<String> = uses("use std::{fmt, time::{self, Instant as Now}};\npub use tokio::net::*;")
            .into_iter()
            .map(|(_, path)| path)
            .collect();
        assert_eq!(paths, ["std::fmt", "std::time", "std::time::Instant", "tokio::net::*"]);
    }

    #[test]
    fn function_length_includes_signature_and_body() {
        let source = Source::parse(
            "trait T { fn declared(&self) -> [u8; 4]; }\nfn short() {}\nfn long(\n  a: [u8; 2],\n) {\n  if a { b }\n}\n",
        );
        let measured: Vec<(String, usize, usize)> = source
            .functions()
            .into_iter()
            .map(|f| (f.name, f.line, f.lines))
            .collect();
        assert_eq!(measured, [("short".to_owned(), 2, 1), ("long".to_owned(), 3, 5)]);
    }

    #[test]
    fn only_test_modules_are_excluded() {
        let source = Source::parse("#[cfg(test)]\nfn helper() {}\nfn a() {}\n#[cfg(test)]\nmod tests { fn b() {} }");
        assert_eq!(source.functions().len(), 2);
        assert!(source.whole().contains("fn b"));
    }
}
