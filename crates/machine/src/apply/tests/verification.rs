//! Tests of data verification, which converts stored rows to the new shape and back before the switch.

use std::cell::Cell;

use super::*;

impl Run {
    /// Plans version 2 (shape 2) with data verification, in a cluster that stores two rows in shape 1.
    fn to_be_verified() -> (Run, ChangeId) {
        let mut run = Run::new();
        run.switched(1, 1, &[]);
        run.outcome("put", "a one");
        run.outcome("put", "b two");
        let safeguards = Safeguards {
            verify_data: true,
            ..Safeguards::default()
        };
        let Decision::Planned(change) = run.plan_with_safeguards(2, 2, false, safeguards) else {
            panic!("the plan was rejected");
        };
        (run, change)
    }

    fn next(&self, change: ChangeId, leader: u64, now: u64) -> Option<Vec<u64>> {
        let next =
            crate::apps::verification::next_verification(self.machine.catalog(), change, NodeId(leader), TimeMs(now));
        next.map(|assign| assign.nodes.iter().map(|node| node.0).collect())
    }

    fn assign(&mut self, change: ChangeId, nodes: &[u64]) -> Decision {
        let nodes = nodes.iter().map(|node| NodeId(*node)).collect();
        self.control(Body::AssignVerification(AssignVerification { change, nodes }))
    }

    fn report_verified(&mut self, change: ChangeId, node: u64, rows: VerifiedRows) -> Decision {
        let node = NodeId(node);
        self.control(Body::Verified(VerificationReport { node, change, rows }))
    }

    fn verify(&self, change: ChangeId, converter: &mut Notes) -> VerifiedRows {
        let equal = |one: &[u8], other: &[u8]| one == other;
        verify_rows(self.machine.catalog(), change, &self.rows, converter, &equal, &|| true).unwrap()
    }

    fn waits(&self, change: ChangeId) -> Vec<String> {
        let report = change::report(self.machine.catalog(), change, TimeMs(0));
        report
            .blockers
            .into_iter()
            .map(|blocker| blocker.kind.to_string())
            .collect()
    }
}

fn is_refused(decision: Decision) -> bool {
    matches!(
        decision,
        Decision::Refused {
            code: "no_rehearsal",
            ..
        }
    )
}

#[test]
fn switch_waits_for_assigned_verifiers() {
    let (mut run, change) = Run::to_be_verified();
    assert!(is_refused(run.assign(change, &[2])), "no node is ready");
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(first_blocker(&run, change), BlockerKind::RowsToBegin);
    assert_eq!(run.next(change, 1, 0), Some(vec![2]), "node 1 leads");
    assert!(is_refused(run.assign(change, &[])) && is_refused(run.assign(change, &[7])));
    assert_eq!(
        run.assign(change, &[1, 2]),
        Decision::Done {
            index: run.machine.applied()
        }
    );
    assert_eq!(run.next(change, 1, 0), None);
    assert_eq!(run.waits(change).len(), 2);
    let rows = run.verify(change, &mut Notes::default());
    assert_eq!((rows.rows, rows.failed), (2, 0));
    run.report_verified(change, 1, rows.clone());
    assert_eq!(run.waits(change).len(), 1);
    run.report_verified(change, 2, rows);
    assert!(run.waits(change).is_empty());
    let catalog = run.machine.catalog();
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
    assert_eq!(run.step(change, Step::Switch), "done");
}

#[test]
fn failed_rows_require_approval() {
    let (mut run, change) = Run::to_be_verified();
    run.ready(1, change);
    run.ready(2, change);
    run.assign(change, &[2]);
    run.outcome("put", "c bad");
    let rows = run.verify(change, &mut Notes::default());
    assert_eq!((rows.rows, rows.failed), (3, 1));
    assert!(
        rows.samples[0].key == "c" && rows.samples[0].reason.starts_with("notes: row"),
        "{rows:?}"
    );
    // A row that differs after the round trip is reported with both values.
    let mut grown = Notes {
        grown_bytes: Some(5),
        ..Notes::default()
    };
    let rows = run.verify(change, &mut grown);
    assert_eq!(rows.failed, 3);
    assert!(
        rows.samples[0].reason.contains("to shape 2 and back: one and then xxx"),
        "{rows:?}"
    );
    run.report_verified(change, 2, rows);
    let blocker = first_blocker(&run, change);
    assert!(
        matches!(&blocker, BlockerKind::ApprovalOfRows { tally, .. } if tally.failed == 3),
        "{blocker:?}"
    );
    assert_eq!(run.step(change, Step::Switch), "change_blocked");
    assert_eq!(run.step(change, Step::Approve), "done");
    assert_eq!(run.step(change, Step::Switch), "done");
}

#[test]
fn lossy_round_trip_passes_with_remainders() {
    let mut run = Run::at(LEVEL_MAX);
    run.switched(1, 1, &[]);
    run.outcome("put", "a one");
    let change = run.planned(2, 2, &[1]);
    let mut grown = Notes {
        grown_bytes: Some(5),
        ..Notes::default()
    };
    let rows = run.verify(change, &mut grown);
    assert_eq!((rows.rows, rows.failed), (1, 0));
}

#[test]
fn rows_of_reverted_version_are_verified() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let reverted = run.switched(2, 2, &[1]);
    run.outcome("put", "a one");
    assert_eq!(run.step(reverted, Step::Revert), "done");
    assert_eq!(run.stored("a"), "2/one in shape 2");
    for (version, failed) in [(5, 0), (9, 1)] {
        let change = run.planned(version, 2, &[1]);
        let rows = run.verify(change, &mut Notes::default());
        assert_eq!((rows.rows, rows.failed), (1, failed), "version {version}: {rows:?}");
        assert_eq!(run.step(change, Step::Abort), "done");
    }
}

#[test]
fn old_shape_rows_are_verified_without_shape_change() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    run.outcome("put", "a one");
    let finalized = run.switched(2, 2, &[1]);
    assert_eq!(run.step(finalized, Step::Finalize), "done");
    run.outcome("put", "b two");
    for (version, failed) in [(5, 0), (4, 1)] {
        let change = run.planned(version, 2, &[1]);
        let rows = run.verify(change, &mut Notes::default());
        assert_eq!((rows.rows, rows.failed), (1, failed), "version {version}: {rows:?}");
        assert_eq!(run.step(change, Step::Abort), "done");
    }
}

#[test]
fn verification_is_reassigned_on_timeout_and_cancellable() {
    let (mut run, change) = Run::to_be_verified();
    run.ready(1, change);
    run.ready(2, change);
    run.assign(change, &[2]);
    let now = run.time;
    assert_eq!(run.next(change, 1, now + crate::limits::VERIFICATION_MS_MAX - 1), None);
    assert_eq!(
        run.next(change, 1, now + crate::limits::VERIFICATION_MS_MAX),
        Some(vec![1])
    );
    let request = Cell::new(0);
    run.put_rows(600, b"x");
    let stopped = verify_rows(
        run.machine.catalog(),
        change,
        &run.rows,
        &mut Notes::default(),
        &|_, _| true,
        &|| {
            request.set(request.get() + 1);
            false
        },
    );
    assert!(stopped.is_err() && request.get() == 1);
}
