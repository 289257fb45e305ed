//! Runs the commands of the README and the tutorial against the built binary, and compares their output with the text.

mod output;
mod page;
mod session;

use std::fs;
use std::path::Path;

use anyhow::{Context, bail, ensure};

use crate::guests::Compiler;
use crate::prerequisites::skip;
use crate::repository;
use page::Step;
use session::Session;

const README: &str = "README.md";
const TUTORIAL: &str = "docs/tutorial.md";
/// Commands that set up the reader's machine, or that other CI steps run.
const SKIPPED: [&str; 4] = ["cargo run ", "cargo test", "export PATH=", "rustup target add "];
const BUILD_MODULE: &str = "cargo build --release --target wasm32-unknown-unknown";

/// Runs the examples of both pages. The tutorial requires a compiler for WebAssembly.
pub fn run(root: &Path) -> anyhow::Result<()> {
    run_page(root, README, None)?;
    match Compiler::detect()?.first() {
        Some(compiler) => run_page(root, TUTORIAL, Some(compiler)),
        None => skip("examples", "the tutorial requires the target wasm32-unknown-unknown"),
    }
}

fn run_page(root: &Path, path: &str, compiler: Option<&Compiler>) -> anyhow::Result<()> {
    let mut session = Session::new(root)?;
    let mut commands = 0;
    for (line, step) in page::steps(&repository::read(root, path)?) {
        let result = match &step {
            Step::Command { text, .. } if SKIPPED.iter().any(|prefix| text.starts_with(prefix)) => continue,
            Step::Command { text, .. } if text == BUILD_MODULE => build_module(session.directory(), compiler),
            Step::Command { text, expected } => {
                commands += 1;
                session.run(text, expected.as_deref())
            }
            Step::Source { language, text } => edit_project(session.directory(), language, text),
        };
        result.with_context(|| format!("{path}:{line}"))?;
    }
    ensure!(commands > 0, "{path} has no commands");
    println!("examples: ran {commands} commands of {path}");
    Ok(())
}

fn build_module(project: &Path, compiler: Option<&Compiler>) -> anyhow::Result<()> {
    let mut cargo = compiler.context("no compiler for WebAssembly")?.cargo(project);
    cargo.args(BUILD_MODULE.split(' ').skip(1)).arg("--quiet");
    crate::peers::run_checked(cargo.env_remove("CARGO_TARGET_DIR"), BUILD_MODULE)
}

/// Makes the edit that the tutorial describes next to a block of source code.
fn edit_project(project: &Path, language: &str, text: &str) -> anyhow::Result<()> {
    const LAST_ARM: &str = "_ => Err(command.unknown()),";
    let (file, old, new, appended) = match language {
        "rust" => ("src/lib.rs", LAST_ARM, format!("{text}{LAST_ARM}"), ""),
        "toml" => ("manifest.toml", "version = 1", "version = 2".to_owned(), text),
        other => bail!("no edit is defined for a block of {other}"),
    };
    let source = repository::read(project, file)?;
    ensure!(source.contains(old), "{file} does not contain {old:?}");
    Ok(fs::write(project.join(file), source.replacen(old, &new, 1) + appended)?)
}
