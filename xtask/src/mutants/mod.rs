//! Checks that the simulator finds each deliberate bug in `crates/sim/mutants`.
//!
//! A mutant is a patch. It may also change openraft, whose source is then copied to `vendored`. If its description has a
//! line `Seeds: N`, one of the first N random seeds must find it, and a scenario does not count. Otherwise, a line
//! `Scenario: NAME` names a scenario to run before the seeds. A line `Suite: NAME` selects the suite of the seeds, and
//! a line `Known seed: N` names one of them to run first.

mod combine;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};

use self::combine::Source;
use crate::peers::{Sources, cargo_sharing_dependencies};

/// Seeds to try before the scenarios, for a mutant that names no limit.
const SEEDS: u32 = 120;
/// The path at which patches expect the source of the Raft crate.
const LIBRARY: &str = "vendored/openraft";
/// A pattern that matches all vendored files.
const VENDORED_FILES: &str = "vendored/*";

/// Tests the named mutants, or all of them if `names` is empty.
pub fn run(root: &Path, names: &[String]) -> anyhow::Result<()> {
    let tree = root.join("target/mutants/tree");
    let mut selected = patches(root)?;
    if let Some(name) = names
        .iter()
        .find(|name| selected.iter().all(|it| name_of(it) != **name))
    {
        bail!("the mutant {name} does not exist");
    }
    selected.retain(|it| names.is_empty() || names.contains(&name_of(it)));
    let combined = combine(root, &tree, &selected)?;
    println!("mutants: {} of {} share one build", combined.len(), selected.len());
    if !combined.is_empty() {
        build(root, &tree)?;
    }
    selected.sort_by_key(|it| !combined.contains(it));
    let mut survived = Vec::new();
    for patch in selected {
        if !combined.contains(&patch) {
            copy(root, &tree)?;
            if changes_library(&patch)? {
                copy_library(root, &tree)?;
            }
            apply(&tree, &patch)?;
            build(root, &tree)?;
        }
        let name = name_of(&patch);
        let text = std::fs::read_to_string(&patch)?;
        if let Some(by) = is_found(&tree, &name, &text)? {
            if combined.contains(&patch) {
                require_passing_seed(&tree, &text, &by)?;
            }
            println!("mutants: {name}: found by {by}");
        } else {
            println!("mutants: {name}: survived");
            survived.push(name);
        }
    }
    if survived.is_empty() {
        return Ok(());
    }
    bail!("the simulator did not find these mutants: {}", survived.join(", "))
}

fn name_of(patch: &Path) -> String {
    patch.file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

/// Writes all mutants that can share a build to `tree`, and returns their patches.
fn combine(root: &Path, tree: &Path, patches: &[PathBuf]) -> anyhow::Result<Vec<PathBuf>> {
    let (mut sources, mut combined) = (BTreeMap::new(), Vec::new());
    let read = |file: &Path| std::fs::read_to_string(file).map(|it| Source::parse(&it));
    copy(root, tree)?;
    for patch in patches {
        let text = std::fs::read_to_string(patch)?;
        let files = Vec::from_iter(
            text.lines()
                .filter_map(|it| Some(tree.join(it.strip_prefix("+++ b/")?))),
        );
        if changes_library(patch)? || !files.iter().all(|it| it.exists()) {
            continue;
        }
        for file in &files {
            sources.entry(file.clone()).or_insert(read(file)?);
        }
        apply(tree, patch)?;
        let mutated: Vec<Source> = files.iter().map(|it| read(it)).collect::<Result<_, _>>()?;
        copy(root, tree)?;
        if files.iter().zip(&mutated).all(|(file, it)| sources[file].admits(it)) {
            for (file, it) in files.into_iter().zip(&mutated) {
                sources.entry(file).or_default().add(&name_of(patch), it);
            }
            combined.push(patch.clone());
        }
    }
    for (file, source) in sources {
        std::fs::write(file, source.to_text())?;
    }
    Ok(combined)
}

/// Returns the rest of the line in a patch's description that starts with `label`.
fn field<'a>(patch: &'a str, label: &str) -> Option<&'a str> {
    let mut description = patch.lines().take_while(|line| !line.starts_with("diff --git"));
    description.find_map(|line| line.strip_prefix(label)).map(str::trim)
}

