//! Tests of upcasts, which convert old command payloads to an accepted version.

use super::*;

/// A mock transform that appends the program's text to the document. The program `fail` refuses, and `loop` exhausts
/// its fuel.
pub(super) fn transformed(call: &Call<'_>) -> CallOutcome {
    let Call::Query { payload, .. } = call else {
        return CallOutcome::Trapped(Trap::Guest);
    };
    let length = u32::from_le_bytes(payload[..4].try_into().expect("four bytes")) as usize;
    let (program, document) = payload[4..].split_at(length);
    match program {
        b"fail" => CallOutcome::Refused(Bytes::from_static(b"it cannot")),
        b"empty" => CallOutcome::Refused(Bytes::from_static(b"no output")),
        b"[empty\n]" => CallOutcome::Done(Bytes::from_static(b"[]")),
        b"loop" => CallOutcome::Trapped(Trap::Fuel),
        program => CallOutcome::Done([document, program].concat().into()),
    }
}

fn upcast(from: u16, to: u16, program: &str) -> Upcast {
    Upcast {
        command: "put".into(),
        from,
        to,
        program: program.into(),
    }
}

impl Run {
    /// Creates a cluster with the `transform` application. Version 1 of `notes` is active, and accepts version 1 of
    /// each command.
    pub(super) fn with_transform() -> Run {
        Run::with_transform_at(Level(1))
    }

    pub(super) fn with_transform_at(level: Level) -> Run {
        let mut run = Run::at(level);
        run.install_transform();
        run.switched(1, 1, &[]);
        run
    }

    pub(super) fn install_transform(&mut self) {
        let transform = Manifest {
            application: TRANSFORM.into(),
            commands: vec![],
            queries: vec![TRANSFORM.into()],
            tables: vec![],
            streams: vec![],
            ..Run::manifest(1, 1, &[])
        };
        let Decision::Planned(change) = self.plan_manifest(transform) else {
            panic!("the plan was rejected");
        };
        self.ready(1, change);
        self.ready(2, change);
        assert_eq!(self.step(change, Step::Switch), "done");
    }

    /// Plans version 2, which accepts only version 3 of `put`.
    fn plan_contracted(&mut self, safeguards: Safeguards, upcasts: Vec<Upcast>) -> Decision {
        let mut manifest = Run::manifest(2, 1, &[]);
        manifest.commands[0].versions = vec![3];
        let contract = Contract {
            upcasts,
            ..Contract::default()
        };
        self.control(Body::PlanWithSafeguards(PlanWithSafeguards {
            plan: PlanApplication {
                manifest,
                code: Code::Native,
                finalize: false,
            },
            safeguards: Safeguards {
                contract: Some(Box::new(contract)),
                ..safeguards
            },
        }))
    }

    fn contracted(&mut self, safeguards: Safeguards, upcasts: Vec<Upcast>) -> ChangeId {
        let Decision::Planned(change) = self.plan_contracted(safeguards, upcasts) else {
            panic!("the plan was rejected");
        };
        self.ready(1, change);
        self.ready(2, change);
        assert_eq!(self.step(change, Step::Switch), "done");
        change
    }
}

/// Returns the message of a rejection.
fn reason(decision: &Decision) -> &str {
    match decision {
        Decision::Refused { reason, .. } => reason,
        other => panic!("{other:?}"),
    }
}

fn refusal(decision: &Decision) -> &str {
    match decision {
        Decision::Refused { code, .. } => code,
        other => panic!("{other:?}"),
    }
}

