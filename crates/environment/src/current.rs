//! A thread-local current environment, for libraries that take their runtime as a type parameter instead of a value.

use std::cell::RefCell;
use std::sync::OnceLock;

use crate::{Environment, real};

thread_local! {
    static ENTERED: RefCell<Option<Environment>> = const { RefCell::new(None) };
}

/// Runs `work` with `environment` as this thread's current environment (see [`with_current`]).
///
/// The simulator runs many environments in one process, and enters a task's environment before each poll.
pub fn enter<R>(environment: &Environment, work: impl FnOnce() -> R) -> R {
    let before = ENTERED.replace(Some(environment.clone()));
    let _leave = RestoreGuard(before);
    work()
}

struct RestoreGuard(Option<Environment>);

impl Drop for RestoreGuard {
    fn drop(&mut self) {
        ENTERED.set(self.0.take());
    }
}

/// Calls `work` with the current environment: the one set by [`enter`], or otherwise the process-wide production
/// environment.
pub fn with_current<R>(work: impl FnOnce(&Environment) -> R) -> R {
    static REAL: OnceLock<Environment> = OnceLock::new();
    // Clone the environment to release the borrow, so that the callback can enter another environment.
    match ENTERED.with_borrow(Clone::clone) {
        Some(entered) => work(&entered),
        None => work(REAL.get_or_init(real::anywhere)),
    }
}
