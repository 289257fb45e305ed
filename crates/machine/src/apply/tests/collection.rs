//! Tests of retiring versions that can no longer be called, and of deleting unused modules.

use proptest::prelude::*;

use super::*;

impl Run {
    fn retained(&self) -> Vec<u32> {
        let retained = self.machine.catalog().retained_versions("notes");
        retained.map(|version| version.manifest.version.0).collect()
    }

    fn needed(&self) -> Vec<u32> {
        let needed = self.machine.catalog().needed();
        needed.map(|version| version.manifest.version.0).collect()
    }

    /// Retires every eligible version, as the leader does in the background.
    fn let_go(&mut self) {
        while let Some(request) = self.machine.catalog().next_to_retire() {
            let version = request.version;
            let decision = self.control(Body::RetireVersion(request));
            assert!(matches!(decision, Decision::Done { .. }), "{decision:?}");
            assert!(!self.retained().contains(&version.0));
        }
    }

    fn convert_all(&mut self) {
        while let Some(batch) = next_batch(self.machine.catalog(), "notes", 8) {
            self.control(Body::ConvertRows(batch));
        }
    }

    pub(super) fn send_module(&mut self, bytes: &'static [u8]) -> Digest {
        let module = Digest::of(bytes);
        let sent = self.control(Body::ModuleChunk(ModuleChunk {
            module,
            bytes_total: bytes.len() as u64,
            at: 0,
            bytes: Bytes::from_static(bytes),
        }));
        assert!(matches!(sent, Decision::Done { .. }), "{sent:?}");
        module
    }

    pub(super) fn plan_module(&mut self, version: u32, module: Digest) -> Decision {
        self.control(Body::PlanApplication(PlanApplication {
            manifest: Run::manifest(version, 1, &[]),
            code: Code::Wasm {
                module,
                meter: MeterNumber(1),
            },
            finalize: false,
        }))
    }

    /// Advances time past the idle period, and returns the next module that the leader would delete.
    fn unneeded(&mut self) -> Option<Digest> {
        self.time += crate::limits::MODULE_IDLE_MS;
        self.control(Body::Tick);
        self.machine.catalog().module_to_drop(self.machine.time())
    }

    fn drop_module(&mut self, module: Digest) -> String {
        match self.control(Body::DropModule(DropModule { module })) {
            Decision::Refused { code, .. } => code.to_owned(),
            _ => "done".to_owned(),
        }
    }
}

#[test]
fn version_is_retired_after_finalize() {
    let mut run = Run::new();
    let first = run.planned(1, 1, &[]);
    assert_eq!(
        (run.retained(), run.needed()),
        (vec![], vec![1]),
        "nodes must prepare the planned version"
    );
    run.ready(1, first);
    run.ready(2, first);
    run.step(first, Step::Switch);
    run.outcome("put", "a 1");
    let second = run.switched(2, 2, &[1]);
    run.let_go();
    assert_eq!(run.retained(), [1, 2]);
    run.step(second, Step::Finalize);
    // Rows in the old shape remain, but the new version converts them itself.
    run.let_go();
    assert_eq!((run.retained(), run.needed()), (vec![2], vec![2]));
    assert_eq!(run.outcome("put", "a 2"), "applied 2/1");
    let third = run.planned(4, 2, &[1]);
    assert_eq!((run.retained(), run.needed()), (vec![2], vec![2, 4]));
    run.step(third, Step::Abort);
    assert_eq!(run.needed(), [2]);
    let catalog = run.machine.catalog();
    assert!(catalog.is_retired("notes", Version(1)));
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
}

