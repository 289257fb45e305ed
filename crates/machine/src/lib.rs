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
    ANONYMOUS, AUDIT_STREAM, Access, Asked, Asker, BUILT_IN, Caller, ChangeAccess, DOCUMENTS, Grant, Holder, OWNER,
    Pattern, Permission, Right, ScramKeys, Token, TokenId, UnreadGrant, Verdict, Wish, upload_name,
};
pub use catalog::{Application, ApplicationVersion, Catalog, ClusterCatalog, Module, Node, Removed};
pub use change::application::PurgeTable;
pub use change::application::archive::{ArchiveSummary, ArchivedVersion};
pub use change::application::collection::{DropModule, LetGo};
pub use change::application::contract::events::{Downcast, EVENT_VERSION_FIRST, EventContract, WayDown, bring_down};
pub use change::application::contract::{CommandSchema, Contract, Miscast, TRANSFORM, Upcast, compiles, transform};
pub use change::application::conversion::{
    Conversion, Conversions, ConvertRows, SteerConversion, Unconverted, next_batch,
};
pub use change::application::rehearsal::{
    Aspect, DeclaredDifference, Expected, Findings, OpenWindow, Rehearsal, RehearsalPlan, Rehearsed, Sample, Window,
};
pub use change::application::verification::{AssignVerification, Verification, Verified, VerifiedRows, verify_rows};
pub use change::application::{AutomaticRevert, Break, Guarded, RevertCause, RowTally, Safeguards, Tally};
pub use change::level::features::Feature;
pub use change::{ActiveConfig, CarriedRow, PlanTakeover, StepTakeover, Takeover, TakeoverStep};
pub use change::{
    ArrivalAhead, Arrived, ArrivedEvent, ArrivedEvents, ArrivedRow, Migration, MigrationTable, PlanMigration,
    SteerMigration, TakeEvents, TakeRows,
};
pub use change::{
    Awaited, Beside, Blocker, Caution, Change, ChangeEvent, Happened, MemberCatalog, MemberNote, MemberNotes, Named,
    Newcomer, NextLevel, NoteMember, Outlook, OutlookStep, PlanMembers, Raise, Recover, Recovered, Report, Roster,
    Stage, Subject, Trigger, UNNAMED, Upgrade, Way, When, may_fail, next_level,
};
pub use change::{PlanSecurity, Securing, Security};
pub use comparison::{Comparison, Difference};
pub use consumers::{Consumer, Consumers};
pub use digest::{RowHash, StateDigest};
pub use entry::{
    Body, CalledRequest, ChangeStep, Claim, Code, CommitConsumer, ENTRY_FORMAT, Entry, Genesis, GoOnWithout,
    ModuleChunk, NodeReady, PackedRequests, PinConsumer, PlanApplication, PlanGuarded, PurgeApplication, RaiseWithout,
    Readiness, RegisterNode, RemoveApplication, RemoveConsumer, ReportDigest, Request, RequestView, RequestsBy,
    RunTimers, Step, TrimStreams, pack,
};
pub use excerpt::both_ends;
pub use failure::{Cause, Failure, FailureCode, NoDocument};
pub use feeds::{Feed, Feeds, RowChange, SwitchFeed, feed_of};
pub use history::HistoryId;
pub use ids::{
    ChangeId, ClusterId, Digest, GroupId, Index, Level, MeterNumber, NodeId, Offset, Sequence, SessionId, Shape,
    TableId, Term, TimeMs, Version,
};
pub use indexes::{
    DropIndex, FillIndex, IndexAhead, Indexes, StoredIndex, TableIndex, Unfit, covers, name_of, next_drop, next_fill,
    row_key,
};
pub use machine::{LEVEL_MAX, Machine, NODE_TABLE, Output, SYSTEM_TABLE, Stop, World};
pub use manifest::Manifest;
pub use moves::{Direction, FillTable, MoveAhead, MoveProgram, Moves, Moving, StoredMove, TableMove, next_move};
pub use ports::{
    Applications, BatchPage, Call, CallError, CallOutcome, Carried, ChangePage, ChangesFrom, Cluster, Commands,
    Consistency, Context, Copies, CopyId, CopyListing, CopySnapshot, Decision, Disks, End, Event, EventPage, EventView,
    Fetched, Lossy, MemberStatus, Misuse, Overview, Pair, Passing, Pending, Read, ReadAnswer, ReadError, ReadValue,
    Reads, Rehearser, Role, Row, Scanned, SnapshotFile, SnapshotListing, StageTimes, StateError, StateRead, StateTxn,
    Status, StreamStatus, Streams, SubmitError, TOGETHER_BYTES_MAX, TOGETHER_COMMANDS_MAX, TableChange, TimedReply,
    Topics, Trap, Trial, WantedChanges,
};
pub use ports::{Schedule, TimerBacklog};
pub use refound::{catalog_in, level_in, refound};
pub use refusal::refused;
pub use reply::{Outcome, Reply};
pub use service::{Fence, HandOver, HandoverStep, Heirs, Service, Serving};
pub use settings::{ChangeSetting, Setting};
pub use skip::{SkipEntry, Skipped, skip_in};
pub use standing::{RowSums, Standing};
pub use timers::{EXPIRY, FAILED_TIMERS, ResolveTimers, TIMER_VERSION_PREFIX, TIMERS, TimerAction, timer_command};
pub use usage::Usage;
