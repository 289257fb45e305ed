//! Kafka records that fail alone, and records with idempotency keys.

use super::request_keys::{keyed, send};
use super::*;
use crate::kafka::{Code, Operation, Produce, ProducePayload, Record, Sequenced};

/// Builds a record from `COMMAND[@VERSION][#KEY]=PAYLOAD`.
fn record(text: &str) -> Record {
    let (head, payload) = text.split_once('=').unwrap();
    let mut record = Record {
        value: Some(payload.to_owned().into()),
        ..Record::default()
    };
    let mut head = head;
    for (mark, header) in [('#', "seachange-idempotency-key"), ('@', "version")] {
        if let Some((rest, value)) = head.split_once(mark) {
            record.headers.push((header.into(), Some(value.to_owned().into())));
            head = rest;
        }
    }
    record.key = Some(head.to_owned().into());
    record
}

fn batch(records: &[&str], sequenced: Option<Sequenced>) -> Produce {
    let records = records.iter().map(|text| record(text)).collect();
    Produce {
        topic: "notes.commands.in".into(),
        partition: 0,
        sequenced,
        load: ProducePayload::Records { records },
    }
}

pub(super) fn commands(records: &[&str], sequenced: Option<Sequenced>) -> Operation {
    let produce = batch(records, sequenced);
    Operation::Produce { produce }
}

fn replies(run: &Run) -> Vec<serde_json::Value> {
    let events = run
        .rows
        .events
        .iter()
        .filter(|(stream, _)| stream == "notes.commands.out");
    events
        .map(|(_, event)| serde_json::from_slice(&event.value).unwrap())
        .collect()
}

/// Produces a batch, and returns each reply's code or outcome.
pub(super) fn produce(run: &mut Run, records: &[&str]) -> Result<String, Code> {
    let before = replies(run).len();
    let result = run.operate(commands(records, None));
    let added = replies(run).split_off(before);
    assert_eq!(added.len(), if result.is_ok() { records.len() } else { 0 });
    let words = added
        .iter()
        .map(|reply| reply["code"].as_str().or(reply["outcome"].as_str()).unwrap());
    result.map(|_| Vec::from_iter(words).join(" "))
}

fn runs(run: &Run) -> u64 {
    run.machine.streams()["notes.log"].0
}

fn set(run: &mut Run, setting: Setting, value: u64) {
    let value = Some(value);
    run.control(Body::ChangeSetting(ChangeSetting { setting, value }));
}

/// Plans a version that also accepts `put` in version 2, and `shout`.
fn plan_extended(run: &mut Run, version: u32) -> ChangeId {
    let mut manifest = Run::manifest(version, 1, &[]);
    manifest.commands[0].versions.push(2);
    manifest.commands.push(CommandSpec {
        name: "shout".into(),
        versions: vec![1],
    });
    match run.plan_manifest(manifest) {
        Decision::Planned(change) => change,
        other => panic!("{other:?}"),
    }
}

fn switch(run: &mut Run, change: ChangeId) {
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
}

fn installed(level: Level) -> Run {
    let mut run = Run::at(level);
    let change = run.switched(1, 1, &[]);
    run.step(change, Step::Finalize);
    run
}

pub(super) fn reverted(level: Level) -> Run {
    let mut run = installed(level);
    let change = plan_extended(&mut run, 2);
    switch(&mut run, change);
    assert_eq!(produce(&mut run, &["put@2#old=a 0"]).unwrap(), "applied");
    assert_eq!(run.step(change, Step::Revert), "done");
    run
}

pub(super) const MIXED: [&str; 4] = ["put=a 1", "put@2=a 2", "shout=a 3", "put=b 4"];
pub(super) const MIXED_REPLIES: &str = "applied unknown_command_version unknown_command applied";

#[test]
fn reverted_command_fails_alone() {
    assert_eq!(produce(&mut reverted(Level(4)), &MIXED), Err(Code::INVALID_RECORD));
    let mut run = reverted(LEVEL_MAX);
    assert_eq!(produce(&mut run, &MIXED).unwrap(), MIXED_REPLIES);
    assert_eq!(run.table("notes")["a"], "1");
    for never in ["put@3=a 5", "shout@2=a 5", "whisper=a 5", "put@x=a 5"] {
        assert_eq!(produce(&mut run, &["put@2=a 2", never]), Err(Code::INVALID_RECORD));
    }
    run.machine.catalog_mut().cluster.access.required = true;
    assert_eq!(produce(&mut run, &["shout=a 3"]), Err(Code::TOPIC_AUTHORIZATION_FAILED));
}

#[test]
fn planned_command_rejects_its_batch() {
    let mut run = installed(LEVEL_MAX);
    plan_extended(&mut run, 2);
    assert_eq!(produce(&mut run, &MIXED), Err(Code::INVALID_RECORD));
}

#[test]
fn archived_command_fails_alone() {
    let mut run = reverted(LEVEL_MAX);
    for version in 5..=6 + crate::limits::RECENT_VERSIONS_RETAINED as u32 {
        let change = run.switched(version, 1, &[]);
        run.step(change, Step::Finalize);
    }
    assert!(
        !run.machine.catalog().applications["notes"]
            .versions
            .contains_key(&Version(2))
    );
    assert_eq!(produce(&mut run, &MIXED).unwrap(), MIXED_REPLIES);
}

