//! Repeats the suites that run in real time beside a CPU load, to find tests that depend on timing.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, ensure};

use crate::test_runner::{self, Scope};
use crate::{clients, console, kafka, releases, typescript};

const ROUNDS: u32 = 5;

type Suite = (&'static str, fn(&Path) -> anyhow::Result<()>);

const SUITES: [Suite; 7] = [
    ("crates", |root| {
        let suites = [
            "client/client",
            "credentials/credentials",
            "edge/edge",
            "node/cluster",
            "objects/stores",
        ];
        test_runner::run_scope(root, Scope::All, &suites)
    }),
    ("end-to-end", |root| {
        test_runner::run_scope(root, Scope::All, &["seachange/end_to_end"])
    }),
    ("chaos", |root| test_runner::run_scope(root, Scope::All, &["sim/chaos"])),
    ("console", console::suite),
    ("clients", clients::suite),
    ("typescript", typescript::suite),
    ("kafka", kafka::suite),
];

/// Runs all or the named suites, and stops at the first failure.
pub fn run(root: &Path, names: &[String]) -> anyhow::Result<()> {
    let known = SUITES.map(|(name, _)| name);
    ensure!(
        names.iter().all(|name| known.contains(&name.as_str())),
        "usage: cargo xtask stress [{}]...",
        known.join(" | ")
    );
    test_runner::prepare(root, &[])?;
    releases::run(root)?;
    let is_done = AtomicBool::new(false);
    std::thread::scope(|threads| {
        for _ in 0..std::thread::available_parallelism()?.get().div_ceil(2) {
            threads.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let mut selected = SUITES
            .iter()
            .filter(|(name, _)| names.is_empty() || names.iter().any(|it| it == name));
        let result = selected.try_for_each(|(name, suite)| {
            (1..=ROUNDS)
                .try_for_each(|round| suite(root).with_context(|| format!("{name} failed in round {round}")))?;
            println!("stress: {name} passed {ROUNDS} times in a row");
            Ok(())
        });
        is_done.store(true, Ordering::Relaxed);
        result
    })
}
