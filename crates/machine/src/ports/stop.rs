//! The reasons why apply cannot continue.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::{CallError, Index, StateError};

impl From<CallError> for Stop {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotReady(reason) => Stop::Park(reason),
            CallError::Engine(reason) => Stop::Fault(reason),
        }
    }
}

/// The reason why an entry was not applied. No part of the entry has taken effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stop {
    /// The entry cannot be applied yet, or not by this binary. The node must stay at this entry, keep replicating and
    /// retry.
    Park(String),
    /// The node is broken and must stop. Its in-memory state is invalid.
    Halt(String),
    /// The server failed at this particular entry, and the application is not at fault. This is handled like
    /// [`Stop::Halt`], but the failure is likely to recur.
    Fault(String),
    /// The state has diverged from the log. It is invalid, and must be replaced with another node's state.
    Diverged {
        /// The entry that this node applied although the log skips it.
        entry: Index,
        /// The entry that orders the skip.
        by: Index,
        /// A human-readable reason.
        reason: String,
    },
}

impl Stop {
    /// Runs `work`, and converts a panic into [`Stop::Fault`]. After a panic, any state that `work` modified is
    /// invalid.
    ///
    /// # Errors
    /// Returns the error of `work`, or [`Stop::Fault`] if it panics.
    pub fn catch_panic<T>(work: impl FnOnce() -> Result<T, Stop>) -> Result<T, Stop> {
        catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| Err(Stop::Fault(panic_message(&*panic))))
    }

    /// Returns the human-readable reason.
    #[must_use]
    pub fn reason(&self) -> &str {
        match self {
            Stop::Park(reason) | Stop::Halt(reason) | Stop::Fault(reason) | Stop::Diverged { reason, .. } => reason,
        }
    }
}

/// Returns the message of a panic.
fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    format!("a panic: {}", text.unwrap_or("no message"))
}

impl From<StateError> for Stop {
    fn from(error: StateError) -> Self {
        Stop::Halt(error.to_string())
    }
}
