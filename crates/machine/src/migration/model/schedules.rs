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
        /// The sequence number of the first call that was requested during the hold.
        calls_before: u64,
        /// Whether the hold began with calls. The application's later calls then wait for its end too.
        has_calls: bool,
        /// The key of the last timer that a cancellation has examined.
        cancelled_up_to: Option<Bytes>,
    },
    /// The hold has ended, and the markers of the timers that were set during it are being deleted.
    Releasing {
        /// The hold's `calls_before`, unless it was cancelled.
        resumed_before: Option<u64>,
    },
    /// An operator has resumed them, so they can no longer be told from the application's own.
    Resumed { calls_before: u64 },
}
variants!(ScheduleCopy {
    1 Following { change, scan },
    2 Declined { change },
    3 Held { calls_before, has_calls, cancelled_up_to },
    4 Releasing { resumed_before },
    5 Resumed { calls_before },
});
