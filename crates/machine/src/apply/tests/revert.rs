//! Tests of automatic reverts.

use super::*;

const ON_TRAP: Safeguards = Safeguards {
    confirm_within_ms: None,
    revert_on_trap: true,
    refusals_max: None,
    allow_breaking: None,
    rehearse: None,
    verify_data: false,
    contract: None,
    thorough: false,
    replace: false,
    skip_scan: false,
    formats: crate::formats::FormatOptions::NONE,
};

fn after_refusals(max: u64) -> Safeguards {
    Safeguards {
        refusals_max: Some(max),
        ..Safeguards::default()
    }
}

fn within(milliseconds: u64) -> Safeguards {
    Safeguards {
        confirm_within_ms: Some(milliseconds),
        revert_on_trap: false,
        refusals_max: None,
        allow_breaking: None,
        rehearse: None,
        verify_data: false,
        contract: None,
        thorough: false,
        replace: false,
        skip_scan: false,
        formats: crate::formats::FormatOptions::NONE,
    }
}

impl Run {
    pub(super) fn plan_with_safeguards(
        &mut self,
        version: u32,
        shape: u16,
        finalize: bool,
        safeguards: Safeguards,
    ) -> Decision {
        self.control(Body::PlanWithSafeguards(PlanWithSafeguards {
            plan: PlanApplication {
                manifest: Run::manifest(version, shape, &[1]),
                code: Code::Native,
                finalize,
            },
            safeguards,
        }))
    }

    /// Installs version 1, writes a row, and switches to version 2, which writes shape 2.
    fn upgrade_with_safeguards(&mut self, safeguards: Safeguards) -> ChangeId {
        self.switched(1, 1, &[]);
        self.outcome("put", "a one");
        let Decision::Planned(change) = self.plan_with_safeguards(2, 2, false, safeguards) else {
            panic!("the plan was rejected");
        };
        self.ready(1, change);
        self.ready(2, change);
        assert_eq!(self.step(change, Step::Switch), "done");
        change
    }

    fn stage(&self, change: ChangeId) -> Stage {
        self.machine.catalog().changes[&change].stage
    }

    fn reverted(&self, change: ChangeId) -> Option<AutomaticRevert> {
        self.machine.catalog().safeguard_states[&change].reverted
    }

    fn in_force(&self) -> u32 {
        self.machine
            .catalog()
            .active_version("notes")
            .unwrap()
            .manifest
            .version
            .0
    }

    fn puts(&mut self, texts: &[&str]) -> Vec<String> {
        let requests = texts.iter().map(|text| Request {
            caller: None,
            request_key: None,
            idempotency_key: None,
            application: "notes".into(),
            command: "put".into(),
            version: 1,
            payload: Bytes::copy_from_slice(text.as_bytes()),
        });
        let body = Body::Requests(requests.collect());
        let Ok(Output::Replies(replies)) = self.entry(body) else {
            panic!("no replies");
        };
        let show = |reply: Reply| match reply.outcome {
            Outcome::Applied(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            other => panic!("{other:?}"),
        };
        replies.into_iter().map(show).collect()
    }
}

#[test]
fn trap_reverts_and_old_version_runs_command() {
    let mut run = Run::at(Level(2));
    let change = run.upgrade_with_safeguards(ON_TRAP);
    let events = run.rows.events.len();
    // The third command traps. The old version runs it and the rest of the entry, reading the rows that the new version
    // wrote.
    let replies = run.puts(&["a two", "b one", "b boom", "a three", "b four"]);
    assert_eq!(replies, ["2/one", "", "one", "two", "boom"]);
    assert_eq!(run.stored("a"), "three in shape 1");
    assert_eq!(run.stored("b"), "four in shape 1");
    assert_eq!(run.rows.events.len(), events + 5, "each command emitted once");
    let index = run.machine.applied();
    assert_eq!(run.reverted(change), Some(AutomaticRevert { index, position: 2 }));
    assert_eq!((run.stage(change), run.in_force()), (Stage::Reverted, 1));
    let history = &run.machine.catalog().changes[&change].history;
    let last = &history.last().unwrap().kind;
    let ChangeEventKind::AutomaticallyReverted {
        trigger, position: 2, ..
    } = last
    else {
        panic!("{last:?}")
    };
    assert!(
        matches!(trigger, Trigger::Failed { new: Version(2), command, .. } if command == "put"),
        "{trigger:?}"
    );
    let application = &run.machine.catalog().applications["notes"];
    assert_eq!(application.history.last(), Some(&(index, Version(1))));
    assert_eq!(application.reversible, None);
    assert_eq!(run.outcome("put", "a boom"), "applied three");
    assert_eq!(run.step(change, Step::Revert), "step_refused");
}

#[test]
fn trap_on_first_command_reverts_whole_entry() {
    let mut run = Run::new();
    let change = run.upgrade_with_safeguards(ON_TRAP);
    assert_eq!(run.puts(&["a boom", "a two"]), ["one", "boom"]);
    let index = run.machine.applied();
    assert_eq!(run.reverted(change), Some(AutomaticRevert { index, position: 0 }));
    let history = &run.machine.catalog().applications["notes"].history;
    let before = Index(index.0 - 1);
    assert_eq!(history.last(), Some(&(before, Version(1))));
}

#[test]
fn unrevertible_write_counts_as_trap() {
    let mut run = Run::new();
    let change = run.upgrade_with_safeguards(ON_TRAP);
    assert_eq!(run.outcome("put", "a bad"), "applied one");
    assert_eq!(run.stored("a"), "bad in shape 1");
    assert_eq!(run.stage(change), Stage::Reverted);
}

#[test]
fn unreadable_row_triggers_revert() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    run.outcome("put", "a one");
    run.outcome("put", "b two");
    let second = run.switched(2, 2, &[1]);
    assert_eq!(run.step(second, Step::Finalize), "done");
    let Decision::Planned(change) = run.plan_with_safeguards(4, 2, false, ON_TRAP) else {
        panic!("the plan was rejected");
    };
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(run.outcome("put", "a three"), "applied 2/one");
    assert_eq!(run.stage(change), Stage::Reverted);
    assert_eq!(run.outcome("put", "b four"), "applied 2/two");
}

