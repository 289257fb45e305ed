//! Documents that come due while their expiry times are being recomputed. The recomputation fails here until a test completes it.

use super::*;
use crate::limits::{TIMER_PUT_OFF_MS, TIMER_RETRY_MS_MAX};

const SHORT: &str = r#"{"books":{"expire_after_ms":3000,"versions":2,"versions_for_ms":3000}}"#;
const LONG: &str = r#"{"books":{"expire_after_ms":8000,"versions":2,"versions_for_ms":8000}}"#;
const NONE: &str = r#"{"books":{"versions":2}}"#;
const TABLES: [&str; 3] = ["books", "history", "pieces"];

/// The table, key, content and expiry time of the rows that [`filled`] writes under the rule [`SHORT`].
const ROWS: [(&str, &str, &str, &str); 7] = [
    ("books", "early", r#"{"changed_ms":100,"expire_after_ms":3000}"#, "3100"),
    (
        "books",
        "explicit",
        r#"{"changed_ms":2000,"explicit_expiry_ms":5000}"#,
        "5000",
    ),
    ("books", "old-explicit", r#"{"changed_ms":2000}"#, "5001"),
    ("books", "old-rule", r#"{"changed_ms":2000}"#, "5000"),
    ("books", "rule", r#"{"changed_ms":2000,"expire_after_ms":3000}"#, "5000"),
    ("history", "books/version", "{}", "5000"),
    ("pieces", "chunk", "", "5000"),
];
const HELD: &str = "old-rule rule books/version chunk";

fn switch_with(run: &mut Run, tables: &[&str], config: &str, safeguards: Safeguards) -> ChangeId {
    let application = run.machine.catalog().applications.get(DOCUMENTS);
    let versions = application.into_iter().flat_map(|it| it.versions.keys());
    let mut manifest = Run::manifest(versions.max().map_or(1, |last| last.0 + 1), 1, &[]);
    manifest.application = DOCUMENTS.into();
    manifest.about = "Collections of JSON documents, without code of one's own".into();
    manifest.streams.clear();
    if run.machine.catalog().has(Feature::DocumentsUpgrade) {
        let commands = ["recompute_expiry", "extend_versions", "clear_dropped"].map(|name| CommandSpec {
            name: name.into(),
            versions: vec![1],
        });
        manifest.commands.extend(commands);
    }
    let table = manifest.tables.remove(0);
    manifest.tables.extend(tables.iter().map(|name| TableSpec {
        name: (*name).into(),
        ..table.clone()
    }));
    let plan = PlanApplication {
        manifest,
        code: Code::Native,
        finalize: safeguards.confirm_within_ms.is_none(),
    };
    let contract = Contract {
        config: config.into(),
        ..Contract::default()
    };
    let safeguards = Safeguards {
        contract: Some(Box::new(contract)),
        ..safeguards
    };
    let decision = run.control(Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards }));
    let Decision::Planned(change) = decision else {
        panic!("{decision:?}");
    };
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    change
}

fn switch(run: &mut Run, config: &str) {
    switch_with(run, &TABLES, config, Safeguards::default());
}

fn command(run: &mut Run, act: Act) {
    run.notes.act = Some(act);
    let request = Request {
        caller: None,
        request_key: None,
        idempotency_key: None,
        application: DOCUMENTS.into(),
        command: "put".into(),
        version: 1,
        payload: Bytes::new(),
    };
    let output = run.entry(Body::Requests(vec![request]));
    assert!(matches!(&output, Ok(Output::Replies(it)) if matches!(it[0].outcome, Outcome::Applied(_))));
    run.notes.act = None;
}

fn write_rows(run: &mut Run) {
    command(run, |context| {
        ROWS.iter().try_for_each(|(table, key, row, at)| {
            context.put(table, key.as_bytes(), row.as_bytes())?;
            context.put(&format!("{EXPIRY}{table}"), key.as_bytes(), at.as_bytes())
        })
    });
    run.time = 4000;
}

/// Returns a cluster at time 4000, in which `early` has expired and is not deleted yet.
fn filled(level: u16) -> Run {
    let mut run = Run::at(Level(level));
    switch(&mut run, SHORT);
    write_rows(&mut run);
    run
}

fn read(run: &Run, table: &str, key: &'static str) -> Option<Bytes> {
    let read = Read::Get {
        application: DOCUMENTS.into(),
        table: table.into(),
        key: key.into(),
    };
    match read_at(run, 0, &read).0 {
        ReadValue::Document(row) => row,
        other => panic!("{other:?}"),
    }
}

/// Returns the keys that are readable at `time`, after checking that scans agree and that the timers delete none of them.
fn visible_at(run: &mut Run, time: u64) -> String {
    let visible = |run: &Run| {
        let rows = ROWS.iter().filter(|(table, key, ..)| read(run, table, key).is_some());
        rows.map(|(_, key, ..)| *key).collect::<Vec<_>>().join(" ")
    };
    run.time = time;
    run.control(Body::Tick);
    let before = visible(run);
    let scanned = TABLES.iter().flat_map(|table| {
        let scan = Read::Scan {
            application: DOCUMENTS.into(),
            table: (*table).into(),
            start: Bytes::new(),
            end: None,
            limit: 10,
            reverse: false,
        };
        let ReadValue::Pairs { pairs, .. } = read_at(run, 0, &scan).0 else {
            panic!("no page");
        };
        pairs
            .into_iter()
            .map(|(key, _)| String::from_utf8_lossy(&key).into_owned())
    });
    assert_eq!(scanned.collect::<Vec<_>>().join(" "), before);
    run.run_timers(time + 1);
    assert_eq!(visible(run), before);
    check_digest(run);
    before
}

/// Runs the recomputations with a command that stores the reported expiry times, as the module does.
fn complete(run: &mut Run) {
    run.notes.act = Some(|context| {
        for (table, key, ..) in ROWS.iter().filter(|(table, ..)| *table != "pieces") {
            let expiries = format!("{EXPIRY}{table}");
            match context.get(&expiries, key.as_bytes())? {
                Some(at) => context.put(&expiries, key.as_bytes(), &at)?,
                None => context.delete(&expiries, key.as_bytes())?,
            }
        }
        Ok(())
    });
    run.run_timers(run.time + TIMER_RETRY_MS_MAX);
    run.notes.act = None;
}

#[test]
fn removed_rule_expires_nothing() {
    let mut run = filled(3);
    switch(&mut run, NONE);
    for time in [6000, 7000 + TIMER_PUT_OFF_MS] {
        assert_eq!(visible_at(&mut run, time), HELD);
    }
    assert_eq!(read(&run, "/until/books", "rule"), None);
    complete(&mut run);
    // No document has renewed the chunk.
    let later = run.time + TIMER_PUT_OFF_MS;
    assert_eq!(visible_at(&mut run, later), "old-rule rule books/version");
    assert_eq!(run.machine.timer_next(), None);
}

#[test]
fn copied_rows_of_a_former_rule_are_held() {
    let mut run = Run::at(Level(3));
    switch(&mut run, NONE);
    write_rows(&mut run);
    let timers = r#"{"expiry/books":{"at_ms":0,"command":"recompute_expiry","payload":{}}}"#;
    switch(
        &mut run,
        &format!(r#"{{"books":{{"versions":2}},"/former/books":[3000],"/timers":{timers}}}"#),
    );
    assert_eq!(visible_at(&mut run, 6000), "old-rule rule chunk");
}

#[test]
fn extended_rule_applies_immediately() {
    let mut run = filled(3);
    switch(&mut run, LONG);
    assert_eq!(read(&run, "/until/books", "rule"), Some("10000".into()));
    assert_eq!(read(&run, "/until/history", "books/version"), Some("10000".into()));
    assert_eq!(visible_at(&mut run, 9990), HELD);
    assert_eq!(visible_at(&mut run, 10_000), "chunk");
    // Rows that expired under the extended rule stay expired.
    switch(&mut run, NONE);
    assert_eq!(visible_at(&mut run, 11_000), "chunk");
}

#[test]
fn later_changes_shorten_nothing() {
    let mut run = filled(3);
    switch(&mut run, NONE);
    // More changes than a hold lists separately.
    for config in [SHORT, LONG].repeat(10) {
        switch(&mut run, config);
    }
    assert_eq!(visible_at(&mut run, 50_000), HELD);
}

#[test]
fn later_writes_expire_normally() {
    let mut run = filled(3);
    switch(&mut run, NONE);
    switch(&mut run, SHORT);
    write_rows(&mut run);
    assert_eq!(visible_at(&mut run, 6000), "");
}

#[test]
fn revert_to_a_longer_rule_holds_rows() {
    for is_automatic in [false, true] {
        let mut run = Run::at(Level(3));
        switch(&mut run, NONE);
        let safeguards = Safeguards {
            confirm_within_ms: Some(if is_automatic { 3000 } else { 60_000 }),
            ..Safeguards::default()
        };
        let change = switch_with(&mut run, &TABLES, SHORT, safeguards);
        write_rows(&mut run);
        if is_automatic {
            run.run_timers(4500);
        } else {
            assert_eq!(run.step(change, Step::Revert), "done");
        }
        assert_eq!(visible_at(&mut run, 6000), HELD);
    }
}

#[test]
fn hold_survives_a_dropped_collection_and_a_cancelled_timer() {
    let mut run = filled(3);
    switch(&mut run, NONE);
    switch_with(&mut run, &TABLES[1..], "{}", Safeguards::default());
    run.run_timers(6000);
    switch(&mut run, NONE);
    command(&mut run, |context| context.delete(TIMERS, b"expiry/books"));
    assert_eq!(visible_at(&mut run, 7000 + TIMER_PUT_OFF_MS), HELD);
    assert!(read(&run, TIMERS, "expiry/books").is_some());
}

#[test]
fn only_holds_of_existing_collections_delay_verification() {
    use crate::migration::model::journal::{ControlJournal, JournalPosition, JournalStep, PageRequest, RequestedTable};
    let mut run = filled(3);
    let reader = ClusterId(9);
    let mut steps = vec![JournalStep::AddReader { cluster: reader }];
    steps.extend(TABLES.map(|_| JournalStep::Backfill));
    for step in steps {
        let application = DOCUMENTS.into();
        run.control(Body::ControlJournal(ControlJournal { application, step }));
    }
    let request = PageRequest {
        reader,
        from: JournalPosition::End,
        tables: vec![RequestedTable {
            name: "pieces".into(),
            shape_max: None,
            scan_after: None,
        }],
        rows_max: 1,
    };
    let has_digest = |run: &Run| {
        let pending = run.machine.source_page(DOCUMENTS, &request, &run.rows).unwrap();
        let page = pending.finish(Some(&[]), &mut Notes::default()).unwrap();
        page.tables[0].as_ref().unwrap().digest.is_some()
    };
    assert!(has_digest(&run));
    switch(&mut run, NONE);
    assert!(!has_digest(&run));
    switch_with(&mut run, &TABLES[1..], "{}", Safeguards::default());
    assert!(has_digest(&run));
}

#[test]
fn hold_survives_removal_of_the_application() {
    let mut run = filled(3);
    switch(&mut run, NONE);
    assert!(matches!(run.remove(DOCUMENTS, ""), Decision::Done { .. }));
    run.run_timers(6000);
    switch(&mut run, NONE);
    assert_eq!(visible_at(&mut run, 7000), HELD);
    complete(&mut run);
    assert_eq!(read(&run, TIMERS, "expiry/books"), None);
    let later = run.time + TIMER_PUT_OFF_MS;
    assert_eq!(visible_at(&mut run, later), "old-rule rule books/version");
}

#[test]
fn permanent_drop_sees_expired_rows_and_ends_the_hold() {
    let mut run = filled(3);
    // The deletion of `early` is postponed while the collection is dropped.
    switch_with(&mut run, &TABLES[1..], "{}", Safeguards::default());
    run.run_timers(4100);
    let timers = r#"{"drop/books":{"at_ms":0,"command":"clear_dropped"}}"#;
    let config = format!(r#"{{"books":{{"/dropped":true}},"/timers":{timers}}}"#);
    switch(&mut run, &config);
    assert_eq!(read(&run, "books", "early"), None);
    assert_eq!(read(&run, "/until/pieces", "chunk"), Some("5000".into()));
    run.notes.act = Some(|context| match context.get("books", b"early")? {
        Some(row) => context.put("pieces", b"seen", &row),
        None => Ok(()),
    });
    run.run_timers(4200);
    assert!(read(&run, "pieces", "seen").is_some());
}

#[test]
fn level_raise_holds_rows_of_former_rules() {
    let mut run = filled(2);
    switch(&mut run, r#"{"books":{"versions":2,"versions_for_ms":3000}}"#);
    super::super::level::enable(&mut run, Feature::DocumentsUpgrade);
    // `early` was still readable at level 2. The module is not upgraded yet.
    assert_eq!(visible_at(&mut run, 6000), "early old-rule rule chunk");
    assert_eq!(read(&run, TIMERS, "expiry/books"), None);
    switch(&mut run, NONE);
    complete(&mut run);
    let later = run.time + TIMER_PUT_OFF_MS;
    assert_eq!(visible_at(&mut run, later), "early old-rule rule");
}

#[test]
fn collection_dropped_at_level_2_remembers_its_rules() {
    let mut run = filled(2);
    switch_with(&mut run, &TABLES[1..], "{}", Safeguards::default());
    super::super::level::enable(&mut run, Feature::DocumentsUpgrade);
    switch_with(&mut run, &TABLES[1..], "{}", Safeguards::default());
    switch(&mut run, NONE);
    assert_eq!(visible_at(&mut run, 6000), "old-rule rule chunk");
}

#[test]
fn unchanged_rule_holds_nothing() {
    let mut run = filled(2);
    switch(&mut run, SHORT);
    super::super::level::enable(&mut run, Feature::DocumentsUpgrade);
    switch(&mut run, SHORT);
    assert_eq!(visible_at(&mut run, 6000), "");
}
