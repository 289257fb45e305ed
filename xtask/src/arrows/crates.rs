//! Checks every `Cargo.toml` against the allow-list of dependencies. Dev-dependencies are not restricted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context;
use toml::{Table, Value};

use crate::repository;

/// The workspace's crates, each with the workspace crates on which it may depend.
const WORKSPACE_CRATES: [(&str, &[&str]); 20] = [
    ("machine", &["record-batch"]),
    ("environment", &[]),
    ("store", &["machine", "environment", "record-batch"]),
    ("host", &["machine", "sdk", "environment", "json"]),
    ("node", &["machine", "store", "host", "client", "environment"]),
    (
        "edge",
        &["machine", "client", "credentials", "kafka", "environment", "json"],
    ),
    ("kafka", &["machine", "record-batch"]),
    ("credentials", &["environment", "json"]),
    ("client", &["credentials", "environment", "json", "record-batch"]),
    ("json", &[]),
    ("objects", &["environment"]),
    ("record-batch", &[]),
    ("sdk", &[]),
    (
        "server",
        &[
            "machine",
            "environment",
            "store",
            "host",
            "node",
            "edge",
            "client",
            "credentials",
            "json",
            "kafka",
            "objects",
        ],
    ),
    (
        "seachange",
        &[
            "machine",
            "environment",
            "store",
            "host",
            "node",
            "edge",
            "client",
            "credentials",
            "json",
            "kafka",
            "objects",
            "server",
        ],
    ),
    (
        "sim",
        &[
            "machine",
            "environment",
            "store",
            "host",
            "node",
            "edge",
            "client",
            "credentials",
            "kafka",
            "sdk",
            "server",
            "sim-world",
        ],
    ),
    // A separate crate, because the tests of `node` use it, and `sim` depends on `node`.
    ("sim-world", &["machine", "environment", "store"]),
    ("xtask", &[]),
    ("workspace-hack", &[]),
    // Every crate under apps/.
    ("apps", &["sdk"]),
];

/// Third-party crates on which only the listed workspace crates may depend. `machine` has a separate, complete list.
const RESTRICTED_CRATES: [(&str, &[&str]); 9] = [
    ("openraft", &["node"]),
    ("wasmtime", &["host"]),
    ("wasmparser", &["host"]),
    ("fjall", &["store"]),
    ("lsm-tree", &["store"]),
    ("object_store", &["objects"]),
    ("age", &["objects"]),
    ("axum", &["edge"]),
    ("rustls", &["credentials"]),
];

/// The complete list of allowed dependencies of `machine`. None of them uses a clock, socket, file or thread.
const MACHINE_MAY_USE: [&str; 8] = [
    "bytes",
    "record-batch",
    "rpds",
    "serde_json",
    "sha2",
    "smallvec",
    "thiserror",
    "xxhash-rust",
];

pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    let workspace = parse(root, "Cargo.toml")?;
    let packages = packages(&workspace);
    let mut problems = Vec::new();
    for path in repository::files(root)? {
        let Some(name) = crate_of(&path) else { continue };
        let manifest = parse(root, &path)?;
        problems.extend(check_crate(name, &path, &used(&manifest, &packages)));
    }
    Ok(problems)
}

/// Returns the name in [`WORKSPACE_CRATES`] of the crate whose manifest is at `path`.
fn crate_of(path: &str) -> Option<&str> {
    let parts: Vec<&str> = path.split('/').collect();
    match parts[..] {
        ["crates", name, "Cargo.toml"] => Some(name),
        ["apps", _, "Cargo.toml"] => Some("apps"),
        ["xtask", "Cargo.toml"] => Some("xtask"),
        _ => None,
    }
}

fn check_crate(name: &str, path: &str, used: &BTreeSet<String>) -> Vec<String> {
    let Some((_, allowed)) = WORKSPACE_CRATES.iter().find(|(ours, _)| *ours == name) else {
        return vec![format!(
            "{path}: crate {name} is not in the allow-list: add its allowed dependencies to \
                 xtask/src/arrows/crates.rs, and explain why it cannot be a module"
        )];
    };
    let mut problems = Vec::new();
    for other in used {
        if WORKSPACE_CRATES.iter().any(|(ours, _)| ours == other) && !allowed.contains(&other.as_str()) {
            problems.push(format!(
                "{path}: {name} may not use {other} (it may use: {})",
                listed(allowed)
            ));
        }
        if let Some((_, users)) = RESTRICTED_CRATES.iter().find(|(theirs, _)| theirs == other)
            && !users.contains(&name)
        {
            problems.push(format!(
                "{path}: {name} may not use {other}; only {} may",
                listed(users)
            ));
        }
        if name == "machine" && !MACHINE_MAY_USE.contains(&other.as_str()) {
            problems.push(format!(
                "{path}: machine may not use {other}: it is deterministic, and may use {} only",
                listed(&MACHINE_MAY_USE)
            ));
        }
    }
    problems
}

