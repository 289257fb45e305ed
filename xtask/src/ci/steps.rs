//! The steps of CI.

use std::path::Path;

use crate::peers::{cargo, run_checked};
use crate::test_runner::{self, Scope};
use crate::{
    alerts, arrows, azure, clients, console, counts, dependencies, doc_examples, guests, kafka, mutants, peers, python,
    releases, repository, semver, storage, tidy, typescript,
};
use Phase::{Compile, Finish, Prepare, Wait};
use Tier::{Always, Full, Smoke};

/// The name of the step that runs the README's test command.
pub const TESTS: &str = "tests";
/// The name of the step that builds the binary and the tests.
pub const BUILD: &str = "build";

pub struct Step {
    pub name: &'static str,
    pub tier: Tier,
    pub phase: Phase,
    pub run: fn(&Path) -> anyhow::Result<()>,
}

/// The runs that include a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tier {
    Always,
    /// Only runs without `--full`, because a step of the full run includes this one.
    Smoke,
    Full,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The cheap checks, and the builds that later steps use.
    Prepare,
    /// Steps that use at most one processor, or wait for downloads and timeouts.
    Wait,
    /// Steps that compile. They run at a low priority, at the same time as [`Phase::Wait`].
    Compile,
    Finish,
}

const fn step(name: &'static str, tier: Tier, phase: Phase, run: fn(&Path) -> anyhow::Result<()>) -> Step {
    Step { name, tier, phase, run }
}

pub const ALL: &[Step] = &[
    step("format", Always, Prepare, |root| run_cargo(root, "fmt --all --check")),
    step("arrows", Always, Prepare, |root| {
        repository::report("arrows", &arrows::check(root)?)
    }),
    step("tidy", Always, Prepare, |root| {
        repository::report("tidy", &tidy::check(root)?)
    }),
    step("mutants-apply", Always, Prepare, |root| {
        repository::report("mutants", &mutants::check(root)?)
    }),
    step(BUILD, Always, Prepare, |root| test_runner::prepare(root, &[]).map(drop)),
    step("latest-release", Smoke, Prepare, releases::provide_latest),
    step("releases", Full, Prepare, releases::run),
    step("python-lint", Always, Wait, python::run),
    step("console-lint", Always, Wait, console::lint),
    step("clients-lint", Always, Wait, clients::lint),
    step("typescript-lint", Always, Wait, typescript::lint),
    step("alerts", Always, Wait, alerts::run),
    step("dependencies", Always, Wait, dependencies::run),
    step("readme", Smoke, Wait, |root| {
        doc_examples::run(root, &["README.md".to_owned()])
    }),
    step("console-smoke", Smoke, Wait, console::smoke),
    step("clients-smoke", Smoke, Wait, clients::smoke),
    step("typescript-smoke", Smoke, Wait, typescript::smoke),
    step("kafka-smoke", Smoke, Wait, kafka::smoke),
    step("examples", Full, Wait, |root| doc_examples::run(root, &[])),
    step("console", Full, Wait, console::suite),
    step("clients", Full, Wait, clients::suite),
    step("typescript", Full, Wait, typescript::suite),
    step("kafka", Full, Wait, kafka::suite),
    step("kafka-releases", Full, Wait, kafka::client_releases),
    step("storage", Full, Wait, |root| storage::run(root, &[])),
    step("azure", Full, Wait, |root| azure::run(root, &[])),
    step("clippy", Always, Compile, |root| {
        run_cargo(
            root,
            "clippy --quiet --workspace --all-targets --keep-going -- --deny warnings",
        )
    }),
    step("guests", Always, Compile, |_| guests::run(&["--check".to_owned()])),
    step("bench-lint", Full, Compile, peers::lint),
    step("kafka-codec", Full, Compile, |root| {
        let target = "--quiet --package seachange-kafka --features cross-check";
        run_cargo(root, &format!("clippy {target} --tests -- --deny warnings"))?;
        run_cargo(root, &format!("test {target} --lib cross_check"))
    }),
    step("semver", Full, Compile, |root| semver::run(root, &[])),
    step("counts", Full, Finish, |root| counts::run(root, &[])),
    step("fresh-seeds", Full, Finish, super::seeds::run),
    step("slow-tests", Full, Finish, |root| {
        test_runner::run_scope(root, Scope::Slow, &[])
    }),
    step(TESTS, Always, Finish, |root| run_cargo(root, "xtask test")),
];

fn run_cargo(root: &Path, arguments: &str) -> anyhow::Result<()> {
    run_checked(cargo(root).args(arguments.split(' ')), &format!("cargo {arguments}"))
}
