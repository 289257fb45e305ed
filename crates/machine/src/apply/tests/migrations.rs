//! Tests of importing rows from another cluster.

use super::*;
use crate::limits::MIGRATION_ADDRESSES_MAX;

const OTHER: ClusterId = ClusterId(77);

fn plan(addresses: usize, follow: bool) -> PlanMigration {
    PlanMigration {
        application: "notes".into(),
        from: vec!["127.0.0.1:1".into(); addresses],
        cluster: OTHER,
        tables: vec![MigrationTable {
            from: "notes".into(),
            to: "notes".into(),
            program: String::new(),
            undo: String::new(),
            command: String::new(),
        }],
        streams: vec![],
        since: None,
        follow,
        whole: false,
        rate: 100,
        deadline: None,
    }
}

impl Run {
    fn migrating(&mut self, plan: PlanMigration) -> ChangeId {
        match self.control(Body::PlanMigration(plan)) {
            Decision::Planned(change) => change,
            other => panic!("{other:?}"),
        }
    }

    /// Imports a batch of rows after the cursor `after`. Each row is a key and a document, or `None` for a deletion.
    /// `reached` is set when the copy has caught up with the source.
    fn take(
        &mut self,
        change: ChangeId,
        after: &str,
        next: &str,
        rows: &[(&str, Option<&str>)],
        reached: Option<u64>,
    ) -> String {
        let rows = rows.iter().map(|(key, document)| ImportedRow {
            cursor: format!("{after}{key}"),
            key: Bytes::copy_from_slice(key.as_bytes()),
            shape: Shape(1),
            document: document.map(|document| Bytes::copy_from_slice(document.as_bytes())),
            until: None,
        });
        let body = Body::ImportRows(ImportRows {
            change,
            table: 0,
            after: after.to_owned(),
            rows: rows.collect(),
            next: next.to_owned(),
            reached: reached.map(Index),
        });
        match self.control(body) {
            Decision::Done { .. } => String::new(),
            Decision::Refused { code, .. } => code.to_owned(),
            other => panic!("{other:?}"),
        }
    }

    fn arrived(&self, change: ChangeId) -> (Stage, TableProgress) {
        let change = &self.machine.catalog().changes[&change];
        match &change.subject {
            Subject::Migration(migration) => (change.stage, migration.tables[0].clone()),
            other => panic!("{other}"),
        }
    }
}

/// Migrates rows into table `notes`, up to the first that is refused.
pub(super) fn import(run: &mut Run, rows: &[(&str, Option<&str>)]) {
    let change = run.migrating(plan(1, false));
    assert_eq!(run.take(change, "", "end", rows, None), "");
}

#[test]
fn batches_are_imported_exactly_once() {
    let mut run = Run::with_notes(&[("a", "here"), ("b", "same")]);
    let change = run.migrating(plan(1, false));
    let rows = [("a", Some("there")), ("b", Some("same")), ("c", Some("new"))];
    assert_eq!(run.take(change, "", "r1", &rows, None), "");
    // A former leader repeats a batch, and sends another one out of order.
    assert_eq!(run.take(change, "", "r1", &rows, None), "no_filling");
    assert_eq!(run.take(change, "r2", "r3", &rows, None), "no_filling");
    assert_eq!(run.take(change, "r1", "c1", &[("c", None), ("x", None)], Some(9)), "");
    let (stage, one) = run.arrived(change);
    assert_eq!(
        (stage, one.read, one.written, one.deleted, one.reached),
        (Stage::Finalized, 5, 2, 1, Some(Index(9)))
    );
    let notes = run.table("notes");
    assert_eq!((notes["a"].as_str(), notes.len()), ("there", 2));
    assert_eq!(run.machine.digest().rows, run.summed());
    assert_eq!(run.take(change, "c1", "c2", &rows, None), "no_filling");
}

#[test]
fn whole_application_import_blocks_commands() {
    let mut run = Run::with_notes(&[]);
    let whole = PlanMigration {
        whole: true,
        ..plan(1, true)
    };
    let change = run.migrating(whole);
    let refused = Cause::Arriving {
        application: "notes".into(),
        change,
    };
    let reply = run.request(None, "put", "a own");
    assert_eq!(reply.outcome, Outcome::Failed(refused.into()));
    assert_eq!(run.take(change, "", "c1", &[("b", Some("two"))], Some(9)), "");
    assert_eq!(run.step(change, Step::Abort), "done");
    let reply = run.request(None, "put", "a own");
    assert!(matches!(reply.outcome, Outcome::Applied(_)));
    assert_eq!(run.table("notes").len(), 2);
}

