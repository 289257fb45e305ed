//! Runs all CI steps. The last step is the README's test command.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::Context;

use crate::peers::{cargo, run_checked};
use crate::{
    alerts, arrows, clients, console, counts, dependencies, doc_examples, guests, kafka, mutants, peers, python,
    releases, repository, tidy, typescript,
};

/// A step's name and its function.
type Step = (&'static str, fn(&Path) -> anyhow::Result<()>);

/// The cheap checks, then the build that all later steps use.
const FIRST: [Step; 7] = [
    ("formatting", |root| run_cargo(root, &["fmt", "--all", "--check"])),
    ("arrows", |root| repository::report("arrows", &arrows::check(root)?)),
    ("tidy", |root| repository::report("tidy", &tidy::check(root)?)),
    ("mutants apply", |root| {
        repository::report("mutants", &mutants::check(root)?)
    }),
    ("building the tests", |root| {
        run_cargo(root, &["test", "--workspace", "--no-run", "--quiet"])
    }),
    // Every end-to-end test first fills the shared module cache. Without it, each node of the later steps would compile
    // the built-in modules while a request waits.
    ("compiling the built-in modules", |root| {
        let arguments = [
            "test",
            "--workspace",
            "--quiet",
            "--test",
            "end_to_end",
            "json_patch_is_atomic",
        ];
        run_cargo(root, &arguments)
    }),
    ("counts", |root| counts::run(root, &[])),
];

/// Steps that mostly wait for downloads, timeouts and other processes.
const WAITING: [Step; 8] = [
    ("python", python::run),
    ("console", |root| console::run(root, &[])),
    ("examples", |root| doc_examples::run(root, &[])),
    ("alerts", alerts::run),
    ("dependencies", dependencies::run),
    ("clients", |root| clients::run(root, &[])),
    ("typescript", |root| typescript::run(root, &[])),
    ("kafka", |root| kafka::run(root, &[])),
];

/// Steps that mostly compile. They run in a process of lower priority, at the same time as [`WAITING`].
const COMPILING: [Step; 4] = [
    ("clippy", |root| {
        let arguments = ["clippy", "--workspace", "--all-targets", "--", "--deny", "warnings"];
        run_cargo(root, &arguments)
    }),
    ("benchmark lints", peers::lint),
    ("guests", |_| guests::run(&["--check".to_owned()])),
    ("releases", releases::run),
];

/// The argument with which `xtask ci` runs only [`COMPILING`].
const COMPILING_FLAG: &str = "--compiling-steps";

/// Runs every step, and stops after a failure.
#[expect(clippy::disallowed_methods, reason = "xtask is not simulated")]
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    let start = Instant::now();
    let run_steps = |steps: &[Step]| {
        steps.iter().try_for_each(|(name, step)| {
            // Printed before the step, so that the test runner's closing line is the last line of the output.
            eprintln!("── {name} (after {} s)", start.elapsed().as_secs());
            step(root)
        })
    };
    match arguments {
        [] => {}
        [flag] if flag == COMPILING_FLAG => return run_steps(&COMPILING),
        _ => anyhow::bail!("usage: cargo xtask ci"),
    }
    // Resolved before the build, which can replace this executable.
    let xtask = std::env::current_exe()?;
    run_steps(&FIRST)?;

    let log_path = root.join("target/compiling-steps.log");
    let log = File::create(&log_path)?;
    let mut compiling = Command::new("nice");
    compiling.args(["-n", "19"]).arg(xtask).args(["ci", COMPILING_FLAG]);
    compiling.stdout(log.try_clone()?).stderr(log);
    let mut compiling = compiling.spawn().context("cannot run nice")?;
    let waited = run_steps(&WAITING);
    let status = compiling.wait()?;
    eprintln!("── steps that ran in the background, with their own clock:");
    eprint!("{}", String::from_utf8_lossy(&std::fs::read(log_path)?));
    waited?;
    anyhow::ensure!(status.success(), "a step that ran in the background failed");

    run_steps(&[("cargo test --workspace", test)])
}

/// Runs the tests with two threads per processor, because the longest tests mostly wait for other processes.
fn test(root: &Path) -> anyhow::Result<()> {
    let threads = std::thread::available_parallelism().map_or(2, |processors| processors.get() * 2);
    let mut command = cargo(root);
    command.args(["test", "--workspace"]);
    run_checked(command.env("RUST_TEST_THREADS", threads.to_string()), "the tests")
}

fn run_cargo(root: &Path, arguments: &[&str]) -> anyhow::Result<()> {
    run_checked(cargo(root).args(arguments), &format!("cargo {}", arguments.join(" ")))
}
