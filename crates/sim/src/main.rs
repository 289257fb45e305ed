//! `sim`: runs simulated clusters from seeds and scripts.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{Parser, Subcommand};
use sim::explore::{Bound, Exploration, explore, run_isolated};
use sim::oracles::logged_errors;
use sim::plan::Suite;
use sim::run::{OPEN_STATES, Report};
use sim::script::Script;
use sim::shrink::shrink;
use sim::workloads::Operation;

/// Simulate whole clusters deterministically: the same seed always gives the same run
#[derive(Debug, Parser)]
struct Arguments {
    /// The generator of plans
    #[arg(long, value_enum, default_value_t = Suite::General, global = true)]
    suite: Suite,
    /// Run the plan of this seed
    #[arg(long)]
    seed: Option<u64>,
    /// Explore new seeds for this many minutes
    #[arg(long)]
    minutes: Option<f64>,
    /// Explore this many seeds, stopping at the first failure
    #[arg(long)]
    seeds: Option<u64>,
    /// The first seed to explore
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Number of threads for exploration
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// Write every event of the run to this file
    #[arg(long)]
    trace: Option<PathBuf>,
    /// Filter for the nodes' log output, such as info or node=debug
    #[arg(long, default_value = "off", global = true)]
    log: String,
    #[command(subcommand)]
    verb: Option<Verb>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Print the plan of a seed as a script
    Plan {
        /// The seed
        #[arg(long)]
        seed: u64,
    },
    /// Minimize the plan of a failing seed, and print it as a script
    Shrink {
        /// The seed
        #[arg(long)]
        seed: u64,
    },
    /// Run scripts, and compare their output with the recorded output
    Scenario {
        /// The script files
        files: Vec<PathBuf>,
        /// Record the current output as the expected output
        #[arg(long)]
        accept: bool,
    },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    logged_errors::listen(&arguments.log);
    match dispatch(&arguments) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("sim: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn dispatch(arguments: &Arguments) -> anyhow::Result<bool> {
    match &arguments.verb {
        Some(Verb::Plan { seed }) => {
            print!("{}", arguments.suite.plan(*seed));
            Ok(true)
        }
        Some(Verb::Shrink { seed }) => {
            let report_progress = |script: &Script| eprintln!("{} statements left", script.statements.len());
            match shrink(&arguments.suite.plan(*seed), report_progress) {
                Some(script) => print!("{script}"),
                None => println!("seed {seed} does not fail"),
            }
            Ok(true)
        }
        Some(Verb::Scenario { files, accept }) => {
            let mut all = true;
            for file in files {
                all &= scenario(file, *accept)?;
            }
            Ok(all)
        }
        None => match (arguments.minutes, arguments.seeds, arguments.seed) {
            (Some(minutes), _, _) => {
                let time = Duration::from_secs_f64(minutes * 60.0);
                Ok(explore_for(arguments, Bound::Time(time)))
            }
            (None, Some(seeds), _) => Ok(explore_for(arguments, Bound::FirstFailure(seeds))),
            (None, None, Some(seed)) => run_seed(arguments, seed),
            (None, None, None) => {
                anyhow::bail!(
                    "specify --seed to run one seed, or --minutes or --seeds to explore; see --help for more options"
                )
            }
        },
    }
}

fn run_seed(arguments: &Arguments, seed: u64) -> anyhow::Result<bool> {
    let report = run_isolated(&arguments.suite.plan(seed), arguments.trace.is_some())?;
    if let Some(path) = &arguments.trace {
        std::fs::write(path, &report.trace_text)?;
    }
    Ok(print_report(&format!("seed {seed}"), &report))
}

fn print_report(what: &str, report: &Report) -> bool {
    let seconds = report.simulated as f64 / 1e9;
    let (hash, lines) = report.trace;
    println!(
        "{what}: {seconds:.1} simulated seconds, {} steps, {} commands acknowledged, trace {hash:016x} of {lines} lines",
        report.steps, report.acknowledged
    );
    match &report.violation {
        Some(violation) => println!("{what}: VIOLATION: {violation}"),
        None => println!("{what}: passed"),
    }
    report.violation.is_none()
}

fn explore_for(arguments: &Arguments, bound: Bound) -> bool {
    let suite = match arguments.suite {
        Suite::General => "",
        Suite::Migration => " --suite migration",
        Suite::Backup => " --suite backup",
        Suite::Founding => " --suite founding",
        Suite::Tiering => " --suite tiering",
        Suite::Reverts => " --suite reverts",
        Suite::Conversions => " --suite conversions",
        Suite::Steps => " --suite steps",
        Suite::Combined => " --suite combined",
        Suite::Standby => " --suite standby",
        Suite::Disks => " --suite disks",
    };
    let report_progress = |seed: u64, failure: &str| {
        println!("seed {seed}: {failure}\n  cargo run --release -p sim --{suite} --seed {seed}");
    };
    let explored = explore(
        arguments.suite,
        arguments.first,
        bound,
        arguments.threads,
        report_progress,
    );
    println!(
        "{} seeds, {:.0} seeds per minute, {:.0} simulated seconds, {} commands acknowledged, {} failures",
        explored.seeds,
        explored.seeds as f64 * 60.0 / explored.elapsed.as_secs_f64(),
        explored.simulated_seconds,
        explored.acknowledged,
        explored.failures.len()
    );
    if arguments.suite == Suite::Combined {
        print_overlaps(&explored);
    }
    explored.failures.is_empty()
}

/// Prints the number of seeds in which each operation has started in each state.
fn print_overlaps(explored: &Exploration) {
    let print_row = |name: &str, cells: [String; OPEN_STATES.len()]| {
        println!("{name:<16}{}", cells.map(|cell| format!("{cell:>11}")).concat());
    };
    print_row("started while", OPEN_STATES.map(str::to_owned));
    for operation in Operation::ALL {
        let count = |state| explored.overlaps.get(&(*operation, state));
        let cells = OPEN_STATES.map(|state| count(state).map_or("-".to_owned(), u64::to_string));
        print_row(operation.name(), cells);
    }
    for (outcome, count) in &explored.outcomes {
        println!("{outcome}: {count}");
    }
}

fn scenario(file: &PathBuf, accept: bool) -> anyhow::Result<bool> {
    let name = file.display().to_string();
    let text = std::fs::read_to_string(file).with_context(|| name.clone())?;
    let script: Script = text.parse().with_context(|| name.clone())?;
    let report = run_isolated(&script, false)?;
    let passed = print_report(&name, &report);
    let now = report.script.to_string();
    if accept && passed {
        std::fs::write(file, now)?;
    } else if now != text {
        println!("{name}: the output differs from the recorded output:\n{now}");
        return Ok(false);
    }
    Ok(passed)
}