#[test]
fn repeated_key_appends_the_stored_reply() {
    for (level, expected) in [(Level(4), 4), (LEVEL_MAX, 2)] {
        let mut run = Run::with_notes_at(level, &[("a", "0")]);
        produce(&mut run, &["put#k=a 1", "put#k=a 1"]).unwrap();
        produce(&mut run, &["put#k=a 1"]).unwrap();
        assert_eq!(runs(&run), expected);
        let replies = replies(&run);
        assert_eq!(replies.iter().all(|reply| *reply == replies[0]), level == LEVEL_MAX);
        assert_eq!(run.machine.commands_run().is_empty(), level == LEVEL_MAX);
    }
}

#[test]
fn key_names_one_request_of_one_principal() {
    let mut run = installed(LEVEL_MAX);
    let outcomes = produce(&mut run, &["put#k=a 1", "put#k=a 2", "put=b 1"]);
    assert_eq!(outcomes.unwrap(), "applied sequence_reused applied");
    let over_http = Request {
        caller: Some(Caller::named("bob").into()),
        ..keyed("k", "a 1")
    };
    send(&mut run, over_http);
    assert_eq!(runs(&run), 2);
    run.request_as("eve", commands(&["put#k=a 1"], None)).unwrap();
    assert_eq!(runs(&run), 3);
}

#[test]
fn invalid_key_rejects_its_batch() {
    let [longest, long] = [255, 256].map(|length| format!("put#{}=a 1", "x".repeat(length)));
    assert!(produce(&mut installed(LEVEL_MAX), &[&longest]).is_ok());
    for invalid in ["put#=a 1", "put#é=a 1", "put#a\tb=a 1", &long] {
        let batch = ["put=b 1", invalid];
        assert_eq!(produce(&mut installed(LEVEL_MAX), &batch), Err(Code::INVALID_RECORD));
        assert!(produce(&mut installed(Level(4)), &batch).is_ok());
    }
}

#[test]
fn only_commands_that_ran_use_keys() {
    let mut run = reverted(LEVEL_MAX);
    let batch = ["put@2#old=a 0", "put@2#new=a 1"];
    assert_eq!(produce(&mut run, &batch).unwrap(), "applied unknown_command_version");
    let change = plan_extended(&mut run, 5);
    switch(&mut run, change);
    assert_eq!(produce(&mut run, &batch).unwrap(), "applied applied");
    assert_eq!(runs(&run), 2);
}

#[test]
fn rejected_keys_reject_the_batch() {
    for (setting, value) in [(Setting::IdempotencyKeysPaused, 1), (Setting::IdempotencyKeyBytes, 1)] {
        let mut run = installed(LEVEL_MAX);
        produce(&mut run, &["put#k=a 1"]).unwrap();
        set(&mut run, setting, value);
        assert_eq!(
            produce(&mut run, &["put=b 1", "put#k=a 1", "put#l=a 2"]),
            Err(Code::POLICY_VIOLATION)
        );
        assert!(run.machine.rejects_keys());
        assert_eq!(produce(&mut run, &["put=b 1", "put#k=a 1"]).unwrap(), "applied applied");
    }
}

#[test]
fn limit_within_a_batch_fails_alone() {
    let mut run = installed(LEVEL_MAX);
    set(&mut run, Setting::IdempotencyKeyBytes, 1);
    let outcomes = produce(&mut run, &["put#k=a 1", "put#l=a 2", "put=b 1"]);
    assert_eq!(outcomes.unwrap(), "applied overloaded applied");
    run.time += 24 * 3_600_000;
    assert_eq!(produce(&mut run, &["put#l=a 2"]).unwrap(), "applied");
}

#[test]
fn deferred_records_keep_their_keys() {
    let mut run = installed(LEVEL_MAX);
    run.notes.fuel_per_call = crate::limits::ENTRY_FUEL_BUDGET;
    let records = ["put#k=a 1", "put#k=a 1", "put#l=a 2"];
    let request = crate::kafka::Request {
        caller: Some(Caller::named("bob")),
        operation: commands(&records, None),
    };
    assert!(matches!(
        run.control(Body::Kafka(vec![request])),
        Decision::Deferred { .. }
    ));
    let produce = batch(&records[1..], None);
    run.operate_all([
        Operation::ResumeCommands,
        Operation::ContinueCommands { produce, done: 1 },
    ]);
    assert_eq!([replies(&run).len() as u64, runs(&run)], [3, 2]);
}

#[test]
fn deleted_reply_does_not_run_again() {
    let mut run = installed(LEVEL_MAX);
    produce(&mut run, &["put#purged=a 1"]).unwrap();
    super::purged_replies::purge(&mut run);
    let change = run.switched(1, 1, &[]);
    run.step(change, Step::Finalize);
    assert_eq!(
        produce(&mut run, &["put#purged=a 1", "put#erased=a 2"]).unwrap(),
        "sequence_reused applied"
    );
    set(&mut run, Setting::ErasureSeconds, 100);
    run.time += 100_000;
    run.control(Body::AdvanceErasure(Default::default()));
    assert_eq!(produce(&mut run, &["put#erased=a 2"]).unwrap(), "session_expired");
}
