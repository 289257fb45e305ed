//! Counts the runs and failures of each test.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;

use crate::test_runner::{Outcome, Test};

#[derive(Default)]
pub struct Tally {
    tests: BTreeMap<String, Counts>,
    cpu: Duration,
}

#[derive(Default)]
struct Counts {
    runs: usize,
    failures: usize,
}

impl Tally {
    /// Records a run. Prints the output of a test's first failure at once, because the remaining runs can take long.
    pub fn add(&mut self, test: &Test, outcome: &Outcome) {
        self.cpu += outcome.measurement.cpu;
        let counts = self.tests.entry(test.id()).or_default();
        counts.runs += 1;
        if !outcome.passed() {
            counts.failures += 1;
            if counts.failures == 1 {
                println!("\n── {}\n{}{}", test.id(), outcome.output, outcome.measurement.status);
            }
        }
    }

    /// Prints the totals. Fails if any run has failed.
    pub fn finish(self) -> anyhow::Result<()> {
        let mut total = Counts::default();
        for (name, Counts { runs, failures }) in &self.tests {
            total.runs += runs;
            total.failures += failures;
            if *failures > 0 {
                println!("failed in {failures} of {runs} runs: {name}");
            }
        }
        println!(
            "stress: {} passed; {} failed; {} s CPU",
            total.runs - total.failures,
            total.failures,
            self.cpu.as_secs()
        );
        ensure!(total.failures == 0, "some runs failed");
        Ok(())
    }
}
