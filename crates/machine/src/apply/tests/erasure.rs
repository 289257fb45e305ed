//! Tests of the erasure of stored replies, and of the permanent deletion of a document.

use super::purged_replies::in_session;
use super::request_keys::{keyed, send};
use super::*;
use crate::erasure::{AdvanceErasure, Round, history_prefix};

const QUARTER_MS: u64 = 25_000;

fn set(run: &mut Run, value: Option<u64>) {
    let setting = Setting::ErasureSeconds;
    run.control(Body::ChangeSetting(ChangeSetting { setting, value }));
}

fn advance(run: &mut Run, after_ms: u64) {
    run.time += after_ms;
    run.control(Body::AdvanceErasure(AdvanceErasure::default()));
}

fn round(run: &Run) -> Option<Round> {
    run.machine.catalog().erasure?.round
}

fn is_rejected(run: &mut Run, request: &Request) -> bool {
    send(run, request.clone()).outcome == Outcome::SessionExpired
}

fn stores(run: &mut Run, text: &str) -> bool {
    run.machine.save(&mut run.rows);
    let mut rows = run.rows.rows.values();
    rows.any(|row| String::from_utf8_lossy(&row.document).contains(text))
}

#[test]
fn erased_reply_keeps_its_key() {
    let mut run = Run::with_notes_at(LEVEL_MAX, &[]);
    run.outcome("put", "a secret");
    run.outcome("put", "b secret");
    // Each reply is the previous value.
    let requests = [keyed("key", "a one"), in_session(&mut run, "b two")];
    requests
        .iter()
        .for_each(|request| drop(send(&mut run, request.clone())));
    set(&mut run, Some(100));
    let recent = [keyed("recent", "a three"), in_session(&mut run, "b four")];
    let replies = recent.clone().map(|request| send(&mut run, request));
    advance(&mut run, QUARTER_MS - 100);
    assert!(round(&run).is_none() && stores(&mut run, "secret"));

    advance(&mut run, 100);
    assert!(round(&run).is_some() && !stores(&mut run, "secret"));
    run.machine = Machine::load(&run.rows).unwrap();
    assert!(requests.iter().all(|request| is_rejected(&mut run, request)));
    assert_eq!(recent.clone().map(|request| send(&mut run, request)), replies);

    advance(&mut run, QUARTER_MS);
    advance(&mut run, QUARTER_MS);
    assert!(
        recent
            .iter()
            .chain(&requests)
            .all(|request| is_rejected(&mut run, request))
    );
    assert_eq!([&run.table("notes")["a"], &run.table("notes")["b"]], ["three", "four"]);
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn erased_session_stays_unused() {
    let mut run = Run::with_notes_at(LEVEL_MAX, &[]);
    let request = in_session(&mut run, "a one");
    send(&mut run, request);
    set(&mut run, Some(100));
    let since = TimeMs(run.time + 1);
    advance(&mut run, QUARTER_MS);
    assert!(round(&run).is_some());
    let mut sessions = run.machine.sessions.iter_from(std::ops::Bound::Unbounded);
    assert!(sessions.next().unwrap().1.is_unused_since(since));
}

#[test]
fn round_waits_for_the_last_batch() {
    let mut run = Run::with_notes_at(LEVEL_MAX, &[]);
    let requests = Vec::from_iter((0..513).map(|key| keyed(&key.to_string(), "a one")));
    run.entry(Body::RequestsBy(RequestsBy(requests.clone()))).unwrap();
    set(&mut run, Some(100));
    advance(&mut run, QUARTER_MS);
    assert!(round(&run).is_none() && !is_rejected(&mut run, &requests[512]));
    advance(&mut run, 0);
    assert!(round(&run).is_some() && is_rejected(&mut run, &requests[512]));
    assert_eq!(run.machine.request_keys().count, 513);
}

#[test]
fn only_a_new_value_restarts_the_schedule() {
    for level in [Level(4), LEVEL_MAX] {
        let mut run = Run::at(level);
        set(&mut run, Some(100));
        let first = run.machine.catalog().erasure;
        assert_eq!(first.is_some(), level == LEVEL_MAX);
        set(&mut run, Some(100));
        assert_eq!(run.machine.catalog().erasure, first);
        set(&mut run, Some(200));
        let due = (level == LEVEL_MAX).then_some(TimeMs(run.time + 2 * QUARTER_MS));
        assert_eq!(run.machine.catalog().next_erasure_step(), due);
        set(&mut run, None);
        assert_eq!(run.machine.catalog().erasure, None);
    }
}

#[test]
fn open_migration_becomes_overdue() {
    let mut run = Run::with_notes_at(LEVEL_MAX, &[]);
    run.outcome("put", r#"a {"owner":"ada"}"#);
    set(&mut run, Some(100));
    run.time += QUARTER_MS;
    let change = run.switched(2, 2, &[1]);
    let deadline = run.time + 4 * QUARTER_MS;
    let overdue = |run: &Run, now| Vec::from_iter(run.machine.catalog().overdue_migrations(TimeMs(now)).map(|it| it.1));
    assert_eq!(
        [deadline, deadline + 1].map(|now| overdue(&run, now)),
        [vec![], vec![change]]
    );
    assert_eq!(run.step(change, Step::Finalize), "done");
    assert_eq!(overdue(&run, deadline + 1), []);
}

/// Installs the tables of the built-in application. Document `a` and each of its `versions` has a file with two chunks, and
/// document `b` has one version.
fn with_documents(level: Level, versions: u64) -> Run {
    let mut run = Run::at(level);
    let table = |name: &str| TableSpec {
        name: name.into(),
        shape: Shape(1),
        converts: Vec::new(),
    };
    let Decision::Planned(change) = run.plan_manifest(Manifest {
        application: DOCUMENTS.into(),
        about: DOCUMENTS_ABOUT.into(),
        tables: ["books", "history", "pieces"].map(table).into(),
        streams: Vec::new(),
        ..Run::manifest(1, 1, &[])
    }) else {
        panic!("the plan was refused");
    };
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    for version in 0..=versions {
        let row =
            format!(r#"{{"etag":"e","changed_ms":5,"document":null,"value":{{"upload":"u{version}","pieces":2}}}}"#);
        match version {
            0 => put(&mut run, "books", "a", &row),
            _ => put(&mut run, "history", &version_key("a", version), &row),
        }
        (0..2).for_each(|chunk| put(&mut run, "pieces", &format!("u{version}/{chunk:08x}"), "bytes"));
    }
    put(&mut run, "history", &version_key("b", 1), r#"{"changed_ms":5}"#);
    run
}

fn version_key(id: &str, version: u64) -> String {
    format!("{}{version:016x}", history_prefix("books", id))
}

fn put(run: &mut Run, table: &str, key: &str, document: &str) {
    let id = run.machine.catalog().applications[DOCUMENTS].tables[table];
    let row = Row {
        shape: Shape(1),
        document: document.to_owned().into(),
    };
    run.machine.position.digest.add(RowHash::of(id, key.as_bytes(), &row));
    run.rows.put(id, key.as_bytes(), row);
}

fn counts(run: &Run) -> [usize; 3] {
    let tables = &run.machine.catalog().applications[DOCUMENTS].tables;
    ["books", "history", "pieces"].map(|name| run.rows.rows.keys().filter(|(id, _)| *id == tables[name]).count())
}

fn erasure(members: &str) -> Request {
    Request {
        request_key: None,
        application: DOCUMENTS.into(),
        command: "erase".into(),
        ..keyed("", &format!("{{{members}}}"))
    }
}

/// Returns the reply, the refusal's code, or the failure's code.
fn erase(run: &mut Run, members: &str) -> serde_json::Value {
    let parse = |reply: &[u8]| serde_json::from_slice::<serde_json::Value>(reply).unwrap();
    match send(run, erasure(members)).outcome {
        Outcome::Applied(reply) => parse(&reply),
        Outcome::Refused(reply) => parse(&reply)["code"].clone(),
        Outcome::Failed(failure) => failure.code().name().into(),
        Outcome::SessionExpired => panic!("there is no session"),
    }
}

#[test]
fn document_is_erased_from_level_5() {
    let mut run = with_documents(Level(4), 2);
    assert_eq!(erase(&mut run, r#""collection":"books","id":"a""#), "unknown_command");
    run.machine.catalog_mut().cluster.level = LEVEL_MAX;
    for (members, code) in [
        (r#""collection":"books","id":"a","if_match":["f"]"#, "changed"),
        (r#""collection":"books","id":"b","if_match":["*"]"#, "changed"),
        (r#""collection":"books","id":"a","if_match":"e""#, "malformed"),
        (r#""collection":"books","id":"a","until_ms":-1"#, "malformed"),
        (r#""collection":"pieces","id":"u0/00000000""#, "malformed"),
        (r#""collection":"books""#, "malformed"),
        (r#""collection":"books","id":"c""#, "unknown_document"),
    ] {
        assert_eq!(erase(&mut run, members), code, "{members}");
    }
    assert_eq!(counts(&run), [1, 3, 6]);
    assert_eq!(
        erase(&mut run, r#""collection":"books","id":"a","if_match":["e"]"#)["more"],
        false
    );
    assert_eq!(counts(&run), [0, 1, 0]);
    assert_eq!(erase(&mut run, r#""collection":"books","id":"b""#)["more"], false);
    assert_eq!(counts(&run), [0, 0, 0]);
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn erasures_use_the_fuel_budget() {
    let mut run = with_documents(LEVEL_MAX, 300);
    // These continuations read a page of versions, and find none to delete.
    let request = erasure(r#""collection":"books","id":"a","until_ms":1"#);
    run.entry(Body::RequestsBy(RequestsBy(vec![request; 40]))).unwrap();
    assert!(run.machine.has_used_budget(DOCUMENTS));
}

#[test]
fn continuation_spares_later_writes() {
    let mut run = with_documents(LEVEL_MAX, 300);
    let mut reply = erase(&mut run, r#""collection":"books","id":"a""#);
    assert_eq!(counts(&run), [0, 301 - 31, 602 - 64]);
    let later = format!(r#"{{"changed_ms":{}}}"#, run.time + 1);
    put(&mut run, "books", "a", &later);
    put(&mut run, "history", &version_key("a", 301), &later);
    while reply["more"] == true {
        reply = erase(
            &mut run,
            &format!(r#""collection":"books","id":"a","until_ms":{}"#, reply["until_ms"]),
        );
    }
    assert_eq!(counts(&run), [1, 2, 0]);
}
