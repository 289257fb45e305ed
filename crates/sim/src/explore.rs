//! Runs many seeds on several threads. Each run gets a new thread.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::plan::Suite;
use crate::run::{Report, run};
use crate::script::Script;
use crate::workloads::Operation;

/// The stack size of a run's thread, which must hold both the simulation's stack and a guest's.
const STACK_BYTES: usize = 144 << 20;

/// The summary of many runs.
#[derive(Debug, Clone, Default)]
pub struct Exploration {
    /// The number of seeds that were run.
    pub seeds: u64,
    /// The total simulated time in seconds.
    pub simulated_seconds: f64,
    /// The total number of acknowledged commands.
    pub acknowledged: u64,
    /// Real time that the exploration took.
    pub elapsed: Duration,
    /// The seeds that failed, each with its violation.
    pub failures: Vec<(u64, String)>,
    /// The number of seeds with each element of [`Report::overlaps`].
    pub overlaps: BTreeMap<(Operation, &'static str), u64>,
    /// The total count of each element of [`Report::outcomes`].
    pub outcomes: BTreeMap<&'static str, u64>,
}

/// Runs a script on a new thread.
///
/// # Errors
/// Fails if the run cannot be set up, or if the simulator has a bug.
#[allow(clippy::disallowed_methods)] // The simulator is not part of a node, and its runs need real threads.
pub fn run_isolated(script: &Script, keep_trace: bool) -> anyhow::Result<Report> {
    let script = script.clone();
    let builder = thread::Builder::new().stack_size(STACK_BYTES);
    let result = builder.spawn(move || run(&script, keep_trace))?.join();
    result.unwrap_or_else(|_| Err(anyhow::anyhow!("the simulator panicked")))
}

/// Runs scripts on two threads, and returns the reports in the order of the scripts.
///
/// # Errors
/// Fails if a run cannot be set up, or if the simulator has a bug.
pub fn run_all(scripts: &[Script]) -> anyhow::Result<Vec<Report>> {
    let (next, reports) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
    on_threads(2, || {
        let at = next.fetch_add(1, Ordering::Relaxed);
        let report = run_isolated(scripts.get(at)?, false);
        reports.lock().insert(at, report);
        Some(())
    });
    reports.into_inner().into_values().collect()
}

/// Calls `work` repeatedly on each of `threads` threads, until it returns `None` on that thread.
#[allow(clippy::disallowed_methods)] // The simulator's runs need real threads.
fn on_threads(threads: usize, work: impl Fn() -> Option<()> + Sync) {
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| while work().is_some() {});
        }
    });
}

/// The condition that ends an exploration.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Bound {
    /// Stop after this much real time.
    Time(Duration),
    /// Stop at the first failure, or after this many seeds.
    FirstFailure(u64),
}

/// Runs seeds from `first` until `bound` is reached, on `threads` threads. Calls `on_failure` for each failure as it occurs.
#[allow(clippy::disallowed_methods)] // Real time only bounds the exploration, and does not affect any run.
pub fn explore(
    suite: Suite,
    first: u64,
    bound: Bound,
    threads: usize,
    on_failure: impl Fn(u64, &str) + Sync,
) -> Exploration {
    let (next, began) = (AtomicU64::new(first), Instant::now());
    let explored = Mutex::new(Exploration::default());
    on_threads(threads, || {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        let is_over = match bound {
            Bound::Time(time) => began.elapsed() >= time,
            Bound::FirstFailure(seeds) => !explored.lock().failures.is_empty() || seed - first >= seeds,
        };
        if is_over {
            return None;
        }
        let report = run_isolated(&suite.plan(seed), false);
        explored.lock().add(seed, report, &on_failure);
        Some(())
    });
    Exploration {
        elapsed: began.elapsed(),
        ..explored.into_inner()
    }
}

impl Exploration {
    /// Records the result of one more seed.
    fn add(&mut self, seed: u64, report: anyhow::Result<Report>, on_failure: &impl Fn(u64, &str)) {
        self.seeds += 1;
        let failure = match report {
            Ok(report) => {
                self.simulated_seconds += report.simulated as f64 / 1e9;
                self.acknowledged += report.acknowledged;
                for pair in report.overlaps {
                    *self.overlaps.entry(pair).or_default() += 1;
                }
                for outcome in report.outcomes {
                    *self.outcomes.entry(outcome).or_default() += 1;
                }
                report.violation.map(|violation| violation.to_string())
            }
            Err(error) => Some(format!("{error:#}")),
        };
        if let Some(failure) = failure {
            on_failure(seed, &failure);
            self.failures.push((seed, failure));
        }
    }
}
