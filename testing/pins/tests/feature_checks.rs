//! Inverts each `has(Feature::…)` in the crate's sources, and expects a record or a unit test to fail.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::pins::bundle::Record;
use crate::pins::inversion::{self, INVERT, REPORT, Site};

#[test]
#[ignore = "slow"]
fn inverting_any_even_check_fails_a_test() {
    invert_half(0);
}

#[test]
#[ignore = "slow"]
fn inverting_any_odd_check_fails_a_test() {
    invert_half(1);
}

/// Inverts the checks whose names have a length of this parity. All of them together would come close to the deadline.
fn invert_half(parity: usize) {
    let (mut checks, is_selected) = (BTreeMap::new(), |name: &str| name.len() % 2 == parity);
    find_checks(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), "", &mut checks);
    checks.retain(|_, name| is_selected(name));
    let total = checks.len();
    let mut records = super::released(".zst");
    records.sort_by_key(|record| record.steps.len());
    let reached_by = |record: &Record| inversion::with(None, || record.replay(|_| {}).unwrap()).1;
    let reached: Vec<_> = records.iter().map(reached_by).collect();
    let tests = tests_by_site();
    checks.retain(|site, name| {
        let reaching = records.iter().zip(&reached).filter(|(_, sites)| sites.contains(site));
        let mut replays = reaching.map(|(record, _)| inversion::with(Some(site), || record.replay(|_| {})).0.is_ok());
        let passes = |test: &String| {
            unit_tests(&["--exact", test])
                .env(INVERT, site)
                .status()
                .unwrap()
                .success()
        };
        let mut runs = tests.get(site).into_iter().flatten().map(passes);
        // Many checks are detected by only one of the two kinds, and exhausting the other kind first takes minutes.
        let survives = loop {
            match (replays.next(), runs.next()) {
                (None, None) => break true,
                (Some(false), _) | (_, Some(false)) => break false,
                _ => {}
            }
        };
        println!("{name} {}", if survives { "survives" } else { "is detected" });
        survives
    });
    println!("{} of {total} checks survive", checks.len());
    let listed = super::read("equivalent.txt");
    let listed = listed
        .lines()
        .filter(|line| !line.starts_with(['#', ' ']) && !line.is_empty() && is_selected(line));
    let survivors: Vec<&str> = checks.values().map(String::as_str).collect();
    assert_eq!(survivors, listed.collect::<Vec<_>>(), "{checks:#?}");
}

/// Collects the checks outside tests, each with a name that does not depend on its line.
fn find_checks(directory: &Path, prefix: &str, checks: &mut BTreeMap<Site, String>) {
    for child in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let file = format!("{prefix}{}", child.file_name().display());
        if file.ends_with("tests") || file.ends_with("tests.rs") {
            continue;
        }
        if child.path().is_dir() {
            find_checks(&child.path(), &format!("{file}/"), checks);
        } else if file.ends_with(".rs") {
            let text = fs::read_to_string(child.path()).unwrap();
            find_checks_in(&file, text.split("mod tests {").next().unwrap(), checks);
        }
    }
}

fn find_checks_in(file: &str, code: &str, checks: &mut BTreeMap<Site, String>) {
    let first_word = |text: &str| {
        let mut words = text.split(|character: char| !character.is_alphanumeric() && character != '_');
        words.next().unwrap().to_owned()
    };
    let mut function = String::new();
    let lines = (1..).zip(code.lines());
    for (number, line) in lines.filter(|(_, line)| !line.trim_start().starts_with("//")) {
        if let Some((_, rest)) = line.split_once("fn ") {
            function = first_word(rest);
        }
        for (at, call) in line.match_indices(".has(") {
            let argument = line[at + call.len()..].trim_start_matches("crate::");
            if let Some(feature) = argument.strip_prefix("Feature::") {
                let column = line[..at].chars().count() + 2;
                let name = format!("{file} {function} {}", first_word(feature));
                checks.insert(format!("{file}:{number}:{column}"), name);
            }
        }
    }
}

/// Runs the other unit tests, and returns those that reach each check.
fn tests_by_site() -> BTreeMap<Site, Vec<String>> {
    let path = std::env::temp_dir().join(format!("seachange-checks-{}", std::process::id()));
    // The property tests take minutes, and would detect an inversion only by chance.
    let skipped = ["pins::", "::property::", "::parts::each_"].map(|filter| ["--skip", filter]);
    let status = unit_tests(skipped.as_flattened()).env(REPORT, &path).status().unwrap();
    assert!(status.success(), "the unit tests fail without an inversion");
    let mut tests: BTreeMap<Site, Vec<String>> = BTreeMap::new();
    for line in fs::read_to_string(&path).unwrap().lines() {
        let (site, test) = line.split_once(' ').unwrap();
        tests.entry(site.to_owned()).or_default().push(test.to_owned());
    }
    fs::remove_file(path).unwrap();
    tests
}

fn unit_tests(arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(arguments).stdout(Stdio::null()).stderr(Stdio::null());
    // A property test that fails on purpose must neither shrink its input nor save it.
    command.env("PROPTEST_MAX_SHRINK_ITERS", "0");
    command.env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1");
    command
}
