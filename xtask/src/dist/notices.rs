//! Collects the license notices of the third-party code in the binary and in the example applications.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde_json::Value;

use super::TARGET;
use super::programs::{self, command, output};
use super::release::Release;
use crate::peers::cargo;
use crate::repository;

const INTRODUCTION: &str = "\
Third-party notices

Seachange contains the software listed in this file. The notices of the Rust standard library are in
RUST-NOTICES.html. Packages that have the same license text are listed together, above that text.
";

/// Notices that other tools generate, or that are maintained next to the code, each with its heading.
const OTHER_NOTICES: [(&str, &str); 4] = [
    ("The web console", "crates/edge/src/console/assets/LICENSES.txt"),
    ("The module documents.wasm", "apps/documents/NOTICE.md"),
    ("The module transform.wasm", "apps/transform/NOTICE.md"),
    (
        "The runtime of TypeScript applications",
        "sdk/typescript/runtime/NOTICE.md",
    ),
];

/// The standard texts for crates that contain no license file. The first license that a crate offers is used.
const STANDARD_TEXTS: [(&str, &[&str]); 4] = [
    (
        "Apache-2.0 WITH LLVM-exception",
        &["LICENSE", "deploy/licenses/LLVM-exception.txt"],
    ),
    ("Apache-2.0", &["LICENSE"]),
    ("MIT", &["deploy/licenses/MIT.txt"]),
    ("0BSD", &["deploy/licenses/0BSD.txt"]),
];

pub struct Notices {
    /// The notices of all crates and npm packages.
    pub text: String,
    /// The file in which the toolchain has the notices of the standard library.
    pub standard_library: PathBuf,
}

pub fn collect(release: &Release) -> anyhow::Result<Notices> {
    let root = &release.root;
    let metadata = ["metadata", "--locked", "--all-features", "--format-version", "1"];
    let metadata: Value = serde_json::from_str(&output(cargo(root).args(metadata))?)?;
    let packages = metadata["packages"].as_array().context("cargo listed no packages")?;
    let mut users_by_text: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (name, version) in shipped_crates(root)? {
        let is_same = |package: &&Value| package["name"] == name && package["version"] == version;
        let package = packages.iter().find(is_same);
        let package = package.with_context(|| format!("cargo metadata does not list {name} {version}"))?;
        // The workspace's own crates have no source.
        if !package["source"].is_null() {
            let found = notices_of(root, package);
            for (user, text) in found.with_context(|| format!("no license notice for {name} {version}"))? {
                users_by_text.entry(text.trim().to_owned()).or_default().insert(user);
            }
        }
    }

    let mut sections = Vec::new();
    for (text, users) in users_by_text {
        sections.push((Vec::from_iter(users).join("\n"), text));
    }
    sections.sort();
    for (heading, path) in OTHER_NOTICES {
        sections.push((heading.to_owned(), repository::read(root, path)?));
    }
    let rule = "=".repeat(80);
    let mut text = INTRODUCTION.to_owned();
    for (heading, body) in sections {
        text += &format!("\n{rule}\n{heading}\n{rule}\n\n{}\n", body.trim());
    }
    let standard_library = standard_library_notices(root)?;
    Ok(Notices { text, standard_library })
}

/// Returns the names and versions of the crates that are compiled into the binary or into a module in `apps`.
fn shipped_crates(root: &Path) -> anyhow::Result<BTreeSet<(String, String)>> {
    let tree = |target: &str| {
        let mut tree = cargo(root);
        tree.args(["tree", "--locked", "--edges", "normal", "--prefix", "none"])
            .args(["--color", "never", "--target", target]);
        tree
    };
    let mut modules = tree("wasm32-unknown-unknown");
    for path in repository::files(&root.join("apps"))? {
        if let Some(application) = path.strip_suffix("/Cargo.toml") {
            modules.args(["--package", application]);
        }
    }
    let listing = output(tree(TARGET).args(["--package", "seachange"]))? + &output(modules.arg("--all-features"))?;
    let crates = listing.lines().filter_map(|line| {
        let mut words = line.split(' ');
        Some((words.next()?.to_owned(), words.next()?.strip_prefix('v')?.to_owned()))
    });
    Ok(crates.collect())
}

