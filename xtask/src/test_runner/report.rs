//! Prints the results of the tests, and records their times.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::ensure;

use super::{Scope, Test, WORK_DIR};
use crate::measure::Measurement;

const CLOSING_LINE_FILE: &str = "closing-line.txt";

pub struct Outcome {
    pub measurement: Measurement,
    pub output: String,
}

impl Outcome {
    pub fn passed(&self) -> bool {
        // A test that exits the process has not reached its end, even if the status is 0.
        self.measurement.status.success() && has_passed_a_test(&self.output)
    }
}

#[derive(Default)]
pub struct Report {
    passed: usize,
    /// The name and output of each failed test.
    failures: Vec<(String, String)>,
    /// The number of ignored tests, by reason.
    ignored: BTreeMap<String, usize>,
    rows: String,
}

impl Report {
    pub fn ignore(&mut self, test: &Test, reason: String) {
        self.rows += &format!("{}\t{}\tignored\t0\t0\n", test.suite, test.name);
        *self.ignored.entry(reason).or_default() += 1;
    }

    pub fn add(&mut self, test: &Test, outcome: &Outcome) {
        let Outcome { measurement, output } = outcome;
        let result = if outcome.passed() {
            self.passed += 1;
            "ok"
        } else {
            self.failures
                .push((test.id(), format!("{output}{}", measurement.status)));
            if measurement.timed_out { "TIMEOUT" } else { "FAILED" }
        };
        let [elapsed, cpu] = [measurement.elapsed, measurement.cpu].map(|time| time.as_secs_f64());
        println!("{result:<7} {elapsed:6.1} s {cpu:6.1} s CPU  {}", test.id());
        self.rows += &format!("{}\t{}\t{result}\t{}\n", test.suite, test.name, measurement.columns());
    }

    pub fn print_ignored(&self) {
        for (reason, count) in &self.ignored {
            println!("{count} ignored: {reason}");
        }
    }

    /// Prints the failures and the totals. Fails if a test has failed, or if none has run.
    pub fn finish(self, root: &Path, scope: Scope) -> anyhow::Result<()> {
        for (name, output) in &self.failures {
            println!("\n── {name}\n{output}");
        }
        for (name, _) in &self.failures {
            println!("failed: {name}");
        }
        self.print_ignored();
        let times = format!("{WORK_DIR}/{scope:?}.tsv").to_lowercase();
        fs::write(
            root.join(&times),
            format!("suite\ttest\tresult\telapsed_s\tcpu_s\n{}", self.rows),
        )?;
        let line = format!(
            "test result: {}. {} passed; {} failed; {} ignored; 0 measured; 0 filtered out\n",
            if self.failures.is_empty() { "ok" } else { "FAILED" },
            self.passed,
            self.failures.len(),
            self.ignored.values().sum::<usize>()
        );
        print!("times: {times}\n{line}");
        fs::write(root.join(WORK_DIR).join(CLOSING_LINE_FILE), line)?;
        ensure!(self.failures.is_empty(), "some tests failed");
        ensure!(self.passed > 0, "no test ran");
        Ok(())
    }
}

/// Returns the totals of the last run, in the format of `cargo test`.
pub fn closing_line(root: &Path) -> anyhow::Result<String> {
    Ok(fs::read_to_string(root.join(WORK_DIR).join(CLOSING_LINE_FILE))?)
}

fn has_passed_a_test(output: &str) -> bool {
    let mut totals = output.split("test result: ok. ").skip(1);
    totals.any(|totals| !totals.starts_with("0 passed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_without_tests_does_not_pass() {
        assert!(has_passed_a_test(
            "test result: ok. 0 passed;\ntest result: ok. 1 passed;"
        ));
        assert!(!has_passed_a_test("test result: ok. 0 passed;"));
        assert!(!has_passed_a_test("running 1 test"));
    }
}
