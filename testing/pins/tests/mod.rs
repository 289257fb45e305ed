mod feature_checks;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::bundle::{self, Record};
use super::player::Player;
use super::recorder::Recorder;
use crate::change::level::features::tests::RELEASED;
use crate::log::codec::Codec;
use crate::{Digest, Level};

// The beginnings of the names of the files of records.
const APPLY_TESTS: &str = "/apply-tests";
const SIMULATOR: &str = "/simulator";

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testing/pins")
}

fn read(name: &str) -> String {
    fs::read_to_string(directory().join(name)).unwrap()
}

/// Returns the records of the released files whose names contain `part`.
fn released(part: &str) -> Vec<Record> {
    let mut records = Vec::new();
    for (digest, name) in read("released.txt").lines().map(|line| line.split_once("  ").unwrap()) {
        if name.contains(part) {
            let bytes = fs::read(directory().join(name)).unwrap();
            let found: String = Digest::of(&bytes).0.iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(found, digest, "{name} belongs to a release, and must not change");
            records.extend(bundle::decode(&bytes));
        }
    }
    records
}

/// Asserts that the records have their recorded results, and that they cover every released level.
fn check(records: &[Record]) {
    let mut levels = BTreeSet::new();
    let mut note_level = |player: &Player| levels.extend([player.machine.catalog().cluster.level]);
    let results = records.iter().map(|record| record.replay(&mut note_level));
    let differences: Vec<String> = results.filter_map(Result::err).collect();
    assert!(
        differences.is_empty(),
        "a released level behaves differently in {} of {} records; move the change to a new level:\n{}",
        differences.len(),
        records.len(),
        differences[..differences.len().min(20)].join("\n")
    );
    let is_covered = |level| levels.contains(&Level(level));
    assert!((1..=RELEASED.0).all(is_covered), "only levels {levels:?} have records");
    let entries: usize = records.iter().map(|record| record.steps.len()).sum();
    println!("{} records with {entries} entries are unchanged", records.len());
}

#[test]
fn recorded_apply_tests_are_unchanged() {
    check(&released(APPLY_TESTS));
}

#[test]
fn recorded_simulations_are_unchanged() {
    check(&released(SIMULATOR));
}

#[test]
fn every_file_is_listed_and_replayed() {
    let mut files = BTreeSet::new();
    for release in fs::read_dir(directory().join("records")).unwrap().map(Result::unwrap) {
        for file in fs::read_dir(release.path()).unwrap().map(Result::unwrap) {
            let name = format!(
                "records/{}/{}",
                release.file_name().display(),
                file.file_name().display()
            );
            assert!(
                name.contains(APPLY_TESTS) || name.contains(SIMULATOR),
                "no test replays {name}"
            );
            files.insert(name);
        }
    }
    let listed = read("released.txt");
    let listed = listed.lines().map(|line| line.split_once("  ").unwrap().1.to_owned());
    assert_eq!(files, listed.collect());
}

#[test]
fn new_record_detects_other_results() {
    let tapes = std::env::temp_dir().join(format!("seachange-tapes-{}", std::process::id()));
    crate::apply::tests::run_sample(Recorder::to(tapes.clone()));
    let records = bundle::seal(&tapes, "");
    fs::remove_dir_all(tapes).unwrap();
    let [record] = &Vec::<Record>::from_bytes(&records.to_bytes()).unwrap()[..] else {
        panic!("expected one record: {records:?}")
    };
    assert_eq!(record.replay(|_| {}), Ok(()));
    let alterations: [fn(&mut (super::tape::Step, super::player::Hashes)); 4] = [
        |(_, hashes)| hashes.output ^= 1,
        |(_, hashes)| hashes.state ^= 1,
        |(step, _)| step.calls[0].responses ^= 1,
        |(step, _)| step.calls.clear(),
    ];
    for alter in alterations {
        let mut altered = record.clone();
        alter(altered.steps.last_mut().unwrap());
        assert!(altered.replay(|_| {}).is_err());
    }
}

/// Converts the tapes in a directory to an uncompressed file of records beside it. `record` runs this.
#[cfg(feature = "record-pins")]
#[test]
#[ignore = "run by testing/pins/record"]
fn seal_tapes() {
    let tapes = PathBuf::from(std::env::var_os("SEACHANGE_SEAL_PINS").unwrap());
    let records = bundle::seal(&tapes, "");
    let entries: usize = records.iter().map(|record| record.steps.len()).sum();
    assert!(entries > 0, "{} has no tapes", tapes.display());
    println!("{} records with {entries} entries", records.len());
    fs::write(tapes.with_extension("records"), records.to_bytes()).unwrap();
}
