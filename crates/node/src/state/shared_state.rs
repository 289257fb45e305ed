//! The state that the applier shares with readers, under a lock.

use machine::Machine;
use store::state::State;

/// The state machine and its tables. Only the applier writes to them, and many tasks read them.
pub struct SharedState {
    /// The deterministic state machine.
    pub machine: Machine,
    /// The state machine's tables.
    pub state: State,
}
