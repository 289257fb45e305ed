//! Tests that an engine failure during row conversion stops the node. It must not become a reply, or be reported as an
//! unreadable row.

use super::*;

struct Broken;

impl Applications for Broken {
    fn call(&mut self, _: &Manifest, _: &Code, _: Call<'_>, _: &mut dyn Context) -> Result<CallOutcome, CallError> {
        Err(CallError::Engine("no memory".into()))
    }

    fn end_entry(&mut self) {}
}

/// Applies an entry with a converter whose engine always fails.
fn applied(run: &mut Run, body: Body) -> Result<Output, Stop> {
    let time = TimeMs(run.time);
    let mut world = World {
        txn: &mut run.rows,
        applications: &mut run.notes,
        converter: &mut Broken,
        rehearser: None,
        level_max: crate::LEVEL_MAX,
    };
    let index = run.machine.applied().next();
    run.machine.apply(index, &Entry { time, body }.to_bytes(), &mut world)
}

fn put(text: &'static str) -> Body {
    Body::Requests(vec![Request {
        caller: None,
        request_key: None,
        idempotency_key: None,
        application: "notes".into(),
        command: "put".into(),
        version: 1,
        payload: text.into(),
    }])
}

/// Returns a cluster with a row in shape 1, in which version 2 (shape 2) is active.
fn reshaped() -> (Run, ChangeId) {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    run.outcome("put", "a one");
    let change = run.switched(2, 2, &[1]);
    (run, change)
}

fn fault<T>() -> Result<T, Stop> {
    Err(Stop::Fault("no memory".into()))
}

#[test]
fn engine_fault_in_command_stops_node() {
    let (mut run, _) = reshaped();
    assert_eq!(applied(&mut run, put("a two")), fault(), "read in shape 2");
    let (mut run, _) = reshaped();
    assert_eq!(
        applied(&mut run, put("b two")),
        fault(),
        "the write must be convertible for a revert"
    );
}

#[test]
fn engine_fault_in_background_conversion_stops_node() {
    let (mut run, change) = reshaped();
    assert_eq!(run.step(change, Step::Finalize), "done");
    let batch = next_batch(run.machine.catalog(), "notes", 10).expect("a batch should be due");
    assert_eq!(applied(&mut run, Body::ConvertRows(batch)), fault());
}

#[test]
fn engine_fault_makes_read_unavailable() {
    let (mut run, _) = reshaped();
    let read = Read::Get {
        application: "notes".into(),
        table: "notes".into(),
        key: Bytes::from_static(b"a"),
    };
    let read = run.machine.read(&read, &run.rows, &mut run.notes, &mut Broken);
    assert_eq!(read, Err(ReadError::Unavailable("no memory".into())));
}

#[test]
fn engine_fault_in_verification_stops_node() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    run.outcome("put", "a one");
    let safeguards = Safeguards {
        verify_data: true,
        ..Safeguards::default()
    };
    let Decision::Planned(change) = run.plan_with_safeguards(2, 2, false, safeguards) else {
        panic!("the plan was rejected");
    };
    let scanned = verify_rows(
        run.machine.catalog(),
        change,
        &run.rows,
        &mut Broken,
        &|_, _| true,
        &|| true,
    );
    assert_eq!(scanned, fault());
}
