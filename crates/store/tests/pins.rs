//! Checks the pins against the released binaries: it writes each recorded simulation that uses only WebAssembly modules
//! as a node's log, and compares the digest of the release's `replay` with that of the record.

// The modules are shared with the unit tests of `machine`, which use all of their items.
#![allow(dead_code)]

#[path = "../../../testing/pins/bundle.rs"]
mod bundle;
#[path = "../../../testing/pins/player.rs"]
mod player;
#[path = "../../../testing/pins/state.rs"]
mod state;
#[path = "../../../testing/pins/tape.rs"]
mod tape;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use machine::log::codec::Codec;
use machine::*;
use store::format::identity::{self, StoredIdentity};
use store::log::{Log, LogOptions, Record};
use tape::{Input, Step};

const TERM: Term = Term(1);

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The part of a record that a release can replay.
struct Prefix<'r> {
    steps: Vec<&'r Step>,
    cluster: ClusterId,
    level: Level,
    digest: StateDigest,
}

/// Returns the steps before the first one that needs a later level or a native application, or that was skipped.
fn prefix(record: &bundle::Record, level_max: Level) -> Option<Prefix<'_>> {
    let mut after = Vec::new();
    let replayed = record.replay(|player| {
        let catalog = player.machine.catalog();
        let mut versions = catalog
            .applications
            .values()
            .flat_map(|application| application.versions.values());
        let has_native = versions.any(|version| version.code == Code::Native);
        after.push((
            has_native,
            catalog.cluster.id,
            catalog.cluster.level,
            player.machine.digest(),
        ));
    });
    replayed.unwrap();
    let steps = record.steps.iter().map(|(step, _)| step).zip(after);
    let steps: Vec<_> = steps
        .take_while(|(step, (has_native, _, level, _))| {
            !has_native && *level <= level_max && !matches!(step.input, Input::Skipped { .. })
        })
        .collect();
    let (_, (_, cluster, level, digest)) = *steps.last()?;
    let steps: Vec<_> = steps.into_iter().map(|(step, _)| step).collect();
    steps.iter().any(|step| !step.calls.is_empty()).then_some(Prefix {
        steps,
        cluster,
        level,
        digest,
    })
}

/// Encodes an entry as `crates/node/src/raft/codec.rs` does.
fn log_record(index: Index, input: Option<&Input>) -> Record {
    let (kind, payload) = match input {
        None => (0, Bytes::new()),
        Some(Input::Entry { payload } | Input::Skipped { payload, .. }) => (1, payload.clone()),
        Some(Input::Members { voters, learners }) => {
            let addresses: BTreeMap<_, _> = voters.union(learners).map(|node| (*node, String::new())).collect();
            (2, (vec![voters.clone()], addresses).to_bytes().into())
        }
    };
    Record {
        index,
        term: TERM,
        kind,
        group: GroupId::FIRST,
        payload,
    }
}

fn write_directory(data: &Path, prefix: &Prefix<'_>) {
    let environment = environment::real::environment();
    let owner = StoredIdentity {
        cluster: prefix.cluster,
        node: NodeId(1),
        nonce: 1,
        level: prefix.level,
    };
    identity::write(&*environment.disk, data, &owner).unwrap();
    let opened = Log::open(&environment, &data.join("log"), owner.into(), LogOptions::default());
    let log = opened.unwrap().log;
    let inputs: BTreeMap<_, _> = prefix.steps.iter().map(|step| (step.index, &step.input)).collect();
    let last = *inputs.keys().next_back().unwrap();
    let records = (1..=last.0).map(|index| log_record(Index(index), inputs.get(&Index(index)).copied()));
    let (sender, flushed) = std::sync::mpsc::channel();
    log.append(records.collect(), Box::new(move |result| sender.send(result).unwrap()));
    flushed.recv().unwrap().unwrap();
    log.save_committed(Some((last, TERM))).unwrap();
}

fn check(commit: &str, level: Level) {
    let records = bundle::decode(&std::fs::read(root().join("testing/pins/records/0.4.0/simulator.zst")).unwrap());
    let mut entries_by_level = BTreeMap::<Level, usize>::new();
    for record in records.iter().filter(|record| record.first_rows.is_empty()) {
        let Some(prefix) = prefix(record, level) else { continue };
        let data = tempfile::tempdir().unwrap();
        write_directory(data.path(), &prefix);
        let mut replay = Command::new(root().join("target/releases").join(commit).join("seachange"));
        replay
            .args(["replay", "--json", "--no-checkpoint", "--data"])
            .arg(data.path());
        let output = replay.output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        let digest = format!("\"digest\":\"{}\"", prefix.digest);
        assert!(
            output.status.success() && printed.lines().last().is_some_and(|end| end.contains(&digest)),
            "{} should end with {digest}:\n{printed}\n{}",
            record.name,
            String::from_utf8_lossy(&output.stderr)
        );
        *entries_by_level.entry(prefix.level).or_default() += prefix.steps.len();
    }
    println!("entries of the logs that end at each level: {entries_by_level:?}");
    assert!(entries_by_level.contains_key(&level), "no log reaches level {level}");
}

#[tokio::test]
#[ignore = "requires release 0.1.0"]
async fn release_0_1_0_replays_the_records() {
    check("8014557", Level(1));
}

#[tokio::test]
#[ignore = "requires release 0.2.0"]
async fn release_0_2_0_replays_the_records() {
    check("15550a6", Level(2));
}

#[tokio::test]
#[ignore = "requires release 0.3.0"]
async fn release_0_3_0_replays_the_records() {
    check("aa32723", Level(3));
}

#[tokio::test]
#[ignore = "slow, requires release 0.4.0"]
async fn release_0_4_0_replays_the_records() {
    check("bd3e794", Level(4));
}
