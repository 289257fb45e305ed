//! Version 1 of the public API: the JSON bodies under `/v1`.

mod access;
mod activity;
mod admission;
mod application;
mod backup;
mod batch;
mod blob;
mod call;
mod change;
mod collection;
mod command;
mod consumer;
mod content;
mod conversion;
mod copy;
mod dry_run;
mod entry;
mod error;
mod event;
mod group;
mod health;
mod import;
mod internal_commands;
mod journal;
mod level;
mod lineage;
mod manifest;
mod mapping;
mod migration;
mod migration_details;
mod migration_progress;
mod migration_request;
mod nested;
mod peer;
mod record;
pub(crate) mod record_batch;
mod rehearsal;
mod revocation;
mod row;
mod row_change;
#[cfg(feature = "openapi")]
mod schema;
mod setting;
mod snapshot;
mod status;
mod stream;
mod takeover;
mod takeover_dry_run;
mod timer;
mod tls;
mod topic;
mod topic_migration;
mod trace;
mod watch;

pub use access::{
    AccessAllowed, AccessChanged, AccessCheck, AccessCheckParameters, AccessInfo, AccessRecovery, AccessRequest,
    RefusedList, RefusedRecord, RoleList, RoleRecord, RoleRequest, TokenCreated, TokenList, TokenRecord, TokenRequest,
};
pub use activity::{Activity, ActivityCounters, LatencyBucket, MemberActivity};
pub use admission::{AdmissionInfo, AdmissionRequest, MemberCertificate};
pub use application::{
    ApplicationInfo, ApplicationList, ApplicationPurged, ApplicationRemoved, CodeSource, CommandUsage, ConsumerUsage,
    IndexRecord, ModuleStored, MoveRecord, RemovalRequest, RemovedAt, TablePurged, UsageList, VersionInfo,
    VersionSwitch,
};
pub use backup::{BackupStatus, Resumed};
pub use batch::{BATCH_MEDIA_TYPE, BatchAnswer, BatchCommand, BatchOutcome};
pub use blob::Blob;
pub use call::{
    CallCount, CallFailure, CallKeys, CallList, CallPauseRequest, CallRecord, CallSummary, CallsChanged,
    CallsParameters,
};
pub use change::{
    AnyChange, AnyChangeList, Blocker, ChangeEvent, ChangeKind, ChangeList, ChangeRecord, NodeReadiness, PlanRequest,
    Planned, RevertCause, RevertedAt, Stage, StepRequest, StepTaken, WithoutRequest,
};
pub use collection::{
    Collection, CollectionChanged, CollectionList, CollectionRules, Document, DocumentHow, DocumentList,
    DocumentParameters, DocumentReadParameters, DocumentValue, DocumentWrite, DocumentWrites, DocumentWritten,
    DocumentsParameters,
};
pub use command::{
    CommandOutcome, CommandReply, QueryOutcome, QueryReply, SEQUENCE_HEADER, SESSION_HEADER, SessionOpened,
};
pub use consumer::{
    CommitRequest, ConsumerCommitted, ConsumerList, ConsumerPinned, ConsumerRecord, ConsumerRemoved, PinRequest,
};
pub use content::{from_base64, to_base64};
pub use conversion::{ConversionControlled, ConversionRecord, ConversionRequest, UnconvertedRow, VerifiedRecord};
pub use copy::{CopiedSnapshot, CopyRecord, EntriesParameters};
pub use dry_run::{Check, DryRun, Forecast, StepAhead, Verdict};
pub use entry::{SkipDecided, SkipRequest, SkippedEntry, SkippedList};
pub use error::{ErrorInfo, ErrorList};
pub use event::{EventRecord, EventsParameters};
pub use group::{GroupList, GroupMember, GroupPartition, GroupRecord, GroupState, GroupsParameters};
pub use health::{
    ClusterOverview, HealthCode, HealthFinding, HealthReport, HealthSeverity, Latency, MemberHealth, MemberMetrics,
    NodeProblem, Readiness,
};
pub use import::{ExportParameters, ExportedRows, ExtendedMigrationRow, ExtendedMigrationRows};
pub use internal_commands::{ExtendedManifest, ExtendedPlanRequest, InternalCommands};
pub use journal::{JournalChanged, JournalList, JournalRecord};
pub use level::{LevelAhead, LevelDecided, LevelInfo, LevelKnown, LevelRaised, RaiseRequest};
pub use lineage::{
    ClusterReport, ConfirmedReopenRequest, FinalizeRequest, LineageRecord, OtherCluster, RESTORED_FROM_HEADER,
    RelatedCluster, ReportedProblem, RevertRecord, RevertRequest, RevertStage,
};
pub use manifest::{
    CommandSpec, DifferenceSpec, DowncastSpec, IndexSpec, Manifest, ManifestError, MoveSpec, Named, SchemaSpec,
    StreamSpec, TableList, TableSpec, UpcastSpec,
};
pub use mapping::{LookupSpec, MappingSpec, MigrationMove, TableRules};
pub use migration::{
    MigrationControlled, MigrationList, MigrationRecord, MigrationRow, MigrationRows, MigrationRowsTaken,
    MigrationStep, MigrationStreamRecord, MigrationTableRecord, MigrationTableSpec,
};
pub use migration_details::{
    MigrationDetails, MigrationEngine, MigrationOptions, MigrationSourceCounts, MigrationTargetCounts,
    MigrationVerdict, MigrationVerdictState, ResynchronizeRequest,
};
pub use migration_progress::{CopyProgress, MigrationProgress, MigrationWithdrawn};
pub use migration_request::{ExtendedMigrationRequest, MigrationRequest};
pub use peer::{
    PeerCluster, PeerClusterFinding, PeerClusterHealth, PeerClusterList, PeerClusterState, TakeBackDryRunRequest,
};
pub use record::{PartitionRecord, RecordBytes, RecordHeader, RecordPage, RecordsParameters};
pub use record_batch::{RECORD_BATCH_MEDIA_TYPE, RecordBatch, heartbeat, whole_bytes};
pub use rehearsal::{DifferenceRecord, RehearsalRecord, RehearsalRequest};
pub use revocation::{CertificateRevoked, RevocationList, RevocationRecord, RevocationRequest};
pub use row::{
    Consistency, ConsistencyParameter, IndexRowsParameters, InvalidConsistency, RangeDigest, RangeParameters, Row,
    RowAnswer, Rows, RowsParameters, TimersParameters,
};
pub use row_change::{ChangedBy, FeedSwitched, FollowedRow, RowChange, RowChangesParameters};
pub use setting::{SettingChanged, SettingList, SettingRecord, SettingRequest};
pub use snapshot::{ChunkParameters, SnapshotFile, SnapshotRecord, VerifyRecord};
pub use status::{
    ConnectedClients, FailedTimers, Health, LinkedVersion, Member, MemberList, MemberRequest, MemberUpdated,
    MembersCaution, MembersDryRun, MembersRequest, MembersStep, Role, Status, StatusDetails, TimerBacklog,
};
pub use stream::{
    STREAM_END_HEADER, STREAM_FROM_HEADER, STREAM_START_HEADER, StreamList, StreamRecord, StreamTrimmed, TrimRequest,
};
pub use takeover::{
    ClientStateParameters, HERE_HEADER, HandoverDecided, HandoverRecord, HandoverRequest, HandoverStepName,
    ReopenRequest, SUCCESSORS_HEADER, ServedBy, TakeoverList, TakeoverRecord, TakeoverRequest,
};
pub use takeover_dry_run::{TakeoverDryRun, TakeoverFinding, TakeoverFindingStatus};
pub use timer::{ApplicationUsage, TimerKeys, TimerUsage, TimersResolved};
pub use tls::{CertificateRecord, PlaintextClient, TlsInfo, TlsRequest};
pub use topic::{TopicChanged, TopicList, TopicRecord, TopicRequest};
pub use topic_migration::{BrokerList, BrokerRecord, TOPICS_APPLICATION, TopicMigrationRequest};
pub use trace::{StageName, TRACE_HEADER, TRACEPARENT_HEADER, Trace, TraceList, TraceStage};
pub use watch::{WatchRecord, Watched};

// The names of release 0.2.0.
#[doc(hidden)]
#[deprecated(note = "use the new name of this type")]
pub use self::{
    ChunkParameters as PieceParameters, ClientStateParameters as CarriedParameters,
    ConversionControlled as ConversionSteered, MemberUpdated as MemberNoted, MembersDryRun as MembersOutlook,
    MigrationControlled as MigrationSteered, TokenCreated as TokenMade,
};