fn listed(names: &[&str]) -> String {
    if names.is_empty() {
        "no workspace crates".to_owned()
    } else {
        names.join(", ")
    }
}

/// Maps each key in the workspace's dependencies, which may be an alias, to its package name.
fn packages(workspace: &Table) -> BTreeMap<String, String> {
    let shared = workspace
        .get("workspace")
        .and_then(|workspace| workspace.get("dependencies"))
        .and_then(Value::as_table);
    shared.map_or_else(BTreeMap::new, |table| {
        table
            .iter()
            .map(|(key, value)| (key.clone(), package_of(key, value)))
            .collect()
    })
}

fn package_of(key: &str, value: &Value) -> String {
    value.get("package").and_then(Value::as_str).unwrap_or(key).to_owned()
}

/// Returns a crate's dependencies, excluding dev-dependencies. The `seachange-` prefix is removed.
fn used(manifest: &Table, packages: &BTreeMap<String, String>) -> BTreeSet<String> {
    let mut tables = vec![manifest];
    if let Some(Value::Table(targets)) = manifest.get("target") {
        tables.extend(targets.values().filter_map(Value::as_table));
    }
    let kinds = ["dependencies", "build-dependencies"];
    let lists = tables
        .iter()
        .flat_map(|table| kinds.iter().filter_map(|kind| table.get(*kind)));
    let found = lists.filter_map(Value::as_table).flatten();
    found
        .map(|(key, value)| {
            let package = match packages.get(key) {
                Some(package) if value.get("workspace").is_some() => package.clone(),
                _ => package_of(key, value),
            };
            package.strip_prefix("seachange-").unwrap_or(&package).to_owned()
        })
        .collect()
}

fn parse(root: &Path, path: &str) -> anyhow::Result<Table> {
    repository::read(root, path)?
        .parse()
        .with_context(|| format!("{path} is not valid TOML"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(name: &str, manifest: &str) -> Vec<String> {
        let workspace =
            "[workspace.dependencies]\nnode = { package = \"seachange-node\", path = \"x\" }\nfjall = \"3\"";
        let packages = packages(&workspace.parse().unwrap());
        check_crate(name, "Cargo.toml", &used(&manifest.parse().unwrap(), &packages))
    }

    #[test]
    fn forbidden_dependency_is_found_under_any_name() {
        for manifest in [
            "[dependencies]\nnode.workspace = true",
            "[dependencies]\nother = { package = \"seachange-node\", path = \"../node\" }",
            "[target.'cfg(unix)'.dependencies]\nseachange-node = { path = \"../node\" }",
            "[build-dependencies]\nnode.workspace = true",
        ] {
            assert_eq!(problems("edge", manifest).len(), 1, "{manifest}");
        }
        assert_eq!(
            problems("edge", "[dev-dependencies]\nnode.workspace = true"),
            Vec::<String>::new()
        );
        assert_eq!(
            problems("sim", "[dependencies]\nnode.workspace = true"),
            Vec::<String>::new()
        );
    }

    #[test]
    fn restricted_dependencies_are_rejected_elsewhere() {
        assert_eq!(problems("edge", "[dependencies]\nopenraft = \"1\"").len(), 1);
        assert_eq!(
            problems("node", "[dependencies]\nopenraft = \"1\""),
            Vec::<String>::new()
        );
        assert_eq!(problems("machine", "[dependencies]\ntokio = \"1\"").len(), 1);
        assert_eq!(problems("apps", "[dependencies]\nseachange-machine = \"1\"").len(), 1);
    }

    #[test]
    fn new_crate_requires_allow_list_entry() {
        let found = problems("attic", "");
        assert!(
            found[0].contains("attic") && found[0].contains("xtask/src/arrows/crates.rs"),
            "{found:?}"
        );
    }
}
