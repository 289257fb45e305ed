//! Checks the Python and TypeScript clients, and a client that is generated from the OpenAPI description.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::peers::run_checked;
use crate::prerequisites::skip;
use crate::{python, repository};

/// The directory for the generator and its output.
const WORK_DIR: &str = "target/clients";
const REQUIREMENTS: &str = "testing/clients/requirements.txt";
const TYPESCRIPT: &str = "clients/typescript";
/// The TypeScript library uses the console's compiler, linters and test runner.
const NODE_TOOLS: &str = "console/node_modules/.bin";

/// Runs all checks. With `--build`, it only compiles the TypeScript library into its committed `dist` directory.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    match arguments {
        [] => lint(root).and_then(|()| suite(root)),
        [flag] if flag == "--build" => {
            install_node_tools(root)?;
            compile_typescript(root, &root.join(TYPESCRIPT).join("dist"))
        }
        _ => anyhow::bail!("usage: cargo xtask clients [--build]"),
    }
}

/// Lints the TypeScript library and its tests, and compares the committed build with a fresh one.
pub fn lint(root: &Path) -> anyhow::Result<()> {
    with_node_tools(root, "lints of the client libraries", || check_typescript(root))
}

/// Tests both libraries against a secured cluster, including a failover.
pub fn smoke(root: &Path) -> anyhow::Result<()> {
    test(root, &["-k", "library"])
}

/// Runs the smoke tests, checks the types of generated clients, and tests the client of an OpenAPI generator.
pub fn suite(root: &Path) -> anyhow::Result<()> {
    test(root, &[])
}

fn test(root: &Path, flags: &[&str]) -> anyhow::Result<()> {
    let work_dir = root.join(WORK_DIR);
    let packages = work_dir.join("python");
    let installed = pip_install(&root.join(REQUIREMENTS), &work_dir, &packages);
    let mypy = match installed.and_then(|()| python::install_tools(root)) {
        Ok(mypy) => mypy,
        Err(reason) => return skip("client libraries", format!("pip cannot install the tools: {reason:#}")),
    };
    with_node_tools(root, "client libraries", || {
        let mut tests = python::interpreter(root, "testing/clients", &[mypy, packages])?;
        tests.env("MYPY_CACHE_DIR", work_dir.join("mypy-cache"));
        run_checked(tests.args(["-m", "harness"]).args(flags), "the tests of the clients")
    })
}

/// Runs a check that needs the console's packages. Reports a skip if they cannot be installed.
pub fn with_node_tools(root: &Path, name: &str, check: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    match install_node_tools(root) {
        Ok(()) => check(),
        Err(reason) => skip(name, format!("npm cannot install the tools: {reason:#}")),
    }
}

pub fn install_node_tools(root: &Path) -> anyhow::Result<()> {
    npm_install(&root.join("console"))
}

/// Installs the packages of the lock file in `directory`, unless they are already installed.
pub fn npm_install(directory: &Path) -> anyhow::Result<()> {
    let mut npm = Command::new("npm");
    npm.args(["ci", "--loglevel=error", "--no-audit", "--no-fund", "--ignore-scripts"]);
    install_once(
        &directory.join("package-lock.json"),
        &directory.join("node_modules/.installed"),
        npm.current_dir(directory),
    )
}

/// Runs `installer` unless `record` is a copy of the package list. Concurrent steps wait for each other.
fn install_once(list: &Path, record: &Path, installer: &mut Command) -> anyhow::Result<()> {
    let lock = File::open(list).with_context(|| format!("cannot open {}", list.display()))?;
    lock.lock()?;
    if std::fs::read(list)? != std::fs::read(record).unwrap_or_default() {
        run_checked(installer, &format!("installing {}", list.display()))?;
        std::fs::copy(list, record)?;
    }
    Ok(())
}

pub fn node_tool(root: &Path, name: &str) -> Command {
    let mut tool = Command::new(root.join(NODE_TOOLS).join(name));
    tool.current_dir(root);
    tool
}

/// Checks the library's types, and replaces the directory `output` with the result.
fn compile_typescript(root: &Path, output: &Path) -> anyhow::Result<()> {
    if output.exists() {
        std::fs::remove_dir_all(output)?;
    }
    let mut tsc = node_tool(root, "tsc");
    run_checked(tsc.args(["--project", TYPESCRIPT, "--outDir"]).arg(output), "tsc")
}

fn check_typescript(root: &Path) -> anyhow::Result<()> {
    let fresh = root.join(WORK_DIR).join("dist");
    compile_typescript(root, &fresh)?;
    let contents = |directory: &Path| -> anyhow::Result<Vec<(String, String)>> {
        let files = repository::files(directory)?.into_iter();
        files
            .map(|file| Ok((repository::read(directory, &file)?, file)))
            .collect()
    };
    ensure!(
        contents(&fresh)? == contents(&root.join(TYPESCRIPT).join("dist"))?,
        "{TYPESCRIPT}/dist does not match its sources: run `cargo xtask clients --build`"
    );
    let sources = [
        format!("{TYPESCRIPT}/src"),
        "testing/clients/typescript".to_owned(),
        "testing/clients/releases".to_owned(),
    ];
    let mut eslint = node_tool(root, "eslint");
    eslint.args([
        "--max-warnings",
        "0",
        "--config",
        &format!("{TYPESCRIPT}/eslint.config.js"),
    ]);
    run_checked(eslint.args(&sources), "ESLint")?;
    run_checked(node_tool(root, "prettier").arg("--check").args(&sources), "Prettier")
}

/// Installs the packages from a requirements file into the directory `python`, unless they are already installed.
pub fn pip_install(requirements: &Path, work_dir: &Path, python: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(work_dir)?;
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--quiet", "--upgrade"]);
    pip.args(["--root-user-action", "ignore", "--target"]).arg(python);
    pip.arg("--requirement").arg(requirements);
    install_once(requirements, &work_dir.join("requirements.txt"), &mut pip)
}
