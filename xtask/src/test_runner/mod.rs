//! Runs the Rust tests from one queue, each in its own process and with a deadline. A failed test is never retried.
//!
//! `cargo test` has no deadlines, and runs one executable at a time. cargo-nextest would have to be installed before
//! the first test, and neither records CPU time nor selects tests by their prerequisites.

mod catalog;
mod names;
mod report;
mod requirements;
mod rotation;
mod targets;

use std::collections::VecDeque;
use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::Duration;

use anyhow::{Context, ensure};

use crate::measure;
pub use catalog::Test;
use report::Report;
pub use report::{Outcome, closing_line};
pub use requirements::Scope;

const WORK_DIR: &str = "target/test-results";
const DEADLINE: Duration = Duration::from_secs(300);
/// The deadline of tests that are marked as ignored, which include the slow ones.
const IGNORED_DEADLINE: Duration = Duration::from_secs(900);
/// The suite whose tests mostly wait for other processes.
const END_TO_END: &str = "seachange/end_to_end";
/// The suites that run the binary. The build of [`END_TO_END`] provides it.
const USE_THE_BINARY: [&str; 2] = [END_TO_END, "sim/chaos"];
/// The suite whose tests are the files in `crates/sim/scenarios`.
const SCENARIOS: &str = "sim/scenarios";
/// The end-to-end test that fills the shared module cache.
const WARM_UP: &str = "binary::built_in_modules_compile";

/// Runs `cargo xtask test [--full] [FILTER]...`.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    let (flags, filters): (Vec<&str>, Vec<&str>) =
        arguments.iter().map(String::as_str).partition(|it| it.starts_with('-'));
    let scope = match flags[..] {
        [] => Scope::Default,
        ["--full"] => Scope::All,
        _ => anyhow::bail!("usage: cargo xtask test [--full] [FILTER]..."),
    };
    run_scope(root, scope, &filters)
}

/// Builds and returns the tests whose suite and name contain one of `filters`, or all of them if there is no filter.
///
/// If one of them runs the binary, it also fills the shared module cache. Without that cache, each new node would compile
/// the built-in modules while a request waits.
pub fn prepare(root: &Path, filters: &[&str]) -> anyhow::Result<Vec<Test>> {
    fs::create_dir_all(root.join(WORK_DIR))?;
    let mut tests = catalog::build(root, filters)?;
    rotation::include(&mut tests, rotation::group(root));
    let uses_binary = |test: &Test| test.matches(filters) && USE_THE_BINARY.contains(&test.suite.as_str());
    if tests.iter().any(uses_binary) {
        let warm_up = tests.iter().find(|test| test.name == WARM_UP);
        let mut command = warm_up
            .context("the test that fills the module cache is missing")?
            .command();
        let ended = measure::run(command.arg("--nocapture").stdout(Stdio::null()), Some(IGNORED_DEADLINE))?;
        ensure!(ended.status.success(), "{WARM_UP} failed with {}", ended.status);
    }
    tests.retain(|test| test.matches(filters));
    Ok(tests)
}

/// Like [`prepare`], but omits the tests that are outside `scope` or lack a prerequisite, and prints how many those are.
pub fn runnable(root: &Path, scope: Scope, filters: &[&str]) -> anyhow::Result<Vec<Test>> {
    let mut report = Report::default();
    let tests = without_obstacles(root, scope, filters, &mut report)?;
    report.print_ignored();
    Ok(tests)
}

fn without_obstacles(root: &Path, scope: Scope, filters: &[&str], report: &mut Report) -> anyhow::Result<Vec<Test>> {
    let mut tests = Vec::new();
    for test in prepare(root, filters)? {
        match requirements::obstacle(root, scope, test.ignored.as_deref())? {
            Some(reason) => report.ignore(&test, reason),
            None => tests.push(test),
        }
    }
    Ok(tests)
}

/// Runs the tests of `scope` whose suite and name contain one of `filters`, or all of them if there is no filter.
pub fn run_scope(root: &Path, scope: Scope, filters: &[&str]) -> anyhow::Result<()> {
    let mut report = Report::default();
    let mut tests = without_obstacles(root, scope, filters, &mut report)?;
    tests.sort_by_key(|test| (test.suite != END_TO_END, test.suite.starts_with("sim/")));
    let queue = VecDeque::from_iter(&tests);
    let workers = std::thread::available_parallelism().map_or(2, |processors| processors.get() * 2);
    let queue = &Mutex::new(queue);
    let (sender, outcomes) = mpsc::channel();
    std::thread::scope(|threads| {
        for (worker, sender) in std::iter::repeat_n(sender, workers).enumerate() {
            // A quarter of the workers start with the simulations, which use the time in which the other tests wait.
            let take = if worker % 4 == 1 {
                VecDeque::pop_back
            } else {
                VecDeque::pop_front
            };
            let next = move || take(&mut queue.lock().unwrap_or_else(PoisonError::into_inner));
            threads.spawn(
                move || {
                    while next().is_some_and(|test| sender.send((test, execute(root, test, worker))).is_ok()) {}
                },
            );
        }
        outcomes
            .into_iter()
            .try_for_each(|(test, outcome)| outcome.map(|outcome| report.add(test, &outcome)))
    })?;
    report.finish(root, scope)
}

/// Runs one test in its own process. Concurrent calls must pass different values of `worker`.
pub fn execute(root: &Path, test: &Test, worker: usize) -> anyhow::Result<Outcome> {
    // A pipe would stay open for as long as any process that the test leaves behind.
    let path = root.join(WORK_DIR).join(format!("{}-{worker}.log", std::process::id()));
    let log = File::create(&path)?;
    let mut command = test.command();
    command.arg("--nocapture").env("TEST_CODE_CACHE_FILLED", "1");
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let deadline = if test.is_slow { IGNORED_DEADLINE } else { DEADLINE };
    let measurement = measure::run(&mut command, Some(deadline))?;
    let output = String::from_utf8_lossy(&fs::read(&path)?).into_owned();
    fs::remove_file(path)?;
    Ok(Outcome { measurement, output })
}
