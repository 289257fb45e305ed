//! Checks the web console: its types, its linters, its committed assets and its browser tests.

use std::path::Path;
use std::process::Command;

use crate::peers::run_checked;
use crate::prerequisites::skip;

/// Runs all checks against `target/debug/seachange`, or only the scripts of `console/package.json` that are named.
pub fn run(root: &Path, scripts: &[String]) -> anyhow::Result<()> {
    let npm = |arguments: &[&str]| {
        let mut npm = Command::new("npm");
        npm.current_dir(root.join("console")).args(arguments);
        run_checked(&mut npm, &format!("npm {}", arguments.join(" ")))
    };
    let script = |name: &str| npm(&["run", "--silent", name]);
    if let Err(reason) = npm(&["ci", "--loglevel=error", "--no-audit", "--no-fund", "--ignore-scripts"]) {
        return skip("console", format!("npm cannot install the dependencies: {reason:#}"));
    }
    if !scripts.is_empty() {
        return scripts.iter().try_for_each(|name| script(name));
    }
    ["types", "typecheck", "lint", "check-assets"]
        .into_iter()
        .try_for_each(script)?;
    if !has_chromium() {
        return skip(
            "console in a browser",
            "Chromium was not found. Install Debian's package chromium-headless-shell.",
        );
    }
    script("test")
}

fn has_chromium() -> bool {
    let runs = |program: &str| Command::new(program).arg("--version").output().is_ok();
    let names = ["chromium-headless-shell", "chromium", "chromium-browser"];
    std::env::var_os("CHROMIUM").is_some() || names.into_iter().any(runs)
}
