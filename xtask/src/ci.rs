//! All of CI, cheapest first; the last step is the README's test command.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, bail};

use crate::{alerts, arrows, clients, counts, dependencies, guests, kafka, mutants, releases, repository, tidy};

/// One step: its name, and what it does.
type Step = (&'static str, fn(&Path) -> anyhow::Result<()>);

const STEPS: [Step; 14] = [
    ("formatting", |root| cargo(root, &["fmt", "--all", "--check"])),
    ("arrows", |root| repository::report("arrows", &arrows::check(root)?)),
    ("tidy", |root| repository::report("tidy", &tidy::check(root)?)),
    ("mutants apply", |root| {
        repository::report("mutants", &mutants::check(root)?)
    }),
    ("alerts", alerts::run),
    ("dependencies", dependencies::run),
    ("clippy", |root| {
        let strict = ["--", "--deny", "warnings"];
        cargo(
            root,
            &[&["clippy", "--workspace", "--all-targets"][..], &strict].concat(),
        )
    }),
    ("guests", |_| guests::run(&["--check".to_owned()])),
    ("counts", |root| counts::run(root, &[])),
    // Apart from running them, so that it is seen what takes long.
    ("building the tests", |root| {
        cargo(root, &["test", "--workspace", "--no-run", "--quiet"])
    }),
    ("clients", clients::run),
    ("kafka", |root| kafka::run(root, &[])),
    ("releases", releases::run),
    ("cargo test --workspace", test),
];

/// Runs every step and stops at the first that fails.
#[expect(clippy::disallowed_methods, reason = "no part of what is simulated")]
pub fn run(root: &Path) -> anyhow::Result<()> {
    let start = Instant::now();
    for (name, work) in STEPS {
        // Said at the beginnings, so that the test runner's closing line is the last of all.
        eprintln!("── {name} (after {} s)", start.elapsed().as_secs());
        work(root)?;
    }
    Ok(())
}

/// The longest tests start processes and wait for them: twice as many at once as there are processors keep those busy.
fn test(root: &Path) -> anyhow::Result<()> {
    let threads = std::thread::available_parallelism().map_or(2, |processors| processors.get() * 2);
    cargo_with(
        root,
        &["test", "--workspace"],
        &[("RUST_TEST_THREADS", threads.to_string())],
    )
}

fn cargo(root: &Path, arguments: &[&str]) -> anyhow::Result<()> {
    cargo_with(root, arguments, &[])
}

fn cargo_with(root: &Path, arguments: &[&str], variables: &[(&str, String)]) -> anyhow::Result<()> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let status = Command::new(cargo)
        .args(arguments)
        // Nothing is built twice here, and nothing debugged.
        .env("CARGO_INCREMENTAL", "0")
        .env("CARGO_PROFILE_DEV_DEBUG", "0")
        .envs(variables.iter().map(|(name, value)| (name, value)))
        .current_dir(root)
        .status()
        .context("cannot run cargo")?;
    if !status.success() {
        bail!("`cargo {}` failed ({status})", arguments.join(" "));
    }
    Ok(())
}