#[test]
fn failed_row_blocks_import_until_skipped() {
    let mut run = Run::with_notes(&[]);
    let change = run.migrating(plan(1, true));
    let rows = [("a", Some("one")), ("", Some("no key")), ("b", Some("two"))];
    assert_eq!(run.take(change, "", "r1", &rows, Some(7)), "");
    let (stage, one) = run.arrived(change);
    assert_eq!((stage, one.read, one.reached), (Stage::Preparing, 1, None));
    assert!(one.stuck.is_some_and(|row| !row.reason.is_empty()));
    assert_eq!(run.take(change, "a", "r1", &rows[1..], Some(7)), "no_filling");
    let control = ControlMigration {
        change,
        paused: Some(false),
        rate: None,
        skip: true,
        source_error: None,
    };
    assert!(matches!(
        run.control(Body::ControlMigration(control)),
        Decision::Done { .. }
    ));
    assert_eq!(run.take(change, "a", "r1", &rows[1..], Some(7)), "");
    let (stage, one) = run.arrived(change);
    assert_eq!((stage, one.read, one.left_out), (Stage::Ready, 3, 1));
    assert_eq!(run.table("notes").len(), 2);
    assert_eq!(run.step(change, Step::Finalize), "step_refused");
    let (application, reason) = ("notes".to_owned(), String::new());
    let removal = run.control(Body::RemoveApplication(RemoveApplication { application, reason }));
    assert_rejected(&removal, "change_running", "migrate stop");
    assert_eq!(run.step(change, Step::Abort), "done");
    assert_eq!(run.arrived(change).0, Stage::Aborted);
}

#[test]
fn invalid_migration_plans_are_rejected() {
    let mut run = Run::with_notes(&[]);
    let decide = |run: &mut Run, change: &dyn Fn(&mut PlanMigration)| {
        let mut plan = plan(1, true);
        change(&mut plan);
        run.control(Body::PlanMigration(plan))
    };
    let own = run.machine.catalog().cluster.id;
    for (change, why) in [
        (
            &(move |plan: &mut PlanMigration| plan.cluster = own) as &dyn Fn(&mut PlanMigration),
            "itself",
        ),
        (&|plan| plan.application = "ledger".into(), "install"),
        (&|plan| plan.tables[0].to = "pages".into(), "no table \"pages\""),
        (&|plan| plan.tables.push(plan.tables[0].clone()), "same target"),
        (&|plan| plan.rate = 0, "1 row"),
        (
            &|plan| plan.from = vec!["a:1".into(); MIGRATION_ADDRESSES_MAX + 1],
            "addresses",
        ),
    ] {
        assert_rejected(&decide(&mut run, change), "migration_invalid", why);
    }
    run.migrating(plan(MIGRATION_ADDRESSES_MAX, true));
    assert_rejected(&decide(&mut run, &|_| ()), "migration_invalid", "already copying");
}

#[test]
fn rows_can_be_imported_through_a_command() {
    let mut run = Run::with_notes(&[]);
    let mut by_command = plan(1, false);
    by_command.tables[0].to = "elsewhere".into();
    by_command.tables[0].command = "import".into();
    let unknown = run.control(Body::PlanMigration(by_command.clone()));
    assert_rejected(&unknown, "migration_invalid", "command \"import\"");
    by_command.tables[0].command = "put".into();
    let change = run.migrating(by_command);
    assert_eq!(
        run.take(change, "", "c1", &[("a", Some("7")), ("b", None)], Some(3)),
        ""
    );
    let (stage, one) = run.arrived(change);
    assert_eq!((stage, one.written), (Stage::Finalized, 2), "{one:?}");
    let notes = run.table("notes");
    assert_eq!(notes.len(), 2, "{notes:?}");
}

#[test]
fn migration_cannot_send_an_internal_command() {
    let mut run = Run::at(LEVEL_MAX);
    run.make_internal(1, "put");
    let mut by_command = plan(1, true);
    by_command.tables[0].command = "put".into();
    let refused = run.control(Body::PlanMigration(by_command.clone()));
    assert!(matches!(refused, Decision::Refused { .. }), "{refused:?}");
    // A revert makes the command internal again while the migration runs.
    let upgrade = run.switched(2, 1, &[]);
    let migration = run.migrating(by_command);
    assert_eq!(run.step(upgrade, Step::Revert), "done");
    assert_eq!(run.take(migration, "", "c1", &[("a", Some("7"))], Some(3)), "");
    assert!(run.arrived(migration).1.stuck.is_some());
    assert!(run.table("notes").is_empty());
}

#[test]
fn paused_following_migration_names_its_blocker() {
    let mut run = Run::with_notes(&[]);
    let change = run.migrating(plan(1, true));
    assert_eq!(run.take(change, "", "c1", &[], Some(3)), "");
    let report = crate::change::report(run.machine.catalog(), change, run.machine.time());
    assert_eq!((run.arrived(change).0, report.blockers), (Stage::Ready, Vec::new()));
    run.control(Body::ControlMigration(ControlMigration {
        change,
        paused: Some(true),
        rate: None,
        skip: false,
        source_error: None,
    }));
    assert!(matches!(
        first_blocker(&run, change),
        BlockerKind::Source { paused: true, .. }
    ));
}

#[test]
fn program_without_output_filters_from_level_3() {
    for (level, left_out) in [(2, 0), (3, 1)] {
        let (mut run, mut plan) = (Run::with_transform_at(Level(level)), plan(1, true));
        plan.tables[0].program = "empty".into();
        let change = run.migrating(plan);
        assert_eq!(run.take(change, "", "r1", &[("a", Some("1"))], None), "");
        let (_, progress) = run.arrived(change);
        assert_eq!((progress.left_out, progress.stuck.is_some()), (left_out, level == 2));
        assert!(run.table("notes").is_empty());
    }
}
