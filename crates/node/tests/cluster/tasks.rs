//! Nodes whose background tasks are delayed.

use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use environment::{BoxFuture, Tasks};
use machine::log::codec::Codec;
use machine::{Body, Catalog, Consistency, Entry, Index, Request, Role, Status};
use node::limits::{APPEND_BYTES_MAX, DIRTY_CHECKPOINTS_MAX};

use crate::simulation::simulate;
use crate::world::{Member, World, stop, total};

/// A task spawner that a test controls.
struct Controlled {
    inner: Arc<dyn Tasks>,
    /// Names of the tasks that start only when the test releases them.
    delayed_names: Mutex<Vec<&'static str>>,
    delayed: Mutex<Vec<(&'static str, BoxFuture<'static, ()>)>>,
}

impl Controlled {
    fn install(world: &mut World) -> Arc<Controlled> {
        let tasks = Arc::new(Controlled {
            inner: world.environment.tasks.clone(),
            delayed_names: Mutex::default(),
            delayed: Mutex::default(),
        });
        world.environment.tasks = tasks.clone();
        tasks
    }

    /// Delays the tasks with these names from now on, and drops those that were delayed before.
    fn delay(&self, names: &[&'static str]) {
        *self.delayed_names.lock().unwrap() = names.to_vec();
        self.delayed.lock().unwrap().clear();
    }

    fn is_delayed(&self, name: &str) -> bool {
        self.delayed_names.lock().unwrap().contains(&name)
    }

    /// Starts a delayed task, and returns a counter of its polls.
    fn release(&self, name: &'static str) -> Arc<AtomicUsize> {
        let mut delayed = self.delayed.lock().unwrap();
        let position = delayed.iter().position(|task| task.0 == name).expect("a delayed task");
        let (_, mut task) = delayed.remove(position);
        let polls = Arc::new(AtomicUsize::new(0));
        let counter = polls.clone();
        let counted = poll_fn(move |context| {
            counter.fetch_add(1, Ordering::Relaxed);
            task.as_mut().poll(context)
        });
        self.inner.spawn_worker(name, Box::pin(counted));
        polls
    }
}

impl Tasks for Controlled {
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        if self.is_delayed(name) {
            return self.delayed.lock().unwrap().push((name, task));
        }
        self.inner.spawn(name, task);
    }

    fn spawn_worker(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        if self.is_delayed(name) {
            self.delayed.lock().unwrap().push((name, task))
        } else {
            self.inner.spawn_worker(name, task)
        }
    }
}

/// Returns whether the log contains a matching entry after index `after`.
fn has_entry(member: &Member, after: Index, matches: fn(&Body) -> bool) -> bool {
    let log = member.node.log();
    let (last, _) = log.last().unwrap();
    let records = log.read(after.next(), last.next(), 1 << 20).unwrap();
    let mut entries = records
        .iter()
        .filter_map(|record| Entry::from_bytes(&record.payload).ok());
    entries.any(|entry| matches(&entry.body))
}

/// Checks that `task` proposes its entry only after the restarted leader has applied its log.
async fn assert_waits_for_replay(task: &'static str, is_its_entry: fn(&Body) -> bool) {
    /// Enough polls for the task to complete a full iteration.
    const POLLS: usize = 5;
    let mut world = World::new();
    let tasks = Controlled::install(&mut world);
    // After the restart the node has both a readiness report and a new address to propose.
    tasks.delay(&["modules"]);
    let a = world.start("a", &[1], None).await;
    world.voters(&a, 1).await;
    let has_started = |_: &Status, catalog: &Catalog| !catalog.cluster.nodes.is_empty();
    world.until(&a, "the genesis entry", has_started).await;
    world.plan(&[&a], 1).await;
    let before = a.cluster.status().applied;
    tasks.delay(&[]);
    stop(a).await;
    world.change_address("a");

    tasks.delay(&["applier", task]);
    let a = world.start("a", &[1], None).await;
    world
        .until(&a, "the election", |status, _| status.role == Role::Leader)
        .await;
    let polls = tasks.release(task);
    let proposed = || has_entry(&a, before, is_its_entry);
    let has_run = |_: &Status, _: &Catalog| proposed() || polls.load(Ordering::Relaxed) >= POLLS;
    world.until(&a, "the task's iterations", has_run).await;
    let proposed_early = proposed();
    tasks.release("applier");
    world.until(&a, "the task's entry", |_, _| proposed()).await;
    stop(a).await;
    assert!(!proposed_early, "{task} proposed an entry during replay");
}

#[test]
fn replaying_leader_does_not_register() {
    simulate(async {
        assert_waits_for_replay("announce", |body| matches!(body, Body::RegisterNode(_))).await;
    });
}

#[test]
fn replaying_leader_does_not_report_modules() {
    simulate(async {
        assert_waits_for_replay("modules", |body| matches!(body, Body::NodeReady(_))).await;
    });
}

#[test]
fn slow_checkpoint_bounds_the_dirty_rows() {
    simulate(async {
        let mut world = World::new();
        let tasks = Controlled::install(&mut world);
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;

        // The learner has no caches, and a single row is more than it may hold while a checkpoint is in progress.
        world.configure = Box::new(|config| {
            config.learner = true;
            (config.log.cache_bytes, config.state.cache_bytes) = (0, 0);
            config.buffers.apply_queue_bytes = 0;
            config.buffers.checkpoint_bytes = 96 / DIRTY_CHECKPOINTS_MAX;
        });
        let b = world.start("b", &[1], Some(&a.peer)).await;
        world.settled(&[&a, &b]).await;
        tasks.delay(&["checkpoint"]);
        let stored = async || {
            let last = a.cluster.status().applied;
            world.until(&b, "the entry", |status, _| status.committed >= last).await;
            last
        };
        while tasks.delayed.lock().unwrap().is_empty() {
            world.add(&[&a], 0).await;
            stored().await;
        }
        // Only one batch of entries can be applied after the checkpoint has begun.
        let first = stored().await;
        for _ in 0..200 {
            world.add(&[&a], 1).await;
        }
        let last = stored().await;
        assert!(b.cluster.status().applied.0 < first.0.midpoint(last.0));

        tasks.delayed_names.lock().unwrap().clear();
        while !tasks.delayed.lock().unwrap().is_empty() {
            tasks.release("checkpoint");
        }
        world.settled(&[&a, &b]).await;
        assert_eq!(total(&b, Consistency::Stale).await.1, "200");
        stop(b).await;
        stop(a).await;
    });
}

#[test]
fn backlog_larger_than_one_read_is_applied() {
    simulate(async {
        let mut world = World::new();
        let tasks = Controlled::install(&mut world);
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        let commands = 2 * APPEND_BYTES_MAX / (512 << 10) + 1;
        for _ in 0..commands {
            let request = Request {
                caller: None,
                request_key: None,
                idempotency_key: None,
                application: "adder".into(),
                command: "add".into(),
                version: 1,
                payload: format!("1{}", " ".repeat(512 << 10)).into(),
            };
            a.cluster.submit(request).await.unwrap();
        }

        world.configure = Box::new(|config| (config.learner, config.buffers.apply_queue_bytes) = (true, 0));
        tasks.delay(&["applier"]);
        let b = world.start("b", &[1], Some(&a.peer)).await;
        let last = a.cluster.status().applied;
        world
            .until(&b, "the backlog", |status, _| status.committed >= last)
            .await;
        tasks.release("applier");
        world.settled(&[&a, &b]).await;
        assert_eq!(total(&b, Consistency::Stale).await.1, commands.to_string());
        stop(b).await;
        stop(a).await;
    });
}
