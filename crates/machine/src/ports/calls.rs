//! The leader's knowledge about calls to other systems, which is not replicated.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::calls::model::State;

/// The calls in a node's state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CallOverview {
    pub state: Arc<State>,
    /// The oldest pending call, by application and endpoint. Only the leader knows it.
    pub oldest: BTreeMap<(String, String), OldestCall>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OldestCall {
    pub age_ms: u64,
    pub last_error: Option<String>,
}

/// The current leader's attempts to send a pending call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallAttempts {
    /// The number of failed attempts.
    pub failures: u32,
    pub last_error: Option<String>,
    /// The time until the next attempt, or `None` while one is in progress.
    pub next_in_ms: Option<u64>,
}
