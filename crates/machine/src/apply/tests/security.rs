//! Tests of changes to connection security.

use super::*;

fn tls_only(finalize: bool) -> Body {
    let security = Security {
        tls_only: true,
        ..Security::default()
    };
    Body::PlanSecurity(PlanSecurity { security, finalize })
}

impl Run {
    fn report_readiness(&mut self, node: u64, change: ChangeId, reason: &str) {
        let readiness = match reason {
            "" => Readiness::Ready {
                instrumented: Digest([0; 32]),
            },
            reason => Readiness::Failed { reason: reason.into() },
        };
        let node = NodeId(node);
        self.control(Body::NodeReady(NodeReady {
            node,
            change,
            readiness,
        }));
    }

    fn security_blockers(&self, change: ChangeId) -> Vec<String> {
        let report = change::report(self.machine.catalog(), change, TimeMs(self.time));
        report.blockers.iter().map(|blocker| blocker.kind.to_string()).collect()
    }

    fn is_tls_only(&self) -> bool {
        self.machine.catalog().cluster.security.tls_only
    }
}

#[test]
fn tls_only_requires_ready_voters_and_reverts() {
    let mut run = Run::at(Level(2));
    let Decision::Planned(change) = run.control(tls_only(false)) else {
        panic!("the plan was rejected");
    };
    assert_eq!(run.security_blockers(change).len(), 2);
    run.report_readiness(1, change, "");
    run.report_readiness(2, change, "10.0.0.7 speaks plaintext");
    assert_eq!(run.step(change, Step::Switch), "change_blocked");
    assert!(
        run.security_blockers(change)[0].contains("10.0.0.7 speaks plaintext"),
        "{:?}",
        run.security_blockers(change)
    );
    run.report_readiness(2, change, "");
    run.report_readiness(1, change, "10.0.0.8 speaks plaintext");
    assert_eq!(
        run.security_blockers(change).len(),
        1,
        "the node can report again until the switch"
    );
    run.report_readiness(1, change, "");
    let due = change::report(run.machine.catalog(), change, TimeMs(run.time)).due;
    assert_eq!(due, Some(Step::Switch));
    assert_eq!(
        (run.step(change, Step::Switch), run.is_tls_only()),
        ("done".into(), true)
    );
    assert!(matches!(
        run.control(tls_only(false)),
        Decision::Refused {
            code: "security_invalid",
            ..
        }
    ));
    let catalog = run.machine.catalog();
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
    assert_eq!(
        (run.step(change, Step::Revert), run.is_tls_only()),
        ("done".into(), false)
    );
}

#[test]
fn switch_is_due_without_excluded_or_removed_voter() {
    for is_removed in [false, true] {
        let mut run = Run::at(Level(2));
        let set_voters = |run: &mut Run, count: u64| {
            let (index, voters) = (run.machine.applied().next(), (1..=count).map(NodeId).collect());
            run.machine.apply_members(index, voters, Default::default());
        };
        set_voters(&mut run, 3);
        let Decision::Planned(change) = run.control(tls_only(true)) else {
            panic!("the plan was rejected");
        };
        run.report_readiness(1, change, "");
        run.report_readiness(2, change, "");
        let due = |run: &Run| change::report(run.machine.catalog(), change, TimeMs(run.time)).due;
        assert_eq!(due(&run), None);
        if is_removed {
            set_voters(&mut run, 2);
        } else {
            let nodes = [NodeId(3)].into();
            run.control(Body::ProceedWithout(ProceedWithout { change, nodes }));
        }
        assert_eq!(due(&run), Some(Step::Switch));
        assert_eq!(run.step(change, Step::Switch), "done");
        assert!(run.is_tls_only());
    }
}

#[test]
fn switch_waits_for_standbys_unless_excluded() {
    let mut run = super::standby::with_standbys();
    let Decision::Planned(change) = run.control(tls_only(true)) else {
        panic!("the plan was rejected");
    };
    (1..=3).for_each(|node| run.report_readiness(node, change, ""));
    assert_eq!(run.step(change, Step::Switch), "change_blocked");
    let nodes = [NodeId(4)].into();
    run.control(Body::ProceedWithout(ProceedWithout { change, nodes }));
    run.report_readiness(3, change, "it has no certificate");
    assert_eq!(run.step(change, Step::Switch), "change_blocked");
    run.report_readiness(3, change, "");
    assert_eq!(run.step(change, Step::Switch), "done");
}

#[test]
fn security_changes_run_one_at_a_time() {
    let mut run = Run::at(Level(2));
    let Decision::Planned(change) = run.control(tls_only(true)) else {
        panic!("the plan was rejected");
    };
    assert!(matches!(
        run.control(tls_only(true)),
        Decision::Refused {
            code: "change_running",
            ..
        }
    ));
    assert_eq!(run.step(change, Step::Abort), "done");
    let Decision::Planned(change) = run.control(tls_only(true)) else {
        panic!("the plan was rejected");
    };
    run.report_readiness(1, change, "");
    run.report_readiness(2, change, "");
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(
        run.step(change, Step::Revert),
        "step_refused",
        "the change was finalized automatically"
    );
}

#[test]
fn trusted_ca_size_is_bounded() {
    let mut run = Run::at(Level(2));
    let mut plan = |bytes: usize| {
        let trusted = [(Digest([7; 32]), Bytes::from(vec![0; bytes]))].into();
        let security = Security {
            trusted,
            ..Security::default()
        };
        let finalize = true;
        run.control(Body::PlanSecurity(PlanSecurity { security, finalize }))
    };
    let max = crate::limits::SECURITY_BYTES_MAX - 38;
    assert!(matches!(
        plan(max + 1),
        Decision::Refused {
            code: "security_invalid",
            ..
        }
    ));
    assert!(matches!(plan(max), Decision::Planned(_)));
}
