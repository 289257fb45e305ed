//! Changes: their preconditions, next steps and blockers. All functions are pure, and decide only from the catalog.
//!
//! Each kind of change has its own module.

pub(crate) mod application;
mod blocker;
mod history;
pub(crate) mod level;
mod lifecycle;
pub(crate) mod members;
pub(crate) mod migration;
mod record;
pub(crate) mod security;
pub(crate) mod takeover;

pub use application::rehearsal::next_window;
pub(crate) use application::rehearsal::{open_window, rehearsed};
pub use application::verification::next_verification;
pub(crate) use application::verification::{assign, verified};
pub use application::{Check, Preview, Report, StepAhead, Verdict, dropped, next_without, preview, tables_dropped};
pub(crate) use application::{force, go_on_without, plan_application, plan_guarded, revert_by_itself, under_way};
pub use blocker::{Awaited, Blocker};
pub use history::{ChangeEvent, Happened, Named, Trigger};
pub(crate) use level::raise;
pub use level::{NextLevel, Raise, next_level};
pub use lifecycle::report;
pub(crate) use lifecycle::{node_ready, overdue, settle_readiness, take_step};
pub use members::{
    Beside, Caution, MemberCatalog, MemberNote, MemberNotes, Newcomer, NoteMember, Outlook, OutlookStep, PlanMembers,
    Recover, Recovered, Roster, UNNAMED, Way, When, check_members, may_fail,
};
pub use migration::{
    ArrivalAhead, Arrived, ArrivedEvent, ArrivedEvents, ArrivedRow, Migration, MigrationTable, PlanMigration,
    SteerMigration, TakeEvents, TakeRows,
};
pub use record::{Change, Stage, Subject, Upgrade};
pub(crate) use record::{decode_others, decode_upgrades, encode_others, encode_upgrades};
pub use security::{PlanSecurity, Securing, Security};
pub use takeover::{ActiveConfig, CarriedRow, PlanTakeover, StepTakeover, Takeover, TakeoverStep};
