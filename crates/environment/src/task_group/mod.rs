//! The owner of a node's tasks.
//!
//! | Spawned with | Effect of a panic |
//! |---|---|
//! | `spawn`, `spawn_worker` | Only that task ends. This suits a task that serves one connection or request. |
//! | `spawn_essential`, `spawn_essential_worker` | [`TaskGroup::failed`] names the task, and the node stops. |
//! | `spawn_restarting`, `spawn_restarting_worker` | The task starts again after a back-off. |
//!
//! A task that returns has finished its work, unless it was spawned with `spawn_permanent`: see [`TaskGroup::returned`].
//! Panics always reach the underlying spawner, so the simulator sees them.
//! The group has no supervisor task, and spawns in the caller's order.

mod member;
mod restart;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Waker;
use std::time::Duration;

use tokio::sync::Notify;

use crate::{BoxFuture, Environment, Tasks, timeout};
use member::Member;
pub use restart::Restart;

/// A set of named tasks that are cancelled and joined together. Clones share it, and dropping it cancels nothing.
#[derive(Clone)]
pub struct TaskGroup(Arc<Shared>);

struct Shared {
    /// The environment that runs the tasks.
    parent: Environment,
    /// Invariant: it is set only while `running` is locked, so a task cannot store its waker too late.
    is_cancelled: AtomicBool,
    running: Mutex<Running>,
    idle: Notify,
    failed: OnceLock<&'static str>,
    returned: OnceLock<&'static str>,
    /// Unset until the first restart, so that status requests normally take no lock.
    restarts: OnceLock<Mutex<BTreeMap<&'static str, Restart>>>,
    on_restart: fn(&Restart),
}

#[derive(Default)]
struct Running {
    last_id: u64,
    /// Ordered, so that cancellation is deterministic.
    tasks: BTreeMap<u64, Task>,
    /// Values that are dropped after the last task.
    guards: Vec<Box<dyn Send>>,
}

struct Task {
    name: &'static str,
    waker: Option<Waker>,
}

#[derive(Clone, Copy)]
enum Thread {
    Shared,
    Dedicated,
}

impl Thread {
    fn spawn(self, tasks: &dyn Tasks, name: &'static str, future: BoxFuture<'static, ()>) {
        match self {
            Thread::Shared => tasks.spawn(name, future),
            Thread::Dedicated => tasks.spawn_worker(name, future),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl TaskGroup {
    /// Creates an empty group whose tasks run in `parent`. It calls `on_restart` whenever it schedules a restart.
    pub fn new(parent: Environment, on_restart: fn(&Restart)) -> TaskGroup {
        TaskGroup(Arc::new(Shared {
            parent,
            is_cancelled: AtomicBool::new(false),
            running: Mutex::default(),
            idle: Notify::new(),
            failed: OnceLock::new(),
            returned: OnceLock::new(),
            restarts: OnceLock::new(),
            on_restart,
        }))
    }

    /// Returns an environment that spawns all tasks in this group.
    pub fn environment(&self) -> Environment {
        Environment {
            tasks: Arc::new(self.clone()),
            ..self.0.parent.clone()
        }
    }

    /// Returns the group in which `environment` spawns its tasks.
    pub fn of(environment: &Environment) -> Option<&TaskGroup> {
        let tasks: &dyn Any = &*environment.tasks;
        tasks.downcast_ref()
    }

    /// Spawns a task without which the group's owner cannot continue.
    pub fn spawn_essential(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        self.add(Thread::Shared, name, true, future);
    }

    fn add(&self, thread: Thread, name: &'static str, is_essential: bool, future: BoxFuture<'static, ()>) {
        let member = Member::register(self, name, is_essential, future);
        thread.spawn(&*self.0.parent.tasks, name, Box::pin(member));
    }

    /// Returns the name of the first essential task that ended without returning or being cancelled.
    pub fn failed(&self) -> Option<&'static str> {
        self.0.failed.get().copied()
    }

    /// Returns the name of the first permanent task that returned. This is a fault unless the group's owner is stopping.
    pub fn returned(&self) -> Option<&'static str> {
        self.0.returned.get().copied()
    }

    /// Drops each task at its next await point. Tasks that are spawned later never run.
    pub fn cancel(&self) {
        let mut running = lock(&self.0.running);
        self.0.is_cancelled.store(true, Ordering::Release);
        let wakers: Vec<Waker> = running
            .tasks
            .values_mut()
            .filter_map(|task| task.waker.take())
            .collect();
        drop(running);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Returns whether the group is cancelled. Long blocking work must check this, because it has no await points.
    pub fn is_cancelled(&self) -> bool {
        self.0.is_cancelled.load(Ordering::Acquire)
    }

    /// Drops `guard` as soon as the group has no tasks, and before [`TaskGroup::join`] succeeds. Its destructor must not
    /// use the group.
    pub fn hold_until_idle(&self, guard: impl Send + 'static) {
        let mut running = lock(&self.0.running);
        if !running.tasks.is_empty() {
            running.guards.push(Box::new(guard));
        }
    }

    /// Waits until every task has ended, and has dropped everything that it owned.
    ///
    /// # Errors
    /// Returns the names of the tasks that remain after `limit`. A worker cannot be cancelled while it blocks.
    pub async fn join(&self, limit: Duration) -> Result<(), Vec<&'static str>> {
        let remaining = || Vec::from_iter(lock(&self.0.running).tasks.values().map(|task| task.name));
        let idle = self.0.idle.notified();
        if remaining().is_empty() {
            return Ok(());
        }
        timeout(&self.0.parent, limit, idle).await.map_err(|_| remaining())
    }
}

impl Tasks for TaskGroup {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        self.add(Thread::Shared, name, false, future);
    }

