//! Checks the lengths of files and functions, file names, the paths and links in documents, that every limit is tested,
//! that no code parses messages, and that no released pin has changed.

mod exemptions;
mod limits;
mod links;
mod messages;
mod pins;

use std::fs;
use std::path::Path;

use anyhow::Context;

use crate::repository;
use crate::source::Source;
use exemptions::Exemptions;
use limits::Limits;

/// The maximum number of lines in a file, excluding its tests.
const FILE_LINES_MAX: usize = 800;
/// The maximum number of lines in a function.
const FUNCTION_LINES_MAX: usize = 70;
/// File and directory names that are too vague to be allowed.
const VAGUE_NAMES: [&str; 8] = [
    "utils", "util", "common", "helpers", "helper", "misc", "shared", "stuff",
];
/// Prefixes of machine-specific paths. They are concatenated so that this file does not contain them.
const PRIVATE_PATHS: [&str; 5] = [
    concat!("/ho", "me/"),
    concat!("/ro", "ot/"),
    concat!("/Us", "ers/"),
    concat!("/wo", "rk/"),
    concat!("C:\\Us", "ers\\"),
];

/// Returns all problems found in the repository.
pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    let mut exemptions = Exemptions::read(root)?;
    let mut limits = Limits::read(root)?;
    let mut problems = Vec::new();
    for path in repository::files(root)? {
        let bytes = fs::read(root.join(&path)).with_context(|| format!("cannot read {path}"))?;
        problems.extend(check_private_paths(&path, &bytes));
        if path.ends_with(".rs") {
            let text = String::from_utf8_lossy(&bytes);
            problems.extend(check_name(&path));
            problems.extend(check_lengths(&path, &text, &mut exemptions));
            problems.extend(messages::check(&path, &text));
            limits.add_file(&path, &text);
        }
        if path.ends_with(".md") {
            problems.extend(links::check(root, &path, &String::from_utf8_lossy(&bytes)));
        }
    }
    problems.extend(exemptions.unused());
    problems.extend(limits.problems());
    problems.extend(pins::check(root)?);
    if root.join("ARCHITECTURE.md").exists() {
        problems.extend(check_architecture(root, &repository::read(root, "ARCHITECTURE.md")?));
    }
    Ok(problems)
}

fn check_name(path: &str) -> Option<String> {
    let vague = path
        .split('/')
        .map(|part| part.strip_suffix(".rs").unwrap_or(part))
        .find(|part| VAGUE_NAMES.contains(part))?;
    Some(format!(
        "{path}: the name {vague:?} is too vague; name it after its contents"
    ))
}

fn check_lengths(path: &str, text: &str, exemptions: &mut Exemptions) -> Vec<String> {
    if crate::arrows::is_test(path) {
        return Vec::new();
    }
    let source = Source::parse(text);
    let mut problems = Vec::new();
    let lines = source.before_tests().lines().count();
    if lines > exemptions.lines_of_file(path, lines).unwrap_or(FILE_LINES_MAX) {
        problems.push(format!(
            "{path}: {lines} lines excluding tests, more than {FILE_LINES_MAX}: split the file by topic"
        ));
    }
    for function in source.functions() {
        let allowed = exemptions.lines_of_function(path, &function.name, function.lines);
        if function.lines > allowed.unwrap_or(FUNCTION_LINES_MAX) {
            problems.push(format!(
                "{path}:{}: function {} has {} lines, more than {FUNCTION_LINES_MAX}: keep the control flow, and \
                     move straight-line code into helpers",
                function.line, function.name, function.lines
            ));
        }
    }
    problems
}

fn check_private_paths(path: &str, bytes: &[u8]) -> Vec<String> {
    let named = |private: &&&str| bytes.windows(private.len()).any(|window| window == private.as_bytes());
    PRIVATE_PATHS
        .iter()
        .filter(named)
        .map(|private| format!("{path}: contains a machine-specific path under {private}"))
        .collect()
}

/// Checks that every path in backticks in ARCHITECTURE.md exists.
fn check_architecture(root: &Path, text: &str) -> Vec<String> {
    paths_named(text)
        .into_iter()
        .filter(|path| !root.join(path).exists())
        .map(|path| format!("ARCHITECTURE.md: refers to {path}, which does not exist"))
        .collect()
}

fn paths_named(text: &str) -> Vec<&str> {
    let is_path = |word: &&str| {
        word.contains('/')
            && !word.starts_with('/')
            && word.chars().all(|c| c.is_ascii_alphanumeric() || "_./-".contains(c))
    };
    text.split('`').skip(1).step_by(2).filter(is_path).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exempt(text: &str) -> Exemptions {
        Exemptions::parse(text).unwrap()
    }

    #[test]
    fn file_length_limit_excludes_tests() {
        let long = "const A: u8 = 1;\n".repeat(FILE_LINES_MAX + 1);
        assert_eq!(check_lengths("a.rs", &long, &mut exempt("")).len(), 1);
        let tested = format!("fn a() {{}}\n#[cfg(test)]\nmod tests {{\n{long}}}");
        assert_eq!(check_lengths("a.rs", &tested, &mut exempt("")), Vec::<String>::new());
    }

    #[test]
    fn function_exemption_is_an_upper_bound() {
        let long = format!("fn a() {{\n{}}}\n", "b();\n".repeat(FUNCTION_LINES_MAX));
        let exemption = |lines: usize| {
            format!("[[function]]\npath = \"a.rs\"\nname = \"a\"\nlines = {lines}\nreason = \"one table\"\n")
        };
        assert_eq!(check_lengths("a.rs", &long, &mut exempt("")).len(), 1);
        assert_eq!(check_lengths("a.rs", &long, &mut exempt(&exemption(71))).len(), 1);
        assert_eq!(
            check_lengths("a.rs", &long, &mut exempt(&exemption(72))),
            Vec::<String>::new()
        );
    }

    #[test]
    fn unused_exemption_is_reported() {
        let mut exemptions = exempt("[[file]]\npath = \"a.rs\"\nlines = 900\nreason = \"r\"\n");
        check_lengths("a.rs", "fn a() {}", &mut exemptions);
        assert_eq!(exemptions.unused().len(), 1);
        assert!(
            Exemptions::parse("[[file]]\npath = \"a.rs\"\nlines = 900\n").is_err(),
            "a reason is needed"
        );
    }

    #[test]
    fn vague_names_are_reported() {
        assert!(check_name("crates/node/src/utils.rs").is_some());
        assert!(check_name("crates/node/src/helpers/clock.rs").is_some());
        assert!(check_name("crates/node/src/pipeline/driver/mod.rs").is_none());
    }

    #[test]
    fn private_paths_are_found_in_binary_files() {
        let text = format!("\0{}user/x\u{7f}", PRIVATE_PATHS[0]);
        assert_eq!(check_private_paths("a.wasm", text.as_bytes()).len(), 1);
        assert_eq!(check_private_paths("a.md", b"GET /v1/status"), Vec::<String>::new());
    }

    #[test]
    fn missing_path_in_architecture_is_reported() {
        let text = "The rooms: `xtask/src/tidy/mod.rs`, `crates/attic/src/lib.rs`, `GET /v1/status`, `/v1`.";
        assert_eq!(check_architecture(&repository::root(), text).len(), 1);
    }
}
