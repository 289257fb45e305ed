//! Builds the test executables, and lists their tests.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::peers::cargo;

/// One test function, or all documentation tests.
pub struct Test {
    /// The package's directory and the target, as in `node/cluster` or `node/lib`.
    pub suite: String,
    pub name: String,
    /// The reason in the test's `#[ignore]` attribute.
    pub ignored: Option<String>,
    /// `None` for the documentation tests, which only Cargo can run.
    executable: Option<PathBuf>,
    directory: PathBuf,
}

impl Test {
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

/// Returns all tests of the workspace.
pub fn build(root: &Path) -> anyhow::Result<Vec<Test>> {
    let arguments = [
        "test",
        "--workspace",
        "--no-run",
        "--message-format=json-render-diagnostics",
    ];
    let mut tests = vec![Test {
        suite: "workspace".to_owned(),
        name: "documentation".to_owned(),
        ignored: None,
        executable: None,
        directory: root.to_owned(),
    }];
    for line in output_of(cargo(root).args(arguments))?.lines() {
        let artifact: Value = serde_json::from_str(line)?;
        if artifact["profile"]["test"] == true {
            tests.extend(tests_of(&artifact)?);
        }
    }
    tests.sort_by_cached_key(Test::id);
    Ok(tests)
}

fn tests_of(artifact: &Value) -> anyhow::Result<Vec<Test>> {
    let field = |pointer: &str| {
        let value = artifact.pointer(pointer).and_then(Value::as_str);
        value.with_context(|| format!("Cargo's message lacks {pointer}"))
    };
    let executable = Path::new(field("/executable")?);
    let directory = Path::new(field("/manifest_path")?)
        .parent()
        .context("a manifest has no directory")?;
    let target = match field("/target/kind/0")? {
        "test" => field("/target/name")?,
        "bin" => "bin",
        _ => "lib",
    };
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
        suite: format!("{}/{target}", directory.file_name().unwrap_or_default().display()),
        name: name.to_owned(),
        ignored: ignored.contains(&name).then(|| reason(&reasons, name).to_owned()),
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

fn output_of(command: &mut Command) -> anyhow::Result<String> {
    let output = command.stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "{command:?} failed with {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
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
