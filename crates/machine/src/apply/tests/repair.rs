//! Tests of the entry that writes corrected rows.

use super::*;
use crate::repair::{HOLD_MS, Repair, RepairRange, RepairStep, RepairedRow};

pub(super) fn step(run: &mut Run, step: RepairStep) -> Result<Index, &'static str> {
    match run.control(Body::Repair(Repair {
        application: "notes".into(),
        step,
    })) {
        Decision::Done { index } => Ok(index),
        Decision::Refused { code, .. } => Err(code),
        other => panic!("{other:?}"),
    }
}

/// Sets row `a` and deletes row `b` in `table`.
fn write(run: &mut Run, through: Index, table: &'static str) -> Result<Index, &'static str> {
    write_rows(run, through, &[("notes", "a", Some("right")), (table, "b", None)])
}

type Written = (&'static str, &'static str, Option<&'static str>);

pub(super) fn write_rows(run: &mut Run, through: Index, rows: &[Written]) -> Result<Index, &'static str> {
    let rows = rows.iter().map(|&(table, key, document)| RepairedRow {
        table: table.into(),
        key: key.into(),
        document: document.map(Bytes::from),
        expires: (key == "001").then_some(TimeMs(8000)),
    });
    let range = RepairRange {
        first: Index(1),
        last: through,
        releases: Default::default(),
    };
    step(
        run,
        RepairStep::Write {
            through,
            range,
            reason: "fee".into(),
            rows: rows.collect(),
        },
    )
}

fn held() -> (Run, Index) {
    let mut run = Run::at(LEVEL_MAX);
    run.switched(1, 1, &[]);
    run.outcome("put", "a wrong");
    run.outcome("put", "b extra");
    let index = step(&mut run, RepairStep::Hold).unwrap();
    (run, index)
}

#[test]
fn rows_are_written_once() {
    let (mut run, index) = held();
    assert_eq!(run.outcome("refuse", "a other"), "refused no");
    write(&mut run, index, "notes").unwrap();
    assert_eq!(Vec::from_iter(run.table("notes")), [("a".into(), "right".into())]);
    assert_eq!(run.machine.digest().rows, run.summed());
    assert_eq!(write(&mut run, index, "notes"), Err("repair_outdated"));
}

#[test]
fn later_command_outdates_the_rows() {
    let (mut run, index) = held();
    let later = run.request(None, "put", "c new").index;
    assert_eq!(write(&mut run, index, "notes"), Err("repair_outdated"));
    write(&mut run, later, "notes").unwrap();
}

#[test]
fn switch_outdates_the_rows() {
    let (mut run, index) = held();
    run.switched(2, 1, &[]);
    assert_eq!(write(&mut run, index, "notes"), Err("repair_outdated"));
}

#[test]
fn abandoned_hold_ends_at_a_write() {
    let (mut run, _) = held();
    run.time += HOLD_MS;
    let later = run.request(None, "put", "c new").index;
    assert!(run.machine.catalog().repair_holds.is_empty());
    assert_eq!(write(&mut run, later, "notes"), Err("repair_outdated"));
}

#[test]
fn invalid_row_prevents_all_writes() {
    let (mut run, index) = held();
    for table in ["unknown", "/timers"] {
        assert_eq!(write(&mut run, index, table), Err("repair_invalid"));
    }
    assert_eq!(run.table("notes")["a"], "wrong");
}

#[test]
fn level_4_rejects_a_hold() {
    assert_eq!(step(&mut Run::at(Level(4)), RepairStep::Hold), Err("level_too_low"));
}

#[test]
fn hold_survives_a_restart() {
    let (mut run, index) = held();
    run.machine.save(&mut run.rows);
    run.machine = Machine::load(&run.rows).unwrap();
    run.outcome("put", "c new");
    assert_eq!(write(&mut run, index, "notes"), Err("repair_outdated"));
}

#[test]
fn recovery_ends_a_hold() {
    let (mut run, index) = held();
    run.control(Body::Recover(Recover {
        survivor: NodeId(1),
        dead: [NodeId(2)].into(),
        held: index,
        committed: index,
        reason: String::new(),
    }));
    assert_eq!(write(&mut run, index, "notes"), Err("repair_outdated"));
}
