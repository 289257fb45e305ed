//! Scenarios whose outcome depends on timing, run with their fault at every step of the change that it interrupts.

use std::path::Path;

use sim::explore::run_all;
use sim::script::{Action, Event, NodeSelector, Script, Statement};

const TAKEOVER: &str = "partition-during-cutover.txt";

#[test]
fn takeover_survives_partition_at_every_step() {
    check(TAKEOVER, &Event::TAKEOVER, |fault| vec![fault.clone()]);
}

#[test]
#[ignore = "slow"]
fn takeover_survives_leader_loss_at_every_step() {
    for leader in [NodeSelector::Leader, NodeSelector::SecondLeader] {
        check(TAKEOVER, &Event::TAKEOVER, |_| vec![Action::Kill(leader)]);
    }
}

#[test]
#[ignore = "slow"]
fn takeover_survives_power_loss_at_every_step() {
    let new_cluster = [4, 5, 6].map(|number| Action::PowerLoss(NodeSelector::Node(number)));
    check(TAKEOVER, &Event::TAKEOVER, |_| new_cluster.to_vec());
}

#[test]
#[ignore = "slow"]
fn replacement_survives_partition_at_every_step() {
    let scenario = "replacement-during-partition.txt";
    check(scenario, &Event::MEMBERS, |fault| vec![fault.clone()]);
}

/// Runs a scenario once per event, with its triggers moved to that event and their actions replaced by `faults`.
fn check(scenario: &str, events: &[Event], faults: impl Fn(&Action) -> Vec<Action>) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios").join(scenario);
    let text = std::fs::read_to_string(file).expect("the scenario");
    let original: Script = text.parse().expect("a script");
    let at = |event: &Event| {
        let trigger = |fault| Statement::Now(Action::On(*event, Box::new(fault)));
        let statements = original.statements.iter().flat_map(|statement| match statement {
            Statement::Now(Action::On(_, fault)) => faults(fault).into_iter().map(trigger).collect(),
            other => vec![other.clone()],
        });
        Script {
            statements: statements.collect(),
            ..original.clone()
        }
    };
    let scripts: Vec<Script> = events.iter().map(at).collect();
    let reports = run_all(&scripts).expect("runs");
    assert_eq!(reports.len(), events.len());
    for (event, report) in events.iter().zip(reports) {
        assert_eq!(report.violation, None, "fault at {event}:\n{}", report.script);
        assert!(report.acted.contains(&event.to_string()), "{event} never occurred");
    }
}
