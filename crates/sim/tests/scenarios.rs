//! Runs each scenario in `scenarios/` as a test, and compares its output with the recorded output.

use std::path::Path;
use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};
use sim::explore::run_isolated;
use sim::script::Script;

/// The scenarios that take more than 4 CPU seconds. The default run of `cargo xtask test` includes a share of them,
/// which depends on the commit.
const SLOW: &[&str] = &[
    "backup-retention-keeps-its-window",
    "cluster-revert-keeps-later-values",
    "cutovers-keep-both-layouts",
    "dead-voters-are-removed",
    "deposed-leader-reaches-one-follower",
    "disk-full-at-restart",
    "entry-that-fails-everywhere-is-skipped",
    "high-latency-network",
    "hung-peer-connection",
    "kafka-import-survives-failovers",
    "laggard-gets-a-snapshot-of-a-newer-version",
    "leader-exit-is-detected-early",
    "leadership-leaves-a-slow-node",
    "lost-voter-does-not-block-upgrade",
    "member-and-replacement-crash",
    "older-binary-meets-a-newer-level",
    "outdated-refusal-is-not-reported",
    "planned-voter-never-joins",
    "rebuilt-node-does-not-vote",
    "rehearsal-blocks-a-version-that-traps",
    "rehearsal-detects-broken-version",
    "remainders-reach-the-first-cluster",
    "remainders-reach-the-second-cluster",
    "removed-members-do-not-disturb",
    "replacement-during-partition",
    "rerun-follows-deletions-and-swaps",
    "restored-value-displaces-a-moved-value",
    "retry-lands-on-the-new-leader",
    "rolling-upgrade-is-superseded",
    "state-that-only-some-histories-produce",
    "status-reports-each-fault",
    "stopped-reverse-migration-continues",
    "switch-rejects-a-changed-row",
    "timers-fire-once-across-takeovers",
    "torn-tail-and-flipped-bit",
    "trimmed-stream-and-a-laggard",
    "unique-values-survive-failovers",
    "upgrade-with-unconverted-rows",
    "vote-waits-for-queued-appends",
    "wiped-member-is-replaced",
];

fn main() -> ExitCode {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    let entries = std::fs::read_dir(directory).expect("the scenarios");
    let mut files: Vec<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
    files.sort();
    assert!(files.len() >= 16);
    let trials = files.into_iter().map(|file| {
        let name = file.file_stem().expect("a name").to_string_lossy().into_owned();
        let is_slow = SLOW.contains(&name.as_str());
        Trial::test(name, move || check(&file)).with_ignored_flag(is_slow)
    });
    libtest_mimic::run(&Arguments::from_args(), trials.collect()).exit_code()
}

fn check(file: &Path) -> Result<(), Failed> {
    let recorded = std::fs::read_to_string(file)?;
    let script: Script = recorded.parse().expect("a script");
    let report = run_isolated(&script, false)?;
    if let Some(violation) = report.violation {
        return Err(violation.into());
    }
    assert_eq!(
        report.script.to_string(),
        recorded,
        "the output differs from the recorded output; to accept it, run: cargo run -p sim -- scenario --accept {}",
        file.display()
    );
    Ok(())
}
