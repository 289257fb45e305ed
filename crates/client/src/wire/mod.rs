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
pub use v1::{AccessAllowed, Activity, ActivityCounters, LatencyBucket, MemberActivity};
pub use v1::{
    AccessChanged, AccessCheck, AccessCheckParameters, AccessInfo, AccessRecovery, AccessRequest, AnyChange,
    AnyChangeList, ApplicationInfo, ApplicationList, ApplicationPurged, ApplicationRemoved, ApplicationUsage,
    BATCH_MEDIA_TYPE, BatchAnswer, BatchCommand, BatchOutcome, Blob, Blocker, CertificateRecord, ChangeEvent,
    ChangeKind, ChangeList, ChangeRecord, ChangedBy, Check, ChunkParameters, ClientStateParameters, ClusterOverview,
    ClusterReport, CodeSource, Collection, CollectionChanged, CollectionList, CollectionRules, CommandOutcome,
    CommandReply, CommandSpec, CommandUsage, CommitRequest, ConfirmedReopenRequest, ConnectedClients, Consistency,
    ConsistencyParameter, ConsumerCommitted, ConsumerList, ConsumerPinned, ConsumerRecord, ConsumerRemoved,
    ConsumerUsage, ConversionControlled, ConversionRecord, ConversionRequest, CopiedSnapshot, CopyRecord,
    DifferenceRecord, DifferenceSpec, Document, DocumentHow, DocumentList, DocumentParameters, DocumentReadParameters,
    DocumentValue, DocumentWrite, DocumentWrites, DocumentWritten, DocumentsParameters, DowncastSpec, DryRun,
    EntriesParameters, ErrorInfo, ErrorList, EventRecord, EventsParameters, ExtendedManifest, ExtendedPlanRequest,
    FailedTimers, FeedSwitched, FinalizeRequest, FollowedRow, Forecast, HERE_HEADER, HandoverDecided, HandoverRecord,
    HandoverRequest, HandoverStepName, Health, HealthCode, HealthFinding, HealthReport, HealthSeverity, IndexRecord,
    IndexRowsParameters, IndexSpec, InternalCommands, InvalidConsistency, Latency, LevelAhead, LevelDecided, LevelInfo,
    LevelKnown, LevelRaised, LineageRecord, LinkedVersion, Manifest, ManifestError, Member, MemberHealth, MemberList,
    MemberMetrics, MemberRequest, MemberUpdated, MembersCaution, MembersDryRun, MembersRequest, MembersStep,
    MigrationControlled, MigrationList, MigrationRecord, MigrationRequest, MigrationRow, MigrationRows,
    MigrationRowsTaken, MigrationStep, MigrationStreamRecord, MigrationTableRecord, MigrationTableSpec, ModuleStored,
    MoveRecord, MoveSpec, Named, NodeProblem, NodeReadiness, OtherCluster, PinRequest, PlaintextClient, PlanRequest,
    Planned, QueryOutcome, QueryReply, RECORD_BATCH_MEDIA_TYPE, RESTORED_FROM_HEADER, RaiseRequest, RangeDigest,
    RangeParameters, Readiness, RecordBatch, RefusedList, RefusedRecord, RehearsalRecord, RehearsalRequest,
    RelatedCluster, RemovalRequest, RemovedAt, ReopenRequest, ReportedProblem, RevertCause, RevertRecord,
    RevertRequest, RevertStage, RevertedAt, Role, RoleList, RoleRecord, RoleRequest, Row, RowAnswer, RowChange,
    RowChangesParameters, Rows, RowsParameters, SEQUENCE_HEADER, SESSION_HEADER, STREAM_END_HEADER, STREAM_FROM_HEADER,
    STREAM_START_HEADER, SUCCESSORS_HEADER, SchemaSpec, ServedBy, SessionOpened, SettingChanged, SettingList,
    SettingRecord, SettingRequest, SkipDecided, SkipRequest, SkippedEntry, SkippedList, SnapshotFile, SnapshotRecord,
    Stage, StageName, Status, StatusDetails, StepAhead, StepRequest, StepTaken, StreamList, StreamRecord, StreamSpec,
    StreamTrimmed, TRACE_HEADER, TRACEPARENT_HEADER, TableList, TablePurged, TableSpec, TakeoverList, TakeoverRecord,
    TakeoverRequest, TimerBacklog, TimerKeys, TimerUsage, TimersParameters, TimersResolved, TlsInfo, TlsRequest,
    TokenCreated, TokenList, TokenRecord, TokenRequest, TopicChanged, TopicList, TopicRecord, TopicRequest, Trace,
    TraceList, TraceStage, TrimRequest, UnconvertedRow, UpcastSpec, UsageList, Verdict, VerifiedRecord, VerifyRecord,
    VersionInfo, VersionSwitch, WatchRecord, Watched, WithoutRequest, from_base64, heartbeat, to_base64, whole_bytes,
};
pub use v1::{BackupStatus, Resumed};
pub use v1::{
    CallCount, CallFailure, CallKeys, CallList, CallPauseRequest, CallRecord, CallSummary, CallsChanged,
    CallsParameters,
};
pub use v1::{ExportParameters, ExportedRows, ExtendedMigrationRow, ExtendedMigrationRows};
pub use v1::{
    ExtendedMigrationRequest, MigrationDetails, MigrationEngine, MigrationOptions, MigrationSourceCounts,
    MigrationTargetCounts, MigrationVerdict, MigrationVerdictState, ResynchronizeRequest,
};

// The names of release 0.2.0.
pub use v1::{AdmissionInfo, AdmissionRequest, MemberCertificate};
pub use v1::{BrokerList, BrokerRecord, TOPICS_APPLICATION, TopicMigrationRequest};
pub use v1::{CertificateRevoked, RevocationList, RevocationRecord, RevocationRequest};
#[doc(hidden)]
#[deprecated(note = "use the new name of this type")]
pub use v1::{
    ChunkParameters as PieceParameters, ClientStateParameters as CarriedParameters,
    ConversionControlled as ConversionSteered, MemberUpdated as MemberNoted, MembersDryRun as MembersOutlook,
    MigrationControlled as MigrationSteered, TokenCreated as TokenMade,
};
pub use v1::{CopyProgress, MigrationProgress, MigrationWithdrawn};
pub use v1::{GroupList, GroupMember, GroupPartition, GroupRecord, GroupState, GroupsParameters};
pub use v1::{JournalChanged, JournalList, JournalRecord};
pub use v1::{LookupSpec, MappingSpec, MigrationMove, TableRules};
pub use v1::{PartitionRecord, RecordBytes, RecordHeader, RecordPage, RecordsParameters};
pub use v1::{
    PeerCluster, PeerClusterFinding, PeerClusterHealth, PeerClusterList, PeerClusterState, TakeBackDryRunRequest,
};
pub use v1::{TakeoverDryRun, TakeoverFinding, TakeoverFindingStatus};
