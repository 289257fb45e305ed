//! Checks the web console: its types, its linters, its committed assets and its browser tests.

use std::path::Path;
use std::process::Command;

use crate::clients::with_node_tools;
use crate::peers::run_checked;
use crate::prerequisites::skip;

/// Runs all checks against `target/debug/seachange`, or only the scripts of `console/package.json` that are named.
pub fn run(root: &Path, scripts: &[String]) -> anyhow::Result<()> {
    if scripts.is_empty() {
        return lint(root).and_then(|()| suite(root));
    }
    scripts.iter().try_for_each(|name| script(root, name, &[]))
}

/// Runs the type checker and the linters, and compares the committed assets with a fresh build. It needs the binary,
/// from which it generates the API's types.
pub fn lint(root: &Path) -> anyhow::Result<()> {
    let names = ["types", "typecheck", "lint", "check-assets"];
    names.into_iter().try_for_each(|name| script(root, name, &[]))
}

/// Runs the browser tests that have the tag `@smoke`.
pub fn smoke(root: &Path) -> anyhow::Result<()> {
    test(root, &["--grep", "@smoke"])
}

/// Runs all browser tests.
pub fn suite(root: &Path) -> anyhow::Result<()> {
    test(root, &[])
}

fn test(root: &Path, flags: &[&str]) -> anyhow::Result<()> {
    if !has_chromium() {
        return skip(
            "console in a browser",
            "Chromium was not found. Install Debian's package chromium-headless-shell.",
        );
    }
    script(root, "test", flags)
}

fn script(root: &Path, name: &str, flags: &[&str]) -> anyhow::Result<()> {
    with_node_tools(root, &format!("console {name}"), || {
        let mut npm = Command::new("npm");
        npm.current_dir(root.join("console"));
        npm.args(["run", "--silent", name, "--"]).args(flags);
        run_checked(&mut npm, &format!("npm run {name}"))
    })
}

fn has_chromium() -> bool {
    let runs = |program: &str| Command::new(program).arg("--version").output().is_ok();
    let names = ["chromium-headless-shell", "chromium", "chromium-browser"];
    std::env::var_os("CHROMIUM").is_some() || names.into_iter().any(runs)
}
