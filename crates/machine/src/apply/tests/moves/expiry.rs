//! Tests the expiry of a row whose deletion cannot be propagated back to the previous version.

use super::*;
use crate::limits::TIMER_PUT_OFF_MS;

#[test]
fn failed_deletion_is_retried() {
    let mut run = Run::with_notes(&[("a", r#"{"owner":"Locked","color":"red"}"#)]);
    super::super::level::enable(&mut run, Feature::HiddenExpiredRows);
    let change = run.plan_moves(&["notes", "colors"], split(), false);
    while run.move_rows(10) {}
    assert_eq!(run.step(change, Step::Switch), "done");
    run.notes.act = Some(|context| context.put("/until/colors", b"a", b"5000"));
    assert_eq!(run.outcome("put", ""), "applied ");

    run.run_timers(5000);
    assert_eq!(run.table("colors").len(), 1);
    assert!(
        run.rows
            .events
            .iter()
            .any(|(stream, _)| stream == "notes.timers.failed")
    );
    run.notes.act = Some(|context| {
        assert_eq!(context.get("colors", b"a")?, None, "the row stays hidden");
        context.put("notes", b"a", br#"{"owner":"Ada"}"#)
    });
    assert_eq!(run.outcome("put", ""), "applied ");

    run.run_timers(5001 + TIMER_PUT_OFF_MS);
    assert_eq!(run.table("colors").len(), 0);
    assert_eq!(run.machine.digest().rows, run.summed());
}
