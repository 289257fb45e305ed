//! openraft's async runtime, implemented on the current environment.
//!
//! openraft takes its runtime as a type parameter, so each call is dispatched to the environment of the calling task.
//! The channels are the environment's. The watch channel is a custom implementation, because it must wake tasks in a
//! deterministic order and tokio's order is random.

mod channels;
mod instant;
mod watch;

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use environment::channel::oneshot;
use environment::{BoxFuture, Environment, TaskGroup, with_current};
use futures::FutureExt;
use openraft::{AsyncRuntime, OptionalSend};

use channels::{Mpsc, Mutex, Oneshot};
use instant::RaftInstant;
use watch::Watch;

/// An openraft runtime that dispatches to the current environment.
#[derive(Debug)]
pub struct Runtime(Infallible);

/// The error for a task that panicked, or whose node stopped before it finished.
#[derive(Debug, thiserror::Error)]
#[error("the task ended before it completed")]
pub struct TaskLost;

/// The error for an expired timeout.
#[derive(Debug, thiserror::Error)]
#[error("the operation timed out")]
pub struct Elapsed;

/// A handle that resolves to the output of a spawned task.
pub struct TaskHandle<T>(oneshot::Receiver<T>);

impl<T> Future for TaskHandle<T> {
    type Output = Result<T, TaskLost>;
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(context).map_err(|_| TaskLost)
    }
}

/// A future with a timeout. The future is polled before the timeout is checked.
pub struct WithTimeout<F> {
    future: Pin<Box<F>>,
    limit: BoxFuture<'static, ()>,
}

impl<F: Future> Future for WithTimeout<F> {
    type Output = Result<F::Output, Elapsed>;
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        self.limit.as_mut().poll(context).map(|()| Err(Elapsed))
    }
}

/// A random number generator that uses the current environment's source of randomness.
pub struct EnvironmentRng;

impl rand::TryRng for EnvironmentRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        // Use the upper 32 bits, which are as random as the lower 32 bits.
        Ok((self.try_next_u64()? >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(with_current(|environment| environment.chance.next_u64()))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for chunk in bytes.chunks_mut(8) {
            let random = self.try_next_u64()?.to_le_bytes();
            chunk.copy_from_slice(&random[..chunk.len()]);
        }
        Ok(())
    }
}

fn sleep_until(environment: &Environment, deadline: RaftInstant) -> BoxFuture<'static, ()> {
    let (clock, pace) = (environment.clock.clone(), environment.pace.clone());
    let mut sleep = clock.sleep_until(pace.when(deadline.0));
    Box::pin(async move {
        loop {
            sleep.await;
            // Check the deadline again, because the clock's scale factor may have changed during the sleep.
            if pace.at(clock.now()) >= deadline.0 {
                return;
            }
            sleep = clock.sleep_until(pace.when(deadline.0));
        }
    })
}

impl AsyncRuntime for Runtime {
    type JoinError = TaskLost;
    type JoinHandle<T: OptionalSend + 'static> = TaskHandle<T>;
    type Sleep = BoxFuture<'static, ()>;
    type Instant = RaftInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = WithTimeout<T>;
    type ThreadLocalRng = EnvironmentRng;

    fn spawn<T>(future: T) -> TaskHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (done, joined) = oneshot::channel();
        let task: BoxFuture<'static, ()> = Box::pin(async move {
            // The join handle may have been dropped.
            done.send(future.await).ok();
        });
        match TaskGroup::current() {
            // openraft does not restart its timer or its replication streams after a panic.
            Some(group) => group.spawn_essential("raft", task),
            None => with_current(|environment| environment.tasks.spawn("raft", task)),
        }
        TaskHandle(joined)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        with_current(|environment| {
            let now = environment.pace.at(environment.clock.now());
            sleep_until(environment, RaftInstant(now + duration))
        })
    }

    fn sleep_until(deadline: RaftInstant) -> Self::Sleep {
        with_current(|environment| sleep_until(environment, deadline))
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> WithTimeout<F> {
        WithTimeout {
            future: Box::pin(future),
            limit: Self::sleep(duration),
        }
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: RaftInstant, future: F) -> WithTimeout<F> {
        WithTimeout {
            future: Box::pin(future),
            limit: Self::sleep_until(deadline),
        }
    }

    fn is_panic(_: &TaskLost) -> bool {
        // While the node runs, a panic is the only way for a task to be lost.
        true
    }

    fn thread_rng() -> EnvironmentRng {
        EnvironmentRng
    }

    type Mpsc = Mpsc;
    type Watch = Watch;
    type Oneshot = Oneshot;
    type Mutex<T: OptionalSend + 'static> = Mutex<T>;

    fn new(_threads: usize) -> Self {
        unreachable!("openraft never creates a runtime, because the environment already exists")
    }

    fn block_on<F, T>(&mut self, _future: F) -> T
    where
        F: Future<Output = T>,
    {
        match self.0 {}
    }
}
