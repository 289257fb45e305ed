//! Builds and checks the TypeScript SDK in `sdk/typescript`.

mod runtime;

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{bail, ensure};

use crate::clients::{install_node_tools, node_tool, with_node_tools};
use crate::peers::{current_binary, forwarded, run_checked};
use crate::repository;

const SDK: &str = "sdk/typescript";
const LEDGER: &str = "sdk/typescript/examples/ledger";
const TEMPLATE: &str = "crates/seachange/templates/typescript/src";
const HARNESS: &str = "testing/harness/typescript";

/// Runs all checks, rebuilds the committed modules, or runs the benchmark.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    match arguments {
        [] => lint(root).and_then(|()| suite(root)),
        [flag] if flag == "--build" => {
            runtime::build(root)?;
            install_node_tools(root)?;
            build_ledger(root, &root.join(LEDGER))
        }
        [task, flags @ ..] if task == "bench" => {
            install_node_tools(root)?;
            let mut benchmark = tsx(root, SDK);
            benchmark.env("SEACHANGE", current_binary(root, flags)?);
            run_checked(
                benchmark.arg("tests/benchmark.ts").args(forwarded(flags)),
                "the benchmark",
            )
        }
        _ => bail!("usage: cargo xtask typescript [--build | bench [--release] [NODES [SECONDS [ROUNDS]]]]"),
    }
}

/// Runs the type checker and the linters, and checks that the committed modules match their sources.
pub fn lint(root: &Path) -> anyhow::Result<()> {
    runtime::check(root)?;
    with_node_tools(root, "lints of the TypeScript SDK", || {
        lint_sources(root).and_then(|()| check_ledger(root))
    })
}

/// Runs the tests that build modules and run them in memory. It omits those for which a node compiles a module.
pub fn smoke(root: &Path) -> anyhow::Result<()> {
    test(root, |file| {
        ![
            "tests/kinds.test.ts",
            "tests/migration-commands.test.ts",
            "tests/node.test.ts",
        ]
        .contains(&file)
    })
}

/// Runs all tests.
pub fn suite(root: &Path) -> anyhow::Result<()> {
    test(root, |_| true)
}

fn test(root: &Path, is_selected: fn(&str) -> bool) -> anyhow::Result<()> {
    with_node_tools(root, "typescript", || {
        let mut tests = tsx(root, SDK);
        let files = repository::files(&root.join(SDK))?.into_iter();
        tests.args(["--test", "--test-reporter=spec", "--test-timeout=600000"]);
        tests.args(files.filter(|file| file.ends_with(".test.ts") && is_selected(file)));
        run_checked(&mut tests, "the tests of the TypeScript SDK")
    })
}

/// Returns a command that runs TypeScript in a directory. The SDK finds esbuild among the console's packages.
pub fn tsx(root: &Path, directory: &str) -> Command {
    let mut tsx = node_tool(root, "tsx");
    tsx.current_dir(root.join(directory));
    tsx.env("NODE_PATH", root.join("console/node_modules"));
    tsx
}

fn lint_sources(root: &Path) -> anyhow::Result<()> {
    run_checked(node_tool(root, "tsc").args(["--project", SDK]), "tsc")?;
    let sources = ["src", "tests", "examples/ledger/src"].map(|directory| format!("{SDK}/{directory}"));
    let mut eslint = node_tool(root, "eslint");
    eslint.args(["--max-warnings", "0", "--config", &format!("{SDK}/eslint.config.js")]);
    run_checked(eslint.args(&sources).args([TEMPLATE, HARNESS]), "ESLint")?;
    let mut prettier = node_tool(root, "prettier");
    prettier.args(["--check", "--config", &format!("{SDK}/.prettierrc.json")]);
    run_checked(prettier.args(&sources).args([TEMPLATE, HARNESS]), "Prettier")
}

fn build_ledger(root: &Path, output: &Path) -> anyhow::Result<()> {
    let mut build = tsx(root, LEDGER);
    build.args(["../../src/build/main.ts", "src/app.ts"]).arg(output);
    run_checked(&mut build, "building the TypeScript ledger")
}

/// Compares the committed ledger, which the demo embeds, with a fresh build.
fn check_ledger(root: &Path) -> anyhow::Result<()> {
    let fresh = root.join("target/typescript/ledger");
    build_ledger(root, &fresh)?;
    for file in repository::files(&fresh)? {
        ensure!(
            fs::read(root.join(LEDGER).join(&file)).ok() == Some(fs::read(fresh.join(&file))?),
            "{LEDGER}/{file} does not match its sources: run `cargo xtask typescript --build`"
        );
    }
    Ok(())
}
