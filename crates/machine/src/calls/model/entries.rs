//! The bodies of the log entries that concern calls.

use super::CallRef;
use super::result::CallResult;
use crate::{numbered, record, variants};

/// The progress of one call, which the leader reports. It is ignored if the call no longer exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Update {
    pub call: CallRef,
    pub step: Step,
}

record!(Update { call, step });

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// The leader is about to send a call that must be sent at most once.
    Begin,
    /// A pending call has its result.
    End { result: CallResult },
    /// The application has switched versions since a call failed, so its result is delivered again.
    Redeliver,
}

variants!(Step {
    1 Begin {},
    2 End { result },
    3 Redeliver {},
});

/// An operator's request to retry or cancel calls.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolve {
    pub application: String,
    pub action: Action,
    /// At most [`crate::limits::CALLS_OF_ENTRY_MAX`] keys. Keys without a call are ignored.
    pub keys: Vec<String>,
}

record!(Resolve {
    application,
    action,
    keys
});

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Ends the backoff of a pending call. Delivers the result of a failed call again, or sends the call again if it has
    /// no `then` command.
    Retry,
    /// Gives up on a pending call. Deletes a failed call.
    Cancel,
}

numbered!(Action { Retry = 1, Cancel = 2 });

impl Action {
    /// Returns the name used in the audit log.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Action::Retry => "retry",
            Action::Cancel => "cancel",
        }
    }
}

/// An operator's request to pause or resume calls.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pause {
    /// `None` selects all endpoints.
    pub endpoint: Option<String>,
    pub is_paused: bool,
}

record!(Pause { endpoint, is_paused });
