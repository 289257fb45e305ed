//! The SDK's sources, which are bundled in this binary. `app new` writes them into the new project, so that it builds
//! with only a Rust toolchain.

use anyhow::Context;
use toml::{Table, Value};

/// Embeds SDK source files, each paired with its path relative to the SDK.
macro_rules! sources {
    ($($path:literal),* $(,)?) => { [$(($path, include_str!(concat!("../../../bundled/sdk/", $path)))),*] };
}

/// All SDK files except `Cargo.toml`.
const SOURCES: [(&str, &str); 34] = sources![
    "src/application.rs",
    "src/base64.rs",
    "src/blob.rs",
    "src/call.rs",
    "src/call_result.rs",
    "src/caller.rs",
    "src/context.rs",
    "src/guest/append.rs",
    "src/guest/arena.rs",
    "src/guest/calls.rs",
    "src/guest/imports.rs",
    "src/guest/messages.rs",
    "src/guest/mod.rs",
    "src/guest/reader.rs",
    "src/group.rs",
    "src/host.rs",
    "src/index.rs",
    "src/input.rs",
    "src/json.rs",
    "src/lib.rs",
    "src/migrations/aggregates.rs",
    "src/migrations/keys.rs",
    "src/migrations/mod.rs",
    "src/migrations/parts.rs",
    "src/named.rs",
    "src/output.rs",
    "src/scan.rs",
    "src/table.rs",
    "src/testing/mod.rs",
    "src/testing/calls.rs",
    "src/testing/indexes.rs",
    "src/testing/schemas.rs",
    "src/timer.rs",
    "src/unknown.rs",
];

/// Returns the SDK's files, with their paths relative to its directory.
///
/// # Errors
/// Fails if the embedded Cargo manifests cannot be parsed, which a test rules out.
pub fn files() -> anyhow::Result<Vec<(&'static str, String)>> {
    let mut files = vec![("Cargo.toml", manifest()?)];
    files.extend(SOURCES.iter().map(|(path, text)| (*path, (*text).to_owned())));
    Ok(files)
}

/// Returns the SDK's `Cargo.toml`, with the values that it inherits from the workspace inlined.
fn manifest() -> anyhow::Result<String> {
    let mut manifest: Table = include_str!("../../../bundled/sdk/package.toml").parse()?;
    let root: Table = include_str!("../../../bundled/sdk/workspace.toml").parse()?;
    let workspace = root
        .get("workspace")
        .and_then(Value::as_table)
        .context("no workspace")?;
    manifest.remove("lints");
    for part in ["package", "dependencies"] {
        let shared = workspace.get(part).and_then(Value::as_table);
        let fields = manifest.get_mut(part).and_then(Value::as_table_mut);
        for (name, value) in fields.into_iter().flatten() {
            if value.get("workspace").is_some() {
                let written = shared.and_then(|shared| shared.get(name));
                let written = written.with_context(|| format!("the workspace has no {name}"))?.clone();
                *value = match value.get("features").cloned() {
                    Some(features) => with_features(written, features),
                    None => written,
                };
            }
        }
    }
    Ok(toml::to_string(&manifest)?)
}

/// Adds this crate's own features to a workspace dependency.
fn with_features(dependency: Value, features: Value) -> Value {
    let mut whole = match dependency {
        Value::Table(table) => table,
        version => Table::from_iter([("version".to_owned(), version)]),
    };
    whole.insert("features".to_owned(), features);
    Value::Table(whole)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::{Path, PathBuf};

    use super::*;

    fn sources(directory: &Path, found: &mut BTreeSet<PathBuf>) {
        for entry in std::fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                sources(&path, found);
            } else {
                found.insert(path);
            }
        }
    }

    #[test]
    fn all_sdk_sources_are_bundled() {
        let sdk = Path::new(env!("CARGO_MANIFEST_DIR")).join("../sdk");
        let mut there = BTreeSet::new();
        sources(&sdk.join("src"), &mut there);
        let client_state = SOURCES.iter().map(|(path, _)| sdk.join(path));
        assert_eq!(there, client_state.collect());
    }

    #[test]
    fn bundled_manifest_needs_no_workspace() {
        let manifest = manifest().unwrap();
        assert!(!manifest.contains("workspace"), "{manifest}");
        let manifest: Table = manifest.parse().unwrap();
        assert_eq!(manifest["package"]["name"].as_str(), Some("seachange-sdk"));
        assert_eq!(
            manifest["dependencies"]["serde"]["features"][0].as_str(),
            Some("derive")
        );
    }
}
