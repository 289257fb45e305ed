//! Runs many copies of each test at a time, to find tests that depend on timing.

mod client_suites;
mod options;
mod selection;
mod tally;

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::ensure;

use crate::releases;
use crate::test_runner::{self, Outcome, Scope, Test};
use options::Options;
use tally::Tally;

/// The number of copies and runs of each test in a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Load {
    /// The number of processes that run at a time.
    copies: usize,
    runs: usize,
}

impl Load {
    /// Returns the load for a test that takes `cpu` per run. An expensive test gets fewer copies, because many copies of
    /// a busy cluster would only show that starved nodes time out.
    fn for_cost(cpu: Duration, processors: usize) -> Load {
        let (copies_per_processor, rounds) = match cpu.as_millis() {
            ..250 => (8, 2),
            250..2000 => (4, 1),
            2000.. => (2, 1),
        };
        let copies = copies_per_processor * processors;
        Load {
            copies,
            runs: copies * rounds,
        }
    }
}

/// Runs `cargo xtask stress [--full] [--copies K] [--runs N] [FILTER]...`.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    let options = Options::parse(arguments)?;
    let processors = std::thread::available_parallelism()?.get();
    let scope = if options.is_full {
        releases::run(root)?;
        Scope::All
    } else {
        if options.filters.is_empty() {
            releases::provide_latest(root)?;
        }
        Scope::Default
    };
    let mut tests = test_runner::runnable(root, scope, &options.filters)?;
    tests.retain(|test| selection::may_run_in_real_time(&test.suite));
    ensure!(!tests.is_empty(), "no test that runs in real time matches the filters");
    let tests: Vec<&Test> = tests.iter().collect();

    let mut tally = Tally::default();
    match options.load(processors) {
        Some(load) => repeat(root, &tests, load, |test, outcome| tally.add(test, outcome))?,
        None => repeat_by_cost(root, &tests, processors, &mut tally)?,
    }
    tally.finish()?;
    if options.is_full && options.filters.is_empty() {
        client_suites::repeat(root, processors)?;
    }
    Ok(())
}

/// Runs each test once to measure its CPU time, and then repeats it under the load for that cost.
fn repeat_by_cost(root: &Path, tests: &[&Test], processors: usize, tally: &mut Tally) -> anyhow::Result<()> {
    let mut groups: Vec<(Load, Vec<&Test>)> = Vec::new();
    let once = Load {
        copies: 2 * processors,
        runs: 1,
    };
    repeat(root, tests, once, |test, outcome| {
        tally.add(test, outcome);
        let load = Load::for_cost(outcome.measurement.cpu, processors);
        match groups.iter_mut().find(|(known, _)| *known == load) {
            Some((_, group)) => group.push(test),
            None => groups.push((load, vec![test])),
        }
    })?;
    groups.sort_by_key(|(load, _)| std::cmp::Reverse(load.copies));
    for (load, group) in groups {
        repeat(root, &group, load, |test, outcome| tally.add(test, outcome))?;
    }
    Ok(())
}

/// Runs the tests from one queue. The runs of a test are adjacent in it, so that they overlap.
fn repeat<'t>(
    root: &Path,
    tests: &[&'t Test],
    load: Load,
    mut record: impl FnMut(&'t Test, &Outcome),
) -> anyhow::Result<()> {
    let Load { copies, runs } = load;
    println!(
        "stress: tests: {}; runs of each: {runs}; at a time: {copies}",
        tests.len()
    );
    let started = &AtomicUsize::new(0);
    let (sender, outcomes) = mpsc::channel();
    std::thread::scope(|threads| {
        for (worker, sender) in std::iter::repeat_n(sender, copies).enumerate() {
            threads.spawn(move || {
                while let Some(&test) = tests.get(started.fetch_add(1, Ordering::Relaxed) / runs) {
                    if sender.send((test, test_runner::execute(root, test, worker))).is_err() {
                        return;
                    }
                }
            });
        }
        outcomes
            .into_iter()
            .try_for_each(|(test, outcome)| outcome.map(|outcome| record(test, &outcome)))
    })
}
