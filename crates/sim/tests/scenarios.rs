//! Runs each scenario in `scenarios/` as a test, and compares its output with the recorded output.

use std::path::Path;
use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};
use sim::explore::run_isolated;
use sim::script::Script;

/// The scenarios that take more than 12 CPU seconds. Only full runs include them.
const SLOW: [&str; 5] = [
    "laggard-gets-a-snapshot-of-a-newer-version",
    "outdated-refusal-is-not-reported",
    "rehearsal-detects-broken-version",
    "retry-lands-on-the-new-leader",
    "upgrade-with-unconverted-rows",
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
