//! The Raft crate, and nothing of it outside this folder.
//!
//! See the design's "Raft engine" for the traps that this folder steps around: apply never waits inside the crate, no
//! read trusts its applied index, nothing is applied that is not flushed here.

mod codec;
mod log_store;
mod network;
mod queue;
mod responses;
mod runtime;
mod state_machine;
mod types;

mod group;
#[cfg(test)]
mod hostile;
mod serve;
mod succession;

pub use codec::{Probed, decode_as_each, probed, term_probe};
pub use group::{
    Group, GroupError, MemberView, Members, Parts, Proposal, View, entry_of, is_alive, lone_voter_record,
    machine_record, members_of, members_record,
};
pub use queue::{Batch, Committed, Queue, Responder, What};
pub use serve::PeerService;
pub use types::{Applied, Membership, members};
