//! The deterministic state machine of Seachange: the entries of the log and their meaning.
//!
//! This crate contains entries, apply, sessions, applications and their versions, changes and their planners,
//! manifests, tables and shapes, stream positions and limits. It reaches everything else through traits, the
//! [ports](crate::Applications). It uses no clock, randomness, disk, network, WebAssembly engine or Raft library, and
//! no other crate of the workspace. The same log, applied to the same initial state, produces the same state and
//! streams, byte for byte.

mod access;
mod apply;
mod catalog;
pub mod change;
pub mod codec;
mod comparison;
mod consumers;
mod digest;
mod entry;
mod excerpt;
pub mod failure;
mod feeds;
mod history;
mod ids;
mod indexes;
mod json;
pub mod kafka;
pub mod limits;
mod machine;
pub mod manifest;
mod moves;
mod ports;
mod read;
mod refound;
mod refusal;
mod reply;
mod service;
mod sessions;
mod settings;
mod skip;
mod standing;
mod timers;
mod usage;

#[cfg(test)]
#[path = "../../../testing/allocations.rs"]
mod allocations;
#[cfg(test)]
mod hostile;
#[cfg(test)]
#[path = "../../../testing/mutations.rs"]
mod mutations;

pub use access::{
    ANONYMOUS, AUDIT_STREAM, Access, Action, Attributed, BUILT_IN, Caller, ChangeAccess, DOCUMENTS, Grant, Holder,
    OWNER, ParseGrantError, Pattern, Permission, Requester, Right, ScramKeys, Token, TokenId, Verdict, upload_name,
};
pub use catalog::{Application, ApplicationVersion, Catalog, ClusterCatalog, Module, Node, Removed};
pub use change::application::PurgeTable;
pub use change::application::archive::{ArchiveSummary, ArchivedVersion};
pub use change::application::collection::{DropModule, RetireVersion};
pub use change::application::contract::events::{
    Downcast, DowncastChain, EVENT_VERSION_FIRST, EventContract, apply_downcasts,
};
pub use change::application::contract::{
    CommandSchema, Contract, TRANSFORM, TransformError, Upcast, compiles, transform,
};
pub use change::application::conversion::{
    ControlConversion, Conversion, Conversions, ConvertRows, Unconverted, next_batch,
};
pub use change::application::rehearsal::{
    Aspect, DeclaredDifference, Expected, Findings, OpenWindow, Rehearsal, RehearsalPlan, Sample, Window, WindowReport,
};
pub use change::application::verification::{
    AssignVerification, Verification, VerificationReport, VerifiedRows, verify_rows,
};
pub use change::application::{AutomaticRevert, Break, RevertCause, RowTally, SafeguardState, Safeguards, Tally};
pub use change::level::features::Feature;
pub use change::{ActiveConfig, ClientStateRow, PlanTakeover, StepTakeover, Takeover, TakeoverStep};
pub use change::{
    Blocker, BlockerKind, Caution, Change, ChangeEvent, ChangeEventKind, FaultTolerance, FaultTolerancePhase,
    MemberAttributes, MemberCatalog, MemberNote, MembershipOptions, NamedNode, Newcomer, NextLevel, NoteMember,
    PlanMembers, Raise, Recover, Recovered, Report, Roster, Stage, Subject, Trigger, UNNAMED, Upgrade, Way, When,
    may_fail, next_level,
};
pub use change::{
    ControlMigration, ImportEvents, ImportRows, ImportedEvent, ImportedRow, Migration, MigrationTable, PendingImport,
    PlanMigration, StreamProgress, TableProgress,
};
pub use change::{PlanSecurity, Security, SecurityChange};
pub use comparison::{Comparison, Difference};
pub use consumers::{Consumer, Consumers};
pub use digest::{RowHash, StateDigest};
pub use entry::{
    Body, ChangeStep, Code, CommitConsumer, ENTRY_FORMAT, Entry, Genesis, GoOnWithout, IdempotencyKey, ModuleChunk,
    NodeReady, PackedRequests, PinConsumer, PlanApplication, PlanGuarded, PurgeApplication, RaiseWithout, Readiness,
    RegisterNode, RemoveApplication, RemoveConsumer, ReportDigest, Request, RequestView, RequestWithCaller, RequestsBy,
    RunTimers, Step, TrimStreams, pack,
};
pub use excerpt::truncate_middle;
pub use failure::{Cause, Failure, FailureCode, TransformFailure};
pub use feeds::{Feed, Feeds, RowChange, SwitchFeed, feed_of};
pub use history::HistoryId;
pub use ids::{
    ChangeId, ClusterId, Digest, GroupId, Index, Level, MeterNumber, NodeId, Offset, Sequence, SessionId, Shape,
    TableId, Term, TimeMs, Version,
};
pub use indexes::{
    DropIndex, FillIndex, Indexes, PendingIndex, RowViolation, StoredIndex, TableIndex, covers, name_of, next_drop,
    next_fill, row_key,
};
pub use machine::{LEVEL_MAX, Machine, NODE_TABLE, Output, SYSTEM_TABLE, Stop, World};
pub use manifest::Manifest;
pub use moves::{
    Direction, FillTable, MoveProgram, Moves, PendingMove, RunningMoves, StoredMove, TableMove, next_move,
};
pub use ports::{
    ATOMIC_BATCH_BYTES_MAX, ATOMIC_BATCH_COMMANDS_MAX, Applications, BatchPage, Call, CallError, CallOutcome,
    ChangePage, ChangesFrom, ChangesRequest, ClientStatePage, Cluster, Commands, Consistency, Context, Copies, CopyId,
    CopyListing, CopySnapshot, Decision, Disks, Event, EventPage, EventView, Fetched, Forwarding, LossyDocument,
    MemberStatus, Misuse, Overview, Pair, Pending, Read, ReadError, ReadResponse, ReadValue, Reads, Rehearser, Role,
    Row, Scanned, SnapshotFile, SnapshotListing, StageTimes, StateError, StateRead, StateTxn, Status, StreamStatus,
    Streams, SubmitError, TableChange, TimedReply, Topics, Trap, Trial, TrialResult,
};
pub use ports::{Schedule, TimerBacklog};
pub use refound::{catalog_in, level_in, restore_row};
pub use refusal::refused;
pub use reply::{Outcome, Reply};
pub use service::{Fence, HandOver, HandoverStep, Service, Serving, Successors};
pub use settings::{ChangeSetting, Setting};
pub use skip::{SkipEntry, Skipped, skip_in};
pub use standing::{CheckpointMeta, RowSums};
pub use timers::{EXPIRY, FAILED_TIMERS, ResolveTimers, TIMER_VERSION_PREFIX, TIMERS, TimerAction, timer_command};
pub use usage::Usage;
