//! The project's development tasks; `cargo xtask help` lists them.
//!
//! `ci` is all of CI and runs locally. A check whose prerequisite is missing is reported as skipped, and fails if the
//! environment has `CI=true`.

mod alerts;
mod arrows;
mod ci;
mod clients;
mod counts;
mod dependencies;
mod fuzz;
mod guests;
mod kafka;
mod mutants;
mod peers;
#[path = "../../testing/prerequisites.rs"]
mod prerequisites;
mod releases;
mod repository;
mod semver;
mod source;
mod tidy;

use std::process::ExitCode;

use anyhow::bail;

const USAGE: &str = "\
usage: cargo xtask CHORE

  ci        formatting, arrows, tidiness, clippy, guests, tests: all of CI
  arrows    which crate and which file may use what
  tidy      lengths of files and functions, names, paths, limits that no test meets
  guests    builds the kept WASM modules of apps/ (--check: compares them with what their sources build to)
  counts    instructions that the way of a command takes, against the noted ones (--accept: notes them)
  clients   a client that openapi-python-client makes of the API's description, against target/debug/seachange
  dependencies  licences, sources and known faults of what the project depends on, by cargo-deny
  alerts    whether Prometheus' alert rules fire when they should, by promtool
  kafka     Kafka's own clients against target/debug/seachange, or the binary that SEACHANGE names
  fuzz      runs the fuzz targets (or those that are named) for so many seconds each, by cargo-fuzz
  mutants   whether the simulator finds the deliberate bugs of crates/sim/mutants (or those that are named)
  releases  unpacks or builds the released binaries, for the compatibility tests
  semver    compares the supported Rust API (or the named libraries) with the latest release, using cargo-semver-checks
  peers     commands a second, latencies and what they cost, beside etcd and NATS JetStream (flags: those of bench/)
  growth    how cost grows with nodes, documents, applications, the log, removed rows; how fast streams are read";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[String]) -> anyhow::Result<()> {
    let root = repository::root();
    let (chore, rest) = match arguments.split_first() {
        Some((chore, rest)) => (chore.as_str(), rest),
        None => bail!("no chore is named\n{USAGE}"),
    };
    match chore {
        "ci" => ci::run(&root, rest),
        "arrows" => repository::report("arrows", &arrows::check(&root)?),
        "tidy" => repository::report("tidy", &tidy::check(&root)?),
        "guests" => guests::run(rest),
        "counts" => counts::run(&root, rest),
        "clients" => clients::run(&root),
        "alerts" => alerts::run(&root),
        "dependencies" => dependencies::run(&root),
        "kafka" => kafka::run(&root, rest),
        "fuzz" => fuzz::run(&root, rest),
        "mutants" => mutants::run(&root, rest),
        "releases" => releases::run(&root),
        "semver" => semver::run(&root, rest),
        "peers" => peers::run(&root, rest),
        "growth" => peers::growth(&root, rest),
        "help" | "--help" | "-h" => {
            println!("{USAGE}");
            Ok(())
        }
        other => bail!("there is no chore {other:?}\n{USAGE}"),
    }
}

#[cfg(test)]
mod tests {
    use crate::prerequisites::report;

    #[test]
    fn skip_is_printed_and_fails_in_ci() {
        let mut printed = Vec::new();
        report(false, "alerts", "no promtool", &mut printed).unwrap();
        assert_eq!(printed, b"SKIPPED alerts: no promtool\n");
        assert!(report(true, "alerts", "no promtool", &mut printed).is_err());
    }
}
