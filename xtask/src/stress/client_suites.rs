//! Repeats the suites in other languages beside a CPU load. Copies of one suite would share its build directories.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;

use crate::{clients, console, kafka, typescript};

const ROUNDS: u32 = 5;

type Suite = (&'static str, fn(&Path) -> anyhow::Result<()>);

const SUITES: [Suite; 4] = [
    ("console", console::suite),
    ("clients", clients::suite),
    ("typescript", typescript::suite),
    ("kafka", kafka::suite),
];

/// Runs the suites while half of the processors are busy, and stops at the first failure.
pub fn repeat(root: &Path, processors: usize) -> anyhow::Result<()> {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|threads| {
        for _ in 0..processors.div_ceil(2) {
            threads.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let result = SUITES.iter().try_for_each(|(name, suite)| {
            (1..=ROUNDS)
                .try_for_each(|round| suite(root).with_context(|| format!("{name} failed in round {round}")))?;
            println!("stress: {name} passed {ROUNDS} times in a row");
            Ok(())
        });
        is_done.store(true, Ordering::Relaxed);
        result
    })
}
