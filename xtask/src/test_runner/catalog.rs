//! Builds the test executables, and lists their tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use serde_json::Value;

use super::names::Names;
use super::targets::{self, Target, field};
use super::{END_TO_END, USE_THE_BINARY};
use crate::peers::{cargo, output_of};

/// One test function, or all documentation tests.
pub struct Test {
    /// The package's directory and the target, as in `node/cluster` or `node/lib`.
    pub suite: String,
    pub name: String,
    /// The reason in the test's `#[ignore]` attribute.
    pub ignored: Option<String>,
    /// Whether the test has that attribute, even if the rotation includes it in the default run.
    pub is_slow: bool,
    /// `None` for the documentation tests, which only Cargo can run.
    executable: Option<PathBuf>,
    directory: PathBuf,
}

impl Test {
    pub(super) fn documentation(root: &Path) -> Test {
        Test {
            suite: "workspace".to_owned(),
            name: "documentation".to_owned(),
            ignored: None,
            is_slow: false,
            executable: None,
            directory: root.to_owned(),
        }
    }

    /// Returns whether the test's id contains one of `filters`, or there is no filter.
    pub fn matches(&self, filters: &[&str]) -> bool {
        filters.is_empty() || filters.iter().any(|filter| self.id().contains(filter))
    }

    pub fn id(&self) -> String {
        format!("{} {}", self.suite, self.name)
    }

    /// Returns the command that runs the test. Further arguments go to the test harness.
    pub fn command(&self) -> Command {
        let Some(executable) = &self.executable else {
            let mut command = cargo(&self.directory);
            command.args(["test", "--workspace", "--doc", "--"]);
            return command;
        };
        let mut command = harness(executable, &self.directory);
        command.args(["--include-ignored", "--exact", &self.name]);
        command
    }
}

/// Builds the targets in which one of `filters` can match, and returns all their tests, sorted. Without a filter, it builds
/// the whole workspace.
pub fn build(root: &Path, filters: &[&str]) -> anyhow::Result<Vec<Test>> {
    let targets = targets::all(root)?;
    let names: Vec<Names> = targets.iter().map(Names::read).collect::<anyhow::Result<_>>()?;
    let documentation = Test::documentation(root);
    let selections = if documentation.matches(filters) {
        vec![vec!["--workspace".to_owned()]]
    } else {
        targets::selections(&needed(&targets, &names, filters))
    };
    let mut tests = vec![documentation];
    for selection in selections {
        let mut command = cargo(root);
        command.args(["test", "--no-run", "--message-format=json-render-diagnostics"]);
        for line in output_of(command.args(selection))?.lines() {
            let artifact: Value = serde_json::from_str(line)?;
            if artifact["profile"]["test"] != true {
                continue;
            }
            let source = Path::new(field(&artifact, "/target/src_path")?);
            let known = targets.iter().zip(&names).find(|(target, _)| target.source == source);
            let (target, names) = known.with_context(|| format!("{} is not a test target", source.display()))?;
            for test in tests_of(target, Path::new(field(&artifact, "/executable")?))? {
                ensure!(
                    names.may_match(&test.id()),
                    "a filter would miss the test `{}`, because its name was not found in its source file. Declare it \
                     with `#[test]` on a separate line, or extend xtask/src/test_runner/names.rs.",
                    test.id()
                );
                tests.push(test);
            }
        }
    }
    tests.sort_by_cached_key(Test::id);
    Ok(tests)
}

fn needed<'a>(targets: &'a [Target], names: &[Names], filters: &[&str]) -> Vec<&'a Target> {
    let matching = targets.iter().zip(names);
    let matching = matching.filter(|(_, names)| filters.iter().any(|filter| names.may_match(filter)));
    let mut suites: Vec<String> = matching.map(|(target, _)| target.suite()).collect();
    if suites.iter().any(|suite| USE_THE_BINARY.contains(&suite.as_str())) {
        suites.push(END_TO_END.to_owned());
    }
    targets
        .iter()
        .filter(|target| suites.contains(&target.suite()))
        .collect()
}

fn tests_of(target: &Target, executable: &Path) -> anyhow::Result<Vec<Test>> {
    let directory = &target.directory;
    let list = |flags: &[&str]| {
        output_of(
            harness(executable, directory)
                .args(["--list", "--format=terse"])
                .args(flags),
        )
    };
    let all = list(&[])?;
    let ignored = list(&["--ignored"])?;
    let ignored = names(&ignored);
    // The harness prints a reason only when it is asked to run the test. libtest-mimic accepts one name at a time.
    let ask = |name: &&str| output_of(harness(executable, directory).args(["--exact", name]));
    let reasons: String = ignored.iter().map(ask).collect::<anyhow::Result<_>>()?;
    let test = |name: &str| Test {
        suite: target.suite(),
        name: name.to_owned(),
        ignored: ignored.contains(&name).then(|| reason(&reasons, name).to_owned()),
        is_slow: ignored.contains(&name),
        executable: Some(executable.to_owned()),
        directory: directory.to_owned(),
    };
    Ok(names(&all).into_iter().map(test).collect())
}

fn names(list: &str) -> Vec<&str> {
    list.lines().filter_map(|line| line.strip_suffix(": test")).collect()
}

/// Returns the reason why a test is ignored. A test without one counts as slow, so that full CI runs it.
fn reason<'a>(output: &'a str, name: &str) -> &'a str {
    let prefix = format!("test {name} ... ignored, ");
    output
        .lines()
        .find_map(|line| line.strip_prefix(&prefix))
        .unwrap_or("slow")
}

fn harness(executable: &Path, directory: &Path) -> Command {
    let mut command = Command::new(executable);
    command.current_dir(directory).env("CARGO_MANIFEST_DIR", directory);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_belongs_to_the_exact_name() {
        let output = "test a::bc ... ignored, requires etcd\ntest a::b ... ignored\n";
        assert_eq!(reason(output, "a::bc"), "requires etcd");
        assert_eq!(reason(output, "a::b"), "slow");
    }
}
