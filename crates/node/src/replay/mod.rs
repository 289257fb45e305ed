//! Offline replay, which applies a node's log again in memory with the production state machine and host.
//!
//! Replay verifies that it reaches the same digests as production, shows where application versions changed, and can
//! run the same commands with a different version. It never modifies its input.

mod archive;
mod candidate;
mod copy;
mod difference_checker;
mod error;
mod lost;
mod observation;
pub(crate) mod overlay_disk;
pub(crate) mod player;
mod proof;
mod recording;
mod rerun_hosts;
mod rule_changes;
mod runner;
mod sandbox;
mod tables;
mod what_if;

pub use archive::{Archive, Checkpointed, start};
pub use candidate::Candidate;
pub use copy::{LogCopy, SnapshotCopy, discard};
pub use error::{Error, Source};
pub use lost::{Fork, Gap, LostEntries, LostEntry, Replayed};
pub use proof::{Proof, Witness};
pub use recording::{RecordedEntry, Recording, Trial, Tried};
pub use rule_changes::RuleChange;
pub use runner::{First, Replay, Step};
pub use sandbox::{Rejection, Sandbox, SandboxWrite};
pub use tables::{RowDiffers, RowRead, TableCompared};
pub use what_if::{Compared, EmittedEvent, EventsDiffer, OutcomesDiffer, WhatIf};
