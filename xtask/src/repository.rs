//! Locates the repository and lists its files.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

/// Returns the repository's root directory.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .map_or_else(|| PathBuf::from("."), Path::to_path_buf)
}

/// Names to skip: build output, dependencies, files left by runs, and `.git`, which is a file in a worktree.
const IGNORED: [&str; 7] = [
    ".git",
    "target",
    "node_modules",
    "seachange-data",
    "corpus",
    "artifacts",
    "test-results",
];

/// Returns the sorted paths of all files in the repository, relative to its root and with forward slashes. Nested
/// repositories, such as worktrees, are excluded.
pub fn files(root: &Path) -> anyhow::Result<Vec<String>> {
    let mut found = Vec::new();
    visit(root, "", &mut found)?;
    found.sort();
    Ok(found)
}

fn visit(root: &Path, under: &str, found: &mut Vec<String>) -> anyhow::Result<()> {
    let directory = root.join(under);
    for entry in fs::read_dir(&directory).with_context(|| format!("cannot list {}", directory.display()))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = if under.is_empty() {
            name.clone()
        } else {
            format!("{under}/{name}")
        };
        let kind = entry.file_type()?;
        if IGNORED.contains(&name.as_str()) {
            continue;
        }
        if kind.is_dir() {
            if !entry.path().join(".git").exists() {
                visit(root, &path, found)?;
            }
        } else if kind.is_file() {
            found.push(path);
        }
    }
    Ok(())
}

/// Reads a file of the repository as a string.
pub fn read(root: &Path, path: &str) -> anyhow::Result<String> {
    fs::read_to_string(root.join(path)).with_context(|| format!("cannot read {path}"))
}

/// Prints the problems, and fails if there are any.
pub fn report(task: &str, problems: &[String]) -> anyhow::Result<()> {
    for problem in problems {
        eprintln!("{task}: {problem}");
    }
    match problems.len() {
        0 => {
            println!("{task}: no problems found");
            Ok(())
        }
        count => bail!("{task} found {count} problem{}", if count == 1 { "" } else { "s" }),
    }
}

/// Returns the bytes of a digest in lowercase hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