/// Returns the license texts of a crate, each with a line that identifies the crate.
fn notices_of(root: &Path, package: &Value) -> anyhow::Result<Vec<(String, String)>> {
    let field = |name: &str| package[name].as_str().unwrap_or_default();
    let title = format!("{} {} ({})", field("name"), field("version"), field("license"));
    let directory = Path::new(field("manifest_path")).parent().context("no directory")?;
    let mut notices = Vec::new();
    let mut has_own_license = false;
    for path in repository::files(directory)? {
        if is_license_file(&path) || path == field("license_file") {
            // A file in another directory covers only the code that the crate has copied from elsewhere.
            has_own_license |= !path.contains('/') || path.to_lowercase().starts_with("licenses/");
            let text = String::from_utf8_lossy(&programs::read(&directory.join(&path))?).replace('\r', "");
            notices.push((format!("{title}, {path}"), text));
        }
    }
    if !has_own_license {
        let mut text = String::new();
        for path in standard_text(field("license"))? {
            text += &(repository::read(root, path)? + "\n");
        }
        let authors = package["authors"].as_array().into_iter().flatten();
        let mut authors = authors.filter_map(Value::as_str).collect::<Vec<_>>().join(", ");
        if authors.is_empty() {
            authors = format!("the authors of {}", field("name"));
        }
        let user = format!("{title}, by {authors}; the crate has no license file, so this is the standard text");
        notices.push((user, text));
    }
    Ok(notices)
}

fn is_license_file(path: &str) -> bool {
    const PREFIXES: [&str; 6] = ["license", "licence", "unlicense", "copying", "copyright", "notice"];
    let path = path.to_lowercase();
    let is_named = |part: &str| PREFIXES.iter().any(|prefix| part.starts_with(prefix));
    path.split('/').any(is_named) && !path.ends_with(".rs")
}

/// Returns the files with the text of one license that an SPDX expression allows.
fn standard_text(expression: &str) -> anyhow::Result<&'static [&'static str]> {
    let choices = expression.replace('/', " OR ");
    let is_offered = |license: &str| choices.split(" OR ").any(|choice| choice.trim() == license);
    let found = STANDARD_TEXTS.iter().find(|(license, _)| is_offered(license));
    let found = found.filter(|_| !expression.contains(" AND "));
    let (_, files) = found.with_context(|| {
        format!("the crate has no license file: add the text of {expression:?} to deploy/licenses and STANDARD_TEXTS")
    })?;
    Ok(files)
}

fn standard_library_notices(root: &Path) -> anyhow::Result<PathBuf> {
    let sysroot = output(command("rustc").args(["--print", "sysroot"]).current_dir(root))?;
    let path = Path::new(sysroot.trim()).join("share/doc/rust/COPYRIGHT-library.html");
    ensure!(
        path.exists(),
        "cannot include the notices of the standard library, because {} does not exist: use a toolchain from rustup",
        path.display()
    );
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn license_files_are_recognized() {
        for path in ["LICENSE-MIT", "NOTICE.txt", "LICENSES/MIT.txt", "vendor/fiat/LICENSE"] {
            assert!(is_license_file(path), "{path}");
        }
        for path in ["README.md", "src/gc/copying.rs"] {
            assert!(!is_license_file(path), "{path}");
        }
    }

    #[test]
    fn standard_text_must_satisfy_the_expression() {
        assert_eq!(standard_text("MIT/Apache-2.0").unwrap(), ["LICENSE"]);
        assert_eq!(standard_text("Apache-2.0 WITH LLVM-exception").unwrap().len(), 2);
        for expression in ["", "MIT-0", "Zlib", "MIT AND Zlib", "Zlib AND (ISC OR MIT OR 0BSD)"] {
            assert!(standard_text(expression).is_err(), "{expression}");
        }
    }
}
