//! Counts the instructions on the command path under valgrind, and compares them with those of the latest release.
//!
//! Timings on a busy machine vary by tens of percent, but the instruction count of one thread doing fixed work does
//! not. Counts do not reflect waits, caches or the kernel, which the benchmarks cover. The workloads are in
//! `crates/seachange/benches/counts.rs`.
//!
//! No count is recorded. The release is built from its commit and counted in the same run, so small increases add up
//! until the next release, and both sides have the same compiler, libc and processor.

use std::collections::BTreeMap;
use std::fs;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, ensure};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::peers::{cargo, output_of};
use crate::prerequisites::skip;
use crate::releases::LATEST;
use crate::repository;

/// The directory for the release's executable, and for valgrind's output, which callgrind_annotate can read.
const WORK_DIR: &str = "target/counts";
/// The allowed increase since the latest release, in percent.
const INCREASE_PERCENT_MAX: f64 = 3.0;
/// The large crates that the workloads' package depends on, but that no workload calls. They are not optimized.
const UNUSED_CRATES: [&str; 4] = ["seachange", "seachange-edge", "seachange-node", "seachange-server"];

/// Instructions per operation, by workload.
type Counts = BTreeMap<String, f64>;

/// Counts all workloads, and compares them with the latest release.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    ensure!(arguments.is_empty(), "usage: cargo xtask counts");
    if Command::new("valgrind").arg("--version").output().is_err() {
        return skip("counts", "valgrind was not found. Install Debian's package valgrind.");
    }
    let Some(released) = released_executable(root)? else {
        return Ok(());
    };
    let baseline = count_all(&released, &root.join(WORK_DIR).join("released"))?;
    // Cargo also builds the package's binary, which is partly unoptimized here and must not replace a release build.
    let mut current = cargo(root);
    current.env("CARGO_BUILD_BUILD_DIR", root.join("target"));
    current.env("CARGO_TARGET_DIR", root.join(WORK_DIR).join("build"));
    let found = count_all(&build(current)?, &root.join(WORK_DIR).join("current"))?;
    print!("{}", table(&baseline, &found));
    repository::report("counts", &compare(&baseline, &found))
}

/// Returns the workloads of the latest release, which are built once for each compiler and profile.
fn released_executable(root: &Path) -> anyhow::Result<Option<PathBuf>> {
    let compiler = output_of(Command::new("rustc").arg("-vV").current_dir(root))?;
    let manifest: toml::Table = repository::read(root, "Cargo.toml")?.parse()?;
    let profile = manifest.get("profile").and_then(|profiles| profiles.get("release"));
    let flags = std::env::var_os("RUSTFLAGS");
    let settings = Sha256::digest(format!("{compiler} {profile:?} {flags:?} {UNUSED_CRATES:?}"));
    let settings = repository::hex(&settings[..8]);
    let directory = root.join(WORK_DIR);
    let executable = directory.join(format!("counts-{}-{settings}", LATEST.version));
    if !executable.exists() {
        let Some(checkout) = LATEST.check_out(root, &directory.join("source"))? else {
            return Ok(None);
        };
        eprintln!("counts: building the workloads of release {}", LATEST.version);
        // Renamed when it is complete, so that an interrupted run leaves no truncated executable.
        let partial = directory.join("partial");
        fs::copy(build(checkout.cargo())?, &partial)?;
        fs::rename(partial, &executable)?;
        fs::remove_dir_all(checkout.directory)?;
    }
    Ok(Some(executable))
}

/// Builds the workloads in the release profile, and returns their executable.
fn build(mut cargo: Command) -> anyhow::Result<PathBuf> {
    cargo.args(["rustc", "--release", "--package=seachange", "--bench=counts"]);
    cargo.arg("--message-format=json-render-diagnostics");
    cargo.args(UNUSED_CRATES.map(|name| format!("--config=profile.release.package.{name}.opt-level=0")));
    // This flag applies only to the workloads themselves, which belong to the package `seachange`.
    let messages = output_of(cargo.args(["--", "-Copt-level=3"]))?;
    let mut artifacts = messages.lines().filter_map(|line| line.parse::<Value>().ok());
    let workloads =
        artifacts.find(|artifact| artifact["target"]["name"] == "counts" && artifact["executable"].is_string());
    let executable = workloads.as_ref().and_then(|artifact| artifact["executable"].as_str());
    Ok(executable
        .context("Cargo did not report the executable of the workloads")?
        .into())
}

