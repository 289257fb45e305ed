//! Simulates seeds that are derived from the commit, so that each commit explores new schedules reproducibly.

use std::path::Path;
use std::process::Command;

use sha2::{Digest, Sha256};

use crate::peers::run_checked;

/// The simulator's suites, each with its number of seeds.
const SUITES: [(&str, u32); 11] = [
    ("combined", 8),
    ("disks", 8),
    ("standby", 8),
    ("reverts", 4),
    ("steps", 2),
    ("conversions", 2),
    ("general", 24),
    ("migration", 4),
    ("backup", 4),
    ("founding", 8),
    ("tiering", 4),
];

pub fn run(root: &Path) -> anyhow::Result<()> {
    let digest = Sha256::digest(super::history::revision(root));
    let first = u32::from_le_bytes([digest[0], digest[1], digest[2], digest[3]]);
    for (suite, seeds) in SUITES {
        let arguments = format!("--suite {suite} --first {first} --seeds {seeds}");
        println!("sim {arguments}");
        run_checked(
            Command::new(root.join("target/debug/sim")).args(arguments.split(' ')),
            "the simulation",
        )?;
    }
    Ok(())
}
