//! The integration with openraft. No other module refers to that library.
//!
//! This module works around several pitfalls, which the design's "Raft engine" section describes: apply never blocks
//! inside the library, reads do not rely on the library's applied index, and an entry is applied only after it is
//! flushed locally.

mod append_timeout;
mod codec;
mod core_wait;
mod era_fence;
mod forced_log;
mod group_watch;
mod history_guard;
mod leader_calls;
mod log_store;
mod network;
mod pacing;
mod peer_links;
mod queue;
mod read_probes;
mod records;
mod responses;
mod runtime;
mod state_machine;
mod types;

#[cfg(test)]
mod fuzz_tests;
mod group;
mod serve;
mod succession;

pub(crate) use append_timeout::AppendTimeout;
pub use codec::{Probed, decode_as_each, probed, term_probe};
pub use era_fence::EraFence;
pub use forced_log::{LogTail, record_of_members};
pub use group::{Group, GroupError, GroupParts, MemberView, Proposal, View, is_alive};
pub use group_watch::GroupWatch;
pub use leader_calls::LeaderCalls;
pub use queue::{Batch, Committed, CommittedPayload, Queue, Responder};
pub use records::{Members, entry_of, lone_voter_record, machine_record, members_of, members_record};
pub use serve::PeerService;
pub use types::{Applied, members};
