//! Applications, their manifests and their changes.

mod application;
mod change;
mod dry_run;
mod internal_commands;
mod manifest;
mod rehearsal;

pub use application::{
    ApplicationInfo, ApplicationList, ApplicationPurged, ApplicationRemoved, CodeSource, CommandUsage, ConsumerUsage,
    IndexRecord, ModuleStored, MoveRecord, RemovalRequest, RemovedAt, TablePurged, UsageList, VersionInfo,
    VersionSwitch,
};
pub use change::{
    AnyChange, AnyChangeList, Blocker, ChangeEvent, ChangeKind, ChangeList, ChangeRecord, NodeReadiness, PlanRequest,
    Planned, RevertCause, RevertedAt, Stage, StepRequest, StepTaken, WithoutRequest,
};
pub use dry_run::{Check, DryRun, Forecast, StepAhead, Verdict};
pub use internal_commands::{ExtendedManifest, ExtendedPlanRequest, InternalCommands};
pub use manifest::{
    CommandSpec, DifferenceSpec, DowncastSpec, IndexSpec, Manifest, ManifestError, MoveSpec, Named, SchemaSpec,
    StreamSpec, TableList, TableSpec, UpcastSpec,
};
pub use rehearsal::{DifferenceRecord, RehearsalRecord, RehearsalRequest};
