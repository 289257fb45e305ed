//! A thread pool for CPU-heavy parts of requests, such as decompression.
//!
//! The network threads also send Raft's heartbeats, so a request that occupies one of them can cause an election.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use environment::Environment;
use environment::channel::{Mutex, Semaphore, mpsc, oneshot};

use crate::limits::{INLINE_BYTES_MAX, WORKERS_MAX};

type Job = Box<dyn FnOnce() + Send>;

/// The pool that all protocols share. Its threads start on demand, and end when it is dropped.
pub(crate) struct Workers {
    environment: Environment,
    /// One permit per thread. Callers wait here and not in the queue, so a cancelled request leaves no job behind.
    permits: Arc<Semaphore>,
    queue: mpsc::UnboundedSender<Job>,
    jobs: Arc<Mutex<mpsc::UnboundedReceiver<Job>>>,
    threads: AtomicUsize,
}

impl Workers {
    pub fn new(environment: Environment) -> Workers {
        let (queue, jobs) = mpsc::unbounded_channel();
        Workers {
            environment,
            permits: Arc::new(Semaphore::new(WORKERS_MAX)),
            queue,
            jobs: Arc::new(Mutex::new(jobs)),
            threads: AtomicUsize::new(0),
        }
    }

    /// Runs `work` on a worker thread, in order of arrival. A panic in `work` resumes in the caller.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let permit = self.permits.clone().acquire_owned().await;
        let busy = WORKERS_MAX - self.permits.available_permits();
        for _ in self.threads.fetch_max(busy, Ordering::Relaxed)..busy {
            self.environment.spawn_worker("edge-worker", serve(self.jobs.clone()));
        }
        let (sender, outcome) = oneshot::channel();
        // Cannot fail, because `self.jobs` keeps the receiver alive.
        let _ = self.queue.send(Box::new(move || {
            let result = catch_unwind(AssertUnwindSafe(work));
            drop(permit);
            // The client may have disconnected.
            let _ = sender.send(result);
        }));
        match outcome.await {
            Ok(result) => result.unwrap_or_else(|panic| resume_unwind(panic)),
            // A job is dropped unfinished only when the process ends.
            Err(_) => std::future::pending().await,
        }
    }

    /// Runs `work` whose cost is proportional to `bytes`. Small inputs stay on the current thread.
    pub async fn run_if_large<T: Send + 'static>(&self, bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> T {
        if bytes <= INLINE_BYTES_MAX {
            return work();
        }
        self.run(work).await
    }

    /// Runs `work` on a worker thread, and subtracts its run time from `time_left`. Waiting for a thread is not counted.
    ///
    /// `work` receives a function that returns true when the time is used up, and must then stop.
    pub async fn run_within<T: Send + 'static>(
        &self,
        time_left: &mut Duration,
        work: impl FnOnce(&dyn Fn() -> bool) -> T + Send + 'static,
    ) -> T {
        let (clock, limit) = (self.environment.clock.clone(), *time_left);
        let timed = move || {
            let began = clock.now();
            let result = work(&|| clock.now() - began >= limit);
            (result, clock.now() - began)
        };
        let (result, elapsed) = self.run(timed).await;
        *time_left = limit.saturating_sub(elapsed);
        result
    }
}

async fn serve(jobs: Arc<Mutex<mpsc::UnboundedReceiver<Job>>>) {
    loop {
        // The lock is released before the job runs.
        let Some(job) = jobs.lock().await.recv().await else {
            return;
        };
        job();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Barrier;
    use std::thread;

    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    fn workers() -> Workers {
        Workers::new(environment::real::environment())
    }

    #[tokio::test]
    async fn jobs_share_a_bounded_set_of_threads() {
        let (workers, barrier) = (workers(), Arc::new(Barrier::new(WORKERS_MAX)));
        let jobs = (0..3 * WORKERS_MAX).map(|_| {
            let barrier = barrier.clone();
            workers.run(move || {
                barrier.wait();
                thread::current().id()
            })
        });
        let threads: HashSet<_> = join_all(jobs).await.into_iter().collect();
        assert_eq!(threads.len(), WORKERS_MAX);
        assert!(!threads.contains(&thread::current().id()));
    }

    #[tokio::test]
    async fn only_small_inputs_run_inline() {
        let (workers, id) = (workers(), || thread::current().id());
        assert_eq!(workers.run_if_large(INLINE_BYTES_MAX, id).await, id());
        assert_ne!(workers.run_if_large(INLINE_BYTES_MAX + 1, id).await, id());
    }

    #[tokio::test]
    async fn panic_reaches_only_its_caller() {
        let workers = workers();
        let failing = workers.run(|| -> u8 { resume_unwind(Box::new(())) });
        assert!(AssertUnwindSafe(failing).catch_unwind().await.is_err());
        assert_eq!(workers.run(|| 7).await, 7);
    }
}
