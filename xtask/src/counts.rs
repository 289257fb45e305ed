//! Counts the instructions on the command path under valgrind, and compares them with a recorded baseline.
//!
//! Timings on a busy machine vary by tens of percent, but the instruction count of one thread doing fixed work does
//! not. Counts do not reflect waits, caches or the kernel, which the benchmarks cover. The workloads are in
//! `crates/seachange/benches/counts.rs`. They are built with the test profile, so that the test build is reused.

use std::collections::BTreeMap;
use std::fs;
use std::panic::resume_unwind;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, bail, ensure};

use crate::prerequisites::skip;
use crate::repository;

const BASELINE: &str = "crates/seachange/benches/counts.txt";
/// The directory for valgrind's output, which callgrind_annotate can read.
const OUTPUT_DIR: &str = "target/counts";
/// The allowed deviation from the baseline, in percent. Runs of the same build differ by at most a fifth of this. For
/// comparison, one extra hash of each row that apply touches adds 1.3%.
const TOLERANCE_PERCENT: f64 = 1.0;
const FILE_HEADER: &str = "\
# Instructions that one operation of each workload in counts.rs takes, and what counted them. Written by
# `cargo xtask counts --accept`.
";

/// Counts all workloads and compares them with the baseline. With `--accept`, records them as the new baseline instead.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    let accept = match arguments {
        [] => false,
        [flag] if flag == "--accept" => true,
        _ => bail!("usage: cargo xtask counts [--accept]"),
    };
    let Some(tools) = tools() else {
        ensure!(!accept, "valgrind was not found: apt-get install valgrind");
        return skip("counts", "valgrind was not found. Install Debian's package valgrind.");
    };
    let found = Counts {
        tools,
        instructions: count_all(root)?,
    };
    if accept {
        fs::write(root.join(BASELINE), found.to_text())?;
        println!("counts: recorded the baseline in {BASELINE}");
        return Ok(());
    }
    let baseline = Counts::parse(&repository::read(root, BASELINE)?)?;
    print!("{}", table(&baseline, &found));
    if baseline.tools != found.tools {
        // A different compiler generates different code, and a different libc or processor copies memory differently.
        // Any difference would therefore not be caused by the change under test.
        let reason = format!(
            "{BASELINE} was recorded with {}, but this machine has {}. Run `cargo xtask counts --accept` on an unchanged \
             tree to record a baseline.",
            baseline.tools, found.tools
        );
        return skip("the comparison of counts", reason);
    }
    let (problems, hints) = compare(&baseline, &found);
    for hint in hints {
        println!("counts: {hint}");
    }
    repository::report("counts", &problems)
}

/// A set of measured or recorded instruction counts.
struct Counts {
    /// The toolchain and platform on which the counts depend.
    tools: String,
    /// Instructions per operation, by workload.
    instructions: BTreeMap<String, u64>,
}

impl Counts {
    fn parse(text: &str) -> anyhow::Result<Counts> {
        let mut lines = text.lines().filter(|line| !line.starts_with('#'));
        let tools = lines.next().with_context(|| format!("{BASELINE} is empty"))?.to_owned();
        let instructions = lines.map(pair).collect::<anyhow::Result<_>>()?;
        Ok(Counts { tools, instructions })
    }

    fn to_text(&self) -> String {
        let counts = self
            .instructions
            .iter()
            .map(|(name, count)| format!("{name} {count}\n"));
        format!("{FILE_HEADER}{}\n{}", self.tools, counts.collect::<String>())
    }
}

/// Parses a line that consists of a name and a number.
fn pair(line: &str) -> anyhow::Result<(String, u64)> {
    let invalid = || format!("expected a name and a number, found {line:?}");
    let (name, number) = line.split_once(' ').with_context(invalid)?;
    Ok((name.to_owned(), number.parse().with_context(invalid)?))
}

/// Returns the problems, and hints about improvements that should be recorded in the baseline.
fn compare(baseline: &Counts, found: &Counts) -> (Vec<String>, Vec<String>) {
    let (mut problems, mut hints) = (Vec::new(), Vec::new());
    for (name, now) in &found.instructions {
        let Some(before) = baseline.instructions.get(name) else {
            problems.push(format!("{name} has no baseline: run cargo xtask counts --accept"));
            continue;
        };
        let percent = percent(*before, *now);
        let differs = format!("{name}: {now} instructions per operation, baseline {before} ({percent:+.1} %)");
        if percent > TOLERANCE_PERCENT {
            problems.push(format!(
                "{differs}; the allowed increase is {TOLERANCE_PERCENT} %. Run `callgrind_annotate \
                     {OUTPUT_DIR}/{name}.out` to find the additional work on the command path. If it is intended, run \
                     cargo xtask counts --accept and explain it in the commit message"
            ));
        } else if percent < -TOLERANCE_PERCENT {
            hints.push(format!(
                "{differs}; to lock in the improvement, run cargo xtask counts --accept"
            ));
        }
    }
    let gone = baseline
        .instructions
        .keys()
        .filter(|name| !found.instructions.contains_key(*name));
    problems.extend(gone.map(|name| format!("{name} has a baseline but no workload: run cargo xtask counts --accept")));
    (problems, hints)
}

fn percent(before: u64, now: u64) -> f64 {
    (now as f64 / before as f64 - 1.0) * 100.0
}