#[test]
fn callable_version_is_not_retired() {
    let mut run = Run::new();
    let first = run.switched(1, 1, &[]);
    run.step(first, Step::Finalize);
    run.switched(2, 2, &[1]);
    let mut request = |application: &str, version: u32| {
        let request = RetireVersion {
            application: application.to_owned(),
            version: Version(version),
        };
        match run.control(Body::RetireVersion(request)) {
            Decision::Refused { code, .. } => code,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(
        request("notes", 1),
        "version_needed",
        "the change can still be reverted"
    );
    assert_eq!(request("notes", 2), "version_needed");
    assert_eq!(request("notes", 3), "nothing_to_let_go");
    assert_eq!(request("nobody", 1), "nothing_to_let_go");
}

/// Returns a cluster in which version 2 wrote `rows` and was then reverted.
fn reverted(rows: &[&str]) -> Run {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    run.outcome("put", "a 1");
    let change = run.switched(2, 2, &[1]);
    for row in rows {
        run.outcome("put", row);
    }
    run.step(change, Step::Revert);
    run.let_go();
    assert_eq!(run.retained(), [1, 2], "only version 2 can read its own rows");
    run.outcome("put", "c 3");
    run
}

#[test]
fn reverted_version_is_retained_for_its_rows() {
    let mut run = reverted(&["b 2"]);
    run.convert_all();
    run.let_go();
    assert_eq!(run.retained(), [1]);
    assert_eq!(run.outcome("put", "b 4"), "applied 2");

    // A row that cannot be converted back retains its shape, so the version that reads it is still needed.
    let mut run = reverted(&["b 2"]);
    let id = run.machine.catalog().applications["notes"].tables["notes"];
    let unfit = Row {
        shape: Shape(2),
        document: Bytes::from_static(b"2/bad"),
    };
    run.rows.put(id, b"d", unfit);
    run.convert_all();
    run.let_go();
    assert_eq!(run.retained(), [1, 2]);
}

#[test]
fn later_versions_never_call_retired_code() {
    let mut run = reverted(&["b 2"]);
    run.convert_all();
    run.let_go();
    // The fixed version has the same shape as the reverted one.
    let fixed = run.switched(5, 2, &[1]);
    assert_eq!(run.outcome("put", "b 5"), "applied 2/2");
    run.step(fixed, Step::Revert);
    run.let_go();
    assert_eq!(run.retained(), [1, 5]);
    assert_eq!(run.outcome("put", "b 6"), "applied 5");
    run.convert_all();
    run.let_go();
    assert_eq!(run.retained(), [1]);
    // When the same version is planned again, it becomes callable only at its switch.
    let again = run.planned(5, 2, &[1]);
    assert_eq!((run.retained(), run.needed()), (vec![1], vec![1, 5]));
    run.ready(1, again);
    run.ready(2, again);
    assert_eq!(run.step(again, Step::Switch), "done");
    assert_eq!(run.retained(), [1, 5]);
    assert_eq!(run.outcome("put", "b 7"), "applied 2/6");
}

#[test]
fn removing_application_retires_its_versions() {
    let mut run = Run::new();
    let change = run.switched(1, 1, &[]);
    run.step(change, Step::Finalize);
    run.let_go();
    assert_eq!(run.retained(), [1]);
    run.outcome("put", "a 1");
    let remove = || {
        Body::RemoveApplication(RemoveApplication {
            application: "notes".into(),
            reason: "moved".into(),
        })
    };
    run.control(remove());
    run.let_go();
    assert_eq!(run.retained(), [0; 0]);
    // Reinstalling the application restores access to its data.
    run.switched(1, 1, &[]);
    assert_eq!(
        (run.retained(), run.outcome("put", "a 2")),
        (vec![1], "applied 1".into())
    );
    run.control(remove());
    run.let_go();
    let purge = PurgeApplication {
        application: "notes".into(),
    };
    run.control(Body::PurgeApplication(purge));
    assert!(run.machine.catalog().retired.is_empty());
}

/// An operation in a random sequence. Any order is valid, because a rejected operation has no effect.
#[derive(Debug, Clone)]
enum Next {
    Put(u8),
    Plan(u32),
    Ready,
    Step(Step),
    Convert,
    LetGo,
    Remove,
}

fn next() -> impl Strategy<Value = Next> {
    prop_oneof![
        4 => any::<u8>().prop_map(Next::Put),
        4 => (5_u32..13).prop_map(Next::Plan),
        4 => Just(Next::Ready),
        6 => prop_oneof![Just(Step::Switch), Just(Step::Switch), Just(Step::Finalize), Just(Step::Revert), Just(Step::Abort)]
            .prop_map(Next::Step),
        2 => Just(Next::Convert),
        4 => Just(Next::LetGo),
        1 => Just(Next::Remove),
    ]
}

impl Run {
    fn act(&mut self, next: &Next) {
        let running = self.machine.catalog().running_change("notes").map(|(id, ..)| id);
        match next {
            Next::Put(value) => {
                let message = self.outcome("put", &format!("k{} {value}", value % 7));
                assert!(
                    message.starts_with("applied") || message == "failed unknown_application",
                    "{message}"
                );
            }
            // Odd versions have shape 1. Every version reads both shapes.
            Next::Plan(version) => {
                let shape = 1 + (version + 1) as u16 % 2;
                drop(self.plan(*version, shape, &[3 - shape]));
            }
            Next::Ready => {
                for (node, change) in [1, 2].into_iter().zip(running.into_iter().cycle()) {
                    self.ready(node, change);
                }
            }
            Next::Step(step) => {
                if let Some(change) = running {
                    self.step(change, *step);
                }
            }
            Next::Convert => {
                if let Some(batch) = next_batch(self.machine.catalog(), "notes", 3) {
                    self.control(Body::ConvertRows(batch));
                }
            }
            Next::LetGo => self.let_go(),
            Next::Remove => {
                self.control(Body::RemoveApplication(RemoveApplication {
                    application: "notes".into(),
                    reason: "a test".into(),
                }));
            }
        }
    }
}

proptest! {
    /// The test harness deletes retired code, so an entry that needed it would park every node.
    #[test]
    fn no_entry_needs_retired_code(steps in proptest::collection::vec(next(), 0..80)) {
        let mut run = Run::new();
        run.switched(5, 1, &[2]);
        for next in &steps {
            run.act(next);
        }
        // All existing rows must still be readable.
        run.let_go();
        if run.machine.catalog().active_version("notes").is_some() {
            for key in 0..7 {
                let message = run.outcome("put", &format!("k{key} last"));
                prop_assert!(message.starts_with("applied"), "{}", message);
            }
        }
    }
}

#[test]
fn unused_module_is_deleted_after_idle_period() {
    let mut run = Run::new();
    let (one, two) = (run.send_module(b"one"), run.send_module(b"two"));
    let Decision::Planned(first) = run.plan_module(1, one) else {
        panic!("the plan was rejected");
    };
    run.ready(1, first);
    run.ready(2, first);
    run.step(first, Step::Switch);
    run.step(first, Step::Finalize);
    // No plan uses the second module yet, but one still may.
    assert_eq!(run.drop_module(two), "module_needed");
    assert_eq!(run.machine.catalog().module_to_drop(run.machine.time()), None);
    let Decision::Planned(second) = run.plan_module(2, two) else {
        panic!("the plan was rejected");
    };
    assert_eq!(run.unneeded(), None);
    run.ready(1, second);
    run.ready(2, second);
    run.step(second, Step::Switch);
    assert_eq!(run.unneeded(), None, "the change can still be reverted");
    assert_eq!(
        (run.drop_module(one), run.drop_module(two)),
        ("module_needed".into(), "module_needed".into())
    );
    run.step(second, Step::Finalize);
    assert_eq!(run.unneeded(), None, "the version is still in use");
    run.let_go();
    assert_eq!(run.unneeded(), Some(one));
    let before = run.machine.digest().rows;
    assert_eq!(run.drop_module(one), "done");
    assert_ne!(run.machine.digest().rows, before);
    assert_eq!(run.drop_module(one), "unknown_module");
    assert_eq!(run.unneeded(), None);
    assert!(Machine::module_bytes(&run.rows, one).unwrap().is_empty());
    assert_eq!(Machine::module_bytes(&run.rows, two).unwrap(), b"two");
    // Uploading an existing module again also restarts its idle period.
    run.send_module(b"two");
    assert_eq!(run.machine.catalog().modules[&two].since, run.machine.time());
    // A deleted module must be uploaded again before a plan can use it.
    let refused = run.plan_module(3, one);
    assert!(
        matches!(
            refused,
            Decision::Refused {
                code: "module_incomplete",
                ..
            }
        ),
        "{refused:?}"
    );
    run.send_module(b"one");
    assert!(matches!(run.plan_module(3, one), Decision::Planned(_)));
}

#[test]
fn incomplete_module_is_deleted() {
    let mut run = Run::new();
    let part = Digest::of(b"never whole");
    run.control(Body::ModuleChunk(ModuleChunk {
        module: part,
        bytes_total: 11,
        at: 0,
        bytes: Bytes::from_static(b"never"),
    }));
    assert_eq!(run.unneeded(), Some(part));
    let rows = run.rows.rows.len();
    assert_eq!(run.drop_module(part), "done");
    assert_eq!(run.rows.rows.len(), rows - 1);
}