/// Returns the number in the description's line that starts with `label`, if there is such a line.
fn number(patch: &str, label: &str) -> anyhow::Result<Option<u32>> {
    let number = field(patch, label).map(str::parse).transpose();
    number.with_context(|| format!("a mutant's `{label}` line must contain a number"))
}

/// Reports every mutant whose patch no longer applies.
pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    let mut problems = Vec::new();
    for patch in patches(root)? {
        let mut applies = check_one(&patch, root, "--exclude")?;
        if changes_library(&patch)? {
            let directory = root.join("target/mutants/library");
            copy_library(root, &directory)?;
            applies &= check_one(&patch, &directory, "--include")?;
        }
        if !applies {
            let name = patch.file_name().unwrap_or_default().to_string_lossy();
            problems.push(format!(
                "crates/sim/mutants/{name} no longer applies: regenerate the patch"
            ));
        }
    }
    Ok(problems)
}

/// Returns whether a patch applies in a directory. `part` is `--include` or `--exclude`, and selects or omits the
/// changes to the Raft library.
fn check_one(patch: &Path, directory: &Path, part: &str) -> anyhow::Result<bool> {
    let checked = Command::new("git")
        .args(["apply", "--check", part, VENDORED_FILES])
        .arg(patch)
        // Stop git from treating the copy of the library as part of the enclosing repository.
        .env("GIT_CEILING_DIRECTORIES", directory.parent().unwrap_or(directory))
        .current_dir(directory)
        .output()?;
    Ok(checked.status.success())
}

fn changes_library(patch: &Path) -> anyhow::Result<bool> {
    let text = std::fs::read_to_string(patch).with_context(|| patch.display().to_string())?;
    Ok(text.contains(&format!("+++ b/{LIBRARY}/")))
}

fn copy_library(root: &Path, tree: &Path) -> anyhow::Result<()> {
    let to = tree.join(LIBRARY);
    if to.exists() {
        std::fs::remove_dir_all(&to)?;
    }
    std::fs::create_dir_all(to.parent().unwrap_or(tree))?;
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let metadata = Command::new(cargo)
        .args(["metadata", "--format-version", "1"])
        .current_dir(root)
        .output()?;
    let metadata = String::from_utf8(metadata.stdout)?;
    let mut paths = metadata.split('"').filter_map(|text| text.strip_suffix("/Cargo.toml"));
    let from = paths.find(|path| path.contains("/openraft-0"));
    let from = from.context("cargo metadata does not list the source of openraft")?;
    let copied = Command::new("cp").arg("-r").arg(from).arg(&to).status()?;
    anyhow::ensure!(copied.success(), "{from} could not be copied to {}", to.display());
    Ok(())
}

fn patches(root: &Path) -> anyhow::Result<Vec<PathBuf>> {
    files(&root.join("crates/sim/mutants"))
}

fn files(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(directory).with_context(|| directory.display().to_string())?;
    let mut files: Vec<PathBuf> = entries.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<_>>()?;
    files.sort();
    Ok(files)
}

/// Resets `tree` to the current commit. This removes the previous mutant's changes, and leaves other files untouched so
/// that they are not rebuilt.
fn copy(root: &Path, tree: &Path) -> anyhow::Result<()> {
    let git = |arguments: &[&str], what: &Path| -> anyhow::Result<()> {
        let done = Command::new("git")
            .args(arguments)
            .arg(what)
            .current_dir(root)
            .status()?;
        if !done.success() {
            bail!(
                "the tree could not be copied to {}: git {}",
                tree.display(),
                arguments.join(" ")
            );
        }
        Ok(())
    };
    if !tree.join(".git").exists() {
        git(&["clone", "--quiet", "--shared", "."], tree)?;
    }
    let copy = tree.to_string_lossy().into_owned();
    git(&["-C", &copy, "fetch", "--quiet"], root)?;
    git(&["-C", &copy, "clean", "--quiet", "--force", "-d"], Path::new("."))?;
    git(&["-C", &copy, "reset", "--quiet", "--hard"], Path::new("FETCH_HEAD"))
}

