//! The results and times of the steps, from which an interrupted run resumes.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::measure::Measurement;

const HEADER: &str = "step\tresult\telapsed_s\tcpu_s\trevision\n";

/// The file `target/ci/steps.tsv`, which has a row for each step that has run since the last complete run began.
pub struct History {
    path: PathBuf,
    revision: String,
}

impl History {
    pub fn open(root: &Path) -> anyhow::Result<History> {
        fs::create_dir_all(root.join(super::WORK_DIR))?;
        let history = History {
            path: root.join(super::WORK_DIR).join("steps.tsv"),
            revision: revision(root),
        };
        if !history.path.exists() {
            history.clear()?;
        }
        Ok(history)
    }

    pub fn clear(&self) -> anyhow::Result<()> {
        Ok(fs::write(&self.path, HEADER)?)
    }

    pub fn add(&self, step: &str, result: &str, measurement: &Measurement) -> anyhow::Result<()> {
        let row = format!("{step}\t{result}\t{}\t{}\n", measurement.columns(), self.revision);
        Ok(OpenOptions::new()
            .append(true)
            .open(&self.path)?
            .write_all(row.as_bytes())?)
    }

    /// Returns the steps whose last run passed.
    pub fn passed(&self) -> anyhow::Result<Vec<String>> {
        Ok(passed(&fs::read_to_string(&self.path)?))
    }

    pub fn print(&self) -> anyhow::Result<()> {
        for row in fs::read_to_string(&self.path)?.lines() {
            if let [step, result, elapsed, cpu, revision] = row.split('\t').collect::<Vec<_>>()[..] {
                println!("{step:<18} {result:<8} {elapsed:>9} {cpu:>9}  {revision}");
            }
        }
        Ok(())
    }
}

fn passed(rows: &str) -> Vec<String> {
    let last: BTreeMap<&str, &str> = rows.lines().filter_map(|row| row.split_once('\t')).collect();
    let passed = last.into_iter().filter(|(_, rest)| rest.starts_with("ok\t"));
    passed.map(|(step, _)| step.to_owned()).collect()
}

/// Returns the abbreviated commit, with a suffix if files are modified, or an empty string outside a repository.
pub fn revision(root: &Path) -> String {
    let arguments = ["describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"];
    let output = Command::new("git").args(arguments).current_dir(root).output();
    output
        .map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_result_of_a_step_counts() {
        assert_eq!(
            passed("a\tok\t1\nb\tFAILED\t1\nc\tskipped\t1\na\tFAILED\t1\nb\tok\t1\n"),
            ["b"]
        );
    }
}
