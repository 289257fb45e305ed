//! Commands that only timers can run. The tests for Kafka and for migrations are in their own modules.

use super::*;

fn internal(command: &str) -> Safeguards {
    let contract = Contract {
        internal: [command.to_owned()].into(),
        ..Contract::default()
    };
    Safeguards {
        contract: Some(Box::new(contract)),
        ..Safeguards::default()
    }
}

impl Run {
    /// Switches to a version in which `command` is internal.
    pub(super) fn make_internal(&mut self, version: u32, command: &str) -> ChangeId {
        let safeguards = Safeguards {
            allow_breaking: Some("no client sends it".into()),
            ..internal(command)
        };
        self.switch_with(version, safeguards, |_| {})
    }
}

#[test]
fn only_timers_run_internal_commands() {
    let mut run = Run::at(LEVEL_MAX);
    run.switched(1, 1, &[]);
    run.act_once(|context| context.put(TIMERS, b"t", br#"{"at_ms":9000,"command":"put","payload":7}"#));
    let change = run.make_internal(2, "put");
    run.machine.save(&mut run.rows);
    run.machine = Machine::load(&run.rows).unwrap();
    assert_eq!(run.outcome("put", "a one"), "failed permission_denied");
    assert_eq!(run.outcome("refuse", "a one"), "refused no");
    run.run_next();
    assert_eq!(run.table("notes").into_keys().collect::<Vec<_>>(), ["7"]);
    assert_eq!(run.step(change, Step::Revert), "done");
    assert_eq!(run.outcome("put", "a one"), "applied ");
}

#[test]
fn automatic_revert_does_not_run_an_internal_command() {
    let mut run = Run::at(LEVEL_MAX);
    run.make_internal(1, "put");
    let safeguards = Safeguards {
        revert_on_trap: true,
        ..Safeguards::default()
    };
    run.switch_with(2, safeguards, |_| {});
    assert_eq!(run.outcome("put", "a boom"), "failed application_trapped");
    assert!(run.table("notes").is_empty());
}

#[test]
fn invalid_plans_with_internal_commands_are_refused() {
    for (level, command, expected) in [
        (Level(2), "put", "level_too_low"),
        (LEVEL_MAX, "missing", "manifest_invalid"),
        (LEVEL_MAX, "put", "commands_dropped"),
    ] {
        let mut run = Run::at(level);
        run.switched(1, 1, &[]);
        let plan = PlanApplication {
            manifest: Run::manifest(2, 1, &[]),
            code: Code::Native,
            finalize: false,
        };
        let safeguards = internal(command);
        let body = Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards });
        assert_eq!(body.needs(), Some(Feature::InternalCommands));
        let decision = run.control(body);
        assert!(
            matches!(decision, Decision::Refused { code, .. } if code == expected),
            "{decision:?}"
        );
    }
}
