//! The wire formats of the public API: JSON bodies ([`v1`], re-exported here), problems, and the binary client protocol
//! ([`frames`]).
//!
//! The types are used only for the API. Servers convert their internal types to them, and their encoding stays stable
//! for as long as their API version is supported. Clients ignore unknown fields in responses. Servers reject unknown
//! fields in requests where ignoring them could do harm, such as manifests and plans.

mod code;
pub mod frames;
pub mod limits;
mod problem;
pub mod v1;

pub use code::{Code, Retry};
pub use problem::{PROBLEM_MEDIA_TYPE, Problem};
pub use v1::{
    AccessChanged, AccessCheck, AccessCheckParameters, AccessInfo, AccessRecovery, AccessRequest, RefusedList,
    RefusedRecord, RoleList, RoleRecord, RoleRequest, TokenCreated, TokenList, TokenRecord, TokenRequest,
};
pub use v1::{
    AnyChange, AnyChangeList, ApplicationInfo, ApplicationList, BATCH_MEDIA_TYPE, BatchAnswer, BatchCommand,
    BatchOutcome, Blob, Blocker, ChangeEvent, ChangeKind, ChangeList, ChangeRecord, ChunkParameters, CodeSource,
    CommandOutcome, CommandReply, CommandSpec, CommitRequest, ConnectedClients, Consistency, ConsistencyParameter,
    ConsumerCommitted, ConsumerList, ConsumerRecord, ConsumerRemoved, ErrorInfo, ErrorList, EventRecord,
    EventsParameters, Health, IndexRecord, IndexRowsParameters, IndexSpec, InvalidConsistency, LinkedVersion, Manifest,
    ManifestError, Member, MemberList, MemberRequest, MemberUpdated, MembersCaution, MembersDryRun, MembersRequest,
    MembersStep, ModuleStored, MoveRecord, MoveSpec, Named, NodeReadiness, PlanRequest, Planned, QueryOutcome,
    QueryReply, RevertCause, RevertedAt, Role, Row, RowAnswer, Rows, RowsParameters, SEQUENCE_HEADER, SESSION_HEADER,
    STREAM_END_HEADER, STREAM_FROM_HEADER, STREAM_START_HEADER, SessionOpened, SnapshotFile, SnapshotRecord, Stage,
    Status, StepRequest, StepTaken, StreamList, StreamRecord, StreamTrimmed, TableList, TableSpec, TimersParameters,
    TrimRequest, UpcastSpec, VerifyRecord, VersionInfo, VersionSwitch, WatchRecord, Watched,
};
pub use v1::{
    ApplicationPurged, ApplicationRemoved, CommandUsage, ConsumerUsage, RemovalRequest, RemovedAt, TablePurged,
    UsageList,
};
pub use v1::{ApplicationUsage, TimerKeys, TimerUsage, TimersResolved};
pub use v1::{CertificateRecord, PlaintextClient, TlsInfo, TlsRequest};
pub use v1::{
    ChangedBy, ConsumerPinned, DifferenceSpec, DowncastSpec, FeedSwitched, FollowedRow, PinRequest, RowChange,
    RowChangesParameters, SchemaSpec, StreamSpec,
};
pub use v1::{Check, DryRun, Forecast, StepAhead, Verdict};
pub use v1::{
    ClientStateParameters, HERE_HEADER, HandoverDecided, HandoverRecord, HandoverRequest, HandoverStepName,
    ReopenRequest, SUCCESSORS_HEADER, ServedBy, TakeoverList, TakeoverRecord, TakeoverRequest,
};
pub use v1::{
    ClusterOverview, HealthCode, HealthFinding, HealthReport, HealthSeverity, Latency, MemberHealth, MemberMetrics,
    Readiness,
};
pub use v1::{
    Collection, CollectionChanged, CollectionList, CollectionRules, Document, DocumentHow, DocumentList,
    DocumentParameters, DocumentReadParameters, DocumentValue, DocumentWrite, DocumentWrites, DocumentWritten,
    DocumentsParameters,
};
pub use v1::{ConversionControlled, ConversionRecord, ConversionRequest, UnconvertedRow, VerifiedRecord};
pub use v1::{CopiedSnapshot, CopyRecord, EntriesParameters};
pub use v1::{DifferenceRecord, RehearsalRecord, RehearsalRequest};
pub use v1::{ExtendedManifest, ExtendedPlanRequest, InternalCommands};
pub use v1::{FailedTimers, StatusDetails, TimerBacklog};
pub use v1::{LevelAhead, LevelDecided, LevelInfo, LevelKnown, LevelRaised, RaiseRequest, WithoutRequest};
pub use v1::{
    MigrationControlled, MigrationList, MigrationRecord, MigrationRequest, MigrationRow, MigrationRows,
    MigrationRowsTaken, MigrationStep, MigrationStreamRecord, MigrationTableRecord, MigrationTableSpec,
};
pub use v1::{RECORD_BATCH_MEDIA_TYPE, RecordBatch, heartbeat, whole_bytes};
pub use v1::{RangeDigest, RangeParameters, from_base64, to_base64};
pub use v1::{SettingChanged, SettingList, SettingRecord, SettingRequest};
pub use v1::{SkipDecided, SkipRequest, SkippedEntry, SkippedList};
pub use v1::{StageName, TRACE_HEADER, TRACEPARENT_HEADER, Trace, TraceList, TraceStage};
pub use v1::{TopicChanged, TopicList, TopicRecord, TopicRequest};

// The names of release 0.2.0.
#[doc(hidden)]
#[deprecated(note = "use the new name of this type")]
pub use v1::{
    ChunkParameters as PieceParameters, ClientStateParameters as CarriedParameters,
    ConversionControlled as ConversionSteered, MemberUpdated as MemberNoted, MembersDryRun as MembersOutlook,
    MigrationControlled as MigrationSteered, TokenCreated as TokenMade,
};