/// If the old version can convert the new shape, it does so itself after a revert. Writes must therefore be checked
/// with its code.
#[test]
fn revertibility_check_uses_post_revert_converter() {
    let mut run = Run::new();
    run.switched(1, 1, &[2]);
    let change = run.switched(2, 2, &[1]);
    assert_eq!(run.outcome("put", "a odd"), "failed migration_failed");
    assert_eq!(run.outcome("put", "a even"), "applied ");
    assert_eq!(run.step(change, Step::Revert), "done");
    assert_eq!(run.outcome("put", "a one"), "applied even");
}

#[test]
fn trap_in_both_versions_does_not_revert() {
    let mut run = Run::new();
    let change = run.upgrade_with_safeguards(ON_TRAP);
    let rows = run.rows.rows.clone();
    assert_eq!(run.outcome("trap", "a two"), "failed application_trapped");
    assert_eq!(run.rows.rows, rows);
    assert_eq!((run.stage(change), run.in_force()), (Stage::Switched, 2));
    assert_eq!(run.outcome("put", "a two"), "applied 2/one");
}

#[test]
fn refusals_and_new_commands_do_not_revert() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    run.outcome("put", "a one");
    let mut manifest = Run::manifest(2, 2, &[1]);
    manifest.commands.push(CommandSpec {
        name: "new".into(),
        versions: vec![1],
    });
    let plan = PlanApplication {
        manifest,
        code: Code::Native,
        finalize: false,
    };
    let planned = run.control(Body::PlanWithSafeguards(PlanWithSafeguards {
        plan,
        safeguards: ON_TRAP,
    }));
    let Decision::Planned(change) = planned else {
        panic!("{planned:?}");
    };
    run.ready(1, change);
    run.ready(2, change);
    run.step(change, Step::Switch);
    assert_eq!(run.outcome("refuse", "a two"), "refused no");
    assert_eq!(run.outcome("new", "a boom"), "failed application_trapped");
    assert_eq!(run.stage(change), Stage::Switched);
    run.step(change, Step::Finalize);
    assert_eq!(run.outcome("put", "a boom"), "failed application_trapped");
    assert_eq!((run.stage(change), run.in_force()), (Stage::Finalized, 2));
}

