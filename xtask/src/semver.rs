//! Compares the supported Rust API (`docs/reference/compatibility.md`) with the latest release, using cargo-semver-checks.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::peers::{cargo, run_checked};
use crate::prerequisites::skip;
use crate::{releases, repository};

const TOOL: &str = "cargo-semver-checks";
/// The libraries that have a supported API.
const LIBRARIES: [&str; 5] = ["sdk", "client", "environment", "credentials", "seachange"];
/// Files of the release whose exports are only partly supported, with the beginnings of the supported statements.
const PARTLY_SUPPORTED: [(&str, &[&str]); 4] = [
    (
        "crates/environment/src/lib.rs",
        &["pub mod real;", "pub use clock::", "pub use current::"],
    ),
    ("crates/environment/src/real/mod.rs", &[]),
    (
        "crates/credentials/src/lib.rs",
        &[
            "pub use files::",
            "pub use network::",
            "pub use tls_reloader::",
            "pub use token_file::",
        ],
    ),
    (
        "crates/seachange/src/lib.rs",
        &["pub use host::", "pub use machine::", "pub use server::"],
    ),
];

/// Checks the named libraries, or all of them. Fails on any change that a minor release may not make.
pub fn run(root: &Path, names: &[String]) -> anyhow::Result<()> {
    let mut libraries: Vec<&str> = names.iter().map(|name| name.trim_start_matches("seachange-")).collect();
    ensure!(
        libraries.iter().all(|library| LIBRARIES.contains(library)),
        "usage: cargo xtask semver [{}]...",
        LIBRARIES.join(" | ")
    );
    if libraries.is_empty() {
        libraries.extend(LIBRARIES);
    }
    if Command::new(TOOL).arg("--version").output().is_err() {
        return skip(
            "semver",
            format!("{TOOL} was not found. Run `cargo install --locked {TOOL}`."),
        );
    }
    let Some(baseline) = releases::LATEST.check_out(root, &root.join("target/semver"))? else {
        return Ok(());
    };
    for (path, supported) in PARTLY_SUPPORTED {
        let source = repository::read(&baseline.directory, path)?;
        fs::write(baseline.directory.join(path), hide_unsupported(&source, supported))?;
    }
    let mut problems = Vec::new();
    for library in libraries {
        eprintln!("semver: {library}");
        let released = describe(root, baseline.cargo(), &baseline.directory, library)?;
        let current = describe_current(root, library)?;
        let mut check = Command::new(TOOL);
        check.args(["semver-checks", "--release-type", "minor"]);
        check.arg("--baseline-rustdoc").arg(released);
        check.arg("--current-rustdoc").arg(current);
        if !check.status()?.success() {
            let version = releases::LATEST.version;
            problems.push(format!("{library} failed the comparison with {version}"));
        }
    }
    repository::report("semver", &problems)
}

/// Marks the other exports of a file `#[doc(hidden)]`, which cargo-semver-checks does not count as public API.
fn hide_unsupported(source: &str, supported: &[&str]) -> String {
    let mark = |line: &str| {
        let is_export = line.starts_with("pub mod ") || line.starts_with("pub use ");
        let is_hidden = is_export && !supported.iter().any(|start| line.starts_with(start));
        format!("{}{line}\n", if is_hidden { "#[doc(hidden)] " } else { "" })
    };
    source.lines().map(mark).collect()
}

/// Writes rustdoc's JSON for a library of the working tree, and returns its path.
///
/// The tool does not follow re-exports into other crates. The types that release 0.4.0 defined in `seachange` are now at
/// the root of `server`, so that crate is compared under the released name.
fn describe_current(root: &Path, library: &str) -> anyhow::Result<PathBuf> {
    if library != "seachange" {
        return describe(root, cargo(root), root, library);
    }
    let path = describe(root, cargo(root), root, "server")?;
    let mut description = serde_json::from_slice(&fs::read(&path)?)?;
    rename_crate(&mut description, library).context("rustdoc's JSON has no root module")?;
    let renamed = path.with_extension("renamed.json");
    fs::write(&renamed, description.to_string())?;
    Ok(renamed)
}

/// Changes the name of the root module, with which the tool begins every importable path. Its items also stay
/// importable through a submodule with the old name, as they do through `pub use ::server`.
fn rename_crate(description: &mut Value, name: &str) -> Option<()> {
    let root = description.get("root")?.as_u64()?;
    let index = description.get_mut("index")?.as_object_mut()?;
    // rustdoc numbers its items from zero, so this id is unused.
    let id = u32::MAX;
    let module = index.get_mut(&root.to_string())?;
    let mut submodule = module.clone();
    *submodule.get_mut("id")? = id.into();
    *submodule.pointer_mut("/inner/module/is_crate")? = false.into();
    *module.get_mut("name")? = name.into();
    module
        .pointer_mut("/inner/module/items")?
        .as_array_mut()?
        .push(id.into());
    index.insert(id.to_string(), submodule);
    Some(())
}

/// Writes rustdoc's JSON for a library and returns its path.
///
/// cargo-semver-checks could do this itself, but it would ignore `Cargo.lock` and compile every dependency twice for
/// each library.
fn describe(root: &Path, mut cargo: Command, workspace: &Path, library: &str) -> anyhow::Result<PathBuf> {
    let manifest = format!("crates/{library}/Cargo.toml");
    cargo.args(["doc", "--quiet", "--lib", "--no-deps", "--manifest-path", &manifest]);
    cargo.env("CARGO_TARGET_DIR", workspace.join("target"));
    run_checked(cargo.env("RUSTDOC", root.join("xtask/rustdoc-json")), "rustdoc")?;
    Ok(workspace.join(format!("target/doc/{library}.json")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renamed_crate_keeps_its_name_as_a_module() {
        let module = |id: u32, name: &str, items: &[u32]| {
            let inner = serde_json::json!({"module": {"is_crate": id == 7, "items": items}});
            serde_json::json!({"id": id, "name": name, "inner": inner})
        };
        let mut description = serde_json::json!({"root": 7, "index": {"7": module(7, "server", &[1])}});
        assert_eq!(rename_crate(&mut description, "seachange"), Some(()));
        let index = &description["index"];
        assert_eq!(index["7"], module(7, "seachange", &[1, u32::MAX]));
        assert_eq!(index[u32::MAX.to_string()], module(u32::MAX, "server", &[1]));
        assert_eq!(rename_crate(&mut serde_json::json!({"root": 7}), "seachange"), None);
    }

    #[test]
    fn only_unsupported_exports_are_hidden() {
        let source = "mod disk;\npub mod real;\npub use disk::Disk;\npub struct Environment;\n";
        assert_eq!(
            hide_unsupported(source, &["pub mod real;"]),
            "mod disk;\npub mod real;\n#[doc(hidden)] pub use disk::Disk;\npub struct Environment;\n"
        );
    }
}