#[test]
fn old_payload_versions_are_upcast() {
    let mut run = Run::with_transform();
    run.outcome("put", "a one");
    let dropped = run.plan_contracted(Safeguards::default(), vec![]);
    assert_eq!(refusal(&dropped), "commands_dropped");
    run.contracted(Safeguards::default(), vec![upcast(1, 2, "!"), upcast(2, 3, "?")]);
    assert_eq!(run.outcome("put", "a two"), "applied one");
    assert_eq!(run.stored("a"), "two!? in shape 1");
    run.request_in(2, None, "put", "a two");
    assert_eq!(run.stored("a"), "two? in shape 1");
    run.request_in(3, None, "put", "a two");
    assert_eq!(run.stored("a"), "two in shape 1");
    let unknown = run.request_in(4, None, "put", "a three").outcome;
    assert!(
        matches!(&unknown, Outcome::Failed(failure) if failure.code() == FailureCode::UnknownCommandVersion),
        "{unknown:?}"
    );
    // The next version must also accept the payload versions that were upcast.
    let mut next = Run::manifest(3, 1, &[]);
    next.commands[0].versions = vec![3];
    let change = run
        .machine
        .catalog()
        .running_change("notes")
        .expect("the change should be revertible")
        .0;
    run.step(change, Step::Finalize);
    let dropped = run.plan_manifest(next);
    assert_eq!(refusal(&dropped), "commands_dropped");
    let loaded = Machine::load(&{
        run.machine.save(&mut run.rows);
        run.rows.clone()
    });
    assert_eq!(
        loaded.map(|machine| machine.catalog().clone()),
        Ok(run.machine.catalog().clone())
    );
}

#[test]
fn failed_upcast_reports_program_without_effects() {
    let refusal = TransformFailure::Message {
        text: "it cannot".into(),
    };
    for (program, reason) in [("fail", refusal), ("loop", TransformFailure::OutOfFuel)] {
        let mut run = Run::with_transform_at(Level(2));
        run.outcome("put", "a one");
        run.contracted(Safeguards::default(), vec![upcast(1, 3, program)]);
        let failed = run.request(None, "put", "a two").outcome;
        let Outcome::Failed(failure) = &failed else {
            panic!("{failed:?}")
        };
        assert_eq!(failure.code(), FailureCode::CastFailed);
        let Cause::Upcast { failed } = cause_of(failure) else {
            panic!("{failure:?}")
        };
        assert_eq!((&failed.reason, failed.program.as_str()), (&reason, program));
        assert!(failed.payload.contains("a two"), "{failed:?}");
        assert_eq!(run.stored("a"), "one in shape 1");
    }
}

#[test]
fn failed_upcast_counts_as_trap() {
    let mut run = Run::with_transform();
    run.outcome("put", "a one");
    let safeguards = Safeguards {
        revert_on_trap: true,
        ..Safeguards::default()
    };
    run.contracted(safeguards, vec![upcast(1, 3, "fail")]);
    assert_eq!(run.outcome("put", "a two"), "applied one");
    assert_eq!(run.machine.catalog().applications["notes"].active, Some(Version(1)));
}

#[test]
fn upcasts_require_transform_application() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let missing = run.plan_contracted(Safeguards::default(), vec![upcast(1, 3, "!")]);
    assert_eq!(refusal(&missing), "transform_missing");
    let mut run = Run::with_transform();
    let contradicting = run.plan_contracted(Safeguards::default(), vec![upcast(1, 2, "!")]);
    assert_eq!(refusal(&contradicting), "manifest_invalid");
    run.contracted(Safeguards::default(), vec![upcast(1, 3, "!")]);
    assert_eq!(refusal(&run.remove(TRANSFORM, "")), "still_needed");
    // The node parks before it starts an entry whose code is unavailable.
    run.notes.missing = Some(TRANSFORM);
    let request = Request {
        caller: None,
        request_key: None,
        idempotency_key: None,
        application: "notes".into(),
        command: "put".into(),
        version: 1,
        payload: "a one".into(),
    };
    let parked = run.entry(Body::Requests(vec![request]));
    assert!(matches!(parked, Err(Stop::Park(_))), "{parked:?}");
}

