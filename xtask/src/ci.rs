//! All of CI. The last step is the README's test command.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Instant;

use anyhow::Context;

use crate::peers::{cargo, done};
use crate::{alerts, arrows, clients, counts, dependencies, guests, kafka, mutants, releases, repository, tidy};

/// A step's name and its function.
type Step = (&'static str, fn(&Path) -> anyhow::Result<()>);

/// The cheap checks, then the build that all later steps use.
const FIRST: [Step; 5] = [
    ("formatting", |root| run_cargo(root, &["fmt", "--all", "--check"])),
    ("arrows", |root| repository::report("arrows", &arrows::check(root)?)),
    ("tidy", |root| repository::report("tidy", &tidy::check(root)?)),
    ("mutants apply", |root| {
        repository::report("mutants", &mutants::check(root)?)
    }),
    ("building the tests", |root| {
        run_cargo(root, &["test", "--workspace", "--no-run", "--quiet"])
    }),
];

/// Steps that mostly wait for downloads, timeouts and other processes.
const WAITING: [Step; 4] = [
    ("alerts", alerts::run),
    ("dependencies", dependencies::run),
    ("clients", clients::run),
    ("kafka", |root| kafka::run(root, &[])),
];

/// Steps that the tests need, or that lock Cargo's build directory. They run in the background during [`WAITING`].
const PREPARING: [Step; 3] = [
    ("counts", |root| counts::run(root, &[])),
    ("guests", |_| guests::run(&["--check".to_owned()])),
    ("releases", releases::run),
];

/// Steps that run in the background during the tests, which leave the processors idle for a fifth of the time.
const LINTING: [Step; 1] = [("clippy", |root| {
    let arguments = ["clippy", "--workspace", "--all-targets", "--", "--deny", "warnings"];
    run_cargo(root, &arguments)
})];

/// Runs every step, and stops after a failure. With the name of a background group, runs only that group.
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
        [group] if group == "preparing" => return run_steps(&PREPARING),
        [group] if group == "linting" => return run_steps(&LINTING),
        _ => anyhow::bail!("usage: cargo xtask ci"),
    }
    // Resolved before the build, which can replace this executable.
    let xtask = std::env::current_exe()?;
    run_steps(&FIRST)?;

    let preparing = Background::start(root, &xtask, "preparing")?;
    let waited = run_steps(&WAITING);
    eprint!("{}", preparing.finish()?);
    waited?;

    eprintln!(
        "── cargo test --workspace, and clippy (after {} s)",
        start.elapsed().as_secs()
    );
    // The tests start first: Cargo releases the build directory once it runs them, but clippy locks it until it ends.
    let mut tests = test_command(root).spawn().context("cannot run cargo")?;
    let linting = Background::start(root, &xtask, "linting");
    let tested = tests.wait()?;
    linting?.finish()?;
    anyhow::ensure!(tested.success(), "the tests failed ({tested})");
    Ok(())
}

/// A group of steps that runs in a process of the lowest priority.
struct Background {
    process: Child,
    log: PathBuf,
}

impl Background {
    fn start(root: &Path, xtask: &Path, group: &str) -> anyhow::Result<Background> {
        let log = root.join(format!("target/ci-{group}.log"));
        let file = File::create(&log)?;
        let mut command = Command::new("nice");
        command.args(["-n", "19"]).arg(xtask).args(["ci", group]);
        command.stdout(file.try_clone()?).stderr(file);
        let process = command.spawn().context("cannot run nice")?;
        Ok(Background { process, log })
    }

    /// Waits for the group and returns its output. If a step failed, the error contains the output.
    fn finish(mut self) -> anyhow::Result<String> {
        let status = self.process.wait()?;
        let output = String::from_utf8_lossy(&std::fs::read(&self.log)?).into_owned();
        anyhow::ensure!(status.success(), "a background step failed:\n{output}");
        Ok(format!("── background steps, timed separately:\n{output}"))
    }
}

/// The longest tests wait for processes, so two test threads per processor keep the processors busy.
fn test_command(root: &Path) -> Command {
    let threads = std::thread::available_parallelism().map_or(2, |processors| processors.get() * 2);
    let mut command = cargo(root);
    command.args(["test", "--workspace"]);
    command.env("RUST_TEST_THREADS", threads.to_string());
    command
}

fn run_cargo(root: &Path, arguments: &[&str]) -> anyhow::Result<()> {
    done(cargo(root).args(arguments), &format!("cargo {}", arguments.join(" ")))
}
