//! Garbage collection of unused modules.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use host::transform;
use machine::{
    Body, ChangeStep, Code, Consistency, Decision, Digest, MeterNumber, ModuleChunk, PlanApplication, Read, ReadValue,
    Step, TRANSFORM, Version, limits,
};
use node::replay::Proof;

use crate::replay::{open, proofs, run};
use crate::simulation::simulate;
use crate::world::{Member, SkewedClock, World, registry};

/// Returns the transform module, and a copy of it with an extra custom section that has no effect.
fn modules() -> [Vec<u8>; 2] {
    let custom_section = [0, 5, 4, b'n', b'o', b't', b'e'];
    [
        transform::MODULE.to_vec(),
        [transform::MODULE, &custom_section].concat(),
    ]
}

async fn upgraded(world: &World, members: &[&Member], version: u32, module: &[u8]) {
    let mut manifest = transform::manifest();
    manifest.version = Version(version);
    install(world, members, manifest, module).await;
}

pub async fn install(world: &World, members: &[&Member], manifest: machine::Manifest, module: &[u8]) {
    let digest = Digest::of(module);
    for (position, piece) in module.chunks(limits::MODULE_CHUNK_BYTES).enumerate() {
        let chunk = ModuleChunk {
            module: digest,
            bytes_total: module.len() as u64,
            at: (position * limits::MODULE_CHUNK_BYTES) as u64,
            bytes: Bytes::copy_from_slice(piece),
        };
        world.propose(members, Body::ModuleChunk(chunk)).await;
    }
    let plan = PlanApplication {
        manifest,
        code: Code::Wasm {
            module: digest,
            meter: MeterNumber(1),
        },
        finalize: false,
    };
    let change = match world.propose(members, Body::PlanApplication(plan)).await {
        Decision::Planned(change) => change,
        other => panic!("not planned: {other:?}"),
    };
    for member in members {
        world.switched(member, change).await;
    }
    let finalize = ChangeStep {
        change,
        step: Step::Finalize,
        reason: "a test".to_owned(),
    };
    world.propose(members, Body::ChangeStep(finalize)).await;
}

/// Returns the result of running a jq program on a document.
async fn transformed(member: &Member, consistency: Consistency) -> Bytes {
    let read = Read::Query {
        application: TRANSFORM.into(),
        query: TRANSFORM.into(),
        payload: [&8_u32.to_le_bytes()[..], b".sum + 1", br#"{"sum":2}"#].concat().into(),
    };
    let reply = member.cluster.read(read, consistency).await;
    match reply.expect("the read is answered").value {
        ReadValue::Reply(bytes) => bytes,
        other => panic!("no answer: {other:?}"),
    }
}

#[test]
fn retired_version_module_is_deleted_everywhere() {
    simulate(async {
        let mut world = World::new();
        let later = Arc::new(AtomicU64::new(0));
        world.environment.clock = Arc::new(SkewedClock {
            clock: world.environment.clock.clone(),
            ms: later.clone(),
        });
        let [a, b, c] = world.three_of(&[1, 2]).await;
        let [first, second] = modules();
        upgraded(&world, &[&a, &b, &c], 1, &first).await;
        upgraded(&world, &[&a, &b, &c], 2, &second).await;
        world
            .until(&a, "the first version's end", |_, catalog| {
                catalog.is_retired(TRANSFORM, Version(1))
            })
            .await;
        let catalog = a.cluster.catalog();
        assert_eq!(
            catalog.modules.len(),
            2,
            "an unused module is retained for a while, because a new plan may refer to it"
        );

        later.store(limits::MODULE_IDLE_MS, Ordering::Relaxed);
        let (gone, stays) = (Digest::of(&first), Digest::of(&second));
        for member in [&a, &b, &c] {
            let is_gone = |catalog: &machine::Catalog| !catalog.modules.contains_key(&gone);
            world
                .until(member, "the module's end", |_, catalog| is_gone(catalog))
                .await;
            assert!(member.cluster.catalog().modules.contains_key(&stays));
        }
        world.settled(&[&a, &b, &c]).await;
        assert_eq!(transformed(&a, Consistency::Linearizable).await, "3");

        // After the restart, the node has neither the deleted module nor a linked version 1 of the adder. It must not need
        // either.
        let change = world.plan(&[&a, &b, &c], 2).await;
        world.switched(&a, change).await;
        let finalize = ChangeStep {
            change,
            step: Step::Finalize,
            reason: "a test".to_owned(),
        };
        world.propose(&[&a, &b, &c], Body::ChangeStep(finalize)).await;
        world
            .until(&b, "the first adder's end", |_, catalog| {
                catalog.is_retired("adder", Version(1))
            })
            .await;
        b.node.shutdown().await;
        let b = world.start("b", &[2], None).await;
        let at_once = transformed(&b, Consistency::Stale).await;
        assert_eq!(at_once, "3", "a read waits until the remaining module is compiled");
        assert_eq!(world.add(&[&a, &b, &c], 5).await, "10");
        world.settled(&[&a, &b, &c]).await;
        assert_eq!(transformed(&b, Consistency::Linearizable).await, "3");

        // Replay reads each module from the log entries that uploaded it.
        for member in [a, b, c] {
            member.node.shutdown().await;
        }
        let archive = open(&world, "a").expect("the data directory is unlocked");
        let (_, steps) = run(archive.replay(&registry(&[1, 2]), None, None).expect("from entry 1"));
        let proofs = proofs(&steps);
        assert!(proofs.iter().all(Proof::is_equal), "{proofs:#?}");
        assert_eq!(
            steps
                .iter()
                .flat_map(|step| &step.rules)
                .filter(|rule| rule.is_switch())
                .count(),
            4
        );
    });
}
