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
    Commands, Decision, Passing, StageTimes, SubmitError, TOGETHER_BYTES_MAX, TOGETHER_COMMANDS_MAX, TimedReply,
};
pub use copy::{Copies, CopyId, CopyListing, CopySnapshot};
pub use overview::{MemberStatus, Overview, Role, Status, TimerBacklog};
pub use reads::{Carried, Consistency, Read, ReadAnswer, ReadError, ReadValue, Reads};
pub use rehearser::{End, Lossy, Rehearser, Schedule, Trial};
pub use snapshots::{Disks, Scanned, SnapshotFile, SnapshotListing};
pub use state::{Row, StateError, StateRead, StateTxn};
pub use streams::{
    BatchPage, ChangePage, ChangesFrom, Event, EventPage, EventView, StreamStatus, Streams, TableChange, WantedChanges,
};
pub use topics::{Fetched, Topics};
