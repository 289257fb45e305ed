//! The state of an application's *schedule*, which is its timers and calls, in the target of a migration.

use bytes::Bytes;

use crate::{ChangeId, variants};

/// The origin of the timers and calls that an application has in this cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScheduleCopy {
    /// A migration keeps them equal to those of its source, and they do not run.
    Following {
        change: ChangeId,
        /// The last key that the scan has processed, which is empty at its start. `None` if the scan is complete.
        scan: Option<Bytes>,
    },
    /// The migration does not copy them, because the application has too many of its own here.
    Declined { change: ChangeId },
    /// They were copied, or may not belong to the rows, and wait for an operator. Later timers run as usual.
    Held {
        /// The sequence number of the first call that is not held.
        calls_before: u64,
        /// Whether the calls were paused because of this hold.
        has_paused_calls: bool,
    },
}
variants!(ScheduleCopy {
    1 Following { change, scan },
    2 Declined { change },
    3 Held { calls_before, has_paused_calls },
});
