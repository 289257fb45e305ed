//! Tests of removing, reinstalling and purging applications.

use super::*;

impl Run {
    pub(super) fn remove(&mut self, application: &str, reason: &str) -> Decision {
        self.control(Body::RemoveApplication(RemoveApplication {
            application: application.into(),
            reason: reason.into(),
        }))
    }

    pub(super) fn purge(&mut self) -> Decision {
        self.control(Body::PurgeApplication(PurgeApplication {
            application: "notes".into(),
        }))
    }

    /// Returns the number of rows in application tables.
    fn rows_left(&self) -> usize {
        self.rows
            .rows
            .keys()
            .filter(|(table, _)| table.is_allocatable())
            .count()
    }
}

fn code(decision: Decision) -> &'static str {
    match decision {
        Decision::Refused { code, .. } => code,
        _ => "taken",
    }
}

#[test]
fn removed_application_retains_data_for_reinstall() {
    let mut run = Run::new();
    assert_eq!(code(run.remove("notes", "")), "unknown_application");
    run.switched(1, 1, &[]);
    run.outcome("put", "a one");
    let long = "x".repeat(crate::limits::REASON_BYTES_MAX + 1);
    assert_eq!(code(run.remove("notes", &long)), "reason_too_long");
    assert_eq!(code(run.remove("notes", &long[1..])), "taken");
    assert_eq!(run.outcome("put", "a two"), "failed unknown_application");
    assert_eq!(code(run.remove("notes", "")), "unknown_application");
    let read = Read::Get {
        application: "notes".into(),
        table: "notes".into(),
        key: "a".into(),
    };
    let (mut applications, mut converter) = (Notes::default(), Notes::default());
    let read = run.machine.read(&read, &run.rows, &mut applications, &mut converter);
    let reason = read.unwrap_err();
    assert!(matches!(reason, ReadError::ApplicationRemoved { .. }), "{reason:?}");
    let catalog = run.machine.catalog();
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
    assert!(
        matches!(
            catalog.no_application("notes"),
            Cause::UnknownApplication { removed: Some(_), .. }
        ),
        "{catalog:?}"
    );
    run.switched(2, 2, &[1]);
    assert_eq!(run.outcome("put", "a two"), "applied 2/one");
    assert!(run.machine.catalog().removed.is_empty());
}

#[test]
fn running_change_blocks_removal() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let change = run.planned(2, 2, &[1]);
    assert_eq!(code(run.remove("notes", "")), "change_running");
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(code(run.remove("notes", "")), "change_running");
    assert_eq!(run.step(change, Step::Finalize), "done");
    assert_eq!(code(run.remove("notes", "")), "taken");
}

#[test]
fn purge_runs_in_batches_and_resets_digest() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let empty = run.machine.digest().rows;
    for row in 0..=crate::limits::PURGE_ROWS_MAX {
        run.outcome("put", &format!("k{row} v"));
    }
    assert_eq!(code(run.purge()), "not_removed");
    run.remove("notes", "moved");
    let install = run.planned(2, 1, &[]);
    assert_eq!(code(run.purge()), "change_running");
    assert_eq!(run.step(install, Step::Abort), "done");
    assert_eq!(code(run.purge()), "taken");
    assert_eq!(run.rows_left(), 1);
    assert!(run.machine.catalog().removed.contains_key("notes"));
    assert_eq!(code(run.purge()), "taken");
    assert_eq!((run.rows_left(), run.machine.digest().rows), (0, empty));
    let catalog = run.machine.catalog();
    assert!(catalog.applications.is_empty() && catalog.removed.is_empty());
    let (start, end) = (
        run.machine.stream_starts()["notes.log"],
        run.machine.streams()["notes.log"],
    );
    assert_eq!((start, end.0), (end, crate::limits::PURGE_ROWS_MAX as u64 + 1));
    assert_eq!(code(run.purge()), "not_removed");
    // A reinstalled application starts without rows, and its streams continue at their previous end offsets.
    run.switched(1, 1, &[]);
    assert_eq!(run.outcome("put", "k0 v"), "applied ");
    assert_eq!(run.machine.streams()["notes.log"].0, end.0 + 1);
}

#[test]
fn purge_deletes_tables_of_reverted_versions() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let mut manifest = Run::manifest(2, 1, &[]);
    manifest.tables.push(TableSpec {
        name: "extra".into(),
        shape: Shape(1),
        converts: vec![],
    });
    let Decision::Planned(change) = run.plan_manifest(manifest) else {
        panic!("the plan was rejected");
    };
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    run.notes.act = Some(|context| context.put("extra", b"k", b"v"));
    run.outcome("put", "");
    assert_eq!(run.step(change, Step::Revert), "done");
    assert_eq!(run.rows_left(), 1);
    run.remove("notes", "");
    assert_eq!(code(run.purge()), "taken");
    assert_eq!(run.rows_left(), 0);
}

#[test]
fn partial_purge_prevents_reinstallation() {
    for (level, is_refused) in [(crate::Level(4), false), (crate::LEVEL_MAX, true)] {
        let mut run = Run::at(level);
        run.switched(1, 1, &[]);
        for row in 0..=crate::limits::PURGE_ROWS_MAX {
            run.outcome("put", &format!("k{row} v"));
        }
        run.remove("notes", "");
        assert_eq!(code(run.purge()), "taken");
        assert_eq!(matches!(run.plan(2, 1, &[]), Decision::Refused { .. }), is_refused);
        run.purge();
        assert_eq!(matches!(run.plan(2, 1, &[]), Decision::Planned(_)), is_refused);
    }
}