fn table(baseline: &Counts, found: &Counts) -> String {
    let row = |(name, now): (&String, &u64)| match baseline.instructions.get(name) {
        Some(before) => format!("{name:<14} {now:>8} {before:>8} {:>+7.2} %\n", percent(*before, *now)),
        None => format!("{name:<14} {now:>8}\n"),
    };
    let rows: String = found.instructions.iter().map(row).collect();
    format!("{:<14} {:>8} {:>8}\n{rows}", "per operation", "now", "baseline")
}

/// Describes the toolchain and platform on which the counts depend. Returns `None` if valgrind is missing.
fn tools() -> Option<String> {
    let valgrind = first_line("valgrind", "--version")?;
    let compiler = first_line("rustc", "--version").unwrap_or_default();
    let libc = first_line("ldd", "--version").unwrap_or_default();
    // The libc version is the last word. It follows the package version, which changes with every patch release.
    let libc = libc.rsplit(' ').next().unwrap_or_default();
    // libc selects its memory copy routines by AVX2 support. In other respects, valgrind emulates the same processor
    // everywhere.
    let has_avx2 = fs::read_to_string("/proc/cpuinfo").is_ok_and(|text| text.contains(" avx2 "));
    let processor = format!("{}{}", std::env::consts::ARCH, if has_avx2 { " with avx2" } else { "" });
    Some(format!("{compiler}, {valgrind}, libc {libc}, {processor}"))
}

fn first_line(program: &str, flag: &str) -> Option<String> {
    let output = Command::new(program).arg(flag).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().next().map(|line| line.trim().to_owned())
}

fn count_all(root: &Path) -> anyhow::Result<BTreeMap<String, u64>> {
    fs::create_dir_all(root.join(OUTPUT_DIR))?;
    let listed = run_checked(cargo(root).stderr(Stdio::inherit()), "the list of workloads")?;
    let workloads = String::from_utf8_lossy(&listed.stdout).into_owned();
    let remaining = Mutex::new(workloads.lines());
    let next = || remaining.lock().unwrap_or_else(PoisonError::into_inner).next();
    let count_one = |line: &str| {
        let (name, operations) = pair(line)?;
        let instructions = count(root, &name)?;
        anyhow::Ok((name, instructions / operations))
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
fn count(root: &Path, name: &str) -> anyhow::Result<u64> {
    let written = root.join(OUTPUT_DIR).join(name).with_extension("out");
    // Run valgrind as cargo's runner, because only cargo knows the path of the executable.
    let runner = format!(
        "target.'cfg(all())'.runner = ['valgrind', '--tool=callgrind', '--collect-atstart=no', \
         '--toggle-collect=*instructions_counted*', '--callgrind-out-file={}']",
        written.display()
    );
    let mut command = cargo(root);
    run_checked(command.args(["--config", &runner, "--", name]), name)?;
    let text = fs::read_to_string(&written).with_context(|| format!("cannot read {}", written.display()))?;
    total(&text).with_context(|| format!("{} has no total, or counted nothing", written.display()))
}

/// Parses the total at the end of callgrind's output. Returns `None` if it is missing or zero.
fn total(text: &str) -> Option<u64> {
    let line = text.lines().rev().find_map(|line| line.strip_prefix("totals: "))?;
    line.trim().parse().ok().filter(|total| *total > 0)
}

/// Returns the cargo command that runs the workloads. It uses the test profile and the features of the whole workspace,
/// so that only the workload executable must be built.
fn cargo(root: &Path) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root).args([
        "bench",
        "--quiet",
        "--workspace",
        "--profile",
        "dev",
        "--bench",
        "counts",
    ]);
    command
}

fn run_checked(command: &mut Command, what: &str) -> anyhow::Result<Output> {
    let output = command.output().context("cannot run cargo")?;
    if !output.status.success() {
        bail!(
            "{what} failed ({}):\n{}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(pairs: &[(&str, u64)]) -> Counts {
        Counts {
            tools: "rustc 1".to_owned(),
            instructions: pairs.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect(),
        }
    }

    #[test]
    fn baseline_survives_round_trip() {
        let before = counts(&[("a", 1), ("b", 20)]);
        let after = Counts::parse(&before.to_text()).unwrap();
        assert_eq!((after.tools, after.instructions), (before.tools, before.instructions));
        assert!(Counts::parse("rustc 1\na b\n").is_err());
    }

    #[test]
    fn regression_fails_and_improvement_hints() {
        let baseline = counts(&[("a", 1000)]);
        for (now, problems, hints) in [(1000, 0, 0), (1009, 0, 0), (1011, 1, 0), (991, 0, 0), (989, 0, 1)] {
            let (found_problems, found_hints) = compare(&baseline, &counts(&[("a", now)]));
            assert_eq!((found_problems.len(), found_hints.len()), (problems, hints), "{now}");
        }
    }

    #[test]
    fn added_or_removed_workload_fails() {
        assert_eq!(compare(&counts(&[]), &counts(&[("a", 1)])).0.len(), 1);
        assert_eq!(compare(&counts(&[("a", 1)]), &counts(&[])).0.len(), 1);
    }

    #[test]
    fn total_is_parsed_unless_zero_or_missing() {
        assert_eq!(total("fn=(1)\n10 20\n\ntotals: 1234\n"), Some(1234));
        assert_eq!(total("totals: 0\n"), None);
        assert_eq!(total("fn=(1)\n"), None);
    }
}
