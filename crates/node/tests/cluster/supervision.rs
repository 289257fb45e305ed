//! Tasks that panic, and the tasks of a node that stops.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use environment::{BoxFuture, Clock, Environment, Instant, Tasks, timeout};
use machine::{Body, ProblemKind, Stage};
use node::{ExitReason, StartError};
use parking_lot::Mutex;

use crate::simulation::{INJECTED_PANIC, simulate};
use crate::world::{WAIT_TIMEOUT, World, stop};

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    /// The task panics at its next poll.
    Panic,
    /// The task panics in its own code, when it next sets a timer.
    PanicInside,
    /// The task makes no progress, like a worker on a hung disk.
    Block,
}

#[derive(Default)]
struct State {
    fault: Option<(&'static str, Fault)>,
    /// The fault of the task that is being polled.
    current: Option<Fault>,
}

/// A spawner and a clock that inject faults into the tasks with a given name.
struct Faulty {
    inner: Environment,
    /// Each task holds a reference.
    state: Arc<Mutex<State>>,
}

impl Faulty {
    fn install(world: &mut World) -> Arc<Faulty> {
        let faulty = Arc::new(Faulty {
            inner: world.environment.clone(),
            state: Arc::default(),
        });
        world.environment.tasks = faulty.clone();
        world.environment.clock = faulty.clone();
        faulty
    }

    fn inject(&self, name: &'static str, fault: Fault) {
        self.state.lock().fault = Some((name, fault));
    }

    fn tasks(&self) -> usize {
        Arc::strong_count(&self.state) - 1
    }
}

impl Tasks for Faulty {
    fn spawn(&self, name: &'static str, mut task: BoxFuture<'static, ()>) {
        let state = self.state.clone();
        let task = poll_fn(move |context| {
            let fault = state.lock().fault.filter(|fault| fault.0 == name).map(|fault| fault.1);
            match fault {
                Some(Fault::Panic) => {
                    state.lock().fault = None;
                    panic!("{INJECTED_PANIC}")
                }
                Some(Fault::Block) => return std::task::Poll::Pending,
                Some(Fault::PanicInside) | None => state.lock().current = fault,
            }
            let polled = task.as_mut().poll(context);
            state.lock().current = None;
            polled
        });
        self.inner.spawn(name, task);
    }

    fn spawn_worker(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.spawn(name, task);
    }
}

impl Clock for Faulty {
    fn now(&self) -> Instant {
        self.inner.clock.now()
    }

    fn wall_ms(&self) -> u64 {
        self.inner.clock.wall_ms()
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let mut state = self.state.lock();
        if state.current.take() == Some(Fault::PanicInside) {
            state.fault = None;
            panic!("{INJECTED_PANIC}");
        }
        self.inner.clock.sleep_until(deadline)
    }
}

#[test]
fn early_return_stops_node_with_task_name() {
    simulate(async {
        let mut world = World::new();
        let outside = world.environment.clone();
        world.environment = node::task_group(outside.clone()).environment();
        let a = world.start("a", &[1], None).await;
        world.environment.spawn_permanent("quitter", async {});
        let ending = timeout(&outside, WAIT_TIMEOUT, a.node.ended()).await;
        assert!(
            matches!(&ending, Ok(ExitReason::Stop(reason)) if reason.contains("quitter")),
            "{ending:?}"
        );
        stop(a).await;
    });
}

#[test]
fn essential_panic_stops_node_with_task_name() {
    simulate(async {
        let mut world = World::new();
        let faulty = Faulty::install(&mut world);
        for task in ["raft", "driver", "log-writer", "applier", "read index", "checkpoint"] {
            let a = world.start(task, &[1], None).await;
            world.settled(&[&a]).await;
            faulty.inject(task, Fault::Panic);
            // One of these requests wakes the task.
            let requests = async {
                a.cluster.propose(Body::OpenSession).await.ok();
                a.cluster.fresh().await.ok();
                a.node.maintenance().create().await.ok();
            };
            timeout(&world.environment, Duration::from_secs(1), requests).await.ok();
            let ending = timeout(&world.environment, WAIT_TIMEOUT, a.node.ended()).await;
            let name = format!("{task:?}");
            assert!(
                matches!(&ending, Ok(ExitReason::Stop(reason)) if reason.contains(&name)),
                "{task}: {ending:?}"
            );
            timeout(&world.environment, WAIT_TIMEOUT / 2, stop(a))
                .await
                .expect(task);
            assert_eq!(faulty.tasks(), 0, "{task}");
        }
    });
}

#[test]
fn panicked_task_restarts_and_is_reported() {
    simulate(async {
        let mut world = World::new();
        let faulty = Faulty::install(&mut world);
        let a = world.start("a", &[1], None).await;
        world.settled(&[&a]).await;
        for _ in 0..3 {
            faulty.inject("duties", Fault::PanicInside);
            world
                .wait_for("the panic", || faulty.state.lock().fault.is_none())
                .await;
        }
        // Only this task advances changes, and its third back-off lasts four seconds.
        let change = world.plan(&[&a], 1).await;
        world.environment.sleep(Duration::from_secs(3)).await;
        assert!(!matches!(
            a.cluster.catalog().changes[&change].stage,
            Stage::Switched | Stage::Finalized
        ));
        world.switched(&a, change).await;
        let problems = a.cluster.status().problems;
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert_eq!(problems[0].kind, ProblemKind::TaskFailing);
        assert!(problems[0].message.contains("\"duties\""), "{problems:?}");
        world.environment.sleep(Duration::from_secs(600)).await;
        assert_eq!(a.cluster.status().problems, []);
        stop(a).await;
    });
}

#[test]
fn shutdown_joins_every_task() {
    simulate(async {
        let mut world = World::new();
        let faulty = Faulty::install(&mut world);
        let mut handles = Vec::new();
        for member in world.three(1).await {
            assert_ne!(faulty.tasks(), 0);
            member.node.shutdown().await;
            handles.push(member.cluster);
        }
        assert_eq!(faulty.tasks(), 0);
        // A failed start also leaves no task behind.
        assert!(world.try_start("d", &[1], Some(crate::world::ITSELF)).await.is_err());
        assert_eq!(faulty.tasks(), 0);
        for handle in handles {
            assert!(handle.propose(Body::OpenSession).await.is_err());
        }
    });
}

#[test]
fn blocked_worker_keeps_the_directory_locked() {
    simulate(async {
        let mut world = World::new();
        let faulty = Faulty::install(&mut world);
        let a = world.start("a", &[1], None).await;
        world.settled(&[&a]).await;
        faulty.inject("log-writer", Fault::Block);
        stop(a).await;
        assert_eq!(faulty.tasks(), 1);
        let error = world.try_start("a", &[1], None).await.err();
        assert!(matches!(error, Some(StartError::InUse(_))), "{error:?}");
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn real_node_restarts_without_waiting() {
    let world = World::real().await;
    let mut a = world.start("a", &[1], None).await;
    let change = world.plan(&[&a], 1).await;
    world.switched(&a, change).await;
    for total in 1..=3 {
        // A handle that outlives its node must not keep the state open.
        let _handle = a.cluster.clone();
        stop(a).await;
        a = world.start("a", &[1], None).await;
        assert_eq!(world.add(&[&a], 1).await, total.to_string());
    }
    stop(a).await;
}
