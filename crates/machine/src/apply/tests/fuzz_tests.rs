//! Fuzz tests that apply mutated entries. Apply must not panic, and an entry that stops the node must leave the state
//! unchanged.

use proptest::prelude::*;

use super::*;
use crate::log::entry::tests::one_of_each;
use crate::mutations::{cases, mutated};

fn entries() -> Vec<Vec<u8>> {
    let request = Request {
        caller: None,
        request_key: None,
        idempotency_key: Some(IdempotencyKey {
            session: SessionId(3),
            sequence: Sequence(1),
            settled: Sequence(1),
        }),
        application: "notes".into(),
        command: "put".into(),
        version: 1,
        payload: Bytes::from_static(b"key value"),
    };
    let manifest = Run::manifest(2, 2, &[1]);
    let plan = PlanApplication {
        manifest,
        code: Code::Native,
        finalize: false,
    };
    let step = |step| {
        Body::ChangeStep(ChangeStep {
            change: ChangeId(8),
            step,
            reason: String::new(),
        })
    };
    let mut bodies = one_of_each();
    bodies.extend([
        Body::Requests(vec![
            request.clone(),
            Request {
                idempotency_key: None,
                ..request
            },
        ]),
        Body::PlanApplication(plan),
        step(Step::Switch),
        step(Step::Abort),
        step(Step::Finalize),
    ]);
    let entry = |body| Entry {
        time: TimeMs(5000),
        body,
    };
    bodies.into_iter().map(|body| entry(body).to_bytes()).collect()
}

proptest! {
    #![proptest_config(cases(500))]

    #[test]
    fn mutated_entries_apply_or_change_nothing(
        entries in prop::collection::vec(mutated(entries()), 1..12)
    ) {
        let mut run = Run::new();
        run.switched(1, 1, &[]);
        for bytes in entries {
            let (applied, digest) = (run.machine.applied(), run.machine.digest());
            let rows = run.rows.rows.len();
            if run.bytes(&bytes).is_err() {
                prop_assert_eq!((run.machine.applied(), run.machine.digest()), (applied, digest));
                prop_assert_eq!(run.rows.rows.len(), rows);
            } else {
                prop_assert_eq!(run.machine.applied(), applied.next());
            }
        }
        // A valid entry must still be applied afterwards.
        prop_assert!(run.entry(Body::Tick).is_ok());
    }

    #[test]
    fn kafka_state_survives_restart_after_mutated_entries(
        changes in prop::collection::vec(any::<(prop::sample::Index, prop::sample::Index, u8)>(), 0..6)
    ) {
        let mut run = Run::at(Level(2));
        let samples = crate::kafka::samples::entries().into_iter();
        let mut entries: Vec<_> = samples.map(|body| Entry { time: TimeMs(5000), body }.to_bytes()).collect();
        for (entry, at, byte) in changes {
            *at.get_mut(entry.get_mut(&mut entries).as_mut_slice()) = byte;
        }
        for bytes in entries {
            let _ = run.bytes(&bytes);
            run.machine.save(&mut run.rows);
            let loaded = Machine::load(&run.rows).unwrap();
            prop_assert_eq!((loaded.kafka(), loaded.catalog()), (run.machine.kafka(), run.machine.catalog()));
            prop_assert_eq!(loaded.consumers(), run.machine.consumers());
        }
    }
}
