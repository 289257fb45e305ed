//! The project's development tasks; `cargo xtask help` lists them.
//!
//! `ci --full` is all of CI and runs locally. A check whose prerequisite is missing is reported as skipped, and fails if the
//! environment has `CI=true`.

mod alerts;
mod arrows;
mod azure;
mod ci;
mod clients;
mod console;
mod counts;
mod dependencies;
mod dist;
mod doc_examples;
mod fuzz;
mod guests;
mod kafka;
mod kubernetes;
mod measure;
mod mutants;
mod peers;
mod prerequisites;
mod python;
mod releases;
mod repository;
mod semver;
mod source;
mod storage;
mod stress;
mod test_runner;
mod tidy;
mod typescript;

use std::process::ExitCode;

use anyhow::bail;

const USAGE: &str = "\
usage: cargo xtask TASK

  test          run all Rust tests, or those whose names contain a filter (--full: also the slow ones and older releases)
  ci            run the linters, the type checks, the smoke tests and the Rust tests, or the named steps
                (--full: every check; --resume: omit the steps that have passed; --list: only list the steps)
  stress        run many copies at a time of every test that runs in real time, or of those whose names contain a filter
                (--copies K: at a time; --runs N: of each test; --full: also the slow ones, older releases and the client suites)
  arrows        check the allowed dependencies of crates, folders and files
  tidy          check file and function lengths, names, paths, and untested limits
  guests        build the checked-in WASM modules in apps/ (--check: compare them with a fresh build)
  counts        compare instruction counts on the command path with those of the latest release
  clients       lint the client libraries, and test them and generated clients against target/debug/seachange
                (--build: only rebuild clients/typescript/dist)
  typescript    lint the TypeScript SDK, compare its modules with their sources, and test it against target/debug/seachange
                (--build: rebuild the modules; bench: compare the Rust and TypeScript ledgers)
  console       lint the web console, compare its assets with a fresh build, and test it in Chromium (or run the named npm scripts)
  dependencies  check the licenses, sources and advisories of dependencies with cargo-deny
  alerts        test the Prometheus alert rules with promtool
  kafka         test real Kafka clients against target/debug/seachange, or against the binary in SEACHANGE
                (smoke: only a subset; releases: older clients; frameworks: test Quix Streams, Faust, aiokafka and Java instead)
  kubernetes    test the Helm chart and the Compose file against target/debug/seachange, or against the binary in SEACHANGE
  storage       kill nodes at every file operation, fill their disks, and test incremental backups (-k NAME: only those tests)
  azure         test backups, tiered storage and restores against the Azurite emulator (-k NAME: only those tests)
  python        lint the Python files with Ruff, and check their types with mypy
  examples      run the commands of the README and the tutorials (or of the named pages) against target/debug/seachange
  fuzz          run all or the named fuzz targets for the given number of seconds each, with cargo-fuzz
  mutants       check that the simulator finds all or the named deliberate bugs in crates/sim/mutants
  releases      unpack or build the released binaries for the compatibility tests
  semver        compare the supported Rust API (or the named libraries) with the latest release, with cargo-semver-checks
  dist          build the binary archive, the Debian package and the container image in target/dist
  dist-test     test those artifacts, `cargo install --git` and `cargo package` (or run the named tests)
  bench-build   build the binary in the profile for benchmarks, and print its path
  peers         compare throughput, latency and resource use with etcd and NATS JetStream (accepts the flags of bench/)
                (--summary: only four write loads, with their ratios)
                (kafka: measure the Kafka port, transactions, tiered storage and restarts instead)
  growth        measure scaling, stream reads, failover, tail latency, background work and network delay (--only NAMES)
                growth idle measures the cost of idle groups, partitions, consumers, tokens, roles and watchers
                peers and growth measure an optimized build or the binary in SEACHANGE, beside the latest release
                (--baseline BINARY: beside that binary instead; --no-baseline: alone; --release: in the release profile)
  regions       measure the cost and the lag of standbys, a switchover and a promotion (requires root)
  reverts       measure the cost of lossless reverts beside the latest release (--help lists the flags)";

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
    let (task, rest) = match arguments.split_first() {
        Some((task, rest)) => (task.as_str(), rest),
        None => bail!("no task was given\n{USAGE}"),
    };
    match task {
        "ci" => ci::run(&root, rest),
        "test" => test_runner::run(&root, rest),
        "stress" => stress::run(&root, rest),
        "arrows" => repository::report("arrows", &arrows::check(&root)?),
        "tidy" => repository::report("tidy", &tidy::check(&root)?),
        "guests" => guests::run(rest),
        "counts" => counts::run(&root, rest),
        "clients" => clients::run(&root, rest),
        "typescript" => typescript::run(&root, rest),
        "console" => console::run(&root, rest),
        "alerts" => alerts::run(&root),
        "dependencies" => dependencies::run(&root),
        "examples" => doc_examples::run(&root, rest),
        "kafka" => kafka::run(&root, rest),
        "kubernetes" => kubernetes::run(&root, rest),
        "storage" => storage::run(&root, rest),
        "azure" => azure::run(&root, rest),
        "python" => python::run(&root),
        "fuzz" => fuzz::run(&root, rest),
        "mutants" => mutants::run(&root, rest),
        "releases" => releases::run(&root),
        "semver" => semver::run(&root, rest),
        "dist" => dist::run(&root, rest),
        "dist-test" => dist::test::run(&root, rest),
        "bench-build" => peers::build(&root, rest),
        "peers" => peers::run(&root, rest),
        "regions" => peers::regions(&root, rest),
        "reverts" => peers::reverts(&root, rest),
        "growth" => peers::growth(&root, rest),
        "help" | "--help" | "-h" => {
            println!("{USAGE}");
            Ok(())
        }
        other => bail!("unknown task {other:?}\n{USAGE}"),
    }
}
