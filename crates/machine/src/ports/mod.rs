//! The interfaces of the state machine, as traits that other crates implement.

pub(crate) mod activity;
mod applications;
mod backup;
pub(crate) mod calls;
mod cluster;
mod commands;
mod copy;
mod overview;
mod promotion;
mod reads;
mod rehearser;
mod snapshots;
pub(crate) mod standby;
mod state;
pub(crate) mod stop;
mod streams;
mod topics;
mod views;

pub use applications::{Applications, Call, CallError, CallOutcome, Context, Misuse, Pair, Trap};
pub use backup::{BackupJob, BackupJobs, BackupStatus};
pub use cluster::{Cluster, Pending};
pub use commands::{
    ATOMIC_BATCH_BYTES_MAX, ATOMIC_BATCH_COMMANDS_MAX, BatchError, Commands, ConnectionId, Forwarding, LeaderTerm,
    StageTimes, SubmitError, TimedReply,
};
pub use copy::{Copies, CopyId, CopyListing, CopySnapshot};
pub use overview::{
    CommandCounts, LeaderWait, LeaderWaitKind, MemberStatus, NotReady, Overview, PeerReport, Problem, ProblemKind,
    Role, Status, TimerBacklog,
};
pub use promotion::{PromotionError, PromotionReport, PromotionRequest, ReusedOffset};
pub use reads::{ClientStatePage, Consistency, ExpectedLayout, Read, ReadError, ReadResponse, ReadValue, Reads};
pub use rehearser::{LossyDocument, Rehearser, Schedule, Trial, TrialResult};
pub use snapshots::{Disks, Scanned, SnapshotFile, SnapshotListing};
pub use state::{Event, EventView, RowSummary, StateError, StateRead, StateTxn};
pub use streams::{BatchPage, ChangePage, ChangesFrom, ChangesRequest, EventPage, StreamStatus, Streams, TableChange};
pub use topics::{Fetched, Prefetch, Topics};
pub use views::{ReadView, ReadViews};
