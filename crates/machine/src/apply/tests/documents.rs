//! Timers in the configuration of the `documents` application.

use super::*;

const TIMER: &str = r#"{"/timers":{"k":{"at_ms":9000,"command":"put","version":1,"payload":"a b"},"invalid":5}}"#;

/// Activates a version with a configuration, and returns the time of the next timer.
fn switch(run: &mut Run, application: &str, version: u32, config: &str) -> Option<TimeMs> {
    let manifest = Manifest {
        application: application.into(),
        streams: Vec::new(),
        ..Run::manifest(version, 1, &[])
    };
    let plan = PlanApplication {
        manifest,
        code: Code::Native,
        finalize: true,
    };
    let contract = crate::Contract {
        config: config.into(),
        ..crate::Contract::default()
    };
    let safeguards = crate::Safeguards {
        contract: Some(Box::new(contract)),
        ..crate::Safeguards::default()
    };
    let Decision::Planned(change) = run.control(Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards }))
    else {
        panic!("the change was refused");
    };
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    run.machine.timer_next()
}

#[test]
fn switch_sets_and_cancels_timers() {
    let mut run = Run::at(Level(3));
    assert_eq!(switch(&mut run, "documents", 1, TIMER), Some(TimeMs(9000)));
    assert_eq!(switch(&mut run, "documents", 2, "{}"), Some(TimeMs(9000)));
    assert_eq!(switch(&mut run, "documents", 3, r#"{"/timers":{"k":null}}"#), None);
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn other_switches_set_no_timers() {
    assert_eq!(switch(&mut Run::at(Level(2)), "documents", 1, TIMER), None);
    assert_eq!(switch(&mut Run::at(Level(3)), "notes", 1, TIMER), None);
}
