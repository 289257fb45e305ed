//! The queues of the reader threads. Each kind of work has its own threads, so that it never waits behind a slower kind.

use std::pin::pin;
use std::sync::Arc;

use environment::channel::{Notify, mpsc};
use machine::Read;
use parking_lot::Mutex;

use crate::limits::{READERS, READS_WAITING_MAX};

/// The maximum number of threads of a lane. Each query thread can retain one version of the state.
const THREADS_MAX: usize = 32;

/// A kind of work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    /// Point reads, fetches and other reads of one bounded page.
    Short,
    /// Queries, downcasts and scans, which can run much application code.
    Queries,
    /// The trials of a full node. They have one thread, because they must be decided in order.
    Trials,
}

impl Lane {
    pub(super) fn of(read: &Read) -> Lane {
        Lane::query_application(read).map_or(Lane::Short, |_| Lane::Queries)
    }

    /// Returns the application of a read that needs [`Lane::Queries`].
    pub(super) fn query_application(read: &Read) -> Option<&str> {
        match read {
            Read::InLayout { read, .. } => Lane::query_application(read),
            Read::Get { .. } | Read::RequestKey { .. } | Read::Usage { .. } => None,
            Read::Feed { written, .. } if written.is_empty() => None,
            Read::Scan { application, .. }
            | Read::Feed { application, .. }
            | Read::Remainders { application, .. }
            | Read::FailedImports { application, .. }
            | Read::Query { application, .. }
            | Read::QueryWithRetainedTable { application, .. } => Some(application),
        }
    }

    pub(super) fn thread_name(self) -> &'static str {
        match self {
            Lane::Short | Lane::Trials => "reader",
            Lane::Queries => "query",
        }
    }

    pub(super) fn threads(self, processors: usize) -> usize {
        match self {
            Lane::Short => (processors / 2).clamp(READERS, THREADS_MAX),
            Lane::Queries => processors.clamp(READERS, THREADS_MAX),
            Lane::Trials => 1,
        }
    }
}

/// The sending side of a queue from which the first idle thread takes the next job.
pub(super) struct Queue<T> {
    jobs: mpsc::Sender<T>,
    queued: Arc<Notify>,
}

/// The receiving side, which the lane's threads share. Dropping it closes the queue.
pub(super) struct Jobs<T> {
    jobs: Mutex<mpsc::Receiver<T>>,
    queued: Arc<Notify>,
}

/// The queue is full, or its threads have ended.
pub(super) struct NotQueued;

impl<T> Queue<T> {
    pub(super) fn new() -> (Queue<T>, Arc<Jobs<T>>) {
        let (sender, receiver) = mpsc::channel(READS_WAITING_MAX);
        let queue = Queue {
            jobs: sender,
            queued: Arc::default(),
        };
        let jobs = Jobs {
            jobs: Mutex::new(receiver),
            queued: queue.queued.clone(),
        };
        (queue, Arc::new(jobs))
    }

    /// Queues a job, and waits while the queue is full.
    pub(super) async fn send(&self, job: T) -> Result<(), NotQueued> {
        self.jobs.send(job).await.map_err(|_| NotQueued)?;
        self.queued.notify_one();
        Ok(())
    }

    /// Reserves a place without waiting, and returns the function that fills it.
    pub(super) fn try_reserve(&self) -> Result<impl FnOnce(T), NotQueued> {
        let permit = self.jobs.try_reserve().map_err(|_| NotQueued)?;
        Ok(move |job| {
            permit.send(job);
            self.queued.notify_one();
        })
    }
}

impl<T> Drop for Queue<T> {
    fn drop(&mut self) {
        // The waiting threads must not wake before the channel is closed.
        self.jobs = mpsc::channel(1).0;
        self.queued.notify_waiters();
    }
}

impl<T> Jobs<T> {
    /// Returns the next job, or `None` after the queue was dropped.
    pub(super) async fn next(&self) -> Option<T> {
        loop {
            // Registering first ensures that each of several jobs wakes another thread.
            let mut queued = pin!(self.queued.notified());
            queued.as_mut().enable();
            let next = self.jobs.lock().try_recv();
            match next {
                Ok(job) => return Some(job),
                Err(mpsc::error::TryRecvError::Disconnected) => return None,
                Err(mpsc::error::TryRecvError::Empty) => queued.await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn each_job_wakes_an_idle_thread() {
        let (queue, jobs) = Queue::new();
        let mut threads = [(); 3].map(|()| Box::pin(jobs.next()));
        assert!(threads.iter_mut().all(|thread| thread.now_or_never().is_none()));
        for job in [1, 2] {
            assert!(matches!(queue.send(job).now_or_never(), Some(Ok(()))));
        }
        let taken = threads.each_mut().map(FutureExt::now_or_never);
        assert_eq!(taken, [Some(Some(1)), Some(Some(2)), None]);
        drop(queue);
        assert_eq!(threads[2].as_mut().now_or_never(), Some(None));
    }

    #[test]
    fn pools_follow_the_processors() {
        let threads = |lane: Lane| [1, 16, 1000].map(|processors| lane.threads(processors));
        assert_eq!(threads(Lane::Queries), [2, 16, THREADS_MAX]);
        assert_eq!(threads(Lane::Short), [2, 8, THREADS_MAX]);
    }
}
