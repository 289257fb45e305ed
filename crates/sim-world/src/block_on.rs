//! Runs a test's future in simulated time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use environment::{Environment, TimedOut, enter};

use crate::{Nanos, Step, World};

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl World {
    /// Runs the world until `future` completes. It is polled in `environment`, but unlike a task, it need not be `Send`,
    /// and its panics reach the caller.
    ///
    /// # Errors
    /// Fails if the future is still pending at `deadline`, or if no event remains that could wake it.
    pub fn block_on<F: Future>(
        &self,
        environment: &Environment,
        deadline: Nanos,
        future: F,
    ) -> Result<F::Output, TimedOut> {
        let mut future = Box::pin(future);
        let woken = Arc::new(Woken(AtomicBool::new(false)));
        let waker = Waker::from(woken.clone());
        loop {
            let polled = enter(environment, || future.as_mut().poll(&mut Context::from_waker(&waker)));
            // The world must catch up with the time that the poll spent on I/O, or the future's clock would go back.
            let free_at = self.now();
            self.0.core.lock().ahead = 0;
            if let Poll::Ready(output) = polled {
                return Ok(output);
            }
            self.call_at(free_at + 1, |_| ());
            while self.now() <= free_at || !woken.0.swap(false, Ordering::Relaxed) {
                if self.step(deadline) == Step::Nothing {
                    return Err(TimedOut);
                }
            }
        }
    }
}
