//! The interfaces of the state machine, as traits that other crates implement.

mod applications;
mod cluster;
mod commands;
mod copy;
mod overview;
mod reads;
mod rehearser;
mod snapshots;
mod state;
mod streams;
mod topics;

pub use applications::{Applications, Call, CallError, CallOutcome, Context, Misuse, Pair, Trap};
pub use cluster::{Cluster, Pending};
pub use commands::{
    ATOMIC_BATCH_BYTES_MAX, ATOMIC_BATCH_COMMANDS_MAX, Commands, Decision, Forwarding, StageTimes, SubmitError,
    TimedReply,
};
pub use copy::{Copies, CopyId, CopyListing, CopySnapshot};
pub use overview::{MemberStatus, NotReady, Overview, Problem, ProblemKind, Role, Status, TimerBacklog};
pub use reads::{ClientStatePage, Consistency, Read, ReadError, ReadResponse, ReadValue, Reads};
pub use rehearser::{LossyDocument, Rehearser, Schedule, Trial, TrialResult};
pub use snapshots::{Disks, Scanned, SnapshotFile, SnapshotListing};
pub use state::{Row, StateError, StateRead, StateTxn};
pub use streams::{
    BatchPage, ChangePage, ChangesFrom, ChangesRequest, Event, EventPage, EventView, StreamStatus, Streams, TableChange,
};
pub use topics::{Fetched, Topics};
