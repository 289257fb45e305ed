//! The workspace's test executables, and the Cargo commands that build a selection of them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde_json::Value;

use crate::arrows::WORKSPACE_HACK;
use crate::peers::{cargo, output_of};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    Library,
    Binary(String),
    Integration(String),
}

/// A target that Cargo compiles into a test executable.
#[derive(Debug, Clone)]
pub struct Target {
    pub package: String,
    pub kind: Kind,
    /// The package's directory.
    pub directory: PathBuf,
    /// The crate's root file.
    pub source: PathBuf,
}

impl Target {
    /// Parses a target of `cargo metadata`.
    fn parse(package: &Value, target: &Value) -> anyhow::Result<Target> {
        let name = field(target, "/name")?.to_owned();
        let manifest = Path::new(field(package, "/manifest_path")?);
        Ok(Target {
            package: field(package, "/name")?.to_owned(),
            kind: match field(target, "/kind/0")? {
                "test" => Kind::Integration(name),
                "bin" => Kind::Binary(name),
                _ => Kind::Library,
            },
            directory: manifest.parent().context("a manifest has no directory")?.to_owned(),
            source: field(target, "/src_path")?.into(),
        })
    }

    /// Returns the package's directory and the target, as in `node/cluster` or `node/lib`.
    pub fn suite(&self) -> String {
        let target = match &self.kind {
            Kind::Library => "lib",
            Kind::Binary(_) => "bin",
            Kind::Integration(name) => name,
        };
        format!("{}/{target}", self.directory.file_name().unwrap_or_default().display())
    }
}

pub fn field<'a>(object: &'a Value, pointer: &str) -> anyhow::Result<&'a str> {
    let value = object.pointer(pointer).and_then(Value::as_str);
    value.with_context(|| format!("Cargo's output lacks {pointer}"))
}

/// Returns the targets that `cargo test --workspace` tests.
pub fn all(root: &Path) -> anyhow::Result<Vec<Target>> {
    let metadata = output_of(cargo(root).args(["metadata", "--no-deps", "--format-version=1"]))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let mut found = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        for target in package["targets"].as_array().into_iter().flatten() {
            if target["test"] == true {
                found.push(Target::parse(package, target)?);
            }
        }
    }
    Ok(found)
}

/// Returns the arguments of each `cargo test` that is needed to build `targets`.
///
/// Libraries get their own command, because `--lib` applies to every selected package.
pub fn selections(targets: &[&Target]) -> Vec<Vec<String>> {
    let (libraries, others): (Vec<&Target>, _) = targets.iter().partition(|target| target.kind == Kind::Library);
    let groups = [libraries, others].into_iter().filter(|group| !group.is_empty());
    groups.map(|group| selection(&group)).collect()
}

fn selection(targets: &[&Target]) -> Vec<String> {
    let mut arguments = BTreeSet::from([format!("--package={WORKSPACE_HACK}")]);
    for target in targets {
        arguments.insert(format!("--package={}", target.package));
        arguments.insert(match &target.kind {
            Kind::Library => "--lib".to_owned(),
            Kind::Binary(name) => format!("--bin={name}"),
            Kind::Integration(name) => format!("--test={name}"),
        });
    }
    arguments.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integration_test_does_not_select_its_library() {
        let targets = all(&crate::repository::root()).unwrap();
        let find = |suite| targets.iter().find(|target| target.suite() == suite).unwrap();
        assert_eq!(
            selections(&[find("machine/lib"), find("node/cluster")]),
            [
                ["--lib", "--package=seachange-machine", "--package=workspace-hack"],
                ["--package=seachange-node", "--package=workspace-hack", "--test=cluster"],
            ]
        );
    }
}
