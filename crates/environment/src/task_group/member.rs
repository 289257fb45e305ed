//! The future that wraps each task of a group. Only its first poll takes a lock.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use super::{Task, TaskGroup, lock};
use crate::BoxFuture;

thread_local! {
    static CURRENT: RefCell<Option<TaskGroup>> = const { RefCell::new(None) };
}

impl TaskGroup {
    /// Returns the group of the calling task, for libraries that spawn tasks without an environment.
    pub fn current() -> Option<TaskGroup> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Runs `future` in the calling task, with this group as the [current](TaskGroup::current) one.
    pub async fn scope<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        let mut group = Some(self.clone());
        poll_fn(|context| {
            let _entered = Entered::new(&mut group);
            future.as_mut().poll(context)
        })
        .await
    }
}

/// A guard that lends a group to the thread. A clone would make all threads contend for one reference count.
struct Entered<'a>(&'a mut Option<TaskGroup>);

impl<'a> Entered<'a> {
    fn new(group: &'a mut Option<TaskGroup>) -> Self {
        *group = CURRENT.replace(group.take());
        Entered(group)
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        *self.0 = CURRENT.replace(self.0.take());
    }
}

pub(super) struct Member {
    /// Invariant: it is declared before `registration`, so that its files are closed before a join completes.
    future: BoxFuture<'static, ()>,
    /// The handle that [`Entered`] lends.
    current: Option<TaskGroup>,
    /// A copy of the waker that the group has.
    waker: Option<Waker>,
    registration: Registration,
}

struct Registration {
    group: TaskGroup,
    id: u64,
    name: &'static str,
    /// Whether the task is essential, and has not returned.
    is_required: bool,
}

impl Member {
    pub fn register(
        group: &TaskGroup,
        name: &'static str,
        is_essential: bool,
        future: BoxFuture<'static, ()>,
    ) -> Member {
        let mut running = lock(&group.0.running);
        running.last_id += 1;
        let id = running.last_id;
        running.tasks.insert(id, Task { name, waker: None });
        drop(running);
        Member {
            future,
            current: Some(group.clone()),
            waker: None,
            registration: Registration {
                group: group.clone(),
                id,
                name,
                is_required: is_essential,
            },
        }
    }
}

impl Future for Member {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        let Registration {
            group, id, is_required, ..
        } = &mut this.registration;
        if !this
            .waker
            .as_ref()
            .is_some_and(|waker| waker.will_wake(context.waker()))
        {
            if let Some(task) = lock(&group.0.running).tasks.get_mut(id) {
                task.waker = Some(context.waker().clone());
            }
            this.waker = Some(context.waker().clone());
        }
        if group.is_cancelled() {
            return Poll::Ready(());
        }
        let _entered = Entered::new(&mut this.current);
        this.future.as_mut().poll(context).map(|()| *is_required = false)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let shared = &*self.group.0;
        if self.is_required && !self.group.is_cancelled() {
            shared.failed.get_or_init(|| self.name);
        }
        let mut running = lock(&shared.running);
        running.tasks.remove(&self.id);
        if running.tasks.is_empty() {
            running.guards.clear();
            drop(running);
            shared.idle.notify_waiters();
        }
    }
}