#[test]
fn transform_removal_is_blocked_by_dependents() {
    let mut run = Run::with_transform();
    let says = |run: &mut Run, parts: &[&str]| {
        let refused = run.remove(TRANSFORM, "");
        let message = reason(&refused);
        let mut expected = ["notes", "command put", "(version 2)"].iter().chain(parts);
        assert!(expected.all(|part| message.contains(part)), "{message}");
    };
    let Decision::Planned(change) = run.plan_contracted(Safeguards::default(), vec![upcast(1, 3, "!")]) else {
        panic!("the plan was rejected");
    };
    says(&mut run, &[&format!("change {change}")]);
    assert_eq!(run.step(change, Step::Abort), "done");
    let change = run.contracted(Safeguards::default(), vec![upcast(1, 3, "!")]);
    assert_eq!(run.step(change, Step::Finalize), "done");
    says(&mut run, &["seachange app remove notes", "seachange app purge notes"]);
    assert!(matches!(run.remove("notes", ""), Decision::Done { .. }));
    let removal = format!("entry {}", run.machine.catalog().removed["notes"].index);
    says(&mut run, &[&removal, "seachange app purge notes"]);
    assert!(matches!(run.purge(), Decision::Done { .. }));
    assert!(matches!(run.remove(TRANSFORM, ""), Decision::Done { .. }));
    // A contract without programs does not need the transform application.
    let mut run = Run::with_transform();
    let mut manifest = Run::manifest(2, 1, &[]);
    manifest.commands[0].versions = vec![1, 3];
    let contract = Contract {
        schemas: vec![CommandSchema {
            command: "put".into(),
            version: 3,
            schema: "{}".into(),
            constraints: Digest::of(b"{}"),
        }],
        ..Contract::default()
    };
    let planned = run.control(Body::PlanWithSafeguards(PlanWithSafeguards {
        plan: PlanApplication {
            manifest,
            code: Code::Native,
            finalize: true,
        },
        safeguards: Safeguards {
            contract: Some(Box::new(contract)),
            ..Safeguards::default()
        },
    }));
    assert!(matches!(planned, Decision::Planned(_)), "{planned:?}");
    assert!(matches!(run.remove(TRANSFORM, ""), Decision::Done { .. }));
}

#[test]
fn version_reads_its_own_configuration() {
    let plan = |run: &mut Run, config: &str| {
        let contract = Contract {
            config: config.into(),
            ..Contract::default()
        };
        run.control(Body::PlanWithSafeguards(PlanWithSafeguards {
            plan: PlanApplication {
                manifest: Run::manifest(2, 1, &[]),
                code: Code::Native,
                finalize: false,
            },
            safeguards: Safeguards {
                contract: Some(Box::new(contract)),
                ..Safeguards::default()
            },
        }))
    };
    let code = |decision: Decision| match decision {
        Decision::Refused { code, .. } => code,
        other => panic!("{other:?}"),
    };
    let mut old = Run::new();
    old.switched(1, 1, &[]);
    assert_eq!(code(plan(&mut old, r#"{"fee":5}"#)), "level_too_low");

    let mut run = Run::at(Level(2));
    run.switched(1, 1, &[]);
    for config in ["[]", "{", "{} {}"] {
        assert_eq!(code(plan(&mut run, config)), "manifest_invalid", "{config}");
    }
    run.notes.act = Some(|context| {
        assert_eq!(context.get("/config", b"fee")?, None);
        Ok(())
    });
    assert_eq!(run.outcome("put", ""), "applied ");
    let Decision::Planned(change) = plan(&mut run, r#"{"about":"x","fee": {"of": [1, 2]} }"#) else {
        panic!("the plan was rejected");
    };
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    run.notes.act = Some(|context| {
        assert_eq!(
            context.get("/config", b"fee")?.as_deref(),
            Some(&br#"{"of": [1, 2]}"#[..])
        );
        assert_eq!(context.get("/config", b"of")?, None);
        assert!(context.put("/config", b"fee", b"1").is_err());
        Ok(())
    });
    assert_eq!(run.outcome("put", ""), "applied ");
    let catalog = run.machine.catalog();
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
}
