//! Tests of event versions, and of consumers that are pinned to a version.

use super::*;
use crate::change::Verdict;

pub(super) const STREAM: &str = "notes.log";

pub(super) fn events(version: u16, casts: &[(u16, u16, &str)]) -> EventContract {
    EventContract {
        versions: [(STREAM.to_owned(), version)].into(),
        downcasts: casts
            .iter()
            .map(|(from, to, program)| Downcast {
                stream: STREAM.into(),
                from: *from,
                to: *to,
                program: (*program).into(),
            })
            .collect(),
    }
}

impl Run {
    pub(super) fn plan_emitting(&mut self, version: u32, events: EventContract, safeguards: Safeguards) -> Decision {
        self.control(Body::PlanWithSafeguards(PlanWithSafeguards {
            plan: PlanApplication {
                manifest: Run::manifest(version, 1, &[]),
                code: Code::Native,
                finalize: false,
            },
            safeguards: Safeguards {
                contract: Some(Box::new(Contract {
                    events,
                    ..Contract::default()
                })),
                ..safeguards
            },
        }))
    }

    pub(super) fn emitting(&mut self, version: u32, events: EventContract, safeguards: Safeguards) -> ChangeId {
        let Decision::Planned(change) = self.plan_emitting(version, events, safeguards) else {
            panic!("the plan was rejected");
        };
        self.ready(1, change);
        self.ready(2, change);
        assert_eq!(self.step(change, Step::Switch), "done");
        change
    }

    /// Creates the consumer if necessary, and pins it.
    pub(super) fn pin(&mut self, consumer: &str, version: Option<u16>) -> Decision {
        self.control(Body::CommitConsumer(CommitConsumer {
            stream: STREAM.into(),
            consumer: consumer.into(),
            offset: Offset(0),
            expected: None,
            reset: true,
        }));
        self.control(Body::PinConsumer(PinConsumer {
            stream: STREAM.into(),
            consumer: consumer.into(),
            version,
        }))
    }

    fn emitted(&self) -> Vec<(String, u16)> {
        let events = self.rows.events.iter();
        events
            .map(|(_, event)| (String::from_utf8_lossy(&event.value).into_owned(), event.version))
            .collect()
    }
}

pub(super) fn code(decision: &Decision) -> &str {
    match decision {
        Decision::Refused { code, .. } => code,
        _ => "done",
    }
}

#[test]
fn events_carry_emitter_version_and_downcast() {
    let mut run = Run::with_transform();
    run.outcome("put", "a one");
    let first = run.emitting(2, events(3, &[(3, 2, "!"), (2, 1, "?")]), Safeguards::default());
    run.outcome("put", "a two");
    assert_eq!(run.step(first, Step::Revert), "done");
    run.outcome("put", "a three");
    assert_eq!(
        run.emitted(),
        [("one".into(), 1), ("two".into(), 3), ("three".into(), 1)]
    );
    // Version 1 is active again and has no downcasts, but the existing events of version 3 can still be downcast.
    let catalog = run.machine.catalog().clone();
    assert_eq!(catalog.event_version(STREAM), 1);
    let down = |from, to| {
        let way = catalog.downcast_chain(STREAM, from, to)?;
        way.convert(b"two", &mut Notes::default()).ok()
    };
    assert_eq!(down(3, 1).as_deref(), Some(&b"two!?"[..]));
    assert_eq!(down(3, 2).as_deref(), Some(&b"two!"[..]));
    assert_eq!(down(4, 1), None);
    run.machine.save(&mut run.rows);
    let loaded = Machine::load(&run.rows).map(|machine| machine.catalog().clone());
    assert_eq!(loaded, Ok(catalog));
}

#[test]
fn automatic_revert_switches_event_version_mid_entry() {
    let mut run = Run::with_transform();
    let safeguards = Safeguards {
        revert_on_trap: true,
        ..Safeguards::default()
    };
    run.emitting(2, events(2, &[]), safeguards);
    let request = |text: &str| Request {
        caller: None,
        request_key: None,
        idempotency_key: None,
        application: "notes".into(),
        command: "put".into(),
        version: 1,
        payload: Bytes::copy_from_slice(text.as_bytes()),
    };
    run.entry(Body::Requests(vec![
        request("a one"),
        request("b boom"),
        request("c two"),
    ]))
    .unwrap();
    assert_eq!(
        run.emitted(),
        [("one".into(), 2), ("boom".into(), 1), ("two".into(), 1)]
    );
}

