//! Worker threads, which are joined instead of detached.
//!
//! Dropping a `JoinHandle` calls `pthread_detach`. In glibc, that function reads the thread's descriptor after it has marked
//! the thread as detached (<https://sourceware.org/bugzilla/show_bug.cgi?id=19951>). If the thread exits in between, the
//! descriptor is freed with its stack. A worker's stack is too large for glibc's stack cache and is unmapped at once, so the
//! read crashes the process.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};

/// Stack size of a worker thread, in bytes. Applications run on these threads. A WASM guest needs about 134 MiB, but
/// touches very little of it unless it recurses. On a smaller stack, the host allocates a separate stack for each call.
const STACK_BYTES: usize = 144 << 20;

/// The threads that have not been joined yet.
pub(super) struct Threads(Mutex<Vec<JoinHandle<()>>>);

impl Threads {
    pub(super) const fn new() -> Threads {
        Threads(Mutex::new(Vec::new()))
    }

    /// Starts a thread. It first joins the threads that have finished, so that the caller never waits for them.
    pub(super) fn spawn(&'static self, name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let builder = Builder::new().name(name.to_owned()).stack_size(STACK_BYTES);
        let thread = builder.spawn(move || {
            self.join_finished();
            work();
        })?;
        self.lock().push(thread);
        Ok(())
    }

    fn join_finished(&self) {
        let finished: Vec<JoinHandle<()>> = self.lock().extract_if(.., |thread| thread.is_finished()).collect();
        for thread in finished {
            // The panic hook has already reported a panic.
            thread.join().ok();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<JoinHandle<()>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn finished_threads_are_joined_by_later_ones() {
        static THREADS: Threads = Threads::new();
        let names = || -> Vec<String> {
            let threads = THREADS.lock();
            let names = threads.iter().map(|handle| handle.thread().name().unwrap().to_owned());
            names.collect()
        };
        let (release, released) = mpsc::sync_channel::<()>(0);
        THREADS
            .spawn("running", move || released.iter().for_each(drop))
            .unwrap();
        // Until the first thread receives this, it could still join the second one.
        release.send(()).unwrap();
        let (start, started) = mpsc::channel();
        THREADS.spawn("finished", move || started.recv().unwrap()).unwrap();
        assert_eq!(names(), ["running", "finished"]);
        start.send(()).unwrap();
        while !THREADS.lock()[1].is_finished() {
            std::thread::yield_now();
        }
        let (done, wait) = mpsc::channel();
        THREADS.spawn("later", move || done.send(()).unwrap()).unwrap();
        wait.recv().unwrap();
        assert_eq!(names(), ["running", "later"]);
    }
}
