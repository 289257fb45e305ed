//! Tests of consumer positions and stream trimming.

use super::*;

fn commit(run: &mut Run, stream: &str, offset: u64, expected: Option<u64>, reset: bool) -> String {
    let decision = run.control(Body::CommitConsumer(CommitConsumer {
        stream: stream.into(),
        consumer: "audit".into(),
        offset: Offset(offset),
        expected: expected.map(Offset),
        reset,
    }));
    code_of(decision)
}

fn code_of(decision: Decision) -> String {
    match decision {
        Decision::Refused { code, .. } => code.to_owned(),
        _ => "done".to_owned(),
    }
}

#[test]
fn consumer_offset_is_validated_and_persisted() {
    let mut run = Run::new();
    assert_eq!(commit(&mut run, "notes.log", 0, None, false), "unknown_stream");
    run.switched(1, 1, &[]);
    assert_eq!(
        commit(&mut run, "notes.log", 0, None, false),
        "done",
        "the stream is declared but empty"
    );
    for text in ["a one", "b two", "c three"] {
        run.outcome("put", text);
    }
    assert_eq!(commit(&mut run, "notes.log", 4, None, false), "offset_past_end");
    assert_eq!(commit(&mut run, "notes.log", 2, Some(1), false), "consumer_moved");
    assert_eq!(commit(&mut run, "notes.log", 2, Some(0), false), "done");
    let committed = run.machine.time();
    assert_eq!(commit(&mut run, "notes.log", 1, None, false), "consumer_goes_back");
    run.machine.save(&mut run.rows);
    let loaded = Machine::load(&run.rows).expect("what was saved can be loaded");
    assert_eq!(loaded.consumers(), run.machine.consumers());
    let stands = loaded.consumers().get("notes.log", "audit");
    let expected = Consumer {
        offset: Offset(2),
        committed,
    };
    assert_eq!(stands, Some(expected), "with the log time of its last commit");
}

#[test]
fn consumer_removal_is_persisted() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let remove = || {
        Body::RemoveConsumer(RemoveConsumer {
            stream: "notes.log".into(),
            consumer: "audit".into(),
        })
    };
    assert_eq!(code_of(run.control(remove())), "unknown_consumer");
    commit(&mut run, "notes.log", 0, None, false);
    run.machine.save(&mut run.rows);
    assert_eq!(Machine::load(&run.rows).unwrap().consumers().count(), 1);
    assert_eq!(code_of(run.control(remove())), "done");
    run.machine.save(&mut run.rows);
    assert_eq!(Machine::load(&run.rows).unwrap().consumers().count(), 0);
}

#[test]
fn consumer_rows_coexist_with_other_system_rows() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    commit(&mut run, "notes.log", 0, None, false);
    run.control(Body::OpenSession);
    run.machine.save(&mut run.rows);
    let loaded = Machine::load(&run.rows).unwrap();
    assert_eq!((loaded.sessions_open(), loaded.consumers().count()), (1, 1));
    assert_eq!(loaded.catalog(), run.machine.catalog());
}

fn trim(run: &mut Run, starts: &[(&str, u64)]) -> String {
    let starts = starts
        .iter()
        .map(|(stream, start)| ((*stream).to_owned(), Offset(*start)));
    code_of(run.control(Body::TrimStreams(TrimStreams {
        starts: starts.collect(),
    })))
}

#[test]
fn trim_is_bounded_atomic_and_monotonic() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    for text in ["a one", "b two", "c three"] {
        run.outcome("put", text);
    }
    let start = |run: &Run| run.machine.stream_starts().get("notes.log").copied();
    assert_eq!(trim(&mut run, &[("notes.log", 4)]), "offset_past_end");
    assert_eq!(trim(&mut run, &[("no.stream", 0)]), "unknown_stream");
    assert_eq!(trim(&mut run, &[("notes.log", 1), ("other.log", 1)]), "unknown_stream");
    assert_eq!(start(&run), None, "nothing was changed");
    assert_eq!(trim(&mut run, &[("notes.log", 2)]), "done");
    assert_eq!(
        trim(&mut run, &[("notes.log", 1)]),
        "done",
        "the stream is already trimmed further"
    );
    assert_eq!(start(&run), Some(Offset(2)));
    assert_eq!(
        run.machine.streams()["notes.log"],
        Offset(3),
        "the end offset is unchanged"
    );
    // A consumer cannot commit an offset before the stream's start.
    assert_eq!(commit(&mut run, "notes.log", 1, None, false), "events_trimmed");
    assert_eq!(commit(&mut run, "notes.log", 2, None, false), "done");
    assert_eq!(
        trim(&mut run, &[("notes.log", 3)]),
        "done",
        "the whole stream can be trimmed"
    );
    run.machine.save(&mut run.rows);
    let loaded = Machine::load(&run.rows).expect("what was saved can be loaded");
    assert_eq!(loaded.stream_starts(), run.machine.stream_starts());
    assert_eq!(loaded.stream_starts()["notes.log"], Offset(3));
}
