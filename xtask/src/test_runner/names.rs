//! Predicts from a target's sources whether a filter can match one of its tests, so that other targets are not built.
//!
//! A prediction may include too much, but never too little. The catalog checks this for every test that it lists.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::SCENARIOS;
use super::targets::Target;

/// The words from which the ids of a target's tests are formed.
pub struct Names {
    suite: String,
    /// For each file with tests: the modules that contain it, its inline modules and its tests, separated by spaces.
    files: Vec<String>,
}

impl Names {
    pub fn read(target: &Target) -> anyhow::Result<Names> {
        let mut names = Names {
            suite: target.suite(),
            files: Vec::new(),
        };
        if names.suite == SCENARIOS {
            for entry in fs::read_dir(target.directory.join("scenarios"))? {
                names.files.push(entry?.file_name().to_string_lossy().into_owned());
            }
        } else {
            names.add_module(&target.source, parent(&target.source), "")?;
        }
        Ok(names)
    }

    /// Adds a file, and the modules that it declares. Those are in `directory`.
    fn add_module(&mut self, file: &Path, directory: &Path, ancestors: &str) -> anyhow::Result<()> {
        let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        let declarations = Declarations::parse(&text);
        if declarations.has_tests {
            self.files.push(format!("{ancestors} {}", declarations.words.join(" ")));
        }
        for (name, path) in declarations.modules {
            let (child, children): (PathBuf, PathBuf) = match path {
                Some(path) => (parent(file).join(path), parent(&parent(file).join(path)).to_owned()),
                None if directory.join(name).join("mod.rs").exists() => {
                    (directory.join(name).join("mod.rs"), directory.join(name))
                }
                None => (directory.join(format!("{name}.rs")), directory.join(name)),
            };
            // The compiler reports a missing file, and the declaration may be part of a string.
            if child.exists() {
                self.add_module(&child, &children, &format!("{ancestors} {name}"))?;
            }
        }
        Ok(())
    }

    /// Returns whether the id of a test of this target may contain `filter`.
    pub fn may_match(&self, filter: &str) -> bool {
        let parts = filter.split([' ', ':']);
        let parts: Vec<&str> = parts.filter(|part| !self.suite.contains(part)).collect();
        self.files
            .iter()
            .any(|words| parts.iter().all(|part| words.contains(part)))
    }
}

fn parent(file: &Path) -> &Path {
    file.parent().unwrap_or(file)
}

/// The modules and tests in one formatted source file.
#[derive(Default)]
struct Declarations<'a> {
    /// The modules in other files, each with the value of its `#[path]` attribute.
    modules: Vec<(&'a str, Option<&'a str>)>,
    /// The names of inline modules and tests.
    words: Vec<&'a str>,
    has_tests: bool,
}

impl Declarations<'_> {
    fn parse(text: &str) -> Declarations<'_> {
        let mut found = Declarations::default();
        let mut path = None;
        let mut is_test = false;
        for line in text.lines().map(str::trim_ascii) {
            if let Some(attribute) = line.strip_prefix("#[") {
                let name = attribute.split([']', '(', ' ']).next().unwrap_or_default();
                is_test |= name.ends_with("test");
                if name == "path" {
                    path = attribute.split('"').nth(1);
                }
            } else if let Some(module) = without_visibility(line).strip_prefix("mod ") {
                match module.strip_suffix(';') {
                    Some(name) => found.modules.push((name.trim_start_matches("r#"), path.take())),
                    None => found.words.push(module),
                }
            } else if is_test
                && !line.starts_with("//")
                && let Some((_, signature)) = line.split_once("fn ")
            {
                let name = signature.split('(').next().unwrap_or_default();
                // A macro takes the name from its caller, which can be anywhere in the file.
                found.words.push(if name.starts_with('$') { text } else { name });
                found.has_tests = true;
                is_test = false;
            }
        }
        found
    }
}

fn without_visibility(line: &str) -> &str {
    match line.strip_prefix("pub") {
        Some(rest) if rest.starts_with('(') => rest.split_once(") ").map_or(line, |(_, item)| item),
        Some(rest) => rest.trim_ascii_start(),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::super::targets;
    use super::*;

    #[test]
    fn only_tests_and_modules_are_collected() {
        let text = "#[path = \"a/b.rs\"]\nmod c;\npub(crate) mod d;\nfn helper() {}\nmod inline {\n\
                    #[tokio::test(flavor = \"x\")]\n#[ignore]\nasync fn works() {}\nfn other() {}\n}";
        let found = Declarations::parse(text);
        assert_eq!(found.modules, [("c", Some("a/b.rs")), ("d", None)]);
        assert_eq!(found.words, ["inline {", "works"]);
    }

    #[test]
    fn filter_selects_the_targets_that_can_match() {
        let targets = targets::all(&crate::repository::root()).unwrap();
        let names: Vec<Names> = targets.iter().map(|target| Names::read(target).unwrap()).collect();
        let suites = |filter| {
            let matching = names.iter().filter(|names| names.may_match(filter));
            matching.map(|names| names.suite.as_str()).collect::<Vec<_>>()
        };
        assert_eq!(suites("machine/lib"), ["machine/lib"]);
        assert_eq!(suites("selects_the_targets_that"), ["xtask/bin"]);
        assert_eq!(suites("task/bin test_runner::names::tests::filter_"), ["xtask/bin"]);
        assert_eq!(suites("torn-tail"), [SCENARIOS]);
        assert_eq!(suites("tests::peer_frames"), ["fuzz/lib"]);
        assert_eq!(suites("no_test_has_this_name"), [""; 0]);
    }
}
