//! Runs the steps of CI, each in its own process, and records their times.

mod history;
mod seeds;
mod steps;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};

use crate::{measure, prerequisites, test_runner};
use history::History;
use steps::{Phase, Step, Tier};

const WORK_DIR: &str = "target/ci";
const USAGE: &str = "usage: cargo xtask ci [--full] [--resume] [--list] [STEP]...";
/// The internal flag that runs one step in the current process.
const STEP_FLAG: &str = "--in-process";
/// The exit code of a step that skipped a check because a prerequisite is missing.
const SKIPPED: i32 = 77;

/// Runs the selected steps. After a failed build, no later step runs.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    let (flags, names): (Vec<&str>, Vec<&str>) =
        arguments.iter().map(String::as_str).partition(|it| it.starts_with('-'));
    if let ([STEP_FLAG], [name]) = (&flags[..], &names[..]) {
        (find(name)?.run)(root)?;
        std::process::exit(if prerequisites::has_skipped() { SKIPPED } else { 0 });
    }
    ensure!(
        flags.iter().all(|flag| ["--full", "--resume", "--list"].contains(flag)),
        "{USAGE}"
    );
    let mut steps = select(flags.contains(&"--full"), &names)?;
    let history = History::open(root)?;
    let resumes = flags.contains(&"--resume");
    if resumes {
        let passed = history.passed()?;
        steps.retain(|step| step.name == steps::BUILD || !passed.iter().any(|name| name == step.name));
    }
    if flags.contains(&"--list") {
        steps.iter().for_each(|step| println!("{}", step.name));
        return Ok(());
    }
    if !resumes && names.is_empty() {
        history.clear()?;
    }
    // Resolved before the build, which can replace this executable.
    let xtask = std::env::current_exe()?;
    let runner = Runner {
        root,
        xtask,
        history,
        steps,
    };
    let failed = runner.run_all()?;
    runner.history.print()?;
    if !failed.is_empty() {
        bail!(
            "some steps failed. To repeat them, run `cargo xtask ci {}`.",
            failed.join(" ")
        );
    }
    if runner.steps.iter().any(|step| step.name == steps::TESTS) {
        print!("{}", test_runner::closing_line(root)?);
    }
    Ok(())
}

fn find(name: &str) -> anyhow::Result<&'static Step> {
    let step = steps::ALL.iter().find(|step| step.name == name);
    step.with_context(|| format!("there is no step {name:?}. To list the steps, use --list, with or without --full."))
}

fn select(is_full: bool, names: &[&str]) -> anyhow::Result<Vec<&'static Step>> {
    if names.is_empty() {
        let omitted = if is_full { Tier::Smoke } else { Tier::Full };
        return Ok(steps::ALL.iter().filter(|step| step.tier != omitted).collect());
    }
    let mut steps: Vec<&Step> = names.iter().copied().map(find).collect::<anyhow::Result<_>>()?;
    // Without the build, a step would test an outdated binary.
    if !names.contains(&steps::BUILD)
        && steps
            .iter()
            .any(|step| matches!(step.phase, Phase::Wait | Phase::Finish))
    {
        steps.insert(0, find(steps::BUILD)?);
    }
    Ok(steps)
}

struct Runner<'a> {
    root: &'a Path,
    xtask: PathBuf,
    history: History,
    steps: Vec<&'static Step>,
}

impl Runner<'_> {
    /// Returns the names of the steps that failed.
    fn run_all(&self) -> anyhow::Result<Vec<&'static str>> {
        let mut failed = self.run_phase(Phase::Prepare)?;
        if failed.contains(&steps::BUILD) {
            return Ok(failed);
        }
        std::thread::scope(|threads| {
            let compiling = threads.spawn(|| self.run_phase(Phase::Compile));
            failed.extend(self.run_phase(Phase::Wait)?);
            failed.extend(
                compiling
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?,
            );
            anyhow::Ok(())
        })?;
        failed.extend(self.run_phase(Phase::Finish)?);
        Ok(failed)
    }

    fn run_phase(&self, phase: Phase) -> anyhow::Result<Vec<&'static str>> {
        let mut failed = Vec::new();
        for step in self.steps.iter().filter(|step| step.phase == phase) {
            let measurement = self.run_step(step)?;
            let result = match measurement.status.code() {
                Some(0) => "ok",
                Some(SKIPPED) => "skipped",
                _ => {
                    failed.push(step.name);
                    "FAILED"
                }
            };
            self.history.add(step.name, result, &measurement)?;
        }
        Ok(failed)
    }

    fn run_step(&self, step: &Step) -> anyhow::Result<measure::Measurement> {
        let arguments = ["ci", STEP_FLAG, step.name];
        if step.phase != Phase::Compile {
            println!("── {}", step.name);
            return Ok(measure::run(Command::new(&self.xtask).args(arguments), None)?);
        }
        let path = self.root.join(WORK_DIR).join(format!("{}.log", step.name));
        let log = File::create(&path)?;
        let mut command = Command::new("nice");
        command.args(["-n", "19"]).arg(&self.xtask).args(arguments);
        let measurement = measure::run(command.stdout(log.try_clone()?).stderr(log), None)?;
        print!(
            "── {} (in the background)\n{}",
            step.name,
            String::from_utf8_lossy(&fs::read(path)?)
        );
        Ok(measurement)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(is_full: bool, names: &[&str]) -> Vec<&'static str> {
        select(is_full, names).unwrap().iter().map(|step| step.name).collect()
    }

    #[test]
    fn full_run_replaces_smoke_tests() {
        let has = |is_full| ["kafka-smoke", "kafka", "clippy"].map(|name| names(is_full, &[]).contains(&name));
        assert_eq!([has(false), has(true)], [[true, false, true], [false, true, true]]);
    }

    #[test]
    fn named_suite_builds_the_binary_first() {
        assert_eq!(names(false, &["kafka"]), ["build", "kafka"]);
        assert_eq!(names(false, &["tidy"]), ["tidy"]);
        assert!(select(false, &["kafak"]).is_err());
    }
}