    fn spawn_worker(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        self.add(Thread::Dedicated, name, false, future);
    }
}

/// Internal methods, outside the supported API. Outside a group, they spawn an ordinary task.
#[doc(hidden)]
impl Environment {
    /// Spawns a task whose panic stops the node.
    pub fn spawn_essential(&self, name: &'static str, future: impl Future<Output = ()> + Send + 'static) {
        self.add_essential(Thread::Shared, name, Box::pin(future));
    }

    /// Like [`Environment::spawn_essential`], but on a dedicated thread.
    pub fn spawn_essential_worker(&self, name: &'static str, future: impl Future<Output = ()> + Send + 'static) {
        self.add_essential(Thread::Dedicated, name, Box::pin(future));
    }

    /// Spawns an essential task that must run until the node stops.
    pub fn spawn_permanent(&self, name: &'static str, future: impl Future<Output = ()> + Send + 'static) {
        self.add_permanent(Thread::Shared, name, Box::pin(future));
    }

    /// Like [`Environment::spawn_permanent`], but on a dedicated thread.
    pub fn spawn_permanent_worker(&self, name: &'static str, future: impl Future<Output = ()> + Send + 'static) {
        self.add_permanent(Thread::Dedicated, name, Box::pin(future));
    }

    /// Spawns the future that `task` returns, and a new one after each panic.
    pub fn spawn_restarting<F>(&self, name: &'static str, mut task: impl FnMut() -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.add_restarting(Thread::Shared, name, Box::new(move || Box::pin(task())));
    }

    /// Like [`Environment::spawn_restarting`], but on a dedicated thread.
    pub fn spawn_restarting_worker<F>(&self, name: &'static str, mut task: impl FnMut() -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.add_restarting(Thread::Dedicated, name, Box::new(move || Box::pin(task())));
    }

    fn add_essential(&self, thread: Thread, name: &'static str, future: BoxFuture<'static, ()>) {
        match TaskGroup::of(self) {
            Some(group) => group.add(thread, name, true, future),
            None => thread.spawn(&*self.tasks, name, future),
        }
    }

    fn add_permanent(&self, thread: Thread, name: &'static str, future: BoxFuture<'static, ()>) {
        let task = async move {
            future.await;
            if let Some(group) = TaskGroup::current() {
                group.0.returned.get_or_init(|| name);
            }
        };
        self.add_essential(thread, name, Box::pin(task));
    }

    fn add_restarting(&self, thread: Thread, name: &'static str, mut task: restart::Factory) {
        match TaskGroup::of(self) {
            Some(group) => group.add_restarting(thread, name, task, None),
            None => thread.spawn(&*self.tasks, name, task()),
        }
    }
}
