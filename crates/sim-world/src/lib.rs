//! The simulated world: a single thread, a single clock, and one event queue that contains every pending wakeup.
//!
//! Each task belongs to an incarnation, which is one run of one process. Killing an incarnation drops all of its tasks
//! at their current await points. A task that uses the disk runs ahead of the world's clock by the simulated duration
//! of the I/O, so everything that it does later in the same step is delayed by that duration. Storage workers wait for
//! their syncs instead, so that a crash can interrupt a sync.

mod backend;
mod block_on;
mod bucket;
mod clock;
mod compiler;
mod disk;
mod incarnation;
mod network;
mod rng;
mod trace;
mod worker;

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};

use environment::{BoxFuture, Environment, enter};
use parking_lot::Mutex;

pub use backend::JournalBackend;
pub use bucket::{BucketFault, BucketState, SimBucket};
pub use clock::NodeClock;
pub use compiler::with_compile_time;
pub use disk::{DiskFault, Durable, FileKind, SimDisk};
pub use incarnation::{Incarnation, IncarnationId};
pub use network::{Disconnect, Host, Link, Message, SimNetwork};
pub use rng::Rng;
pub use trace::Trace;

/// Simulated time, in nanoseconds since the start of the run.
pub type Nanos = u64;
/// One second.
pub const SECOND: Nanos = 1_000_000_000;
/// One millisecond.
pub const MILLISECOND: Nanos = 1_000_000;
/// One microsecond.
pub const MICROSECOND: Nanos = 1_000;

/// The minimum and maximum simulated duration of one poll of a task.
const STEP_COST: (Nanos, Nanos) = (300, 2 * MICROSECOND);

/// A simulated world. Clones share it.
#[derive(Clone)]
pub struct World(Arc<Inner>);

struct Inner {
    core: Mutex<Core>,
    trace: Mutex<Trace>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TaskId(u64);

/// The position of an event in the queue: its time, a random number that orders simultaneous events, and a unique
/// sequence number.
type EventKey = (Nanos, u64, u64);

enum Event {
    Run(TaskId),
    Wake(Waker),
    Call(Box<dyn FnOnce(&World) + Send>),
}

#[derive(Default)]
struct Core {
    now: Nanos,
    /// The time by which the running task is ahead of `now`.
    ahead: Nanos,
    /// The time by which the running task's clock is set back, because the task has already waited for a sync that it
    /// has not called yet.
    behind: Nanos,
    last_id: u64,
    rng: Rng,
    queue: BTreeMap<EventKey, Event>,
    tasks: BTreeMap<TaskId, Task>,
    incarnations: BTreeMap<IncarnationId, IncarnationState>,
    /// The messages of panics that unwound out of a task.
    panics: Vec<String>,
    steps: u64,
}

struct Task {
    incarnation: IncarnationId,
    name: &'static str,
    /// `None` while the task is being polled.
    future: Option<BoxFuture<'static, ()>>,
    waker: Waker,
    /// Whether a poll of the task is queued, or is deferred because its process is paused.
    due: bool,
    /// The time until which the task's thread is busy.
    free_at: Nanos,
}

struct IncarnationState {
    environment: Option<Arc<Environment>>,
    /// The longest delay between a wakeup and the resulting poll.
    lag_max: Nanos,
    /// `Some` while the process is paused, as if by SIGSTOP. Contains the tasks to poll when it resumes.
    paused: Option<Vec<TaskId>>,
}

struct TaskWaker {
    world: Weak<Inner>,
    task: TaskId,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        if let Some(world) = self.world.upgrade() {
            World(world).schedule(self.task);
        }
    }
}

impl World {
    /// Creates an empty world with the given seed.
    #[must_use]
    pub fn new(seed: u64, trace: Trace) -> World {
        let rng = Rng::new(seed, "order");
        World(Arc::new(Inner {
            core: Mutex::new(Core { rng, ..Core::default() }),
            trace: Mutex::new(trace),
        }))
    }

    /// Returns the current time as seen by the running task.
    #[must_use]
    pub fn now(&self) -> Nanos {
        let core = self.0.core.lock();
        (core.now + core.ahead).saturating_sub(core.behind)
    }

    fn set_behind(&self, time: Nanos) {
        self.0.core.lock().behind = time;
    }

    /// Advances the running task's clock by `time`, as if the task had blocked without yielding.
    pub fn spend(&self, time: Nanos) {
        self.0.core.lock().ahead += time;
    }

    /// Adds a line to the trace.
    pub fn trace(&self, what: fmt::Arguments<'_>) {
        let now = self.now();
        self.0.trace.lock().add(now, what);
    }

    /// Adds a line to the trace for a frequent event; see [`Trace::add_numbers`].
    pub fn trace_numbers(&self, label: [&str; 2], numbers: &[u64]) {
        let now = self.now();
        self.0.trace.lock().add_numbers(now, label, numbers);
    }

    /// Calls a closure with the trace.
    pub fn with_trace<R>(&self, inspect: impl FnOnce(&Trace) -> R) -> R {
        inspect(&self.0.trace.lock())
    }

