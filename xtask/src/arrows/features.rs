//! Checks that selecting `workspace-hack` enables the same features as selecting the whole workspace.

use std::collections::BTreeSet;
use std::path::Path;

use crate::peers::{cargo, output_of};

/// The package that is selected along with others, so that they reuse the dependencies of `cargo test --workspace`.
pub const WORKSPACE_HACK: &str = "workspace-hack";

pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    let tree = |selection: &str| {
        let mut tree = cargo(root);
        tree.args([
            "tree",
            "--quiet",
            "--color=never",
            "--edges=normal,build,dev",
            "--prefix=none",
        ]);
        output_of(tree.args(["--format={p} [{f}]", selection]))
    };
    let missing = missing(&tree("--workspace")?, &tree(&format!("--package={WORKSPACE_HACK}"))?);
    let problem = |package| {
        format!(
            "crates/{WORKSPACE_HACK}/Cargo.toml: the workspace's tests use {package}, but this package does not: add \
             the dependency that enables those features"
        )
    };
    Ok(missing.iter().map(problem).collect())
}

/// Returns the lines of the workspace's tree that the other tree lacks. A member that is absent there does not count,
/// because the tests of no other package need it.
fn missing(workspace: &str, hack: &str) -> Vec<String> {
    let lines = |tree: &str| {
        let packages = tree.lines().filter(|line| !line.is_empty());
        BTreeSet::from_iter(packages.map(|line| line.trim_end_matches(" (*)").to_owned()))
    };
    let (workspace, hack) = (lines(workspace), lines(hack));
    let is_absent_member = |line: &str| {
        let (package, _) = line.rsplit_once(" [").unwrap_or_default();
        package.contains(" (/") && !hack.iter().any(|other| other.starts_with(package))
    };
    let missing = workspace.difference(&hack).filter(|line| !is_absent_member(line));
    missing.cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_dependency_or_feature_is_reported() {
        let workspace = "a v1 [x,y]\nb v1 []\nc v1 [x] (*)\n\nsdk v1 (/sdk) [steps]\nxtask v1 (/xtask) []\n";
        assert_eq!(
            missing(workspace, "a v1 [x]\nc v1 [x]\nsdk v1 (/sdk) []\n"),
            ["a v1 [x,y]", "b v1 []", "sdk v1 (/sdk) [steps]"]
        );
    }
}
