//! Regular expressions with the semantics of ECMA-262. Matching backtracks, and the call's fuel bounds its cost.

use regress::Regex;

/// The letters that have a meaning after a backslash without the flag `u`.
const ESCAPES: &str = "bBcdDfknrsStuvwWx";

/// Compiles a pattern with the flag `u`, as JSON Schema recommends.
///
/// That flag forbids needless escapes such as `\-` and `\_`, which are common, so such a pattern is compiled without it.
pub fn compile(pattern: &str) -> Result<Regex, String> {
    Regex::with_flags(pattern, "u").or_else(|error| {
        let lenient = is_portable(pattern).then(|| Regex::with_flags(pattern, "").ok());
        lenient.flatten().ok_or(error.text)
    })
}

/// Returns `false` for syntax of other dialects, such as `\Z` or `[[:alpha:]]`. Without the flag `u`, it would silently
/// match literal characters.
fn is_portable(pattern: &str) -> bool {
    let mut characters = pattern.chars();
    while characters.any(|character| character == '\\') {
        let is_foreign = |escaped: char| escaped.is_ascii_alphabetic() && !ESCAPES.contains(escaped);
        if characters.next().is_some_and(is_foreign) {
            return false;
        }
    }
    !["[[:", ":]]", "{,", "\\u{", "\\x{"]
        .iter()
        .any(|syntax| pattern.contains(syntax))
}
