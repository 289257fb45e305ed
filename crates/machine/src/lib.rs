//! The deterministic state machine of Seachange: the entries of the log and their meaning.
//!
//! This crate contains entries, apply, sessions, applications and their versions, changes and their planners,
//! manifests, tables and shapes, stream positions and limits. It reaches everything else through traits, the
//! [ports](crate::Applications). It uses no clock, randomness, disk, network, WebAssembly engine or Raft library, and
//! no other crate of the workspace. The same log, applied to the same initial state, produces the same state and
//! streams, byte for byte.

pub mod apply;
pub mod apps;
pub mod change;
pub mod kafka;
pub mod limits;
pub mod log;
pub mod manifest;
pub mod members;
pub mod migration;
mod ports;
mod security;
mod state;
mod streams;
mod tables;
mod wording;

#[cfg(test)]
#[path = "../../../testing/allocations.rs"]
mod allocations;
#[cfg(test)]
mod fuzz_tests;
#[cfg(test)]
#[path = "../../../testing/mutations.rs"]
mod mutations;

pub use apply::excerpt::truncate_middle;
pub use apply::failure::{Cause, Failure, FailureCode, TransformFailure};
pub use apply::refusal::refused;
pub use apply::reply::{Outcome, Reply};
pub use apply::skip::{ReasonTooLong, SkipEntry, Skipped, skip_in};
pub use apps::PurgeTable;
pub use apps::archive::{ArchiveSummary, ArchivedVersion};
pub use apps::contract::events::{Downcast, DowncastChain, EventContract, apply_downcasts};
pub use apps::contract::{CommandSchema, Contract, TRANSFORM, TransformError, Upcast, compiles, transform};
pub use apps::conversion::{ControlConversion, Conversion, Conversions, ConvertRows, Unconverted, next_batch};
pub use apps::gc::{DropModule, RetireVersion};
pub use apps::rehearsal::{
    Aspect, DeclaredDifference, Expected, Findings, OpenWindow, ParseExpectedError, Rehearsal, RehearsalPlan, Sample,
    Window, WindowReport,
};
pub use apps::usage::Usage;
pub use apps::verification::{AssignVerification, Verification, VerificationReport, VerifiedRows, verify_rows};
pub use apps::{AutomaticRevert, Break, RevertCause, RowTally, SafeguardState, Safeguards, Tally};
pub use change::level::features::Feature;
pub use change::{ActiveConfig, ClientStateRow, PlanTakeover, StepTakeover, Takeover, TakeoverStep};
pub use change::{
    Blocker, BlockerKind, Caution, Change, ChangeEvent, ChangeEventKind, FaultTolerance, FaultTolerancePhase,
    MemberAttributes, MemberCatalog, MemberUpdate, MembershipOptions, NamedNode, Newcomer, NextLevel, PlanDirection,
    PlanMembers, Raise, Recover, Recovered, Report, Roster, Stage, Subject, Trigger, UNNAMED, UpdateMember, Upgrade,
    When, may_fail, next_level,
};
pub use change::{
    ControlMigration, ImportEvents, ImportRows, ImportedEvent, ImportedRow, Migration, MigrationTable, PendingImport,
    PlanMigration, StreamProgress, TableProgress,
};
pub use change::{PlanSecurity, Security, SecurityChange};
pub use log::digest::{RowHash, StateDigest};
pub use log::entry::{
    Body, ChangeStep, Code, CommitConsumer, ENTRY_FORMAT, Entry, Genesis, HandOver, HandoverStep, IdempotencyKey,
    ModuleChunk, NodeReady, PackedRequests, PinConsumer, PlanApplication, PlanWithSafeguards, ProceedWithout,
    PurgeApplication, RaiseWithout, Readiness, RegisterNode, RemoveApplication, RemoveConsumer, ReportDigest, Request,
    RequestTooLarge, RequestView, RequestWithCaller, RequestsBy, RunTimers, Step, TrimStreams, pack,
};
pub use log::history::HistoryId;
pub use log::ids::{
    ChangeId, ClusterId, Digest, GroupId, Index, Level, MeterNumber, NodeId, Offset, Sequence, SessionId, Shape,
    TableId, Term, TimeMs, Version,
};
pub use manifest::{DOCUMENTS, EVENT_VERSION_FIRST, Manifest};
pub use migration::cutover::{Fence, Service, Serving, Successors};
pub use ports::{
    ATOMIC_BATCH_BYTES_MAX, ATOMIC_BATCH_COMMANDS_MAX, Applications, BatchPage, Call, CallError, CallOutcome,
    ChangePage, ChangesFrom, ChangesRequest, ClientStatePage, Cluster, Commands, Consistency, Context, Copies, CopyId,
    CopyListing, CopySnapshot, Decision, Disks, Event, EventPage, EventView, Fetched, Forwarding, LossyDocument,
    MemberStatus, Misuse, NotReady, Overview, Pair, Pending, Problem, ProblemKind, Read, ReadError, ReadResponse,
    ReadValue, Reads, Rehearser, Role, Row, Scanned, SnapshotFile, SnapshotListing, StageTimes, StateError, StateRead,
    StateTxn, Status, StreamStatus, Streams, SubmitError, TableChange, TimedReply, Topics, Trap, Trial, TrialResult,
};
pub use ports::{Schedule, TimerBacklog};
pub use security::access::{
    ANONYMOUS, AUDIT_STREAM, Access, Action, Attributed, BUILT_IN, Caller, ChangeAccess, Grant, Holder, OWNER,
    ParseGrantError, Pattern, Permission, Requester, Right, ScramKeys, Token, TokenId, Verdict, upload_name,
};
pub use state::catalog::{Application, ApplicationVersion, Catalog, ClusterCatalog, Module, Node, Removed, Section};
pub use state::checkpoint_meta::{CheckpointMeta, RowSums};
pub use state::comparison::{Comparison, Difference};
pub use state::machine::{LEVEL_MAX, Machine, NODE_TABLE, Output, SYSTEM_TABLE, Stop, World};
pub use state::restore::{catalog_in, level_in, restore_row};
pub use state::settings::{ChangeSetting, Setting};
pub use streams::consumers::{Consumer, Consumers};
pub use tables::feeds::{Feed, Feeds, RowChange, SwitchFeed, feed_of};
pub use tables::indexes::{
    DropIndex, FillIndex, Indexes, PendingIndex, RowViolation, StoredIndex, TableIndex, covers, name_of, next_drop,
    next_fill, row_key,
};
pub use tables::moves::{
    Direction, FillTable, MoveProgram, Moves, PendingMove, RunningMoves, StoredMove, TableMove, next_move,
};
pub use tables::timers::{
    EXPIRY, FAILED_TIMERS, ResolveTimers, TIMER_VERSION_PREFIX, TIMERS, TimerAction, timer_command,
};
pub use wording::{translate, translate_with};
