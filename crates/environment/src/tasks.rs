use std::any::Any;
use std::future::Future;
use std::pin::Pin;

/// A boxed future that can be sent between threads.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A task spawner. A task runs to completion unless its task group is cancelled, or the process (or the simulated node)
/// exits first.
pub trait Tasks: Any + Send + Sync {
    /// Spawns a future that must not block its thread.
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>);
    /// Spawns a future on a dedicated thread. The future may block, for example on disk I/O, compilation or an
    /// application call.
    fn spawn_worker(&self, name: &'static str, future: BoxFuture<'static, ()>);
}

impl crate::Environment {
    /// Boxes `future` and calls [`Tasks::spawn`].
    pub fn spawn(&self, name: &'static str, future: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(name, Box::pin(future));
    }

    /// Boxes `future` and calls [`Tasks::spawn_worker`].
    pub fn spawn_worker(&self, name: &'static str, future: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn_worker(name, Box::pin(future));
    }
}

/// Lets the other tasks of this thread run.
#[doc(hidden)]
pub async fn yield_now() {
    let mut has_waited = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            std::task::Poll::Ready(())
        } else {
            context.waker().wake_by_ref();
            std::task::Poll::Pending
        }
    })
    .await;
}
