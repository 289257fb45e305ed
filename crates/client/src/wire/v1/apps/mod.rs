//! Applications, their manifests and their changes.

mod application;
mod change;
mod dry_run;
mod internal_commands;
mod manifest;
mod migrations;
mod plan;
mod rehearsal;
mod repair;
mod step_preview;

pub use application::{
    ApplicationInfo, ApplicationList, ApplicationPurged, ApplicationRemoved, CodeSource, CommandUsage, ConsumerUsage,
    IndexRecord, ModuleStored, MoveRecord, PurgeResponse, RemovalRequest, RemovedAt, TablePurged, UsageList,
    VersionInfo, VersionSwitch,
};
pub use change::{
    Blocker, ChangeEvent, ChangeKind, ChangeList, ChangeRecord, ChangeSummary, ChangeSummaryList, NodeReadiness,
    Planned, RevertCause, RevertedAt, Stage, StepRequest, StepTaken, WithoutRequest,
};
pub use dry_run::{Forecast, PlanCheck, PlanPreview, PlanStep, Verdict};
pub use internal_commands::{InternalCommands, RevertTarget};
pub use manifest::{
    AppManifest, CommandDeclaration, DifferenceSpec, DowncastSpec, IndexSpec, ManifestError, MoveDeclaration, Named,
    SchemaSpec, StepDeclaration, StreamSpec, TableDeclaration, TableList, UpcastSpec,
};
pub use migrations::{
    AggregateDeclaration, BaselineDeclaration, BaselineTable, GroupsDeclaration, MigrationDeclaration,
};
pub use plan::ChangePlan;
pub use rehearsal::{DifferenceRecord, RehearsalRecord, RehearsalRequest};
pub use repair::{RepairRequest, RepairResponse, RepairRow};
pub use step_preview::{DroppedValues, FinalizePreview, FinalizePreviewRequest, RevertPreview, RevertResponse};
