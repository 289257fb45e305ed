//! Changes: their preconditions, next steps and blockers. All functions are pure, and decide only from the catalog.
//!
//! `model` contains the stored records, and `lifecycle` the stages that the features share. `dispatch` passes a step to
//! the feature that implements its kind of change.

pub(crate) mod dispatch;
pub(crate) mod level;
pub(crate) mod lifecycle;
pub(crate) mod model;

pub use crate::apps::history::add_renames;
pub use crate::apps::model::history::comparison::pending_migrations;
pub use crate::apps::rehearsal::next_window;
pub use crate::apps::verification::next_verification;
pub use crate::apps::{
    Check, Preview, PreviewStep, Verdict, check_topic_names, dropped, dropped_between, locate_failure, narrows_payload,
    next_without, preview, stream_warnings, tables_dropped,
};
pub use crate::members::check_members;
pub use dispatch::report;
pub use model::blocker::Blocker;
