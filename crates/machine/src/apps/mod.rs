//! Application upgrades. An upgrade is planned, prepared and switched, and then finalized or reverted.

mod absent;
pub(crate) mod archive;
mod automatic_revert;
mod breaks;
pub(crate) mod collections;
pub(crate) mod contract;
pub(crate) mod conversion;
mod force;
pub(crate) mod gc;
pub(crate) mod history;
mod layouts;
mod locate;
pub(crate) mod model;
mod plan;
mod preconditions;
mod preview;
pub(crate) mod rehearsal;
pub(crate) mod releases;
pub(crate) mod removal;
mod replacement;
pub(crate) mod report;
pub(crate) mod retained_tables;
mod row_schemas;
mod steps;
mod streams;
pub(crate) mod verification;

pub(crate) use absent::go_on_without;
pub use absent::next_without;
pub use breaks::{dropped, dropped_between, narrows_payload, tables_dropped};
pub use locate::locate_failure;
pub(crate) use plan::{plan_application, plan_with_safeguards};
pub use preview::{Check, Preview, PreviewStep, Verdict, preview};
pub(crate) use report::ready_digest;
pub use report::{Report, report};
pub(crate) use steps::perform_step;
pub use streams::{check_topic_names, stream_warnings};
