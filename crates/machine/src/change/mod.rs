//! Changes: their preconditions, next steps and blockers. All functions are pure, and decide only from the catalog.
//!
//! Each kind of change has its own module.

pub(crate) mod blocker;
pub(crate) mod history;
pub(crate) mod level;
pub(crate) mod lifecycle;
pub(crate) mod record;

pub use crate::apps::rehearsal::next_window;
pub(crate) use crate::apps::rehearsal::{open_window, record_findings};
pub use crate::apps::verification::next_verification;
pub(crate) use crate::apps::verification::{assign, record_verification};
pub use crate::apps::{Check, Preview, PreviewStep, Report, Verdict, dropped, next_without, preview, tables_dropped};
pub(crate) use crate::apps::{
    change_running, force, go_on_without, plan_application, plan_with_safeguards, revert_on_trigger,
};
pub use crate::members::{
    Caution, FaultTolerance, FaultTolerancePhase, MemberAttributes, MemberCatalog, MemberUpdate, MembershipOptions,
    Newcomer, PlanDirection, PlanMembers, Recover, Recovered, Roster, UNNAMED, UpdateMember, When, check_members,
    may_fail,
};
pub use crate::migration::takeover::{
    ActiveConfig, ClientStateRow, PlanTakeover, StepTakeover, Takeover, TakeoverStep,
};
pub use crate::migration::{
    ControlMigration, ImportEvents, ImportRows, ImportedEvent, ImportedRow, Migration, MigrationTable, PendingImport,
    PlanMigration, StreamProgress, TableProgress,
};
pub use crate::security::tls::{PlanSecurity, Security, SecurityChange};
pub use blocker::{Blocker, BlockerKind};
pub use history::{ChangeEvent, ChangeEventKind, NamedNode, Trigger};
pub(crate) use level::raise;
pub use level::{NextLevel, Raise, next_level};
pub use lifecycle::report;
pub(crate) use lifecycle::{node_ready, overdue, settle_readiness, take_step};
pub use record::{Change, Stage, Subject, Upgrade};
pub(crate) use record::{decode_others, decode_upgrades, encode_others, encode_upgrades};