    /// Returns the number of task polls so far.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.0.core.lock().steps
    }

    /// Returns and clears the messages of panics that unwound out of a task.
    #[must_use]
    pub fn take_panics(&self) -> Vec<String> {
        std::mem::take(&mut self.0.core.lock().panics)
    }

    /// Drops all pending events, tasks and incarnations, which breaks their reference cycles.
    pub fn clear(&self) {
        let mut core = self.0.core.lock();
        let left = (
            std::mem::take(&mut core.queue),
            std::mem::take(&mut core.tasks),
            std::mem::take(&mut core.incarnations),
        );
        drop(core);
        drop(left);
    }

    /// Schedules `call` to run at time `at`.
    pub fn call_at(&self, at: Nanos, call: impl FnOnce(&World) + Send + 'static) {
        self.0.core.lock().insert(at, Event::Call(Box::new(call)));
    }

    /// Processes the next event if it is due before `end`. If the event polls a task, returns the task's incarnation
    /// and name.
    pub fn step(&self, end: Nanos) -> Step {
        let mut core = self.0.core.lock();
        let Some(entry) = core.queue.first_entry() else {
            return Step::Nothing;
        };
        let at = entry.key().0;
        if at >= end {
            core.now = core.now.max(end);
            return Step::Nothing;
        }
        let event = entry.remove();
        core.now = core.now.max(at);
        drop(core);
        match event {
            Event::Run(task) => self.run(task),
            Event::Wake(waker) => {
                waker.wake();
                Step::Other
            }
            Event::Call(call) => {
                call(self);
                Step::Other
            }
        }
    }

    fn run(&self, id: TaskId) -> Step {
        let mut core = self.0.core.lock();
        let now = core.now;
        let Core {
            tasks, incarnations, ..
        } = &mut *core;
        let Some(task) = tasks.get_mut(&id) else {
            return Step::Other;
        };
        let (incarnation, name, free_at) = (task.incarnation, task.name, task.free_at);
        let Some(state) = incarnations.get_mut(&incarnation) else {
            return Step::Other;
        };
        if let Some(paused) = &mut state.paused {
            paused.push(id);
            return Step::Other;
        }
        if free_at > now {
            core.insert(free_at, Event::Run(id));
            return Step::Other;
        }
        task.due = false;
        let (Some(mut future), Some(environment)) = (task.future.take(), state.environment.clone()) else {
            return Step::Other;
        };
        let waker = task.waker.clone();
        core.ahead = 0;
        core.steps += 1;
        drop(core);
        let numbers = [incarnation.0, id.0];
        self.0.trace.lock().add_numbers(now, ["run", name], &numbers);
        let mut context = Context::from_waker(&waker);
        let polled = enter(&environment, || {
            catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(&mut context)))
        });
        self.after_run(id, future, polled);
        Step::Ran(incarnation, name)
    }

    fn after_run(&self, id: TaskId, future: BoxFuture<'static, ()>, polled: Result<Poll<()>, Box<dyn Any + Send>>) {
        let mut core = self.0.core.lock();
        let cost = core.rng.between(STEP_COST.0, STEP_COST.1);
        let free_at = core.now + core.ahead + cost;
        let name = core.tasks.get(&id).map_or("a task", |task| task.name);
        let rest = match polled {
            // The task's process may have been killed during the poll.
            Ok(Poll::Pending) => match core.tasks.get_mut(&id) {
                Some(task) => {
                    task.future = Some(future);
                    task.free_at = free_at;
                    None
                }
                None => Some(future),
            },
            Ok(Poll::Ready(())) => {
                core.tasks.remove(&id);
                Some(future)
            }
            Err(panic) => {
                core.tasks.remove(&id);
                core.panics.push(format!("{name}: {}", panic_message(&*panic)));
                Some(future)
            }
        };
        drop(core);
        // Dropping the future can wake other tasks, which locks `core`.
        drop(rest);
        self.0.core.lock().ahead = 0;
    }

    fn schedule(&self, id: TaskId) {
        let mut core = self.0.core.lock();
        let core = &mut *core;
        let Some(task) = core.tasks.get_mut(&id).filter(|task| !task.due) else {
            return;
        };
        let Some(incarnation) = core.incarnations.get(&task.incarnation) else {
            return;
        };
        task.due = true;
        let at = (core.now + core.ahead + core.rng.below(incarnation.lag_max + 1)).max(task.free_at);
        core.insert(at, Event::Run(id));
    }

    /// Starts a task in an incarnation. Does nothing if the incarnation has ended.
    fn spawn(&self, incarnation: IncarnationId, name: &'static str, future: BoxFuture<'static, ()>) {
        let mut core = self.0.core.lock();
        if !core.incarnations.contains_key(&incarnation) {
            drop(core);
            drop(future);
            return;
        }
        core.last_id += 1;
        let id = TaskId(core.last_id);
        let waker = Waker::from(Arc::new(TaskWaker {
            world: Arc::downgrade(&self.0),
            task: id,
        }));
        let task = Task {
            incarnation,
            name,
            future: Some(future),
            waker,
            due: false,
            free_at: 0,
        };
        core.tasks.insert(id, task);
        drop(core);
        self.schedule(id);
    }
}

impl Core {
    fn insert(&mut self, at: Nanos, event: Event) -> EventKey {
        self.last_id += 1;
        let key = (at.max(self.now), self.rng.draw(), self.last_id);
        self.queue.insert(key, event);
        key
    }
}

/// The result of [`World::step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// No event is due before the end time.
    Nothing,
    /// The task with this incarnation and name was polled.
    Ran(IncarnationId, &'static str),
    /// An event was processed without polling a task.
    Other,
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "a panic".to_owned())
}
