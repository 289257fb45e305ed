//! Application upgrades. An upgrade is planned, prepared and switched, and then finalized or reverted.

mod absent;
pub(crate) mod archive;
mod automatic_revert;
mod breaks;
pub(crate) mod contract;
pub(crate) mod conversion;
mod force;
pub(crate) mod gc;
mod plan;
mod preconditions;
mod preview;
pub(crate) mod rehearsal;
pub(crate) mod removal;
mod report;
mod retained_tables;
mod safeguards;
mod steps;
pub(crate) mod usage;
pub(crate) mod verification;

pub(crate) use absent::go_on_without;
pub use absent::next_without;
pub use breaks::{Break, dropped, tables_dropped};
pub(crate) use force::force;
pub(crate) use plan::{plan_application, plan_with_safeguards};
pub(crate) use preconditions::change_running;
pub use preview::{Check, Preview, PreviewStep, Verdict, preview};
pub use rehearsal::Tally;
pub(crate) use rehearsal::{divergence_message, end_rehearsal};
pub(crate) use report::ready_digest;
pub use report::{Report, report};
pub use retained_tables::PurgeTable;
pub use safeguards::{AutomaticRevert, RevertCause, SafeguardState, Safeguards};
pub(crate) use steps::perform_step;
pub(crate) use steps::revert_on_trigger;
pub use verification::RowTally;
