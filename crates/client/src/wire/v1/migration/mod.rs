//! Cluster migrations, imports and takeovers.

mod details;
mod import;
mod journal;
mod kafka;
mod lineage;
mod mapping;
mod peer;
mod progress;
mod record;
mod request;
mod status;
mod takeover;
mod takeover_dry_run;
mod topics;

pub use details::{
    MigrationEngine, MigrationOptions, MigrationSourceCounts, MigrationTargetCounts, MigrationVerdict,
    MigrationVerdictState, ResynchronizeRequest,
};
pub use import::{ExportParameters, ExportedRows, ImportBatch, ImportDryRun, ImportDryRunRequest, ImportRow};
pub use journal::{JournalChanged, JournalList, JournalRecord, RemainderCounts, RetainedTable};
pub use kafka::{KafkaMigrationReport, KafkaMigrationRequest, KafkaMigrationState, KafkaSwitchRequest};
pub use lineage::{
    COPY_OF_HEADER, ClusterReport, ConfirmedReopenRequest, FinalizeRequest, ForceRequest, LineageRecord, OtherCluster,
    RESTORED_FROM_HEADER, RelatedCluster, ReportedPosition, ReportedProblem, RevertRecord, RevertRequest, RevertStage,
};
pub use mapping::{LookupSpec, MappingSpec, MigrationMove, TableRules};
pub use peer::{
    PeerCluster, PeerClusterFinding, PeerClusterHealth, PeerClusterList, PeerClusterState, TakeBackDryRunRequest,
};
pub use progress::{CopyProgress, MigrationProgress, MigrationWithdrawn};
pub use record::{MigrationControlled, MigrationRowsTaken, MigrationStep, MigrationStreamRecord, MigrationTableRecord};
pub use request::{MigrationPlan, MigrationTableSpec};
pub use status::{MigrationStatus, MigrationStatusList};
pub use takeover::{
    ClientStateParameters, HERE_HEADER, HandoverDecided, HandoverRecord, HandoverRequest, HandoverStepName,
    ReopenRequest, SUCCESSORS_HEADER, ServedBy, TakeoverList, TakeoverRecord, TakeoverRequest,
};
pub use takeover_dry_run::{TakeoverDryRun, TakeoverFinding, TakeoverFindingStatus};
pub use topics::{BrokerList, BrokerRecord, TOPICS_APPLICATION, TopicMigrationRequest};