fn apply(tree: &Path, patch: &Path) -> anyhow::Result<()> {
    let applied = Command::new("git").arg("apply").arg(patch).current_dir(tree).status()?;
    if !applied.success() {
        bail!(
            "{} no longer applies: regenerate the patch, or delete it if its bug is no longer possible",
            patch.display()
        );
    }
    Ok(())
}

fn build(root: &Path, tree: &Path) -> anyhow::Result<()> {
    let mut build = cargo_sharing_dependencies(root, tree, Sources::Mutant);
    // The example enables the features of dev-dependencies, with which the tests have compiled the dependencies.
    build.args([
        "build",
        "--quiet",
        "--workspace",
        "--bin",
        "sim",
        "--example",
        "call_cost",
    ]);
    if !build.env("CARGO_INCREMENTAL", "1").status()?.success() {
        bail!("the mutant does not compile");
    }
    Ok(())
}

/// Returns the first violation.
fn is_found(tree: &Path, name: &str, patch: &str) -> anyhow::Result<Option<String>> {
    let seed_limit = number(patch, "Seeds:")?;
    let violation = |arguments: &[&str]| first_violation(tree, name, arguments);
    if let (None, Some(name)) = (seed_limit, field(patch, "Scenario:")) {
        let file = tree.join(format!("crates/sim/scenarios/{name}.txt"));
        anyhow::ensure!(file.exists(), "the mutant's scenario {name} does not exist");
        if let Some(found) = violation(&["scenario", &file.to_string_lossy()])? {
            return Ok(Some(found));
        }
    }
    let suite = suite(patch);
    let seeds = seed_limit.unwrap_or(SEEDS);
    if let Some(known) = number(patch, "Known seed:")?.filter(|it| (1..=seeds).contains(it))
        && let Some(found) = violation(&["--suite", suite, "--first", &known.to_string(), "--seeds", "1"])?
    {
        return Ok(Some(found));
    }
    let by_seed = violation(&["--suite", suite, "--seeds", &seeds.to_string()])?;
    if by_seed.is_some() || seed_limit.is_some() {
        return Ok(by_seed);
    }
    let scenarios = files(&tree.join("crates/sim/scenarios"))?;
    let scenarios: Vec<&str> = scenarios.iter().filter_map(|path| path.to_str()).collect();
    violation(&[&["scenario"], &scenarios[..]].concat())
}

/// Fails if `violation` is that of a seed that also fails in the shared build without a mutant.
fn require_passing_seed(tree: &Path, patch: &str, violation: &str) -> anyhow::Result<()> {
    if let Some((seed, _)) = violation.strip_prefix("seed ").and_then(|rest| rest.split_once(':'))
        && let Some(found) = first_violation(tree, "", &["--suite", suite(patch), "--first", seed, "--seeds", "1"])?
    {
        bail!("the suite {} fails without a mutant: {found}", suite(patch));
    }
    Ok(())
}

fn suite(patch: &str) -> &str {
    field(patch, "Suite:").unwrap_or("general")
}

/// Runs the simulator with the mutant `name`.
fn first_violation(tree: &Path, name: &str, arguments: &[&str]) -> anyhow::Result<Option<String>> {
    let output = Command::new(tree.join("target/debug/sim"))
        .env(combine::VARIABLE, name)
        .args(arguments)
        .output()?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    Ok(stdout.lines().find(|line| is_violation(line)).map(str::to_owned))
}

/// Returns whether a line of the simulator's output reports a failing seed, a failing scenario, or a scenario whose
/// output differs from its recording.
fn is_violation(line: &str) -> bool {
    let of_seed = line.starts_with("seed ") && line.contains(": ");
    of_seed || line.contains(": VIOLATION: ") || line.contains(": the output differs from the recorded output")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_limit_comes_from_description() {
        let seed_limit = |patch| number(patch, "Seeds:");
        assert_eq!(seed_limit("A bug.\nSeeds: 300\n\ndiff --git a b\n").unwrap(), Some(300));
        assert_eq!(seed_limit("A bug.\n\ndiff --git a b\nSeeds: 300\n").unwrap(), None);
        assert!(seed_limit("Seeds: many\n").is_err());
    }
}