#[test]
fn breaking_pinned_consumer_requires_override() {
    let mut run = Run::with_transform_at(Level(2));
    assert_eq!(code(&run.pin("audit", Some(1))), "done");
    let unserved = run.plan_emitting(2, events(2, &[]), Safeguards::default());
    assert_eq!(code(&unserved), "events_unserved");
    assert!(
        matches!(&unserved, Decision::Refused { reason, .. } if reason.contains("audit") && reason.contains("version 1")),
        "{unserved:?}"
    );
    let breaking = Safeguards {
        allow_breaking: Some("audit is told".into()),
        ..Safeguards::default()
    };
    let Decision::Planned(change) = run.plan_emitting(2, events(2, &[]), breaking) else {
        panic!("the plan was rejected");
    };
    let planned = &run.machine.catalog().changes[&change].history[0].kind;
    let ChangeEventKind::Planned { breaks, allowed, .. } = planned else {
        panic!("{planned:?}")
    };
    assert!(
        matches!(&breaks[..], [Break::Consumer { consumer, pin: 1, .. }] if consumer == "audit"),
        "{breaks:?}"
    );
    assert_eq!(allowed, "audit is told");
    assert_eq!(run.step(change, Step::Abort), "done");
    let change = run.emitting(2, events(2, &[(2, 1, "!")]), Safeguards::default());
    assert_eq!(run.step(change, Step::Finalize), "done");
    // This version would emit version 1 again, although readers now receive version 2.
    let backwards = run.plan_emitting(3, EventContract::default(), Safeguards::default());
    assert_eq!(code(&backwards), "events_unserved");
    // Once the consumer is pinned to version 2, the downcast is no longer needed.
    assert_eq!(code(&run.pin("audit", Some(2))), "done");
    run.emitting(3, events(2, &[]), Safeguards::default());
}

#[test]
fn pin_requires_servable_version_and_existing_consumer() {
    let mut run = Run::with_transform();
    for version in [0, 2] {
        assert_eq!(
            code(&run.pin("audit", Some(version))),
            "event_version_unserved",
            "{version}"
        );
    }
    let unknown = run.control(Body::PinConsumer(PinConsumer {
        stream: STREAM.into(),
        consumer: "nobody".into(),
        version: None,
    }));
    assert_eq!(code(&unknown), "unknown_consumer");
    let Decision::Planned(change) = run.plan_emitting(2, events(2, &[]), Safeguards::default()) else {
        panic!("the plan was rejected");
    };
    // The planned change could not serve this pin.
    assert_eq!(code(&run.pin("audit", Some(1))), "event_version_unserved");
    assert_eq!(run.step(change, Step::Abort), "done");
    let second = run.emitting(2, events(2, &[(2, 1, "!")]), Safeguards::default());
    assert_eq!(code(&run.pin("audit", Some(1))), "done");
    assert_eq!(run.machine.catalog().pin(STREAM, "audit"), Some(1));
    assert_eq!(code(&run.pin("audit", None)), "done");
    assert_eq!(run.step(second, Step::Finalize), "done");
    let third = run.emitting(3, events(3, &[(3, 1, "?")]), Safeguards::default());
    // Application version 2 could also serve event version 1 after a revert. The active version cannot serve event
    // version 2.
    assert_eq!(code(&run.pin("audit", Some(1))), "done");
    assert_eq!(code(&run.pin("audit", Some(2))), "event_version_unserved");
    assert_eq!(run.step(third, Step::Revert), "done");
    assert_eq!(code(&run.pin("audit", None)), "done");
    assert_eq!(run.machine.catalog().pin(STREAM, "audit"), None);
    assert_eq!(code(&run.pin("audit", Some(2))), "done");
    let remove = RemoveConsumer {
        stream: STREAM.into(),
        consumer: "audit".into(),
    };
    run.control(Body::RemoveConsumer(remove));
    assert!(run.machine.catalog().pins.is_empty());
}

#[test]
fn dry_run_reports_effect_on_pinned_consumers() {
    let mut run = Run::with_transform();
    run.pin("audit", Some(1));
    let plan = PlanApplication {
        manifest: Run::manifest(2, 1, &[]),
        code: Code::Native,
        finalize: false,
    };
    let safeguards = |casts, reason: Option<&str>| Safeguards {
        contract: Some(Box::new(Contract {
            events: events(2, casts),
            ..Contract::default()
        })),
        allow_breaking: reason.map(str::to_owned),
        ..Safeguards::default()
    };
    let check = |safeguards: &Safeguards, name: &str| {
        let checks = change::preview(run.machine.catalog(), &plan, safeguards).checks;
        checks.into_iter().find(|check| check.name == name).expect(name)
    };
    let served = check(&safeguards(&[(2, 1, "!")], None), "event_version");
    assert_eq!(served.verdict, Verdict::Met);
    assert!(served.what.contains("audit (version 1)"), "{served:?}");
    let unserved = check(&safeguards(&[], None), "events");
    assert_eq!(
        (unserved.verdict, unserved.code),
        (Verdict::Refused, Some("events_unserved"))
    );
    let allowed = check(&safeguards(&[], Some("because")), "breaking");
    assert_eq!(allowed.verdict, Verdict::Warning);
    assert!(allowed.what.contains("because"), "{allowed:?}");
}
