//! An incarnation: one run of one process, with the state that its tasks share.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use environment::{BoxFuture, Environment, RandomSource, System, Tasks, Usage, enter};
use parking_lot::Mutex;

use super::worker::{self, Worker};
use super::{Event, IncarnationState, NodeClock, Rng, SimDisk, SimNetwork, TaskId, World};
use crate::network::{Host, HostNetwork};

/// The unique id of an incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IncarnationId(pub u64);

/// One run of one process, from its start to its exit or crash.
#[derive(Clone)]
pub struct Incarnation {
    pub id: IncarnationId,
    /// The process's clock, tasks, randomness, network and disk.
    pub environment: Environment,
    ended: Arc<AtomicBool>,
    tasks: Arc<ProcessTasks>,
    world: World,
}

struct ProcessTasks {
    world: World,
    incarnation: IncarnationId,
    disk: SimDisk,
    workers: Mutex<Vec<Weak<Mutex<Worker>>>>,
}

impl Tasks for ProcessTasks {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        self.world.spawn(self.incarnation, name, future);
    }

    fn spawn_worker(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        // Every simulated task has its own processor, so a thread differs from a task only in how it waits for the
        // disk.
        if worker::is_reader(name) {
            let future = match name {
                "query" => {
                    let rng = Rng::new(self.world.now(), "preemption");
                    Box::pin(worker::run_preempted(self.world.clone(), rng, future))
                }
                _ => future,
            };
            return self.spawn(
                name,
                Box::pin(worker::run_reader(self.world.clone(), self.disk.clone(), future)),
            );
        }
        let Some(kind) = worker::files_of(name) else {
            return self.spawn(name, future);
        };
        let worker = Worker::new(&self.world, &self.disk, kind, future);
        let mut workers = self.workers.lock();
        workers.retain(|worker| worker.strong_count() > 0);
        workers.push(Arc::downgrade(&worker));
        drop(workers);
        self.spawn(name, Box::pin(Worker::run(worker)));
    }
}

struct ProcessRng(Mutex<Rng>);

impl RandomSource for ProcessRng {
    fn next_u64(&self) -> u64 {
        self.0.lock().draw()
    }
}

struct NoSystem;

impl System for NoSystem {
    fn usage(&self) -> std::io::Result<Usage> {
        Ok(Usage::default())
    }

    fn disk_bytes(&self, _path: &std::path::Path) -> std::io::Result<u64> {
        Ok(0)
    }
}

impl Incarnation {
    /// Starts a new incarnation on `host`, with the host's disk and clock.
    #[must_use]
    pub fn start(
        world: &World,
        network: &SimNetwork,
        host: Host,
        disk: &SimDisk,
        clock: NodeClock,
        rng: Rng,
    ) -> Incarnation {
        let id = world.new_incarnation();
        let ended = Arc::new(AtomicBool::new(false));
        let tasks = Arc::new(ProcessTasks {
            world: world.clone(),
            incarnation: id,
            disk: disk.clone(),
            workers: Mutex::default(),
        });
        let environment = Environment {
            clock: Arc::new(clock),
            pace: Arc::default(),
            tasks: tasks.clone(),
            chance: Arc::new(ProcessRng(Mutex::new(rng))),
            network: Arc::new(HostNetwork {
                network: network.clone(),
                host,
                incarnation: id,
                ended: ended.clone(),
            }),
            disk: Arc::new(disk.for_process(ended.clone())),
            system: Arc::new(NoSystem),
        };
        world.with_incarnation(id, |state| state.environment = Some(Arc::new(environment.clone())));
        Incarnation {
            id,
            environment,
            ended,
            tasks,
            world: world.clone(),
        }
    }

    /// Kills the process immediately, dropping its tasks at their current await points. The caller must close its
    /// connections and release its locks.
    pub fn end(&self) {
        if !self.ended.load(Ordering::Relaxed) {
            let workers = std::mem::take(&mut *self.tasks.workers.lock());
            for worker in workers.iter().filter_map(Weak::upgrade) {
                // Each interrupted sync sets `ended`, so clear it to let the next worker perform its writes.
                self.ended.store(false, Ordering::Relaxed);
                enter(&self.environment, || worker.lock().interrupt());
            }
        }
        self.ended.store(true, Ordering::Relaxed);
        self.world.end_incarnation(self.id);
    }

    /// Suspends all tasks of the process.
    pub fn pause(&self) {
        self.world.with_incarnation(self.id, |state| {
            state.paused.get_or_insert_default();
        });
    }

    /// Resumes the suspended tasks.
    pub fn resume(&self) {
        let waiting = self.world.with_incarnation(self.id, |state| state.paused.take());
        for task in waiting.flatten().unwrap_or_default() {
            self.world.run_now(task);
        }
    }

    /// Sets the longest delay between a wakeup and the resulting poll, in nanoseconds.
    pub fn set_lag(&self, lag_max: u64) {
        self.world.with_incarnation(self.id, |state| state.lag_max = lag_max);
    }

    /// Returns whether the process is neither suspended nor slowed down.
    #[must_use]
    pub fn runs_normally(&self) -> bool {
        self.world
            .with_incarnation(self.id, |state| state.paused.is_none() && state.lag_max <= LAG_MAX)
            == Some(true)
    }
}

/// The longest delay between a wakeup and the resulting poll on an idle machine, in nanoseconds.
const LAG_MAX: u64 = 3_000;

impl World {
    fn new_incarnation(&self) -> IncarnationId {
        let mut core = self.0.core.lock();
        core.last_id += 1;
        let id = IncarnationId(core.last_id);
        let state = IncarnationState {
            environment: None,
            lag_max: LAG_MAX,
            paused: None,
        };
        core.incarnations.insert(id, state);
        id
    }

    fn with_incarnation<R>(&self, id: IncarnationId, change: impl FnOnce(&mut IncarnationState) -> R) -> Option<R> {
        self.0.core.lock().incarnations.get_mut(&id).map(change)
    }

    fn run_now(&self, task: TaskId) {
        let mut core = self.0.core.lock();
        let at = core.now;
        core.insert(at, Event::Run(task));
    }

    fn end_incarnation(&self, id: IncarnationId) {
        let mut core = self.0.core.lock();
        let state = core.incarnations.remove(&id);
        let tasks: Vec<_> = core.tasks.extract_if(.., |_, task| task.incarnation == id).collect();
        drop(core);
        // Dropping a task can wake other tasks and close connections, so `core` must be unlocked first.
        drop(tasks);
        drop(state);
    }
}
