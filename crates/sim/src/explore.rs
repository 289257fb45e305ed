//! Runs many seeds on several threads. Each run gets a new thread.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::run::{Report, run};
use crate::script::Script;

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
}

/// Runs a script on a new thread.
///
/// # Errors
/// Fails if the run cannot be set up, or if the simulator has a bug.
#[allow(clippy::disallowed_methods)] // The simulator is not part of a node, and its runs need real threads.
pub fn run_isolated(script: &Script, keep_trace: bool) -> anyhow::Result<Report> {
    let script = script.clone();
    let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        catch_unwind(AssertUnwindSafe(|| run(&script, keep_trace)))
            .unwrap_or_else(|_| Err(anyhow::anyhow!("the simulator panicked")))
    })?;
    thread
        .join()
        .unwrap_or_else(|_| Err(anyhow::anyhow!("the simulator's thread panicked")))
}

/// Runs scripts on two threads, and returns the reports in the order of the scripts.
///
/// # Errors
/// Fails if a run cannot be set up, or if the simulator has a bug.
#[allow(clippy::disallowed_methods)] // The simulator's runs need real threads.
pub fn run_all(scripts: &[Script]) -> anyhow::Result<Vec<Report>> {
    let next = AtomicUsize::new(0);
    let run_some = || {
        let mut reports = Vec::new();
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(script) = scripts.get(at) else { return reports };
            reports.push((at, run_isolated(script, false)));
        }
    };
    let mut reports: Vec<_> = thread::scope(|scope| {
        let workers = [scope.spawn(run_some), scope.spawn(run_some)];
        workers
            .into_iter()
            .filter_map(|worker| worker.join().ok())
            .flatten()
            .collect()
    });
    reports.sort_by_key(|(at, _)| *at);
    reports.into_iter().map(|(_, report)| report).collect()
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
pub fn explore(first: u64, bound: Bound, threads: usize, on_failure: impl Fn(u64, &str) + Sync) -> Exploration {
    let next = AtomicU64::new(first);
    let (began, failed) = (Instant::now(), AtomicBool::new(false));
    let parts: Vec<Exploration> = thread::scope(|scope| {
        let workers: Vec<_> = (0..threads)
            .map(|_| {
                scope.spawn(|| {
                    let mut explored = Exploration::default();
                    loop {
                        let seed = next.fetch_add(1, Ordering::Relaxed);
                        let over = match bound {
                            Bound::Time(time) => began.elapsed() >= time,
                            Bound::FirstFailure(seeds) => failed.load(Ordering::Relaxed) || seed - first >= seeds,
                        };
                        if over {
                            break;
                        }
                        explored.add(seed, &on_failure);
                        failed.fetch_or(!explored.failures.is_empty(), Ordering::Relaxed);
                    }
                    explored
                })
            })
            .collect();
        workers.into_iter().filter_map(|worker| worker.join().ok()).collect()
    });
    Exploration {
        elapsed: began.elapsed(),
        ..parts.into_iter().fold(Exploration::default(), Exploration::merge)
    }
}

impl Exploration {
    /// Runs one more seed.
    fn add(&mut self, seed: u64, on_failure: &impl Fn(u64, &str)) {
        self.seeds += 1;
        let failure = match run_isolated(&crate::plan::plan(seed), false) {
            Ok(report) => {
                self.simulated_seconds += report.simulated as f64 / 1e9;
                self.acknowledged += report.acknowledged;
                report.violation.map(|violation| violation.to_string())
            }
            Err(error) => Some(format!("{error:#}")),
        };
        if let Some(failure) = failure {
            on_failure(seed, &failure);
            self.failures.push((seed, failure));
        }
    }

    fn merge(mut self, other: Exploration) -> Exploration {
        self.seeds += other.seeds;
        self.simulated_seconds += other.simulated_seconds;
        self.acknowledged += other.acknowledged;
        self.failures.extend(other.failures);
        self
    }
}
