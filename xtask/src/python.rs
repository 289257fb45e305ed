//! Lints the Python files with Ruff, and checks the types of those that are not tests with mypy.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::clients::pip_install;
use crate::peers::run_checked;
use crate::prerequisites::skip;
use crate::repository;

pub const WORK_DIR: &str = "target/python-checks";
const REQUIREMENTS: &str = "testing/python-checks.txt";

/// The files of release 0.2.0, which predate these checks. Do not add to this list.
const EXEMPT: [&str; 10] = [
    "apps/transform/compare.py",
    "crates/seachange/templates/client/common.py",
    "docs/examples/client.py",
    "testing/clients/ledger.py",
    "testing/kafka/clients/with_confluent.py",
    "testing/kafka/clients/with_kafka_python.py",
    "testing/kafka/programs.py",
    "testing/kafka/record.py",
    "testing/kafka/test_changes.py",
    "testing/kafka/test_features.py",
];

/// Runs both checks. Reports a skip if the tools cannot be installed.
pub fn run(root: &Path) -> anyhow::Result<()> {
    let work_dir = root.join(WORK_DIR);
    let packages = match install_tools(root) {
        Ok(packages) => packages,
        Err(reason) => return skip("python", format!("pip cannot install Ruff and mypy: {reason:#}")),
    };
    let files = repository::files(root)?;
    let files = checked(&files);
    let mut ruff = Command::new(packages.join("bin/ruff"));
    ruff.current_dir(root).args(["check", "--no-cache"]);
    run_checked(ruff.args(&files), "Ruff")?;
    for sources in sources_by_directory(&files).values() {
        let mut mypy = Command::new("python3");
        mypy.current_dir(root)
            .env("PYTHONPATH", &packages)
            .env("MYPYPATH", "testing");
        mypy.args(["-m", "mypy", "--strict", "--follow-imports=silent", "--cache-dir"]);
        run_checked(mypy.arg(work_dir.join("cache")).args(sources), "mypy")?;
    }
    Ok(())
}

/// Installs Ruff and mypy unless they are installed, and returns their directory.
pub fn install_tools(root: &Path) -> anyhow::Result<PathBuf> {
    let work_dir = root.join(WORK_DIR);
    let packages = work_dir.join("python");
    pip_install(&root.join(REQUIREMENTS), &work_dir, &packages)?;
    Ok(packages)
}

/// Returns the command that runs Python in `directory`, with the package `testing/harness` and those in `packages`.
pub fn interpreter(root: &Path, directory: &str, packages: &[PathBuf]) -> anyhow::Result<Command> {
    let binary = std::env::var_os("SEACHANGE").unwrap_or_else(|| "target/debug/seachange".into());
    let path = std::env::join_paths(packages.iter().chain([&root.join("testing")]))?;
    let mut python = Command::new("python3");
    python
        .current_dir(root.join(directory))
        .env("SEACHANGE", root.join(binary));
    python.env("PYTHONPATH", path).env("PYTHONDONTWRITEBYTECODE", "1");
    Ok(python)
}

fn checked(files: &[String]) -> Vec<&str> {
    let is_checked = |path: &&str| path.ends_with(".py") && !EXEMPT.contains(path);
    files.iter().map(String::as_str).filter(is_checked).collect()
}

/// Groups the files that are not tests. One run of mypy cannot check two modules of the same name.
fn sources_by_directory<'a>(files: &[&'a str]) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for &path in files {
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        if !name.starts_with("test_") {
            groups.entry(directory).or_default().push(path);
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_are_linted_but_not_type_checked() {
        let files = ["a/one.py", "a/test_one.py", "b/one.py", "b/one.rs", EXEMPT[0]].map(str::to_owned);
        let files = checked(&files);
        assert_eq!(files, ["a/one.py", "a/test_one.py", "b/one.py"]);
        let groups: Vec<_> = sources_by_directory(&files).into_values().collect();
        assert_eq!(groups, [["a/one.py"], ["b/one.py"]]);
    }
}