/// Version 2 refuses `put KEY more`, which version 1 applies; both refuse `refuse`.
#[test]
fn exceeding_refusal_limit_reverts() {
    let mut run = Run::at(Level(2));
    let change = run.upgrade_with_safeguards(after_refusals(2));
    let refusals = |run: &Run| run.machine.catalog().safeguard_states[&change].refusals;
    let digest = run.machine.digest();
    assert_eq!(run.outcome("put", "a more"), "refused no");
    assert_ne!(run.machine.digest(), digest);
    assert_eq!(
        run.stored("a"),
        "one in shape 1",
        "the old version's effects are discarded"
    );
    assert_eq!(run.outcome("refuse", "a x"), "refused no");
    assert_eq!(run.outcome("trap", "a x"), "failed application_trapped");
    assert_eq!(run.outcome("put", "b more"), "refused no");
    assert_eq!((refusals(&run), run.stage(change)), (2, Stage::Switched));
    let events = run.rows.events.len();
    assert_eq!(run.puts(&["a two", "b more", "b one"]), ["2/one", "", "more"]);
    assert_eq!(run.rows.events.len(), events + 3);
    let index = run.machine.applied();
    assert_eq!(run.reverted(change), Some(AutomaticRevert { index, position: 1 }));
    assert_eq!((run.stage(change), run.in_force()), (Stage::Reverted, 1));
    let history = &run.machine.catalog().changes[&change].history;
    let last = &history.last().unwrap().kind;
    let ChangeEventKind::AutomaticallyReverted { trigger, .. } = last else {
        panic!("{last:?}")
    };
    assert!(matches!(trigger, Trigger::Refused { refusals: 3, .. }), "{trigger:?}");
}

#[test]
fn refusal_limit_is_optional_and_bounded() {
    let mut run = Run::new();
    let change = run.upgrade_with_safeguards(ON_TRAP);
    assert_eq!(run.outcome("put", "a more"), "refused no");
    assert_eq!(run.machine.catalog().safeguard_states[&change].refusals, 0);
    assert_eq!(run.step(change, Step::Revert), "done");
    let too_many = after_refusals(crate::limits::REFUSALS_MAX + 1);
    let decision = run.plan_with_safeguards(3, 2, false, too_many);
    assert!(matches!(
        decision,
        Decision::Refused {
            code: "plan_contradicts_itself",
            ..
        }
    ));
    let decision = run.plan_with_safeguards(3, 2, false, after_refusals(crate::limits::REFUSALS_MAX));
    assert!(matches!(decision, Decision::Planned(_)));
}

#[test]
fn change_without_safeguards_does_not_revert() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let change = run.switched(2, 2, &[1]);
    assert_eq!(run.outcome("put", "a boom"), "failed application_trapped");
    assert_eq!((run.stage(change), run.in_force()), (Stage::Switched, 2));
}

#[test]
fn retry_after_revert_returns_original_reply() {
    let mut run = Run::new();
    run.upgrade_with_safeguards(ON_TRAP);
    let Decision::SessionOpened { session, .. } = run.control(Body::OpenSession) else {
        panic!("no session");
    };
    let idempotency_key = IdempotencyKey {
        session,
        sequence: Sequence(1),
        settled: Sequence(1),
    };
    let first = run.request(Some(idempotency_key), "put", "a boom");
    assert_eq!(first.outcome, Outcome::Applied(Bytes::from_static(b"one")));
    assert_eq!(run.request(Some(idempotency_key), "put", "a boom"), first);
    assert_eq!(run.stored("a"), "boom in shape 1");
}

#[test]
fn unconfirmed_change_reverts_at_deadline() {
    let mut run = Run::new();
    let change = run.upgrade_with_safeguards(within(100));
    let switched = run.time;
    run.time = switched + 98;
    assert_eq!(run.puts(&["a two"]), ["2/one"]);
    assert_eq!(run.machine.catalog().deadline(), Some(TimeMs(switched + 100)));
    // The next entry's timestamp equals the deadline.
    assert_eq!(run.puts(&["a three"]), ["two"]);
    let index = run.machine.applied();
    assert_eq!(run.reverted(change), Some(AutomaticRevert { index, position: 0 }));
    assert_eq!(
        (run.stage(change), run.stored("a")),
        (Stage::Reverted, "three in shape 1".into())
    );
    assert_eq!(run.machine.catalog().deadline(), None);
    assert_eq!(run.step(change, Step::Confirm), "step_refused");
}

#[test]
fn any_entry_after_deadline_triggers_revert() {
    for late in [Body::Tick, Body::OpenSession] {
        let mut run = Run::new();
        let change = run.upgrade_with_safeguards(within(100));
        run.time += 100;
        run.control(late);
        assert_eq!((run.stage(change), run.in_force()), (Stage::Reverted, 1));
    }
    let mut run = Run::new();
    let change = run.upgrade_with_safeguards(within(100));
    run.time += 100;
    assert_eq!(run.step(change, Step::Confirm), "step_refused", "too late");
}

