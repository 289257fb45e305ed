//! Tests of moving rows to the next version's tables, and back.

mod expiry;
mod partial;

use proptest::prelude::*;

use super::*;
use crate::tables::model::json;

/// Returns the moves that block `change`, which must have no other blockers.
fn blocking_moves(run: &Run, change: ChangeId) -> Vec<PendingMove> {
    let pending = |blocker| match blocker {
        BlockerKind::Moved { pending } => pending,
        other => panic!("{other:?}"),
    };
    run.blocked_by(change).into_iter().map(pending).collect()
}

/// Implements the move queries. They split notes `{"owner":…,"color":…}` into `notes` and `colors`, or change their
/// keys.
pub(super) fn move_query(query: &str, payload: &[u8]) -> CallOutcome {
    let field = |pointer: &str| {
        let value = json::find(payload, pointer).map_or(&b"null"[..], json::value);
        String::from_utf8_lossy(value).into_owned()
    };
    let is_gone = field("/document") == "null";
    let created = match query.trim_start_matches("move-") {
        "color" if field("/document/color") == "null" => "null".to_owned(),
        "color" => format!(r#"{{"color":{}}}"#, field("/document/color")),
        "rest" if is_gone => "null".to_owned(),
        "rest" => format!(r#"{{"owner":{}}}"#, field("/document/owner")),
        "color-back" if field("/target") == "null" && is_gone => "null".to_owned(),
        "color-back" if is_gone && field("/target/owner") == r#""Locked""# => {
            return CallOutcome::Refused(Bytes::from_static(b"the color is required"));
        }
        "color-back" => note(&field("/target/owner"), &field("/document/color")),
        "rest-back" if is_gone => "null".to_owned(),
        "rest-back" => note(&field("/document/owner"), &field("/target/color")),
        "by-owner" | "by-owner-back" if field("/document/color") == "7" => {
            return CallOutcome::Refused(Bytes::from_static(b"seven has no place"));
        }
        "by-owner" => field("/document/owner"),
        "by-owner-back" => field("/document/id"),
        "with-id" if is_gone => "null".to_owned(),
        "with-id" => format!(r#"{{"id":{},"owner":{}}}"#, field("/key"), field("/document/owner")),
        "without-id" if is_gone => "null".to_owned(),
        "without-id" => note(&field("/document/owner"), "null"),
        other => panic!("no query {other}"),
    };
    CallOutcome::Done(created.into())
}

fn note(owner: &str, color: &str) -> String {
    match color {
        "null" => format!(r#"{{"owner":{owner}}}"#),
        color => format!(r#"{{"owner":{owner},"color":{color}}}"#),
    }
}

fn by(query: &str) -> Option<MoveProgram> {
    let name = format!("move-{query}");
    Some(MoveProgram::Query { name })
}

fn one_move(from: &str, to: &str, documents: [&str; 2], keys: Option<[&str; 2]>) -> TableMove {
    let direction = |which: usize| Direction {
        key: keys.and_then(|keys| by(keys[which])),
        document: by(documents[which]),
    };
    TableMove {
        from: from.into(),
        to: to.into(),
        since: Version(2),
        forward: direction(0),
        back: direction(1),
    }
}

fn split() -> Vec<TableMove> {
    vec![
        one_move("notes", "notes", ["rest", "rest-back"], None),
        one_move("notes", "colors", ["color", "color-back"], None),
    ]
}

fn by_owner() -> Vec<TableMove> {
    let keys = ["by-owner", "by-owner-back"];
    vec![one_move("notes", "notes", ["with-id", "without-id"], Some(keys))]
}

fn plan_of(tables: &[&str], moves: Vec<TableMove>, finalize: bool) -> Body {
    let mut manifest = Run::manifest(2, 1, &[]);
    let queries = moves.iter().flat_map(|one| [&one.forward, &one.back]);
    let queries = queries.flat_map(|direction| direction.key.iter().chain(&direction.document));
    let name = |program: &MoveProgram| match program {
        MoveProgram::Query { name } => Some(name.clone()),
        _ => None,
    };
    manifest.queries = queries.filter_map(name).collect();
    manifest.queries.sort();
    manifest.queries.dedup();
    manifest.tables = tables
        .iter()
        .map(|name| TableSpec {
            name: (*name).into(),
            shape: Shape(1),
            converts: vec![],
        })
        .collect();
    let contract = Contract {
        moves,
        ..Contract::default()
    };
    Body::PlanWithSafeguards(PlanWithSafeguards {
        plan: PlanApplication {
            manifest,
            code: Code::Native,
            finalize,
        },
        safeguards: Safeguards {
            contract: Some(Box::new(contract)),
            ..Safeguards::default()
        },
    })
}

type Documents = BTreeMap<String, String>;

impl Run {
    pub(super) fn with_notes(notes: &[(&str, &str)]) -> Run {
        Run::with_notes_at(Level(2), notes)
    }

    pub(super) fn with_notes_at(level: Level, notes: &[(&str, &str)]) -> Run {
        let mut run = Run::at(level);
        run.switched(1, 1, &[]);
        for (key, document) in notes {
            run.outcome("put", &format!("{key} {document}"));
        }
        run
    }

    fn plan_moves(&mut self, tables: &[&str], moves: Vec<TableMove>, finalize: bool) -> ChangeId {
        match self.control(plan_of(tables, moves, finalize)) {
            Decision::Planned(change) => {
                self.ready(1, change);
                self.ready(2, change);
                change
            }
            other => panic!("the plan was rejected: {other:?}"),
        }
    }

    fn move_rows(&mut self, rows: u64) -> bool {
        let Some(fill) = next_move(self.machine.catalog(), "notes", rows) else {
            return false;
        };
        assert!(matches!(self.control(Body::FillTable(fill)), Decision::Done { .. }));
        true
    }

    fn empty_tables(&mut self) {
        while let Some(left) = next_drop(self.machine.catalog()) {
            self.control(Body::DropIndex(left));
        }
    }

    fn documents_in(&self, table: TableId) -> Documents {
        let rows = self.rows.rows.iter().filter(|((id, _), _)| *id == table);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        rows.map(|((_, key), row)| (text(key), text(&row.document))).collect()
    }

    pub(super) fn table(&self, name: &str) -> Documents {
        self.documents_in(self.machine.catalog().applications["notes"].tables[name])
    }

    /// Returns every table that has rows, except system tables.
    fn tables_with_rows(&self) -> BTreeSet<TableId> {
        let tables = self.rows.rows.keys().map(|(table, _)| *table);
        tables.filter(|table| *table > NODE_TABLE).collect()
    }
}

fn documents(rows: &[(&str, &str)]) -> Documents {
    let rows = rows
        .iter()
        .map(|(key, document)| ((*key).to_owned(), (*document).to_owned()));
    rows.collect()
}

#[test]
fn split_and_revert_preserve_concurrent_writes() {
    let mut run = Run::with_notes(&[
        ("a", r#"{"owner":"Ada","color":"red"}"#),
        ("b", r#"{"owner":"Bob"}"#),
        ("c", r#"{"owner":"Cleo","color":"blue"}"#),
    ]);
    let change = run.plan_moves(&["notes", "colors"], split(), false);
    let pending = blocking_moves(&run, change);
    let progress: Vec<_> = pending
        .iter()
        .map(|it| (it.from.as_str(), it.to.as_str(), it.scanned, it.has_violations()))
        .collect();
    assert_eq!(progress, [("notes", "notes", 0, false), ("notes", "colors", 0, false)]);
    assert_eq!(run.step(change, Step::Switch), "change_blocked");
    assert!(run.move_rows(2));
    run.outcome("put", r#"a {"owner":"Ada","color":"green"}"#);
    run.outcome("put", r#"d {"owner":"Dan","color":"pink"}"#);
    run.outcome("put", "b gone");
    while run.move_rows(2) {}
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(
        run.table("notes"),
        documents(&[
            ("a", r#"{"owner":"Ada"}"#),
            ("c", r#"{"owner":"Cleo"}"#),
            ("d", r#"{"owner":"Dan"}"#)
        ])
    );
    assert_eq!(
        run.table("colors"),
        documents(&[
            ("a", r#"{"color":"green"}"#),
            ("c", r#"{"color":"blue"}"#),
            ("d", r#"{"color":"pink"}"#)
        ])
    );
    // The new version writes to either table, or to both.
    run.notes.act = Some(|context| {
        context.put("notes", b"a", br#"{"owner":"Eve"}"#)?;
        context.put("colors", b"c", br#"{"color":"black"}"#)?;
        context.put("notes", b"e", br#"{"owner":"Fay"}"#)?;
        context.put("colors", b"e", br#"{"color":"white"}"#)?;
        context.delete("notes", b"d")?;
        context.delete("colors", b"d")
    });
    assert_eq!(run.outcome("put", ""), "applied ");
    run.notes.act = None;
    assert_eq!(run.step(change, Step::Revert), "done");
    let back = documents(&[
        ("a", r#"{"owner":"Eve","color":"green"}"#),
        ("c", r#"{"owner":"Cleo","color":"black"}"#),
        ("e", r#"{"owner":"Fay","color":"white"}"#),
    ]);
    assert_eq!(run.table("notes"), back);
    assert!(run.machine.catalog().retained_tables.is_empty());
    run.empty_tables();
    assert_eq!(run.tables_with_rows().len(), 1);
    assert_eq!(run.machine.digest().rows, run.summed());

    // Repeat the upgrade, and finalize it.
    let Body::PlanWithSafeguards(mut planned) = plan_of(&["notes", "colors"], split(), false) else {
        panic!("no plan");
    };
    planned.plan.manifest.version = Version(3);
    let Decision::Planned(change) = run.control(Body::PlanWithSafeguards(planned)) else {
        panic!("the plan was rejected");
    };
    run.ready(1, change);
    run.ready(2, change);
    while run.move_rows(100) {}
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(run.step(change, Step::Finalize), "done");
    run.empty_tables();
    assert_eq!(run.tables_with_rows().len(), 2);
    assert_eq!(run.table("colors").len(), 3);
    let catalog = run.machine.catalog();
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
    // A later version need not convert shapes that only the original table had.
    assert!(matches!(run.plan(4, 1, &[]), Decision::Planned(_)));
}

#[test]
fn unmovable_rows_block_until_fixed_or_approved() {
    let mut run = Run::with_notes(&[
        ("a", r#"{"owner":"Ada"}"#),
        ("b", r#"{"owner":"Bob","color":7}"#),
        ("c", "no JSON"),
    ]);
    let change = run.plan_moves(&["notes"], by_owner(), false);
    while run.move_rows(100) {}
    let failures = |run: &Run| {
        let [pending] = blocking_moves(run, change).try_into().unwrap();
        assert_eq!(pending.clashes, 0);
        (pending.failed, pending.first.unwrap())
    };
    let (failed, first) = failures(&run);
    assert_eq!(
        (failed, first.key, first.reason.as_str()),
        (2, "b".into(), "seven has no place")
    );
    assert_eq!(
        run.outcome("put", r#"b {"owner":"Bob"}"#),
        r#"applied {"owner":"Bob","color":7}"#
    );
    let (failed, first) = failures(&run);
    assert_eq!((failed, first.key), (1, "c".into()));
    assert!(first.reason.contains("JSON"), "{}", first.reason);
    assert_eq!(run.step(change, Step::Approve), "done");
    assert_eq!(run.blocked_by(change), []);
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(run.table("notes").len(), 2);
}

#[test]
fn writes_that_cannot_move_back_fail() {
    let mut run = Run::with_notes(&[("a", r#"{"owner":"Ada"}"#)]);
    let change = run.plan_moves(&["notes"], by_owner(), false);
    while run.move_rows(100) {}
    assert_eq!(run.step(change, Step::Switch), "done");
    let before = run.table("notes");
    for document in [
        r#"{"id":"x","color":7}"#,
        r#"{"id":"a"}"#,
        r#"{"id":""}"#,
        r#"{"id":5}"#,
    ] {
        assert_eq!(
            run.outcome("put", &format!("new {document}")),
            "failed migration_failed",
            "{document}"
        );
    }
    assert_eq!(run.table("notes"), before);
    assert_eq!(run.outcome("put", r#"new {"id":"x","owner":"Eve"}"#), "applied ");
    assert_eq!(run.step(change, Step::Revert), "done");
    assert_eq!(
        run.table("notes"),
        documents(&[("a", r#"{"owner":"Ada"}"#), ("x", r#"{"owner":"Eve"}"#)])
    );
}

#[test]
fn finalized_move_needs_no_reverse_program() {
    let mut run = Run::with_notes(&[("a", r#"{"owner":"Ada","color":1}"#)]);
    let mut moves = split();
    moves.remove(0);
    moves[0].back = Direction::default();
    assert!(matches!(
        run.control(plan_of(&["colors"], moves.clone(), false)),
        Decision::Refused {
            code: "rows_unmoved",
            ..
        }
    ));
    let change = run.plan_moves(&["colors"], moves, true);
    while run.move_rows(1) {}
    assert_eq!(run.step(change, Step::Switch), "done");
    assert!(run.machine.catalog().retained_tables.is_empty());
    run.empty_tables();
    assert_eq!(run.tables_with_rows().len(), 1);
    assert_eq!(run.table("colors"), documents(&[("a", r#"{"color":1}"#)]));
}

#[test]
fn lossy_or_conflicting_moves_are_rejected() {
    let mut run = Run::with_notes(&[]);
    let whole = |from: &str, to: &str| TableMove {
        from: from.into(),
        to: to.into(),
        since: Version(2),
        forward: Direction::default(),
        back: Direction::default(),
    };
    for (tables, moves, code, words) in [
        (
            &["notes"][..],
            vec![whole("notes", "notes")],
            "manifest_invalid",
            "has no effect",
        ),
        (
            &["notes"],
            vec![whole("notes", "pages")],
            "manifest_invalid",
            "has no table pages",
        ),
        (
            &["notes", "pages"],
            vec![whole("notes", "pages")],
            "rows_unmoved",
            "`since = N`",
        ),
        (
            &["pages"],
            vec![whole("notes", "pages"), whole("notes", "pages")],
            "manifest_invalid",
            "another move is declared",
        ),
        (
            &["pages"],
            vec![
                whole("notes", "pages"),
                one_move("others", "pages", ["rest", "rest-back"], None),
            ],
            "manifest_invalid",
            "overwrite each other",
        ),
    ] {
        match run.control(plan_of(tables, moves, false)) {
            Decision::Refused { code: refused, reason } => {
                assert_eq!(refused, code, "{reason}");
                assert!(reason.contains(words), "{reason}");
            }
            other => panic!("{other:?}"),
        }
    }
    let mut many = |count: usize| run.control(plan_of(&["notes"], vec![whole("a", "notes"); count], false));
    assert_rejected(&many(crate::limits::MOVES_MAX), "manifest_invalid", "another move");
    assert_rejected(&many(crate::limits::MOVES_MAX + 1), "manifest_invalid", "65 moves");
    let unknown_source = run.control(plan_of(&["notes"], vec![whole("older", "notes")], false));
    for fact in ["table older", "version 1", "are notes"] {
        assert_rejected(&unknown_source, "rows_unmoved", fact);
    }
    // A move that an earlier version has already performed is not repeated.
    let mut earlier = whole("older", "notes");
    earlier.since = Version(1);
    let change = run.plan_moves(&["notes"], vec![earlier], false);
    assert!(run.machine.catalog().moving("notes").is_none());
    assert_eq!(run.step(change, Step::Switch), "done");
}

#[test]
fn moves_convert_shapes_in_both_directions() {
    let mut run = Run::with_notes(&[("a", r#"{"owner":"Ada","color":"red"}"#)]);
    let renamed = |version: u32, converts: &[Shape], fields: &[&str]| {
        let mut one = TableMove {
            from: "notes".into(),
            to: "pages".into(),
            since: Version(2),
            forward: Direction::default(),
            back: Direction::default(),
        };
        if !fields.is_empty() {
            let fields = fields.iter().map(|field| (*field).to_owned()).collect();
            one.forward.document = Some(MoveProgram::Pick { fields });
            one.back = one.forward.clone();
        }
        let Body::PlanWithSafeguards(mut planned) = plan_of(&["pages"], vec![one], false) else {
            panic!("no plan");
        };
        planned.plan.manifest.version = Version(version);
        planned.plan.manifest.tables[0].shape = Shape(2);
        planned.plan.manifest.tables[0].converts = converts.to_vec();
        Body::PlanWithSafeguards(planned)
    };
    match run.control(renamed(2, &[], &[])) {
        Decision::Refused { code, reason } => {
            assert!(code == "rows_unmoved" && reason.contains("`converts`"), "{reason}")
        }
        other => panic!("{other:?}"),
    }
    for (version, fields) in [(2, &[][..]), (5, &["/holder", "/color"])] {
        let Decision::Planned(change) = run.control(renamed(version, &[Shape(1)], fields)) else {
            panic!("the plan was rejected");
        };
        run.ready(1, change);
        run.ready(2, change);
        while run.move_rows(10) {}
        run.outcome("put", r#"b {"owner":"Bob","color":"blue"}"#);
        assert_eq!(run.blocked_by(change), []);
        assert_eq!(run.step(change, Step::Switch), "done");
        assert_eq!(run.table("pages")["b"], r#"{"holder":"Bob","color":"blue"}"#);
        run.notes.act = Some(|context| context.put("pages", b"b", br#"{"holder":"Eve"}"#));
        assert_eq!(run.outcome("put", ""), "applied ");
        if !fields.is_empty() {
            // The field `more` would be lost on revert.
            run.notes.act = Some(|context| context.put("pages", b"b", br#"{"holder":"Eve","more":1}"#));
            assert_eq!(run.outcome("put", ""), "failed migration_failed");
        }
        run.notes.act = None;
        assert_eq!(run.step(change, Step::Revert), "done");
        assert_eq!(run.table("notes")["b"], r#"{"owner":"Eve"}"#);
        run.empty_tables();
    }
}

#[test]
fn stale_result_of_unmovable_row_is_deleted() {
    let mut run = Run::with_notes(&[("a", r#"{"owner":"Ada"}"#), ("b", r#"{"owner":"Bob"}"#)]);
    let change = run.plan_moves(&["notes"], by_owner(), false);
    while run.move_rows(100) {}
    run.outcome("put", r#"a {"owner":"Ada","color":7}"#);
    run.outcome("put", "b gone");
    let to = run.machine.catalog().moving("notes").unwrap().moves[0].to;
    assert_eq!(run.documents_in(to), Documents::new());
    assert_eq!(run.step(change, Step::Approve), "done");
    run.outcome("put", r#"a {"owner":"Ada"}"#);
    assert_eq!(run.documents_in(to).len(), 1);
}

#[test]
fn move_rejects_occupied_target_and_removed_source() {
    let mut run = Run::with_notes(&[("a", r#"{"owner":"Ada"}"#)]);
    let renamed = |from: &str, to: &str, version: u32| {
        let one = TableMove {
            from: from.into(),
            to: to.into(),
            since: Version(version),
            forward: Direction::default(),
            back: Direction::default(),
        };
        let Body::PlanWithSafeguards(mut planned) = plan_of(&[to], vec![one], true) else {
            panic!("no plan");
        };
        planned.plan.manifest.version = Version(version);
        Body::PlanWithSafeguards(planned)
    };
    let why = |decision: Decision| match decision {
        Decision::Refused { code, reason } => format!("{code}: {reason}"),
        other => panic!("{other:?}"),
    };
    let Body::PlanWithSafeguards(mut other) = plan_of(&["pages"], vec![], true) else {
        panic!("no plan");
    };
    other.plan.manifest.version = Version(5);
    let Decision::Planned(change) = run.control(Body::PlanWithSafeguards(other)) else {
        panic!("the plan was rejected");
    };
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    // The rows of version 1 are still retained under that name.
    let refused = why(run.control(renamed("pages", "notes", 6)));
    assert!(
        refused.starts_with("rows_unmoved") && refused.contains("--table notes"),
        "{refused}"
    );
    run.control(Body::RemoveApplication(RemoveApplication {
        application: "notes".into(),
        reason: String::new(),
    }));
    let refused = why(run.control(renamed("pages", "leaves", 7)));
    assert!(
        refused.starts_with("rows_unmoved") && refused.contains("reinstall version 5"),
        "{refused}"
    );
}

#[test]
fn moving_a_table_restarts_its_feed() {
    let mut run = Run::with_notes(&[("a", r#"{"owner":"Ada","color":"red"}"#)]);
    assert!(matches!(run.switch_feed("notes", true), Decision::Done { .. }));
    let since = |run: &Run| run.machine.catalog().feed("notes", "notes").map(|feed| feed.since);
    let first = since(&run);
    let change = run.plan_moves(&["notes", "colors"], split(), false);
    while run.move_rows(100) {}
    assert_eq!(since(&run), first);
    assert_eq!(run.step(change, Step::Switch), "done");
    let switched = since(&run);
    assert!(switched > first);
    let message = run.changes().len();
    run.outcome("put", r#"a {"owner":"Eve"}"#);
    assert_eq!(run.changes().len(), message + 1);
    assert_eq!(run.step(change, Step::Revert), "done");
    assert!(since(&run) > switched);
}

#[test]
fn moved_rows_retain_expiry() {
    let mut run = Run::with_notes(&[]);
    run.notes.act = Some(|context| {
        for (key, at) in [(b"a", b"800000"), (b"b", b"900000"), (b"c", b"990000")] {
            context.put("notes", key, br#"{"owner":"Ada","color":"red"}"#)?;
            context.put("/until/notes", key, at)?;
        }
        Ok(())
    });
    assert_eq!(run.outcome("put", ""), "applied ");
    run.notes.act = None;
    let change = run.plan_moves(&["notes", "colors"], split(), false);
    while run.move_rows(2) {}
    run.run_timers(800_000);
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!((run.table("notes").len(), run.table("colors").len()), (2, 2));
    run.run_timers(900_000);
    assert_eq!((run.table("notes").len(), run.table("colors").len()), (1, 1));
    assert_eq!(run.step(change, Step::Revert), "done");
    assert_eq!(run.table("notes").len(), 1);
    run.run_timers(990_000);
    assert_eq!(run.table("notes").len(), 0);
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[derive(Debug, Clone)]
enum TableOperation {
    Put(u8, u8),
    Delete(u8),
    Move(u64),
}

fn operation_strategy() -> impl Strategy<Value = TableOperation> {
    prop_oneof![
        4 => (0_u8..6, 0_u8..4).prop_map(|(key, owner)| TableOperation::Put(key, owner)),
        2 => (0_u8..6).prop_map(TableOperation::Delete),
        2 => (1_u64..4).prop_map(TableOperation::Move),
    ]
}

proptest! {
    /// When rows are rekeyed and some collide, every collision is counted, and each target key ends up with one of its
    /// candidates.
    #[test]
    fn key_collisions_are_counted_under_concurrent_writes(
        first in proptest::collection::vec(operation_strategy(), 0..12),
        then in proptest::collection::vec(operation_strategy(), 0..24),
    ) {
        let mut run = Run::with_notes(&[]);
        let write = |run: &mut Run, deed: &TableOperation| match deed {
            TableOperation::Put(key, owner) => drop(run.outcome("put", &format!(r#"k{key} {{"owner":"o{owner}"}}"#))),
            TableOperation::Delete(key) => drop(run.outcome("put", &format!("k{key} gone"))),
            TableOperation::Move(rows) => drop(run.move_rows(*rows)),
        };
        first.iter().for_each(|deed| write(&mut run, deed));
        run.plan_moves(&["notes"], by_owner(), false);
        then.iter().for_each(|deed| write(&mut run, deed));
        while run.move_rows(2) {}
        let mut wanted = BTreeMap::<String, Vec<String>>::new();
        for (key, document) in run.table("notes") {
            let owner = json::text(json::value(json::find(document.as_bytes(), "/owner").unwrap())).unwrap().into_owned();
            let created = format!(r#"{{"id":"{key}","owner":"{}"}}"#, String::from_utf8_lossy(&owner));
            wanted.entry(String::from_utf8(owner).unwrap()).or_default().push(created);
        }
        let moving = run.machine.catalog().moving("notes").unwrap();
        let clashes: usize = wanted.values().map(|rows| rows.len() - 1).sum();
        prop_assert_eq!(moving.moves[0].clashes, clashes as u64);
        let there = run.documents_in(moving.moves[0].to);
        prop_assert_eq!(there.keys().collect::<Vec<_>>(), wanted.keys().collect::<Vec<_>>());
        for (position, document) in &there {
            prop_assert!(wanted[position].contains(document), "{} at {}", document, position);
        }
        prop_assert_eq!(run.machine.digest().rows, run.summed());
    }
}