/// Returns the problems. A workload that the release lacks has no limit yet.
fn compare(baseline: &Counts, found: &Counts) -> Vec<String> {
    let version = LATEST.version;
    let problem = |(name, before): (&String, &f64)| {
        let Some(now) = found.get(name) else {
            return Some(format!(
                "the workload {name} of release {version} is missing. Restore it."
            ));
        };
        let percent = percent(*before, *now);
        (percent > INCREASE_PERCENT_MAX).then(|| {
            format!(
                "{name} takes {now:.1} instructions per operation, {percent:.1} % more than in release {version}. The limit \
                 is {INCREASE_PERCENT_MAX} %. To find the additional work, compare the output of callgrind_annotate for \
                 {WORK_DIR}/current/{name}.out and {WORK_DIR}/released/{name}.out."
            )
        })
    };
    baseline.iter().filter_map(problem).collect()
}

fn percent(before: f64, now: f64) -> f64 {
    (now - before) * 100.0 / before
}

fn table(baseline: &Counts, found: &Counts) -> String {
    let row = |(name, now): (&String, &f64)| match baseline.get(name) {
        Some(before) => format!(
            "{name:<20} {now:>8.0} {before:>8.0} {:>+7.2} %\n",
            percent(*before, *now)
        ),
        None => format!("{name:<20} {now:>8.0}\n"),
    };
    let rows: String = found.iter().map(row).collect();
    format!("{:<20} {:>8} {:>8}\n{rows}", "per operation", "now", LATEST.version)
}

/// Counts each workload of `executable`, and writes valgrind's output to `directory`.
fn count_all(executable: &Path, directory: &Path) -> anyhow::Result<Counts> {
    fs::create_dir_all(directory)?;
    let workloads = output_of(&mut Command::new(executable))?;
    ensure!(!workloads.is_empty(), "{} lists no workloads", executable.display());
    let remaining = Mutex::new(workloads.lines());
    let next = || remaining.lock().unwrap_or_else(PoisonError::into_inner).next();
    let count_one = |line: &str| {
        let invalid = || format!("expected a name and a number of operations, found {line:?}");
        let (name, operations) = line.split_once(' ').with_context(invalid)?;
        let operations: std::num::NonZeroU64 = operations.parse().with_context(invalid)?;
        anyhow::Ok((
            name.to_owned(),
            count(executable, name, directory)? as f64 / operations.get() as f64,
        ))
    };
    // Counts do not depend on the load of the machine, so the workloads run in parallel.
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let worker = || std::iter::from_fn(next).map(count_one).collect::<Vec<_>>();
        let workers: Vec<_> = (0..processors).map(|_| scope.spawn(worker)).collect();
        let results = workers
            .into_iter()
            .map(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)));
        results.flatten().collect()
    })
}

/// Returns the instruction count of one round of a workload.
fn count(executable: &Path, name: &str, directory: &Path) -> anyhow::Result<u64> {
    let written = directory.join(name).with_extension("out");
    let mut valgrind = Command::new("valgrind");
    valgrind.args([
        "--quiet",
        "--tool=callgrind",
        "--collect-atstart=no",
        "--toggle-collect=*instructions_counted*",
    ]);
    valgrind.arg(format!("--callgrind-out-file={}", written.display()));
    output_of(valgrind.arg(executable).arg(name))?;
    let text = fs::read_to_string(&written).with_context(|| format!("cannot read {}", written.display()))?;
    total(&text).with_context(|| format!("{} has no total, or counted nothing", written.display()))
}

/// Parses the total at the end of callgrind's output. Returns `None` if it is missing or zero.
fn total(text: &str) -> Option<u64> {
    let line = text.lines().rev().find_map(|line| line.strip_prefix("totals: "))?;
    line.trim().parse().ok().filter(|total| *total > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(pairs: &[(&str, u32)]) -> Counts {
        pairs
            .iter()
            .map(|(name, count)| ((*name).to_owned(), f64::from(*count)))
            .collect()
    }

    #[test]
    fn increase_above_three_percent_fails() {
        for (now, problems) in [(500, 0), (1000, 0), (1030, 0), (1031, 1)] {
            assert_eq!(
                compare(&counts(&[("a", 1000)]), &counts(&[("a", now)])).len(),
                problems,
                "{now}"
            );
        }
    }

    #[test]
    fn workload_can_be_added_but_not_removed() {
        assert_eq!(compare(&counts(&[]), &counts(&[("a", 1)])).len(), 0);
        assert_eq!(compare(&counts(&[("a", 1)]), &counts(&[("b", 1)])).len(), 1);
    }

    #[test]
    fn baseline_cannot_be_accepted() {
        assert!(run(Path::new(""), &["--accept".to_owned()]).is_err());
    }

    #[test]
    fn total_is_parsed_unless_zero_or_missing() {
        assert_eq!(total("fn=(1)\n10 20\n\ntotals: 1234\n"), Some(1234));
        assert_eq!(total("totals: 0\n"), None);
        assert_eq!(total("fn=(1)\n"), None);
    }
}