#[test]
fn confirm_or_finalize_cancels_deadline() {
    for (step, again) in [(Step::Confirm, "done"), (Step::Finalize, "step_refused")] {
        let mut run = Run::new();
        let change = run.upgrade_with_safeguards(within(100));
        assert_eq!(run.step(change, step), "done");
        run.time += 1000;
        assert_eq!(run.outcome("put", "a two"), "applied 2/one");
        assert_eq!(run.in_force(), 2);
        assert_eq!(
            run.step(change, Step::Revert),
            again,
            "a confirmed change can still be reverted"
        );
    }
    let mut run = Run::new();
    let change = run.upgrade_with_safeguards(ON_TRAP);
    assert_eq!(run.step(change, Step::Confirm), "step_refused", "it has no deadline");
}

#[test]
fn contradictory_safeguards_are_rejected() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    for (finalize, safeguards) in [(true, ON_TRAP), (true, within(1)), (false, within(0))] {
        let decision = run.plan_with_safeguards(2, 2, finalize, safeguards);
        assert!(
            matches!(
                decision,
                Decision::Refused {
                    code: "plan_contradicts_itself",
                    ..
                }
            ),
            "{decision:?}"
        );
    }
    assert!(matches!(
        run.plan_with_safeguards(2, 2, true, Safeguards::default()),
        Decision::Planned(_)
    ));
}

#[test]
fn automatic_revert_survives_restart() {
    let mut runs = [Run::new(), Run::new()];
    let change = runs.each_mut().map(|run| run.upgrade_with_safeguards(within(100)))[0];
    let [first, second] = &mut runs;
    second.machine.save(&mut second.rows);
    second.machine = Machine::load(&second.rows).unwrap();
    for run in [&mut *first, &mut *second] {
        run.time += 1000;
        run.puts(&["a two", "b boom"]);
    }
    assert_eq!(first.machine.catalog(), second.machine.catalog());
    assert_eq!(first.machine.digest(), second.machine.digest());
    assert_eq!(first.stage(change), Stage::Reverted);
}

#[test]
fn automatic_revert_changes_digest() {
    let mut digests = [10, 1_000_000].map(|milliseconds| {
        let mut run = Run::new();
        run.upgrade_with_safeguards(within(milliseconds));
        run.time += 1000;
        run.control(Body::Tick);
        run.machine.digest()
    });
    digests.sort_by_key(|digest| digest.history);
    assert_ne!(digests[0], digests[1]);
}

#[test]
fn catalog_encoding_is_unchanged_without_safeguards() {
    let mut run = Run::new();
    let bytes = run.machine.catalog().to_bytes();
    run.upgrade_with_safeguards(ON_TRAP);
    let catalog = Catalog::from_bytes(&bytes).unwrap();
    assert!(catalog.safeguard_states.is_empty());
    assert_eq!(catalog.to_bytes(), bytes);
    let safeguard_state = run.machine.catalog().to_bytes();
    assert_eq!(
        &Catalog::from_bytes(&safeguard_state).unwrap(),
        &**run.machine.catalog()
    );
}

#[test]
fn thorough_plan_records_revert_cause() {
    let check = |safeguards: Safeguards, last: &str| {
        let message = [true, false].map(|thorough| {
            let mut run = Run::new();
            let change = run.upgrade_with_safeguards(Safeguards {
                thorough,
                ..safeguards.clone()
            });
            run.time += 50;
            run.puts(&["a two", last]);
            assert_eq!(run.stage(change), Stage::Reverted);
            let catalog = run.machine.catalog();
            assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
            let history = &catalog.changes[&change].history;
            (
                history.last().unwrap().to_string(),
                catalog.safeguard_states[&change].cause.clone(),
            )
        });
        let [(what, cause), (before, nothing)] = message;
        assert_eq!(nothing, None);
        let cause = cause.unwrap();
        assert_eq!(what, before.replacen("; reverted", &format!(" ({cause}); reverted"), 1));
        cause
    };
    for (payload, code) in [
        ("a boom", FailureCode::Trapped),
        ("a bad", FailureCode::MigrationFailed),
    ] {
        let RevertCause::Failed(command, failure) = check(ON_TRAP, payload) else {
            panic!("the command should have failed");
        };
        assert_eq!((command.as_str(), failure.code()), ("put", code));
    }
    assert_eq!(
        check(after_refusals(0), "a more"),
        RevertCause::Refused("put".into(), "no".into())
    );
    assert_eq!(check(within(50), "a three"), RevertCause::Unconfirmed(50));
}
